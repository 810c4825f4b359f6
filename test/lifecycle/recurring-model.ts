/** The "Recurring timers" table in docs/guide/lifecycle.md, as code. */

import type { RunOutcome, TimerState } from "../../src/index.ts";
import type { Settings, When } from "./sequence.ts";
import { isSame, type Result, type Run, TimerModel, wrongState } from "./timer-model.ts";

/** A recurring timer with the default policies, `overlap: "delay"` and `misfire: "once"`. */
export class RecurringModel extends TimerModel {
  /** A retrying run, followed by the extra runs that are waiting for it. */
  protected readonly queue: Run[] = [];
  protected readonly isSuperseded = false;
  protected isCancelled = false;
  /**
   * When the next occurrence is due. `every` has none while its run is unfinished, because it counts from the end of
   * that run.
   */
  protected nextAt: number | undefined;
  /** When the last occurrence's run finished. A cron timer skips the occurrences that fell due before then. */
  protected busyUntil = 0;

  get state(): TimerState {
    if (this.isPaused) return "paused";
    if (this.active !== undefined) return "running";
    if (this.isCancelled) return "cancelled";
    if (this.queue[0] !== undefined) return this.pendingState(this.queue[0]);
    return this.#dueCount > 0 ? "waiting" : "scheduled";
  }

  override get isFinished(): boolean {
    return this.isCancelled;
  }

  protected get isBusy(): boolean {
    return this.active !== undefined || this.queue.length > 0 || (this.#dueCount > 0 && !this.isPaused);
  }

  /** The number of occurrences that are due but haven't become runs. */
  get #dueCount(): number {
    const { nextAt, world } = this;
    if (nextAt === undefined || nextAt > world.now) return 0;
    return this.#interval === undefined ? world.now - nextAt + 1 : 1;
  }

  get #interval(): number | undefined {
    return this.when !== undefined && "every" in this.when ? this.when.every : undefined;
  }

  schedule(when: When, settings: Settings): Result {
    if (this.isCancelled) this.when = undefined;
    this.isCancelled = false;
    if (isSame([when, settings], [this.when, this.settings])) return "unchanged";
    this.settings = settings;
    this.#reschedule(when);
    return "changed";
  }

  update(when: When | undefined, changes: Partial<Settings>): Result {
    if (this.isCancelled) return wrongState;
    this.settings &&= { ...this.settings, ...changes };
    if (when !== undefined) this.#reschedule(when);
    return "accepted";
  }

  promote(): Result {
    return wrongState;
  }

  trigger(payload: string | undefined): Result {
    if (this.isCancelled) return wrongState;
    if (this.queue.some(({ attempts }) => attempts.length === 0)) return "KRON_QUEUE_FULL";
    const run = this.createRun(this.world.now, false);
    run.work.payload = payload;
    this.queue.push(run);
    return "changed";
  }

  retry(): Result {
    const { last, queue, world } = this;
    const [first] = queue;
    if (first !== undefined && this.isRetrying(first)) first.dueAt = world.now;
    else if (this.isCancelled || this.active !== undefined || queue.length > 0 || last?.outcome !== "DEAD")
      return wrongState;
    else queue.push(this.createRun(world.now, false, last.work));
    return "accepted";
  }

  override pause(): Result {
    const result = super.pause();
    this.notify();
    return result;
  }

  override resume(): Result {
    const result = super.resume();
    if (result === "changed" && this.#dueCount > 0) this.#skipDue(this.#dueCount);
    return result;
  }

  cancel(abort: boolean): Result {
    const wasCancelled = this.isCancelled;
    if (this.#dueCount > 0) {
      this.#skipDue(this.#dueCount);
      // The occurrence counts as missed, but `finished()` reports the cancellation.
      this.lastResult = "CANCELLED";
    }
    this.isCancelled = true;
    this.isPaused = false;
    this.nextAt = undefined;
    for (const run of [...this.queue]) this.cancelQueued(run);
    this.cancelActive(abort);
    this.notify();
    return !wasCancelled ? "changed" : abort && this.active !== undefined ? "accepted" : "unchanged";
  }

  protected takeDueRun(): Run | undefined {
    const { queue, world } = this;
    if (queue[0] !== undefined) return queue[0].dueAt <= world.now ? queue.shift() : undefined;
    if (this.isPaused || this.nextAt === undefined) return undefined;
    if (this.#interval === undefined) for (; this.nextAt <= this.busyUntil; this.nextAt++) this.record("MISSED");
    this.notify();
    const { nextAt } = this;
    if (nextAt > world.now) return undefined;
    this.#skipDue(this.#dueCount - 1);
    if (this.#interval === undefined) return this.createRun(world.now, true);
    this.nextAt = undefined;
    return this.createRun(nextAt, true);
  }

  protected override finish(run: Run, outcome: RunOutcome): void {
    if (run.isScheduled && !this.isCancelled && this.nextAt === undefined) this.#skipDue(0);
    if (run.isScheduled) this.busyUntil = this.world.now;
    super.finish(run, outcome);
    // `finished` doesn't go on to wait for the next occurrence.
    if (this.finished === "pending" && this.active === undefined && this.queue.length === 0) this.finished = outcome;
  }

  #reschedule(when: When): void {
    if (isSame(when, this.when)) return;
    this.#skipDue(this.#dueCount);
    this.when = when;
    const hasRun = [this.active?.run, ...this.queue].some((run) => run?.isScheduled && !run.isCancelled);
    this.#skipDue(0);
    if (hasRun && this.#interval !== undefined) this.nextAt = undefined;
    this.notify();
  }

  /** Records `missedCount` occurrences as missed, and moves on to the first one in the future. */
  #skipDue(missedCount: number): void {
    for (let count = 0; count < missedCount; count++) this.record("MISSED");
    this.nextAt = this.world.now + (this.#interval ?? 1);
  }
}
