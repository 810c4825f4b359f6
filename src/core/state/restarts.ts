/**
 * Recent starts of runtimes and attached applications, and losses of the latter, which the dashboard shows next to failures. `apply` never bases
 * a decision on them, so the state digest leaves them out.
 */

/** The start of a runtime or an application. */
export interface Restart {
  readonly kind: "after-stop" | "after-crash" | "application";
  /** The runtime's or application's ID. */
  readonly id: string;
  readonly atMs: number;
  /** When the previous runtime stopped or, if it crashed, last wrote. It's 0 for an application and for a log's first runtime. */
  readonly lastMs: number;
  /** In the format of `formatProcess`, or empty if unknown. */
  readonly process: string;
}

/** An application that died or hung. `isBack` means that it has since attached again. */
export interface AppLoss {
  readonly id: string;
  readonly process: string;
  readonly atMs: number;
  readonly isBack: boolean;
}

const maxRestarts = 100;

/** Only `apply` modifies this. */
export class Restarts {
  /** In log order. The array is replaced rather than mutated, so a checkpoint can hold on to it. */
  all: readonly Restart[] = [];
  /** Likewise. */
  losses: readonly AppLoss[] = [];
  /**
   * When the last runtime shut down cleanly; 0 while one is running and after a crash. The CLI may have written entries
   * since.
   */
  stoppedAtMs = 0;

  /** The latest runtime's `lastMs`, which is on its predecessor's clock. */
  get previousRuntimeMs(): number {
    const { lastMs = 0 } = this.all.findLast(({ kind }) => kind !== "application") ?? {};
    return lastMs;
  }

  /**
   * `beforeMs` is the time of the previous entry. `wasRunning` means that the previous runtime never recorded a
   * shutdown.
   */
  recordRuntime(id: string, process: string, atMs: number, beforeMs: number, wasRunning: boolean): void {
    this.#add(
      wasRunning
        ? { kind: "after-crash", id, atMs, lastMs: beforeMs, process }
        : { kind: "after-stop", id, atMs, lastMs: this.stoppedAtMs, process },
    );
    this.stoppedAtMs = 0;
  }

  /** Reattaching doesn't count as a restart. */
  recordApplication(id: string, process: string, atMs: number): void {
    if (!this.all.some((known) => known.id === id)) this.#add({ kind: "application", id, atMs, lastMs: 0, process });
  }

  recordLoss(id: string, process: string, atMs: number): void {
    if (this.#isLost(id)) return;
    this.losses = [...this.losses.slice(1 - maxRestarts), { id, process, atMs, isBack: false }];
  }

  recordReturn(id: string): void {
    if (this.#isLost(id)) this.losses = this.losses.map((loss) => (loss.id === id ? { ...loss, isBack: true } : loss));
  }

  #isLost(id: string): boolean {
    return this.losses.some((loss) => loss.id === id && !loss.isBack);
  }

  #add(restart: Restart): void {
    this.all = [...this.all.slice(1 - maxRestarts), restart];
  }
}
