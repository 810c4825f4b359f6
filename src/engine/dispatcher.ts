/**
 * The dispatcher: compares the runs that the state says are running with those that run here.
 *
 * It starts runs that are missing here, and aborts attempts whose run has ended. The end of an attempt is proposed as a record, and only
 * that record ends it.
 *
 * To stop an attempt, the dispatcher aborts its signal. After the grace it ends the attempt by force, if the runner can do that, and
 * otherwise abandons it. Only a callback that would overlap with another run is waited for.
 */

import { BusyMap } from "../core/busy-map.ts";
import { KronError } from "../core/errors.ts";
import { toLoggedError, withDetailsOf } from "../core/logged-error.ts";
import type { Ending } from "../core/outcome.ts";
import { Kind } from "../core/record.ts";
import { formatRunId, lastAttemptOf, type Run } from "../core/run.ts";
import { ReadingTime } from "../core/standstill.ts";
import type { State } from "../core/state/state.ts";
import { isFunction } from "../core/target.ts";
import { TimedSet } from "../core/timed-set.ts";
import { isOneShot } from "../core/timer-kind.ts";
import type { AttemptEnd, AttemptHandle, Clock, Logger, Runner } from "../ports.ts";
import { type AbortReason, type Attempt, type CutRun, hasEnded, Order } from "./attempt.ts";
import type { Ledger } from "./ledger.ts";
import { Prefetch } from "./prefetch.ts";
import { failureWeight, type RunEnds } from "./run-ends.ts";

/** How long an attempt may take to end after force; then it is abandoned. */
export const killMsMax = 5_000;

/** A resumed attempt may have ended in time. It does not time out before its process has had this long to report that. */
const keptEndMs = 2_000;
/** The error of a timeout does not mention shorter waits for a thread or process. */
const reportedWaitMsMin = 1_000;
/** The shortest wait, as smaller fractions could be lost in rounding. */
const fractionMsMin = 0.001;

/** The parts that `Dispatcher` needs. */
export interface DispatcherParts {
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly runner: Runner;
  readonly logger: Logger;
  readonly ends: RunEnds;
  /** The most attempts that are executed at a time. */
  readonly concurrency: () => number;
  /** Whether jobs may wait for a slot, see `Prefetch`. */
  readonly mayPrefetch: () => boolean;
  /** Called when the target of an abandoned attempt ends. */
  readonly onLateEnd: () => void;
}

/** Executes the running runs of the state. */
export class Dispatcher {
  readonly #ledger: Ledger;
  readonly #state: State;
  readonly #clock: Clock;
  readonly #runner: Runner;
  readonly #logger: Logger;
  readonly #ends: RunEnds;
  readonly #attempts = new BusyMap<number, Attempt>();
  /** Jobs that have no slot yet. */
  readonly prefetch: Prefetch;
  /** Timeouts, graces and waits for attempts that were ended by force, on the monotonic clock. */
  readonly #deadlines = new TimedSet<Attempt>();
  readonly #reading = new ReadingTime();
  /** Abandoned targets that may still be executing. */
  #abandonedCount = 0;
  #overdueCount = 0;
  /** Of `#attempts`. */
  #endingCount = 0;
  readonly #cut = new Map<Run["id"], CutRun>();
  #isOpen = true;
  readonly #onLateEnd: () => void;

  constructor(parts: DispatcherParts) {
    this.#onLateEnd = parts.onLateEnd;
    this.#ledger = parts.ledger;
    this.#state = parts.ledger.state;
    this.#clock = parts.clock;
    this.#runner = parts.runner;
    this.#logger = parts.logger;
    this.#ends = parts.ends;
    this.prefetch = new Prefetch({
      ...parts,
      mayWait: parts.mayPrefetch,
      hasSlot: () => this.#attempts.size - this.slotlessCount < parts.concurrency(),
      begin: (run) => this.#start(run, this.#runner, 0),
    });
  }

  /** Attempts that run here, including those that wait for a slot, and those whose end is not durable yet. */
  get activeCount(): number {
    return this.#attempts.size + this.prefetch.size;
  }

  /** Of these, the attempts whose target has not ended. */
  get executingCount(): number {
    return this.#attempts.size - this.#endingCount;
  }

  /** These attempts, the newest last. */
  get executing(): Attempt[] {
    return [...this.#attempts.values()].filter((attempt) => !hasEnded(attempt));
  }

  /** Whether each attempt whose target has not ended has one of these fencing tokens. */
  executesOnly(tokens: ReadonlySet<number>): boolean {
    for (const attempt of this.#attempts.values()) if (!hasEnded(attempt) && !tokens.has(attempt.token)) return false;
    return true;
  }

  /** Begins attempts again after `close`. */
  open(): void {
    this.#isOpen = true;
  }

  /** Begins no further attempts, even if the state says that their run is running. The next runtime records these runs as lost. */
  close(): void {
    this.#isOpen = false;
    this.prefetch.clear();
  }

  /**
   * Attempts that count as running but use no slot: those that have ended and wait for the disk, and those that run
   * beyond their timeout.
   */
  get slotlessCount(): number {
    return this.#endingCount + this.#overdueCount;
  }

  /** Whether a running run uses a slot, see `slotlessCount`. */
  holdsSlot(run: Run): boolean {
    const attempt = this.#attempts.get(run.id);
    if (attempt === undefined) return !this.prefetch.has(run);
    return attempt.phase === "executing" || attempt.phase === "terminating";
  }

  get abandonedCount(): number {
    return this.#abandonedCount;
  }

  /** The next timeout, grace or end of a wait for a slot, on the monotonic clock; Infinity when there is none. */
  nextDeadlineMs(): number {
    return Math.min(this.#reading.nextMs(this.#deadlines.peekDueMs()), this.prefetch.nextEndMs());
  }

  /** Starts or aborts attempts after `run` has changed. */
  reconcile(run: Run): void {
    const attempt = this.#attempts.get(run.id);
    const isCurrent = run.state === "running" && attempt?.token === run.token;
    if (isCurrent) return;
    if (attempt !== undefined) this.#forget(attempt);
    if (run.state !== "running") this.prefetch.drop(run);
    else if (this.prefetch.has(run)) this.prefetch.begin();
    else if (this.#isOpen) this.#start(run, this.#runner, 0);
  }

  /** The handle of the attempt of a run; undefined if it has none here. */
  handleOf(run: Run): AttemptHandle | undefined {
    return this.#attempts.get(run.id)?.handle;
  }

  /** Asks the attempt of a run to stop. Its end is recorded when it has stopped, or when its grace is over. */
  abort(run: Run, reason: AbortReason): void {
    const attempt = this.#attempts.get(run.id);
    if (attempt !== undefined) this.#abort(attempt, reason);
    // The engine cancels it when that is in the log.
    else if (this.prefetch.has(run)) this.prefetch.giveBack(run);
  }

  /** Leaves attempts in other processes to the next runtime. Ends that are still reported are recorded. */
  release(tokens: ReadonlySet<number>): void {
    for (const attempt of [...this.#attempts.values()]) {
      if (hasEnded(attempt) || !tokens.has(attempt.token)) continue;
      attempt.isReleased = true;
      this.#dropDeadline(attempt);
      this.#attempts.delete(attempt.run.id);
    }
  }

  /** Asks all attempts to stop, as the runtime shuts down. */
  abortAll(): void {
    this.prefetch.giveAllBack();
    for (const attempt of this.#attempts.values()) this.#abort(attempt, "shutdown");
  }

  /** The same when the time of a shutdown is over. It notes the runs for `cutRuns`. */
  cutAll(): void {
    for (const { run, isReleased } of this.executing) {
      if (!isReleased) this.#cut.set(run.id, { timerId: this.#idOf(run), runId: formatRunId(run.id) });
    }
    this.abortAll();
  }

  /** The runs that `cutAll` has found executing. */
  get cutRuns(): CutRun[] {
    return [...this.#cut.values()];
  }

  /**
   * Ends the remaining attempts by force after `abortAll`, and abandons those for which that is impossible. Returns the names of the
   * abandoned runs.
   */
  terminateAll(): string[] {
    const names: string[] = [];
    for (const attempt of this.#attempts.values()) {
      if (hasEnded(attempt) || attempt.phase === "terminating") continue;
      this.#dropDeadline(attempt);
      if (!this.#terminate(attempt)) names.push(this.#abandon(attempt));
    }
    return names;
  }

  /** Abandons all remaining attempts and records them as lost. Returns the names of their runs. */
  abandonAll(): string[] {
    const names: string[] = [];
    for (const attempt of this.#attempts.values()) {
      if (!hasEnded(attempt)) names.push(this.#abandon(attempt));
    }
    return names;
  }

  /** Takes the next step for attempts whose timeout, grace or last wait has passed on the monotonic clock. */
  expire(monotonicMs: number): void {
    this.prefetch.expire(monotonicMs);
    const untilMs = this.#reading.dueUntilMs(this.#deadlines.peekDueMs(), monotonicMs);
    for (let attempt = this.#deadlines.takeDue(untilMs); attempt !== undefined; ) {
      attempt.deadline = -1;
      if (hasEnded(attempt)) attempt.handle?.terminate?.();
      else if (attempt.abortReason === undefined) this.#timeOut(attempt);
      else if (!this.#terminate(attempt)) this.#abandonUnlessOverlap(attempt);
      attempt = this.#deadlines.takeDue(untilMs);
    }
  }

  /** Continues an attempt that is already executed. `runner` receives its order again. */
  resume(run: Run, runner: Pick<Runner, "start">): void {
    const { lived, atMs } = this.#state;
    const sinceMs = Math.max(0, lived.settledMs(atMs, this.#clock.nowMs()) - run.startedAtMs);
    this.#start(run, runner, sinceMs);
  }

  /** `sinceMs`: how long ago it began. */
  #start(run: Run, runner: Pick<Runner, "start">, sinceMs: number): void {
    const { timers } = this.#state;
    const definition = this.#state.definitionOf(run.slot);
    const nowMs = this.#clock.nowMs() - sinceMs;
    const attempt: Attempt = {
      run,
      token: run.token,
      definition,
      startedMonotonicMs: this.#clock.monotonicMs() - sinceMs,
      handle: undefined,
      abortReason: undefined,
      abortError: undefined,
      deadline: -1,
      waitedMs: 0,
      phase: "executing",
      isReleased: false,
    };
    this.#attempts.set(run.id, attempt);
    if (definition.timeoutMs > 0) {
      const timeoutMs = sinceMs === 0 ? definition.timeoutMs : Math.max(definition.timeoutMs, sinceMs + keptEndMs);
      attempt.deadline = this.#deadlines.add(attempt, attempt.startedMonotonicMs + timeoutMs);
    }
    const order = new Order(run, this.#idOf(run), definition, timers.payload(run.slot), nowMs);
    attempt.handle = runner.start(order, (end) => this.#ended(attempt, end));
    // The target may have requested the abort during the call.
    if (attempt.abortError !== undefined) attempt.handle.abort(attempt.abortError);
  }

  /** Handles a timeout, which counts from when the attempt began to execute. An attempt that still waits is checked again. */
  #timeOut(attempt: Attempt): void {
    const { handle, startedMonotonicMs } = attempt;
    const { timeoutMs } = attempt.definition;
    const executingMs = handle?.executingMs === undefined ? Number.POSITIVE_INFINITY : handle.executingMs();
    // Read last, so that the attempt never seems to have taken longer than it has.
    const nowMs = this.#clock.monotonicMs();
    const leftMs = executingMs === undefined ? timeoutMs / 2 : timeoutMs - executingMs;
    if (leftMs > 0) {
      attempt.deadline = this.#deadlines.add(attempt, nowMs + Math.max(leftMs, fractionMsMin));
      return;
    }
    attempt.waitedMs = Math.max(0, Math.round(nowMs - (executingMs ?? 0) - startedMonotonicMs));
    this.#abort(attempt, "timeout");
  }

  #abort(attempt: Attempt, reason: AbortReason): void {
    // It already had its signal and grace, so a further request abandons it.
    const isLast = attempt.phase === "overdue" && reason !== "shutdown";
    if (hasEnded(attempt) || (attempt.abortReason !== undefined && !isLast)) return;
    attempt.abortReason = reason;
    attempt.abortError = abortError(attempt, reason);
    if (isLast) {
      this.#abandon(attempt);
      return;
    }
    this.#dropDeadline(attempt);
    attempt.deadline = this.#deadlines.add(attempt, this.#clock.monotonicMs() + attempt.definition.graceMs);
    attempt.handle?.abort(attempt.abortError);
  }

  /** Ends the target by force. False if that is impossible, or was tried before. */
  #terminate(attempt: Attempt): boolean {
    if (attempt.phase !== "executing" || attempt.handle?.terminate === undefined) return false;
    attempt.phase = "terminating";
    // Set before the call, because the attempt may end during it.
    attempt.deadline = this.#deadlines.add(attempt, this.#clock.monotonicMs() + killMsMax);
    attempt.handle.terminate();
    return true;
  }

  /** Abandons an attempt that cannot be ended, unless another run of its timer would then overlap with it. */
  #abandonUnlessOverlap(attempt: Attempt): void {
    attempt.handle?.freePlace?.();
    if (attempt.abortReason !== "timeout" || !wouldOverlap(attempt)) {
      this.#abandon(attempt);
      return;
    }
    attempt.phase = "overdue";
    this.#overdueCount += 1;
    const timerId = this.#idOf(attempt.run);
    const runId = formatRunId(attempt.run.id);
    this.#logger.warn(
      { timerId, runId, timeoutMs: attempt.definition.timeoutMs },
      "A callback still runs after its timeout, and its timer waits for it. Pass context.signal on to what it waits for, or cancel the run",
    );
  }

  /** Records the end of an attempt whose target may still be executing. Returns the name of the run. */
  #abandon(attempt: Attempt): string {
    this.#abandonedCount += 1;
    const timerId = this.#idOf(attempt.run);
    const runId = formatRunId(attempt.run.id);
    this.#logger.warn(
      { timerId, runId, reason: attempt.abortReason },
      "An attempt did not stop when asked; Kron no longer waits for it, but it may still run",
    );
    const error = attempt.abortError ?? abortError(attempt, "shutdown");
    attempt.abortReason ??= "shutdown";
    this.#recordFailure(attempt, "lost", error, "given-up");
    attempt.phase = "abandoned";
    return `${timerId}/${runId}`;
  }

  #ended(attempt: Attempt, end: AttemptEnd): void {
    // Only its connection was closed; it continues.
    if (attempt.isReleased && end.kind === "lost") return;
    if (hasEnded(attempt)) {
      this.#dropDeadline(attempt);
      if (attempt.phase === "abandoned") this.#abandonedCount -= 1;
      attempt.handle?.recorded?.();
      // Its task may have a free place again, and no record reports that.
      this.#onLateEnd();
      return;
    }
    if (end.kind === "succeeded" && attempt.abortReason !== "timeout")
      this.#recordSuccess(attempt, end.result, end.note);
    else if (end.kind === "succeeded") this.#recordFailure(attempt, "failed", attempt.abortError);
    else if (end.kind === "lost" && end.hasNotBegun === true) this.#giveBack(attempt);
    else this.#recordFailure(attempt, end.kind, end.error, end.ending);
    this.prefetch.begin();
  }

  /** An attempt that no process has begun does not count, so the run waits again even with `retry: false`. */
  #giveBack(attempt: Attempt): void {
    this.#end(attempt);
    this.#ledger.propose([Kind.RUN_RELEASED, attempt.run.id, attempt.token]);
  }

  #recordSuccess(attempt: Attempt, result: unknown, noteOfRunner: string | undefined): void {
    const tookUs = this.#end(attempt);
    const { record, weight } = this.#ends.success(attempt.run, attempt.token, tookUs, result, noteOfRunner);
    this.#ledger.propose(record, undefined, weight);
  }

  #recordFailure(attempt: Attempt, end: "failed" | "lost", thrown: unknown, ending?: Ending): void {
    const tookUs = this.#end(attempt);
    const { run, token, abortReason } = attempt;
    if (abortReason === "replaced" || abortReason === "requested" || abortReason === "timer-cancelled") {
      this.#ledger.propose(this.#ends.cancellation(run, abortReason, ending));
      return;
    }
    const isLost = end === "lost" || abortReason === "shutdown";
    const kind = abortReason === "timeout" ? Kind.RUN_TIMED_OUT : isLost ? Kind.RUN_LOST : Kind.RUN_FAILED;
    // The reason comes from the request to stop, the details from the runner that ended it.
    const isForced = ending !== undefined && attempt.abortError !== undefined;
    const error = isForced
      ? withDetailsOf(toLoggedError(attempt.abortError), toLoggedError(thrown))
      : toLoggedError(thrown);
    const wasStopped = abortReason === "shutdown";
    const record = this.#ends.failure(run, { kind, token, tookUs, error, ending, wasStopped });
    this.#ledger.propose(record, undefined, failureWeight(record));
  }

  /** Removes the deadline of the attempt. Returns its duration in microseconds. */
  #end(attempt: Attempt): number {
    if (attempt.phase === "overdue") this.#overdueCount -= 1;
    attempt.phase = "ended";
    if (!attempt.isReleased) this.#endingCount += 1;
    this.#dropDeadline(attempt);
    const tookUs = Math.max(0, Math.round((this.#clock.monotonicMs() - attempt.startedMonotonicMs) * 1_000));
    if (attempt.definition.target.kind === "task") this.prefetch.noteJob(Math.max(tookUs, 1) / 1_000);
    return tookUs;
  }

  #forget(attempt: Attempt): void {
    this.#attempts.delete(attempt.run.id);
    if (hasEnded(attempt)) {
      this.#endingCount -= 1;
      attempt.handle?.recorded?.();
      return;
    }
    // Another process ended the run. The target is asked to stop, and its result is ignored.
    const { phase } = attempt;
    attempt.phase = "ended";
    if (phase === "overdue") this.#overdueCount -= 1;
    attempt.handle?.freePlace?.();
    this.#dropDeadline(attempt);
    if (attempt.handle?.terminate !== undefined && phase === "executing") {
      attempt.deadline = this.#deadlines.add(attempt, this.#clock.monotonicMs() + attempt.definition.graceMs);
    }
    if (attempt.abortReason === undefined) attempt.handle?.abort(abortError(attempt, "requested"));
  }

  #dropDeadline(attempt: Attempt): void {
    if (attempt.deadline !== -1) this.#deadlines.remove(attempt.deadline);
    attempt.deadline = -1;
  }

  #idOf(run: Run): string {
    return this.#state.timers.idOf(run.slot) ?? "";
  }
}

/** Whether another run of the same timer may begin when the attempt has ended, but not before. */
function wouldOverlap({ run, definition }: Attempt): boolean {
  if (!isFunction(definition.target) || definition.overlap === "allow") return false;
  return !isOneShot(definition) || run.attempt < lastAttemptOf(run, definition.retry);
}

function abortError(attempt: Attempt, reason: AbortReason): KronError {
  const name = formatRunId(attempt.run.id);
  switch (reason) {
    case "timeout":
      return timeoutError(attempt, name);
    case "shutdown":
      return new KronError("KRON_STOPPED", `The runtime shut down during attempt ${attempt.run.attempt} of ${name}`);
    default:
      return new KronError("KRON_CONFLICT", `Run ${name} was cancelled: ${reason}`);
  }
}

function timeoutError({ run, definition, waitedMs }: Attempt, name: string): KronError {
  const message = `Attempt ${run.attempt} of ${name} took longer than ${definition.timeoutMs} ms`;
  if (waitedMs < reportedWaitMsMin) return new KronError("KRON_RUN_TIMEOUT", message);
  return new KronError("KRON_RUN_TIMEOUT", `${message}, after it had waited ${waitedMs} ms to begin`, {
    details: { waitedMs },
  });
}
