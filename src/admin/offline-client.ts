/**
 * Serves the scheduler's API from stored data, using an engine that never starts. Sharing the engine keeps offline and live responses
 * identical.
 */

import { type Caller, methodNames, operations, type RuntimeClient } from "../api/contract/operations.ts";
import { localCaller } from "../api/handlers/local-caller.ts";
import { serviceMethods } from "../api/handlers/service.ts";
import { isPlainObject } from "../core/options/option-parser.ts";
import type { Engine } from "../engine/engine.ts";
import type { IpcMethod } from "../ipc/methods.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { KronError } from "../primitives/errors.ts";
import { filesEngine } from "../runtime/storage/files-engine.ts";
import { systemClock } from "../system/system.ts";
import type { Offline } from "./offline.ts";

/** An API client, either over a socket or offline. */
export type OperationClient = Caller & Pick<RuntimeClient, "onClose" | "close">;

const readingMethods: ReadonlySet<string> = new Set(methodNames.filter((name) => operations[name].readsFiles));
const silent = (): void => undefined;

type ReadableState = Pick<Offline, "directory" | "state" | "recurrences" | "history" | "close">;

/** State whose log is locked, so it can be modified. */
export interface WritableState extends ReadableState {
  /** Connects `engine` to the log. Call it at most once. */
  openLog(engine: Engine): void;
}

/** Creates a client that closes `data` when it's closed. `location` is for error messages, as in "in /var/lib/kron". */
export function createOfflineClient(
  data: (ReadableState | WritableState) & Pick<Offline, "runtime">,
  location: string,
): OperationClient {
  const { state, runtime } = data;
  const isWritable = "openLog" in data;
  const notRunning = (): KronError => new KronError("KRON_STOPPED", `Kron isn't running ${location}`);
  const clock = systemClock();
  const asked = filesEngine(data, clock);
  if (isWritable) data.openLog(asked.engine);
  const methods = serviceMethods({
    dataDir: data.directory,
    uuid: "",
    mode: "embedded",
    startedAtMs: state.atMs,
    ...asked,
    disk: nodeDisk,
    realClock: clock,
    snapshots: { snapshotIndex: 0, compact: () => Promise.reject(notRunning()), onWritten: () => silent },
    phase: () => (runtime.state === "never" ? "new" : "stopped"),
    drainMs: () => 0,
    shutdown: () => Promise.reject(notRunning()),
    apps: () => [],
    taskHolders: () => [],
    hosts: () => [],
  });
  const find = (name: string, params: unknown): IpcMethod => {
    const isRead = readingMethods.has(name) || (isPlainObject(params) && params.dryRun === true);
    const method = methods.get(name);
    if (method === undefined || (!isWritable && !isRead)) throw notRunning();
    return method;
  };
  return { ...localCaller(find), onClose: silent, close: () => data.close() };
}
