/**
 * Checks the replicas' reports against the final history: no acknowledged change is lost, no attempt starts twice
 * across processes, and each job becomes one run. Changes that the database itself rolled back may be missing, but keys
 * and fencing tokens are still checked.
 */

import type { RunOutcome, TimerState } from "../../src/index.ts";
import { unreachable } from "../../src/primitives/assert.ts";

/** A timer's state after a change, or the mark of its new definition. */
export type Change = "active" | "paused" | "cancelled" | { readonly mark: string };

/**
 * `rolled-back` means that the job's transaction was rolled back. `unchanged` means that the timer has finished or was
 * already in the requested state, for example because the same call succeeded before its connection was lost.
 */
type RequestStatus = "requested" | "acknowledged" | "unchanged" | "rejected" | "rolled-back";

/** An enqueued job (with its timer ID, once known), or a change to a timer. */
export type RequestFact =
  | { readonly kind: "job"; readonly mark: string; readonly status: RequestStatus; readonly timer?: string }
  | {
      readonly kind: "change";
      readonly id: string;
      readonly action: Change;
      readonly status: RequestStatus;
      /** Whether the timer was a one-time job before the change. */
      readonly isJob?: boolean;
    };

/** One line of a replica's report. */
export type ReplicaFact =
  | RequestFact
  /** A handler was called. `mark` identifies the job, if it is one. */
  | {
      readonly kind: "started";
      readonly run: string;
      readonly attempt: number;
      readonly token: number;
      readonly mark: string | undefined;
    }
  /** A job is about to be enqueued. */
  | { readonly kind: "enqueuing"; readonly mark: string; readonly atMs: number }
  /** An attempt's identifiers. `requestMark` is the mark of its job or trigger, if any. */
  | {
      readonly kind: "identifiers";
      readonly key: string;
      readonly runId: string;
      readonly token: number;
      readonly requestMark: string | undefined;
      readonly atMs: number;
    }
  /** The app was warned that changes may have been lost. */
  | { readonly kind: "warned" }
  /** A warning, which only goes in the trace. */
  | {
      readonly kind: "log";
      readonly message: string;
      readonly reason: string | undefined;
      readonly wasStandby?: boolean;
    }
  /** A handler returned in process `by`. */
  | { readonly kind: "finished"; readonly by: string; readonly run: string; readonly attempt: number }
  /** `finished` resolved with a job's result, which is the fencing token of its last attempt. */
  | { readonly kind: "result"; readonly mark: string; readonly token: unknown }
  /** `finished` couldn't find an acknowledged job. */
  | { readonly kind: "not-found"; readonly mark: string }
  /** A timer's final state. */
  | {
      readonly kind: "timer";
      readonly id: string;
      readonly state: TimerState;
      readonly mark: string | undefined;
      /** Whether it's a one-time timer whose last run, from when it was recurring, was cancelled by `overlap: "replace"`. */
      readonly wasReplaced?: boolean;
    }
  /** A row of the final history. */
  | {
      readonly kind: "row";
      readonly timer: string;
      readonly run: string | undefined;
      readonly outcome: RunOutcome;
      readonly token: unknown;
      readonly firstMs: number;
      readonly lastMs: number;
      /** When the last attempt started. */
      readonly startedMs?: number | undefined;
    }
  | { readonly kind: "unexpected-error"; readonly message: string };

type Started = Extract<ReplicaFact, { kind: "started" }>;
type Identifiers = Extract<ReplicaFact, { kind: "identifiers" }>;
type Row = Extract<ReplicaFact, { kind: "row" }>;

interface KnownTimer {
  /** `exists` means either active or paused. */
  readonly state: "absent" | "active" | "paused" | "exists" | "cancelled";
  readonly mark: string | undefined;
  /** A cancelled job keeps its pause until its last attempt has finished. */
  readonly mayKeepPause?: boolean;
}

const tickMs = 1_000;
/** The rate limit of the `once` task, per second. Its runs are never retried. */
export const onceRate = 10;

/** Checks the replicas' facts in arrival order. */
export class ReplicaChecker {
  readonly problems: string[] = [];
  /** The number of handler calls. */
  startCount = 0;
  /** The number of acknowledged jobs and changes. */
  acknowledgedCount = 0;
  /** The number of warnings about lost changes. */
  warned = 0;
  /** Whether the database may lose writes made now. */
  mayLoseWrites = false;
  /** The job marks and timer IDs that were touched while `mayLoseWrites` was set. */
  readonly #possiblyLost = new Set<string>();
  readonly #enqueuedAtMs = new Map<string, number>();
  readonly #identifiers: Identifiers[] = [];
  readonly #attempts = new Map<string, number>();
  /** The process in which each attempt returned. */
  readonly #finished = new Map<string, string>();
  readonly #repeatsAllowed = new Set<string>();
  readonly #jobs = new Map<
    string,
    {
      status: RequestStatus;
      startCount: number;
      hasStarted?: true;
      timer?: string | undefined;
      run?: string;
      resultToken?: unknown;
    }
  >();
  /** Each timer's confirmed state, and its possible state while a change is pending. */
  readonly #timers = new Map<string, { readonly confirmed: KnownTimer; readonly possible?: KnownTimer }>();
  readonly #surveyedIds = new Set<string>();
  readonly #rows = new Map<string, Row>();
  readonly #ticks = new Map<string, Row[]>();

  record(fact: ReplicaFact): void {
    if ("status" in fact && fact.status === "acknowledged") this.acknowledgedCount += 1;
    if (this.mayLoseWrites && "status" in fact) this.#possiblyLost.add(fact.kind === "job" ? fact.mark : fact.id);
    switch (fact.kind) {
      case "enqueuing":
        this.#enqueuedAtMs.set(fact.mark, fact.atMs);
        break;
      case "identifiers":
        this.#identifiers.push(fact);
        break;
      case "log":
        break;
      case "warned":
        this.warned += 1;
        break;
      case "job":
        Object.assign(this.#job(fact.mark), { status: fact.status, timer: fact.timer });
        break;
      case "change":
        this.#change(fact);
        break;
      case "started":
        this.#onAttemptStarted(fact);
        break;
      case "finished":
        this.#finished.set(`${fact.run}#${fact.attempt}`, fact.by);
        break;
      case "not-found":
        if (!this.#possiblyLost.has(fact.mark)) this.problems.push(`Job ${fact.mark} was created but no longer exists`);
        break;
      case "result":
        if (!this.mayLoseWrites) this.#job(fact.mark).resultToken = fact.token;
        break;
      case "timer":
        this.#compare(fact);
        break;
      case "row":
        if (fact.run !== undefined) this.#rows.set(fact.run, fact);
        if (fact.timer.endsWith("/tick")) this.#ticks.set(fact.timer, [...(this.#ticks.get(fact.timer) ?? []), fact]);
        break;
      case "unexpected-error":
        this.problems.push(fact.message);
        break;
      default:
        unreachable(fact);
    }
  }

  /** Allows a process's finished work to be repeated, because a fault may keep its results from being recorded. */
  allowRepeats(name: string): void {
    this.#repeatsAllowed.add(name);
  }

  /** The number of runs in the final history so far. */
  get rowCount(): number {
    return this.#rows.size;
  }

  /** The timer IDs of the jobs that are definitely in the log. */
  get jobTimerIds(): readonly string[] {
    const confirmed = [...this.#jobs].filter(
      ([mark, { startCount }]) => startCount > 0 && !this.#possiblyLost.has(mark),
    );
    return confirmed.flatMap(([, { timer }]) => timer || []);
  }

  /** Runs the final checks against the complete history. */
  finish(): void {
    this.#checkIdentifiers();
    const starts: number[] = [];
    const rowByItem = new Map([...this.#rows.values()].map((row) => [row.timer, row]));
    for (const [mark, { status, timer = "", run, resultToken, startCount, hasStarted }] of this.#jobs) {
      // If the process died just before calling the handler, only the timer ID links the job to its run.
      const row = run === undefined ? rowByItem.get(timer) : this.#rows.get(run);
      const isOnce = mark.startsWith("once ");
      if (isOnce && startCount > 1) this.problems.push(`Job ${mark} started ${startCount} times despite retry: false`);
      if (isOnce && row?.startedMs !== undefined) starts.push(row.startedMs);
      if (status === "rolled-back" && hasStarted) this.problems.push(`Job ${mark} ran even though it was rolled back`);
      if ((isOnce && row?.outcome === "DEAD") || this.#possiblyLost.has(mark)) continue;
      if (status === "acknowledged" && (!hasStarted || row?.outcome !== "SUCCEEDED")) {
        this.problems.push(`Job ${mark} was acknowledged but ${hasStarted ? `is ${row?.outcome}` : "never started"}`);
      }
      if (resultToken !== undefined && resultToken !== row?.token) {
        this.problems.push(`Job ${mark} finished with token ${resultToken}, but the history has ${row?.token}`);
      }
    }
    starts.sort((a, b) => a - b);
    for (const [index, startedMs] of starts.entries()) {
      const next = starts[index + onceRate];
      if (next !== undefined && next < startedMs + 1_000) {
        this.problems.push(`More than ${onceRate} runs started within a second of ${startedMs}`);
      }
    }
    for (const [attempt, token] of this.#attempts) {
      const [run = ""] = attempt.split("#");
      if (!this.#rows.has(run)) this.problems.push(`Run ${run} started with token ${token} but has no outcome`);
    }
    for (const [id, { confirmed, possible = confirmed }] of this.#timers) {
      const mustExist = [confirmed, possible].every(({ state }) => state !== "absent" && state !== "cancelled");
      if (mustExist && !this.#surveyedIds.has(id) && !this.#possiblyLost.has(id))
        this.problems.push(`Timer ${id} was acknowledged but is missing`);
    }
    for (const [timer, rows] of this.#ticks) {
      rows.sort((a, b) => a.firstMs - b.firstMs);
      for (const [index, { firstMs }] of rows.entries()) {
        const last = rows[index - 1]?.lastMs;
        if (last !== undefined && firstMs !== last + tickMs) {
          this.problems.push(`${timer}: ${firstMs} follows ${last} in the history`);
        }
      }
    }
  }

  /**
   * Checks that no key, run ID, or fencing token is reused, and that a job's token exceeds those of all attempts before
   * it was enqueued.
   */
  #checkIdentifiers(): void {
    const users = new Map<string, string>();
    const use = (identifier: string, user: string): void => {
      const before = users.get(identifier) ?? user;
      if (before !== user) this.problems.push(`${identifier} was used for both ${before} and ${user}`);
      users.set(identifier, user);
    };
    /** The facts that set a new highest token. */
    const highestTokens: Identifiers[] = [];
    for (const fact of this.#identifiers.sort((a, b) => a.atMs - b.atMs)) {
      const { key, runId, token, requestMark, atMs } = fact;
      use(`Token ${token}`, `${key} at ${atMs}`);
      use(`Run ${runId}`, key);
      if (requestMark !== undefined) use(`Key ${key}`, requestMark);
      const enqueuedAtMs = this.#enqueuedAtMs.get(requestMark ?? "") ?? 0;
      const before = highestTokens.findLast((highest) => highest.atMs < enqueuedAtMs);
      if (before !== undefined && token <= before.token)
        this.problems.push(`Job ${requestMark} got token ${token} after ${before.token}`);
      if (token > (highestTokens.at(-1)?.token ?? 0)) highestTokens.push(fact);
    }
  }

  #change({ id, action, status, isJob = false }: Extract<RequestFact, { kind: "change" }>): void {
    const { confirmed, possible = confirmed } = this.#timers.get(id) ?? {
      confirmed: { state: "absent", mark: undefined },
    };
    if (status === "requested") this.#timers.set(id, { confirmed, possible: applyChange(confirmed, action, isJob) });
    else {
      const isApplied = status === "acknowledged" || (status === "unchanged" && confirmed.state !== "cancelled");
      this.#timers.set(id, { confirmed: isApplied ? possible : confirmed });
    }
  }

  #compare({ id, state, mark, wasReplaced }: Extract<ReplicaFact, { kind: "timer" }>): void {
    const known = this.#timers.get(id);
    // Timers shared by all replicas aren't tracked.
    if (known === undefined || this.#possiblyLost.has(id)) return;
    this.#surveyedIds.add(id);
    const { confirmed, possible = confirmed } = known;
    // Any other state means that a run is in progress or the timer has finished. A job finishes in its last run's state.
    const cancelled = wasReplaced ? undefined : "cancelled";
    const actual = { scheduled: "active", orphaned: "active", paused: "paused", cancelled }[state as string];
    const fits = (known: KnownTimer["state"]): boolean =>
      actual === undefined || known === actual || (known === "exists" && actual !== "cancelled");
    if ([confirmed, possible].some((timer) => timer.mark === mark && fits(timer.state))) return;
    const expected = possible === confirmed ? [confirmed] : [confirmed, possible];
    const descriptions = expected.map((timer) => `${timer.state} with definition ${timer.mark}`);
    this.problems.push(`Timer ${id} is ${state} with definition ${mark}, but should be ${descriptions.join(" or ")}`);
  }

  #onAttemptStarted({ run, attempt, token, mark }: Started): void {
    this.startCount += 1;
    if (mark !== undefined) this.#job(mark).hasStarted = true;
    if (this.mayLoseWrites) return;
    const key = `${run}#${attempt}`;
    const before = this.#attempts.get(key);
    if (before !== undefined) this.problems.push(`Attempt ${key} started twice, with tokens ${before} and ${token}`);
    this.#attempts.set(key, token);
    const by = this.#finished.get(`${run}#${attempt - 1}`);
    if (by !== undefined && !this.#repeatsAllowed.has(by))
      this.problems.push(`Run ${run} started again after ${by} finished it`);
    if (mark === undefined) return;
    const job = this.#job(mark);
    job.startCount += 1;
    if (job.run !== undefined && job.run !== run) this.problems.push(`Job ${mark} has two runs: ${job.run} and ${run}`);
    job.run = run;
  }

  #job(mark: string) {
    const job = this.#jobs.get(mark) ?? { status: "requested", startCount: 0 };
    this.#jobs.set(mark, job);
    return job;
  }
}

function applyChange({ state, mark, mayKeepPause = false }: KnownTimer, action: Change, isJob: boolean): KnownTimer {
  const mayBePaused = state === "paused" || state === "exists" || mayKeepPause;
  // A paused timer stays paused, unless its last run has finished in the meantime.
  if (typeof action === "object") return { state: mayBePaused ? "exists" : "active", mark: action.mark };
  if (action === "cancelled") return { state: action, mark, mayKeepPause: isJob && mayBePaused };

  // A job that's still running can be paused or resumed, which doesn't undo its cancellation.
  return state === "cancelled" ? { state, mark, mayKeepPause: action === "paused" } : { state: action, mark };
}
