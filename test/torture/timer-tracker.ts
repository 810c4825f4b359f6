/**
 * Tracks one timer's possible states and definitions, and the outcomes of its occurrences. If a process dies with
 * pending requests, several states remain possible until the next survey.
 */

import type { MissedEvent, TimerEvent, TimerState } from "../../src/index.ts";
import type { Rule, SurveyedTimer } from "./facts.ts";
import { HistoryOrder, missedKey } from "./history-order.ts";
import { Occurrences, type Period } from "./occurrences.ts";
import type { PendingRequests, ReportedRequest } from "./pending-requests.ts";
import type { RunTracker } from "./run-tracker.ts";

/** `done` is a job that's completed, dead or missed. */
type Status = "absent" | "active" | "paused" | "done" | "cancelled";

const statusByState: Readonly<Partial<Record<TimerState, Status>>> = {
  paused: "paused",
  completed: "done",
  dead: "done",
  missed: "done",
  cancelled: "cancelled",
  scheduled: "active",
  orphaned: "active",
  retrying: "active",
  waiting: "active",
};

/** Checks one timer across all of a directory's processes. */
export class TimerTracker {
  readonly id: string;
  readonly occurrences = new Occurrences();
  readonly history = new HistoryOrder();
  readonly #requests: PendingRequests;
  readonly #hasUnfinishedRun: () => boolean;
  readonly #report: (problem: string) => void;
  #statuses: ReadonlySet<Status> = new Set(["absent"]);
  #mark: string | undefined;
  /** Reported definition changes whose `schedule` call hasn't returned yet. */
  #unacknowledged: { readonly type: TimerEvent["type"]; readonly period: Period }[] = [];
  /** Changes that overlapped with other pending changes. */
  readonly #overlapping = new WeakSet<Period>();
  #isOneShot = false;
  /** Set when an unreported change may have taken effect before the last process exited. */
  #uncertainPeriod: Period | undefined;

  constructor(id: string, requests: PendingRequests, runs: RunTracker, report: (problem: string) => void) {
    this.id = id;
    this.#requests = requests;
    this.#hasUnfinishedRun = () => runs.unfinished().some(({ timerId }) => timerId === id);
    this.#report = (problem) => report(`${id}: ${problem}`);
  }

  onEvent({ type, atMs }: TimerEvent): void {
    const previous = this.#statuses;
    switch (type) {
      case "TIMER_CREATED":
        this.#expectRequest("schedule", type);
        if (!previous.has("absent") && !previous.has("cancelled"))
          this.#report(`was created while ${[...previous].join(" or ")}`);
        // A paused job whose cancelled attempt is still running hasn't finished, so it stays paused.
        this.#statuses = new Set(previous.has("paused") ? ["active", "paused"] : ["active"]);
        this.#define(type, atMs);
        break;
      case "TIMER_UPDATED":
        this.#expectRequest("schedule", type);
        if (previous.has("absent") && previous.size === 1) this.#report("was updated before it was created");
        this.#statuses = new Set([...previous].flatMap((status) => statusesAfterUpdate(status, this.#mayBeJob)));
        this.#define(type, atMs);
        break;
      case "TIMER_PAUSED":
        this.#expectRequest("pause", type);
        this.#statuses = new Set(["paused", ...this.#pendingCancellation()]);
        break;
      case "TIMER_RESUMED":
        this.#expectRequest("resume", type);
        this.#statuses = new Set(["active", ...this.#pendingCancellation()]);
        break;
      case "TIMER_CANCELLED":
        this.#expectRequest("cancel", type);
        // A job is only finished once its last attempt is, and a request may arrive before that.
        this.#statuses = new Set([
          "cancelled",
          ...(this.#mayBeJob && this.#hasUnfinishedRun() ? previous : []),
        ] as const);
        this.#uncertainPeriod = undefined;
        this.occurrences.begin(undefined, atMs);
        break;
    }
  }

  /** Records an acknowledged `schedule` call. Calls arrive in log order. */
  scheduled({ mark, rule }: ReportedRequest, changed: boolean): void {
    if (rule === undefined) return;
    if (changed) {
      this.#mark = mark;
      this.#isOneShot ||= rule.kind === "once";
      const change = this.#unacknowledged.shift();
      if (change === undefined) this.#report(`${mark} was acknowledged without an event`);
      else this.#assignRule(change.type, change.period, rule);
    } else if (this.#mark !== undefined && mark !== this.#mark && this.#unacknowledged.length === 0) {
      this.#report(`${mark} was reported as unchanged, but the last acknowledged definition is ${this.#mark}`);
    }
  }

  missed({ type, firstAtMs, lastAtMs, count, atMs }: MissedEvent): void {
    const outcome = type === "RUN_MISSED" ? "MISSED" : "SKIPPED_OVERLAP";
    this.occurrences.recordMissed(outcome, firstAtMs, lastAtMs, count, atMs);
    this.history.add(missedKey(outcome, firstAtMs, atMs));
    this.#markPossiblyDone();
  }

  /** Records that an occurrence became a run. */
  recordRun(scheduledMs: number, dueMs: number, runId: string): void {
    const problem = this.occurrences.recordRun(scheduledMs, dueMs, runId);
    if (problem !== undefined) this.#report(problem);
  }

  /** Triggering a finished job reactivates it. */
  markPossiblyTriggered(): void {
    if (this.#mayBeJob) this.#statuses = new Set([...this.#statuses, "active"]);
  }

  /** Records that a run finished. */
  finished(runId: string): void {
    this.history.add(runId);
    this.#markPossiblyDone();
  }

  /** Call when the process exits. Its pending requests may still have taken effect. */
  onProcessExit(): void {
    const statuses = new Set(this.#statuses);
    for (const { action } of this.#requests.open(this.id)) {
      if (action === "pause") statuses.add("paused");
      if (action === "resume" || action === "schedule") statuses.add("active");
      if (action === "cancel") statuses.add("cancelled");
      if (action === "trigger" && this.#mayBeJob) statuses.add("active");
    }
    this.#statuses = statuses;
    this.#markPossiblyDone();
    for (const { type, period } of this.#unacknowledged)
      if (type === "TIMER_UPDATED") this.#markPreviousUncertain(period);
    this.#unacknowledged = [];
    this.history.onProcessExit();
    const mayHaveChanged = this.#requests
      .open(this.id)
      .some(({ action }) => action === "schedule" || action === "cancel");
    if (mayHaveChanged) this.#uncertainPeriod ??= this.occurrences.begin(undefined, undefined);
  }

  /** An unacknowledged update may have kept the same schedule, along with its overdue occurrences. */
  #markPreviousUncertain(period: Period): void {
    const before = this.occurrences.before(period);
    const isSame = this.#requests
      .open(this.id)
      .some(({ rule }) => rule !== undefined && rule.key === before?.rule?.key);
    if (before !== undefined && isSame) before.rule = undefined;
  }

  /**
   * Checks the timer against a survey (`surveyed` is undefined if it's absent), and narrows down the possible states.
   */
  survey(surveyed: SurveyedTimer | undefined, maxRows: number): void {
    if (surveyed === undefined) {
      if (!this.#statuses.has("absent")) this.#report(`is missing, but should be ${[...this.#statuses].join(" or ")}`);
      return;
    }
    // Unlike a finished job, a timer that has ended can still be paused or cancelled.
    const hasEnded = surveyed.rule.kind === "bounded" && statusByState[surveyed.state] === "done";
    const status = hasEnded ? "active" : statusByState[surveyed.state];
    const markBefore = this.#mark;
    // A timer with a run in progress could be in any underlying state.
    if (status !== undefined) {
      // A job also shows as cancelled when its run was cancelled.
      const lastRow = surveyed.rows.at(-1);
      const hasCancelledRun =
        status === "cancelled" && surveyed.rule.kind === "once" && lastRow?.outcome === "CANCELLED";
      const matching = [...this.#statuses].filter(
        (candidate) => candidate === status || (hasCancelledRun && candidate === "done"),
      );
      if (matching.length === 0)
        this.#report(`is ${surveyed.state}, but should be ${[...this.#statuses].join(" or ")}`);
      this.#statuses = new Set(matching.length === 0 ? [status] : matching);
    } else if (this.#statuses.has("absent")) {
      this.#statuses = new Set([...this.#statuses].filter((possible) => possible !== "absent"));
    }
    if (status === "cancelled" && surveyed.nextMs !== undefined) this.#report("is cancelled but has a next due time");
    this.#checkMark(surveyed);
    const isUnchanged = !this.#statuses.has("cancelled") && surveyed.mark === markBefore;
    if (this.#uncertainPeriod !== undefined && isUnchanged) this.occurrences.merge(this.#uncertainPeriod);
    this.#uncertainPeriod = undefined;
    // A job's pending run has no ID yet, so there's no run event when it's cancelled.
    const reported = surveyed.rows.filter(({ runId, outcome }) => runId !== undefined || outcome !== "CANCELLED");
    const unreportedCount = surveyed.rows.length - reported.length;
    for (const problem of this.history.check(reported, maxRows - unreportedCount)) this.#report(problem);
    for (const { runId, isManual, outcome, firstMs, lastMs, count, dueMs, startedMs = 0 } of surveyed.rows) {
      this.occurrences.lastStartedMs = Math.max(startedMs, this.occurrences.lastStartedMs);
      if (runId === undefined) this.occurrences.recordMissed(outcome, firstMs, lastMs, count, dueMs);
      else if (!isManual) this.recordRun(firstMs, dueMs, runId);
    }
  }

  /** Checks all occurrences once every run has finished. Returns the number of schedule periods checked. */
  finish(surveyed: SurveyedTimer): number {
    const { nextMs, state, jitterMs } = surveyed;
    for (const problem of this.occurrences.check(nextMs, jitterMs)) this.#report(problem);
    const isDone = ["cancelled", "completed", "dead", "missed"].includes(state);
    const isReboot = surveyed.rule.kind === "free" && surveyed.rule.isReboot;
    const mayHaveEnded = surveyed.rule.kind === "bounded" && state === "paused";
    if (!isDone && nextMs === undefined && !isReboot && !mayHaveEnded)
      this.#report(`is ${state} but has no next due time`);
    return this.occurrences.checked;
  }

  /** A cancelled job can be paused or resumed until its last attempt ends, and is still cancelled afterward. */
  #pendingCancellation(): Status[] {
    return this.#mayBeJob && this.#statuses.has("cancelled") ? ["cancelled"] : [];
  }

  #expectRequest(action: "schedule" | "pause" | "resume" | "cancel", type: string): void {
    if (!this.#requests.isPending(this.id, action)) this.#report(`${type} was emitted without a matching request`);
  }

  #define(type: TimerEvent["type"], atMs: number): void {
    this.#uncertainPeriod = undefined;
    const period = this.occurrences.begin(undefined, atMs);
    // An overlapping change was computed against the schedule from before this one.
    if (this.#requests.open(this.id).filter(({ action }) => action === "schedule").length > 1)
      this.#overlapping.add(period);
    this.#unacknowledged.push({ type, period });
  }

  #assignRule(type: TimerEvent["type"], period: Period, rule: Rule): void {
    period.rule = rule;
    const before = this.occurrences.before(period);
    // An update that keeps the same schedule also keeps its due times.
    if (type !== "TIMER_UPDATED" || before?.rule?.key !== rule.key) return;
    if (!this.#overlapping.has(before)) {
      this.occurrences.merge(period);
      return;
    }
    // A change from a different schedule restarts the due times, while one from the same schedule keeps them. Either is
    // possible here.
    before.rule = undefined;
    period.rule = undefined;
  }

  /** A one-time timer can finish from any state once its occurrence has passed. */
  #markPossiblyDone(): void {
    if (this.#mayBeJob) this.#statuses = new Set([...this.#statuses, "done"]);
  }

  get #mayBeJob(): boolean {
    return this.#isOneShot || this.#requests.open(this.id).some(({ rule }) => rule?.kind === "once");
  }

  #checkMark({ mark, rule }: SurveyedTimer): void {
    if (mark === this.#mark) return;
    const matchingRequests = this.#requests.open(this.id).filter((request) => request.mark === mark);
    if (matchingRequests.length === 0)
      this.#report(`has definition ${mark}, but the last acknowledged one is ${this.#mark}`);
    // We now know that it took effect before the last process exited, but not when.
    if (this.#requests.past(this.id).some((request) => request.mark === mark)) {
      this.#mark = mark;
      this.#isOneShot ||= rule.kind === "once";
      this.occurrences.begin(rule, undefined);
    }
  }
}

function statusesAfterUpdate(status: Status, mayBeJob: boolean): Status[] {
  // Updating a finished job reactivates it, unless it's only an edit.
  if (status === "done" || (status === "cancelled" && mayBeJob)) return [status, "active"];
  return status === "absent" ? [] : [status];
}
