/** Passes changes in the engine to the APIs for workers and applications. It survives changes of the scheduler. */

import type { WaitingTask } from "./task-queues.ts";

const nobody = (): void => undefined;

/** One listener for each signal. A listener must not change anything at once, as the engine may be in the middle of its work. */
export class TaskSignals {
  /** An item starts to wait for a worker. */
  waiting: (waiting: WaitingTask) => void = nobody;

  /** Whether workers are accepted. */
  get hasWorkers(): boolean {
    return this.waiting !== nobody;
  }

  /** A lease of the worker has expired. The worker counts as gone, although a frozen process keeps its connections. */
  silent: (worker: number) => void = nobody;
  /** Another engine leads now. */
  yielding: () => void = nobody;
}
