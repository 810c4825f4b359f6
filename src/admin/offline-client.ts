/** Answers the methods of a runtime from the files, with an engine that never starts. So both give the same answers. */

import { localCaller } from "../api/local-caller.ts";
import { type Caller, methodNames, operations, type RuntimeClient } from "../api/operations.ts";
import { serviceMethods } from "../api/service.ts";
import { KronError } from "../core/errors.ts";
import { isPlainObject } from "../core/options/option-reader.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import type { OpenedJournal } from "../journal/journal.ts";
import { nodeDisk } from "../journal/node-disk.ts";
import { filesEngine } from "../runtime/files-engine.ts";
import { systemClock } from "../system/system.ts";
import type { Offline } from "./offline.ts";

/** The methods that can be answered from files. */
export type FilesCaller = Caller & Pick<RuntimeClient, "onClose" | "close">;

const readingMethods: ReadonlySet<string> = new Set(methodNames.filter((name) => operations[name].readsFiles));
const silent = (): void => undefined;

type Files = Pick<Offline, "state" | "recurrences" | "history" | "close"> & Partial<Pick<Offline, "runtime">>;

/** With a journal, which is not started yet, it also makes changes. */
export function createOfflineClient(dataDir: string, files: Files, journal?: OpenedJournal): FilesCaller {
  const { state, runtime } = files;
  const clock = systemClock();
  const asked = filesEngine(files, clock);
  const { engine } = asked;
  if (journal !== undefined) {
    engine.ledger.open(journal, engine);
    journal.start(engine.ledger);
  }
  const methods = serviceMethods({
    dataDir,
    uuid: "",
    mode: "embedded",
    startedAtMs: state.atMs,
    ...asked,
    disk: nodeDisk,
    realClock: clock,
    snapshots: { snapshotIndex: 0, compact: () => Promise.reject(notRunning(dataDir)), onWritten: () => silent },
    phase: () => (runtime?.state === "never" ? "new" : "stopped"),
    drainMs: () => 0,
    shutdown: () => Promise.reject(notRunning(dataDir)),
    apps: () => [],
    taskHolders: () => [],
    hosts: () => [],
  });
  const find = (name: string, params: unknown): IpcMethod => {
    const isRead = readingMethods.has(name) || (isPlainObject(params) && params.dryRun === true);
    const method = methods.get(name);
    if (method === undefined || (journal === undefined && !isRead)) throw notRunning(dataDir);
    return method;
  };
  return { ...localCaller(find), onClose: silent, close: () => files.close() };
}

function notRunning(dataDir: string): KronError {
  return new KronError("KRON_STOPPED", `No Kron runtime is running in ${dataDir}`);
}
