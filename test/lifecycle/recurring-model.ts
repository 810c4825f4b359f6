/** The "Recurring timers" table in docs/reference/lifecycle.md, as code. */

import type { JobState, RunOutcome, TimerState } from "../../src/index.ts";
import { applyRestart, canRestart, hasStoredFailure } from "./progress-model.ts";
import type { jobActions, Restart, Settings, When } from "./sequence.ts";
import { isSame, type Result, type Run, TimerModel, type Work, wrongState } from "./timer-model.ts";

const finishedStates: Partial<Record<RunOutcome, JobState>> = { SUCCEEDED: "completed", DEAD: "dead" };

/** A recurring timer with the default policies, `overlap: "delay"` and `misfire: "once"`. */
export class RecurringModel extends TimerModel {
  /** A retrying run, followed by the extra runs that are waiting for it. */
  protected readonly queue: Run[] = [];
  protected isCancelled = false;
  /**
   * When the next occurrence is due. `every` has none while its run is unfinished, because it counts from the end of
   * that run.
   */
  protected nextAt: number | undefined;
  /** When the last occurrence's run finished. A cron timer skips the occurrences that fell due before then. */
  protected busyUntil = 0;
  /** Whether the latest outcome was a miss, which decides the state of a timer that has ended. */
  protected wasMissed = false;
  /** They outlive the timer. */
  protected readonly finishedJobs: { readonly work?: Work; state: JobState; readonly outcome: RunOutcome }[] = [];
  /** The key of the job that the latest `finished` call is for. */
  protected awaitedKey = -1;

  get state(): TimerState {
    if (this.isPaused) return "paused";
    if (this.active !== undefined) return "running";
    if (this.isCancelled) return "cancelled";
    if (this.queue[0] !== undefined) return this.pendingState(this.queue[0]);
    if (!this.#hasDueTime) return this.wasMissed ? "missed" : "completed";
    return this.#dueCount > 0 ? "waiting" : "scheduled";
  }

  override get isFinished(): boolean {
    return this.isCancelled;
  }

  protected get jobs(): JobState[] {
    const due = this.#dueCount > 0 && !this.isPaused && this.#runs.length === 0 ? ["waiting" as const] : [];
    const live = this.#runs.map((run) => (run === this.active?.run ? "running" : this.pendingState(run)));
    return [...due, ...live, ...this.finishedJobs.map(({ state }) => state)].sort();
  }

  get #runs(): Run[] {
    return this.active === undefined ? this.queue : [this.active.run, ...this.queue];
  }

  /** The number of occurrences that are due but haven't become runs. */
  get #dueCount(): number {
    const { nextAt, world } = this;
    const until = Math.min(world.now, this.#ends);
    if (nextAt === undefined || nextAt > until) return 0;
    return this.#interval === undefined ? until - nextAt + 1 : 1;
  }

  get #ends(): number {
    return endOf(this.when);
  }

  get #hasDueTime(): boolean {
    return this.nextAt !== undefined && this.nextAt <= this.#ends;
  }

  get #interval(): number | undefined {
    return this.when !== undefined && "every" in this.when ? this.when.every : undefined;
  }

  schedule(when: When, settings: Settings): Result {
    if (this.settings === undefined) this.wasMissed = false;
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

  trigger(payload: string | undefined): Result {
    if (this.isCancelled) return wrongState;
    if (this.queue.some(({ attempts }) => attempts.length === 0))
      return payload === undefined ? "unchanged" : "KRON_LIMIT_REACHED";
    const run = this.createRun(this.world.now, false);
    run.work.payload = payload;
    this.queue.push(run);
    return "changed";
  }

  /** Changes the job that the attempt with this index belongs to. */
  changeJob(action: (typeof jobActions)[number], attempt: number, restart: Restart | undefined): Result {
    const key = this.attempts[attempt]?.key ?? -1;
    const run = this.#runs.find(({ work }) => work.key === key);
    // The job's ID is made from its key, so it can't get a new one.
    const isStartOver = restart !== undefined && "startOver" in restart;
    if (run !== undefined && action === "retry")
      return run === this.active?.run || isStartOver ? wrongState : this.retryNow(run, restart);
    if (run !== undefined) return this.#changeLiveJob(action, run);

    const job = this.finishedJobs.find(({ work }) => work?.key === key);
    if (job === undefined) return "KRON_JOB_NOT_FOUND";
    if (action === "cancel" || (action === "dismiss" && job.state === "dismissed")) return "unchanged";
    const hasDied = job.state === "dead" || job.state === "dismissed";
    if (action === "promote" || (action !== "remove" && !hasDied)) return wrongState;
    if (action === "retry" && (this.isCancelled || this.settings === undefined)) return wrongState;

    const work = job.work as Work;
    if (action === "retry" && restart === undefined && hasStoredFailure(work)) return wrongState;
    if (isStartOver || !canRestart(work, restart)) return wrongState;
    applyRestart(work, restart);

    if (action === "dismiss") job.state = "dismissed";
    else this.finishedJobs.splice(this.finishedJobs.indexOf(job), 1);
    if (action === "retry") this.#reopen(this.createRun(this.world.now, false, job.work));
    return "changed";
  }

  signal(value: string, attempt: number): Result {
    const key = this.attempts[attempt]?.key ?? -1;
    const run = this.#runs.find(({ work }) => work.key === key);
    const isKnown = run !== undefined || this.finishedJobs.some(({ work }) => work?.key === key);
    return isKnown && this.settings !== undefined ? this.deliver(run, value) : "KRON_JOB_NOT_FOUND";
  }

  /** A reopened run keeps its scheduled time, which decides its place unless it's behind one that has started. */
  #reopen(run: Run): void {
    const isFirst = this.#runs.every(
      ({ attempts, work }) => attempts.length === 0 && work.scheduledAt > run.work.scheduledAt,
    );
    if (isFirst) this.queue.unshift(run);
    else this.queue.push(run);
  }

  #changeLiveJob(action: (typeof jobActions)[number], run: Run): Result {
    const isActive = run === this.active?.run;
    if (action === "cancel") {
      if (isActive) this.cancelActive(true);
      else this.cancelQueued(run);
      return "accepted";
    }

    if (action === "remove" && !isActive) {
      if (this.finished === "pending" && run.work.key === this.awaitedKey) this.finished = "KRON_JOB_NOT_FOUND";
      this.cancelQueued(run);
      this.finishedJobs.pop();
      return "changed";
    }

    if (action === "dismiss" || action === "remove") return wrongState;
    if (run === this.active?.run) this.active.isPromoted = true;
    else run.dueAt = Math.min(run.dueAt, this.world.now);
    return "accepted";
  }

  wait(): void {
    if (this.finished === "pending") return;
    this.awaitedKey = this.attempts.at(-1)?.key ?? -1;
    this.waitAgain();
  }

  waitAgain(): void {
    const job = this.finishedJobs.find(({ work }) => work?.key === this.awaitedKey);
    const isLive = this.#runs.some(({ work }) => work.key === this.awaitedKey);
    const result = job === undefined ? "KRON_JOB_NOT_FOUND" : (finishedStates[job.outcome] ?? "cancelled");
    this.finished = isLive ? "pending" : result;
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
      // The occurrence counts as missed, but its job was cancelled.
      this.finishedJobs.push({ state: "cancelled", outcome: "CANCELLED" });
    }
    this.isCancelled = true;
    this.isPaused = false;
    this.nextAt = undefined;
    for (const run of [...this.queue]) this.cancelQueued(run);
    this.cancelActive(abort);
    return !wasCancelled ? "changed" : abort && this.active !== undefined ? "accepted" : "unchanged";
  }

  protected override keepPayload({ work }: Run): void {
    work.payload ??= this.attempts.at(-1)?.payload as string;
  }

  protected isSuperseded(): boolean {
    return false;
  }

  protected takeDueRun(): Run | undefined {
    const { queue, world } = this;
    if (queue[0] !== undefined) return queue[0].dueAt <= world.now ? queue.shift() : undefined;
    if (this.isPaused || this.nextAt === undefined) return undefined;
    for (; this.#interval === undefined && this.nextAt <= Math.min(this.busyUntil, this.#ends); this.nextAt++) {
      this.history.push("MISSED");
      this.wasMissed = false;
    }

    const { nextAt } = this;
    if (this.#dueCount === 0) return undefined;
    this.#skipDue(this.#dueCount - 1);
    if (this.#interval === undefined) return this.createRun(Math.min(world.now, this.#ends), true);
    this.nextAt = undefined;
    return this.createRun(nextAt, true);
  }

  protected override finish(run: Run, outcome: RunOutcome): void {
    if (run.isScheduled && !this.isCancelled && this.nextAt === undefined) this.#skipDue(0);
    if (run.isScheduled) this.busyUntil = this.world.now;
    super.finish(run, outcome);
    this.wasMissed = false;

    this.finishedJobs.push({ work: run.work, state: finishedStates[outcome] ?? "cancelled", outcome });
    if (this.finished === "pending" && run.work.key === this.awaitedKey)
      this.finished = finishedStates[outcome] ?? "cancelled";
  }

  #reschedule(when: When): void {
    if (isSame(when, this.when)) return;

    const movesOnlyEnd = isSame({ ...when, ends: 0 }, { ...this.when, ends: 0 });
    if (movesOnlyEnd && this.#hasDueTime && (this.nextAt as number) <= endOf(when)) {
      this.when = when;
      return;
    }

    this.#skipDue(this.#dueCount);
    this.when = when;
    const hasRun = [this.active?.run, ...this.queue].some((run) => run?.isScheduled && !run.isCancelled);
    this.#skipDue(0);
    if (hasRun && this.#interval !== undefined) this.nextAt = undefined;
  }

  /** Records `missedCount` occurrences as missed, and moves on to the first one in the future. */
  #skipDue(missedCount: number): void {
    for (let count = 0; count < missedCount; count++) this.history.push("MISSED");
    this.wasMissed ||= missedCount > 0;
    this.nextAt = this.world.now + (this.#interval ?? 1);
  }
}

function endOf(when: When | undefined): number {
  return when !== undefined && "ends" in when ? when.ends : Number.POSITIVE_INFINITY;
}
