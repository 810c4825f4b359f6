/**
 * A black-box checker. It collects the facts reported by a directory's successive processes, and checks them against
 * each other and against what the next process sees. It knows only Kron's guarantees:
 *
 * - Nothing acknowledged is lost, and nothing happens that wasn't requested.
 * - Every run has one outcome. No attempt starts twice, or before the previous one has finished.
 * - Every occurrence is accounted for exactly once (see `occurrences.ts`).
 */

import type { Fact, SurveyedTimer } from "./facts.ts";
import { PendingRequests } from "./pending-requests.ts";
import { RunTracker } from "./run-tracker.ts";
import { TimerTracker } from "./timer-tracker.ts";

/** Checks one directory. */
export class Recorder {
  /** The violations, in the order they were found. */
  readonly problems: string[] = [];
  /** The number of facts checked. */
  facts = 0;
  /** The number of schedule periods in which every occurrence was checked. */
  periods = 0;
  /** The number of acknowledged checkpoints. */
  checkpoints = 0;
  readonly runs: RunTracker;
  readonly #requests = new PendingRequests();
  readonly #timers = new Map<string, TimerTracker>();
  /** The unfinished runs that surveys have found. A trigger may return one whose creation was never reported. */
  readonly #surveyedRuns = new Set<string>();
  readonly #historyRows: number;
  /** Whether a process has opened the directory, so that it can't be empty. */
  #wasOpened = false;
  #lastSurvey: readonly SurveyedTimer[] = [];
  /** Facts that arrived between the start of a survey and its result. */
  #buffered: Fact[] | undefined;

  /** `historyRows` is the minimum number of history rows retained per timer. */
  constructor(historyRows: number) {
    this.#historyRows = historyRows;
    this.runs = new RunTracker((problem) => this.problems.push(problem));
  }

  get wasOpened(): boolean {
    return this.#wasOpened;
  }

  /** Processes a fact from the current process. */
  record(fact: Fact): void {
    if (fact.kind === "surveying") this.#buffered = [];
    else if (fact.kind !== "survey" && this.#buffered !== undefined) this.#buffered.push(fact);
    else this.#record(fact);
    if (fact.kind === "survey") this.#flushBuffered();
  }

  #flushBuffered(): void {
    for (const fact of this.#buffered ?? []) this.#record(fact);
    this.#buffered = undefined;
  }

  #record(fact: Fact): void {
    this.facts += 1;
    switch (fact.kind) {
      case "requested":
        this.#requests.add(fact);
        if (fact.id !== "") this.#timer(fact.id);
        break;
      case "done":
        this.#onAcknowledged(fact);
        break;
      case "rejected":
        this.#requests.settle(fact.requestNumber);
        break;
      case "timer":
        this.#timer(fact.event.timerId).onEvent(fact.event);
        break;
      case "missed":
        this.#timer(fact.event.timerId).missed(fact.event);
        break;
      case "run":
        if (fact.event.type === "RUN_DUE") this.#onRunDue(fact.event);
        if (this.runs.onEvent(fact.event)) this.#timer(fact.event.timerId).finished(fact.event.runId);
        break;
      case "started":
        this.runs.onStarted(fact);
        if (!fact.isManual) this.#timer(fact.timerId).recordRun(fact.scheduledMs, fact.dueMs, fact.runId);
        break;
      case "unfinished":
        this.#timer(fact.timerId).recordRun(fact.scheduledMs, fact.dueMs, fact.runId);
        this.#surveyedRuns.add(fact.runId);
        break;
      case "triggered":
        this.#surveyedRuns.add(fact.runId);
        break;
      case "survey":
        this.#survey(fact.timers);
        break;
      case "open":
        this.#wasOpened = true;
        break;
      default:
        // Progress reports don't count as checked facts.
        this.facts -= 1;
    }
  }

  /** Call when the process has exited and all its facts have been processed. */
  onProcessExit(): void {
    this.#flushBuffered();
    this.#requests.onProcessExit();
    this.runs.onProcessExit();
    for (const timer of this.#timers.values()) timer.onProcessExit();
  }

  /** Runs the final checks. Call after a survey taken once all runs have finished. */
  finish(): void {
    for (const { timerId, runId } of this.runs.unfinished()) {
      this.problems.push(`${timerId}/${runId} has no outcome`);
    }
    for (const surveyed of this.#lastSurvey) {
      if (surveyed.live > 0) this.problems.push(`${surveyed.id} still has unfinished runs (${surveyed.live})`);
      this.periods += this.#timer(surveyed.id).finish(surveyed);
    }
  }

  #onAcknowledged({ requestNumber, changed, runId }: Extract<Fact, { kind: "done" }>): void {
    const request = this.#requests.settle(requestNumber);
    if (request?.action === "schedule") this.#timer(request.id).scheduled(request, changed);
    if (request?.action === "checkpoint") this.checkpoints += 1;
    if (runId !== undefined && !this.runs.has(runId) && !this.#surveyedRuns.has(runId))
      this.problems.push(`${request?.id}/${runId} was triggered but never created`);
  }

  /**
   * A run that's replaced before it starts never calls its handler, and may leave its timer's short history before the
   * next survey.
   */
  #onRunDue({ timerId, runId, atMs, scheduledAtMs }: Extract<Fact, { kind: "run" }>["event"]): void {
    // The event doesn't say whether the run is manual.
    const mayBeManual = this.#requests.isPending(timerId, "trigger");
    if (mayBeManual) this.#timer(timerId).markPossiblyTriggered();
    if (mayBeManual || atMs === undefined || scheduledAtMs === undefined) return;
    this.#timer(timerId).recordRun(scheduledAtMs, atMs, runId);
  }

  #survey(timers: readonly SurveyedTimer[]): void {
    const surveyed = new Map(timers.map((timer) => [timer.id, timer]));
    for (const timer of this.#timers.values()) timer.survey(surveyed.get(timer.id), this.#historyRows);
    for (const { id, rows } of timers) {
      if (!this.#timers.has(id)) this.problems.push(`${id} exists but was never scheduled`);
      for (const row of rows) this.runs.row(id, row);
    }
    this.#requests.clearPast();
    this.#lastSurvey = timers;
  }

  #timer(id: string): TimerTracker {
    let timer = this.#timers.get(id);
    if (timer === undefined) {
      timer = new TimerTracker(id, this.#requests, this.runs, (problem) => this.problems.push(problem));
      this.#timers.set(id, timer);
    }
    return timer;
  }
}
