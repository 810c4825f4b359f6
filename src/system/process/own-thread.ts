import type { SHARE_ENV, Worker, WorkerOptions } from "node:worker_threads";
import { withoutPreloads } from "./node-options.ts";

/** Starts one of Kron's threads, without the app's flags or preloads (see `withoutPreloads`). Throws like `new Worker`. */
export function startOwnThread(entry: string, options: WorkerOptions & { readonly env?: typeof SHARE_ENV }): Worker {
  const { Worker } = process.getBuiltinModule("node:worker_threads");
  const start = (env: NonNullable<WorkerOptions["env"]>): Worker =>
    new Worker(entry, { ...options, execArgv: [], env });
  const { NODE_OPTIONS: original } = process.env;
  if (options.env === undefined) return start(withoutPreloads(process.env));
  if (original === undefined) return start(options.env);

  // A thread that shares the environment has no variable of its own, but Node.js only reads it in the constructor.
  Object.assign(process.env, withoutPreloads({ NODE_OPTIONS: original }));
  try {
    return start(options.env);
  } finally {
    process.env.NODE_OPTIONS = original;
  }
}
