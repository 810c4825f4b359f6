/** Answers the methods of a runtime from the files, with an engine that never starts. So both give the same answers. */

import { localCaller } from "../../../src/api/local-caller.ts";
import { type Caller, methodNames, operations, type RuntimeClient } from "../../../src/api/operations.ts";
import { serviceMethods } from "../../../src/api/service.ts";
import { KronError } from "../../../src/core/errors.ts";
import { isPlainObject } from "../../../src/core/options/option-reader.ts";
import { State } from "../../../src/core/state/state.ts";
import type { IpcMethod } from "../../../src/ipc/methods.ts";
import type { OpenedJournal } from "../../../src/journal/journal.ts";
import { nodeDisk } from "../../../src/journal/node-disk.ts";
import { filesEngine } from "../../../src/runtime/files-engine.ts";
import { systemClock } from "../../../src/system/system.ts";
import type { CommandContext } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { makeRecurrences } from "../recurrences.ts";
import type { With } from "../runtime-presence.ts";
import { withLockedDirectory } from "./locked-directory.ts";
import { type Offline, openOffline, reportReading, retriedBesideWriter, sourceOfFiles } from "./offline.ts";

/** The methods that can be answered from files. */
export type FilesCaller = Caller & Pick<RuntimeClient, "onClose" | "close">;

const readingMethods: ReadonlySet<string> = new Set(methodNames.filter((name) => operations[name].readsFiles));
const silent = (): void => undefined;

/** Reads the directory of `context`. Rejects as `openOffline` does. Must be closed. */
export async function askFiles(context: CommandContext): Promise<FilesCaller> {
  return askOffline(context, await openOffline(context));
}

/** The state of a directory, read without any change; an empty one if there is no directory. */
export async function readPresent(context: CommandContext): Promise<State> {
  const { dataDir } = context;
  if (nodeDisk.stat(dataDir) === undefined || nodeDisk.list(dataDir).length === 0) return new State();
  const offline = await openOffline(context);
  await offline.close();
  return offline.state;
}

/** Calls `act`, which changes the files, with their lock. Rejects as the start of a runtime does. */
export async function changeFiles<T>(
  context: CommandContext,
  act: (asked: Caller, state: State) => Promise<T>,
): Promise<T> {
  const result = await withLockedDirectory(context, async ({ journal, snapshot, history }) => {
    const { state } = snapshot;
    const files = {
      state,
      history,
      recurrences: makeRecurrences(),
      close: () => Promise.resolve(),
    };
    return await act(askOffline(context, files, journal), state);
  });
  await context.saveFiles?.();
  return result;
}

/**
 * The answer of `ask`, from the files. `ask` is called again if a writer has changed them meanwhile.
 * So it must not print.
 */
export async function readFiles<T extends object>(
  context: CommandContext,
  ask: (asked: Caller) => Promise<T>,
): Promise<With<T>> {
  return await retriedBesideWriter(async () => {
    const offline = await openOffline(context);
    try {
      const report = (): ExitCodeValue => reportReading(context, offline);
      const seen = { runtime: sourceOfFiles(offline), report };
      return { seen, ...(await ask(askOffline(context, offline))) };
    } finally {
      await offline.close();
    }
  });
}

type Files = Pick<Offline, "state" | "recurrences" | "history" | "close"> & Partial<Pick<Offline, "runtime">>;

/** With a journal, which is not started yet, it also makes changes. */
function askOffline(context: CommandContext, files: Files, journal?: OpenedJournal): FilesCaller {
  const { state, runtime } = files;
  const clock = systemClock();
  const asked = filesEngine(files, clock);
  const { engine } = asked;
  if (journal !== undefined) {
    engine.ledger.open(journal, engine);
    journal.start(engine.ledger);
  }
  const methods = serviceMethods({
    dataDir: context.dataDir,
    uuid: "",
    mode: "embedded",
    startedAtMs: state.atMs,
    ...asked,
    disk: nodeDisk,
    realClock: clock,
    snapshots: { snapshotIndex: 0, compact: () => Promise.reject(notRunning(context)), onWritten: () => silent },
    phase: () => (runtime?.state === "never" ? "new" : "stopped"),
    drainMs: () => 0,
    shutdown: () => Promise.reject(notRunning(context)),
    apps: () => [],
    taskHolders: () => [],
    hosts: () => [],
  });
  const find = (name: string, params: unknown): IpcMethod => {
    const isRead = readingMethods.has(name) || (isPlainObject(params) && params.dryRun === true);
    const method = methods.get(name);
    if (method === undefined || (journal === undefined && !isRead)) throw notRunning(context);
    return method;
  };
  return { ...localCaller(find), onClose: silent, close: () => files.close() };
}

function notRunning({ dataDir }: CommandContext): KronError {
  return new KronError("KRON_STOPPED", `No Kron runtime is running in ${dataDir}`);
}
