/**
 * Runs that began under another runtime, in processes that were attached to it. They continue there. Each of these processes attaches to
 * this runtime and claims its runs. Runs that were not claimed in time are lost.
 */

import type { Run } from "../core/run.ts";

/** Time for processes to claim their runs. A process that finds no runtime in this time stops its runs. */
export const claimMs = 10_000;

/** That time is counted in steps. A runtime that is frozen or busy accepts no claims, so it loses only one step meanwhile. */
const stepMs = 1_000;

/** Stands for processes whose names are not known. It never claims, so runs wait for the full time. */
export const unknownProcesses = "unknown";

/** Runs that wait for the process that executes them. */
export class Claims {
  /** When the current step ends, on the monotonic clock. */
  stepEndMs: number;
  #leftMs = claimMs;
  /** The names of the processes that have not claimed their runs yet. */
  readonly missing: Set<string>;
  readonly #runs = new Map<number, Run>();

  constructor(monotonicMs: number, processes: readonly string[]) {
    this.stepEndMs = monotonicMs + stepMs;
    this.missing = new Set(processes);
  }

  /** Whether no run waits, or no process is left to claim one. */
  get isOver(): boolean {
    return this.#runs.size === 0 || this.missing.size === 0;
  }

  /** Counts the time that has passed. Returns whether unclaimed runs are lost now. */
  expire(monotonicMs: number): boolean {
    if (monotonicMs < this.stepEndMs) return false;
    this.stepEndMs = monotonicMs + stepMs;
    this.#leftMs -= stepMs;
    return this.#leftMs <= 0;
  }

  add(run: Run): void {
    this.#runs.set(run.token, run);
  }

  /** Takes the run whose current attempt has this fencing token; undefined if it does not wait, or has ended. */
  take(token: number): Run | undefined {
    const run = this.#runs.get(token);
    this.#runs.delete(token);
    return run?.state === "running" && run.token === token ? run : undefined;
  }

  /** Takes all remaining runs. */
  takeAll(): readonly Run[] {
    return [...this.#runs.keys()].flatMap((token) => this.take(token) ?? []);
  }
}
