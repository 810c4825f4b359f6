/** When runtimes and attached applications have started. Screens show this beside failures. `apply` decides nothing by it, so the digest leaves it out. */

/**
 * One start. `id` is that of the runtime or application. `lastMs`: when the runtime before it stopped, or wrote last if it did not stop in
 * order; 0 for an application, and for the first runtime of a log. `process`: see `processText`; empty if it is not known.
 */
export type Restart = readonly [
  kind: "after-stop" | "after-crash" | "application",
  id: string,
  atMs: number,
  lastMs: number,
  process: string,
];

const restartsMax = 100;

/** The latest starts. Changed by `apply` alone. */
export class Restarts {
  /** In the order of the log. A start replaces the array, so a checkpoint can keep it. */
  all: readonly Restart[] = [];
  /** When the latest runtime stopped in order; 0 while one is running, and after a crash. Commands may write later entries. */
  stoppedAtMs = 0;

  /** `beforeMs`: the time of the entry before. `wasRunning`: whether the runtime before has not stopped. */
  noteRuntime(id: string, process: string, atMs: number, beforeMs: number, wasRunning: boolean): void {
    this.#add(
      wasRunning ? ["after-crash", id, atMs, beforeMs, process] : ["after-stop", id, atMs, this.stoppedAtMs, process],
    );
    this.stoppedAtMs = 0;
  }

  /** An application that attaches again has not started. */
  noteApplication(id: string, process: string, atMs: number): void {
    if (!this.all.some(([, known]) => known === id)) this.#add(["application", id, atMs, 0, process]);
  }

  #add(restart: Restart): void {
    this.all = [...this.all.slice(1 - restartsMax), restart];
  }
}
