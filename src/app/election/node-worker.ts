/**
 * Starts the worker for a `NodeThread`. It loads its modules, and then waits to be told what to run. Loading takes as
 * long as connecting to a database, so an app that may have to lead a store starts one before it knows.
 */

import { SHARE_ENV, Worker } from "node:worker_threads";
import { type NodeKind, type NodeWorkerData, nodeThreadEntry } from "../../host/nodes/node-messages.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { leaveDeletedDirectory } from "../../system/process/package-files.ts";

/** Keeps the thread's heap small. V8 would otherwise let it grow by tens of megabytes under load. */
const youngGenerationMb = { cluster: 4, store: 16 };

/** Returns undefined if Kron is bundled into the app. */
export function startNodeWorker(kind: NodeKind): Worker | undefined {
  const entry = nodeThreadEntry();
  if (entry === undefined) return undefined;

  const workerData: NodeWorkerData = { kind, execArgv: process.execArgv, argv: process.argv };
  const resourceLimits = { maxYoungGenerationSizeMb: youngGenerationMb[kind] };
  leaveDeletedDirectory();
  // An empty `execArgv` keeps the application's `--import` and `--require` hooks out of the thread.
  return new Worker(entry, { name: "kron-node", workerData, execArgv: [], env: SHARE_ENV, resourceLimits });
}

/** A store's worker that may not be needed. If it fails first, its replacement reports why. */
export class SpareWorker {
  #worker = ignoreErrors(() => startNodeWorker("store"));

  constructor() {
    const forget = (): void => {
      this.#worker = undefined;
    };
    this.#worker?.on("error", forget).on("exit", forget).unref();
  }

  /** Returns the worker, at most once. */
  take(): Worker | undefined {
    const worker = this.#worker;
    this.#worker = undefined;
    worker?.ref();
    return worker;
  }

  /** Ends the worker, unless it has been taken. */
  discard(): void {
    void this.take()?.terminate();
  }
}
