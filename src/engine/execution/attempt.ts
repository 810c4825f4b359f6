/**
 * Attempts that this process executes, for its own engine or for that of another process: their timeouts, graces and ends.
 *
 * To stop an attempt, Kron aborts its signal. After the grace it ends the attempt by force, if the runner can do that, and otherwise
 * abandons it. Only a callback that would overlap with another run is waited for.
 */

import {
  isFunction,
  type NotificationFormat,
  type TargetSpec,
  type TimerDefinition,
} from "../../core/model/definition.ts";
import { toLoggedError, withDetailsOf } from "../../core/model/logged-error.ts";
import { payloadToSend } from "../../core/model/notification.ts";
import type { AttemptOutcome, Ending } from "../../core/model/outcome.ts";
import { payloadOfRun } from "../../core/model/payload.ts";
import { formatRunId, idempotencyKeyOf, lastAttemptOf, type Run } from "../../core/model/run.ts";
import { TimedSet } from "../../core/plan/due-queue.ts";
import { isOneShot } from "../../core/plan/recurrence.ts";
import type { State } from "../../core/state/state.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, AttemptSpan, Clock, Logger, Runner } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import { ReadingTime } from "../../primitives/event-loop-stall.ts";
import type { AbortReason, EndReport } from "./result-recorder.ts";
import { beginSpan } from "./tracing.ts";

/** How long an attempt may take to end after force; then it is abandoned. */
export const killMsMax = 5_000;

/** The error of a timeout does not mention shorter waits for a thread or process. */
const reportedWaitMsMin = 1_000;
/** The shortest wait, as smaller fractions could be lost in rounding. */
const fractionMsMin = 0.001;

/** A run whose attempt was stopped by a shutdown. */
export interface CutRun {
  readonly timerId: string;
  readonly runId: string;
}

/** An order with all that is needed to stop its attempt. */
export interface StoppableOrder extends AttemptOrder {
  /** The number of the run in the log. */
  readonly runNumber: number;
  readonly graceMs: number;
  /** Whether another run of the timer may begin when the attempt has ended, but not before. */
  readonly wouldOverlap: boolean;
}

/** The phases of an attempt. It moves only down this list, and may skip some. */
export type AttemptPhase =
  /** Its target executes, also after it was asked to stop. */
  | "executing"
  /** It did not stop within its grace, so the runner was asked to end it by force. */
  | "terminating"
  /** It continues after its timeout and cannot be ended. It counts as running, because no other run of its timer may begin meanwhile. */
  | "overdue"
  /** Its end was reported. Later results of the target are ignored. */
  | "ended"
  /** As `ended`, but its target did not stop and may still execute. */
  | "abandoned";

/** An attempt under way, until its end is durable or its run was ended by something else. */
export interface Attempt<Given extends StoppableOrder = StoppableOrder> {
  readonly order: Given;
  readonly startedMonotonicMs: number;
  /** Changes when the engine of this process leaves the attempt to another engine. */
  watch: Pick<AttemptWatch, "ended">;
  handle: AttemptHandle | undefined;
  abortReason: AbortReason | undefined;
  abortError: KronError | undefined;
  /** The handle of its timeout, grace or last wait in the deadline set; -1 when it has none. */
  deadline: number;
  /** How long it had waited before it began to execute; known when it times out. */
  waitedMs: number;
  phase: AttemptPhase;
  /** Its end, until the log has it. */
  report: EndReport | undefined;
}

/** Whether the end of an attempt was reported. */
export function hasEnded({ phase }: Attempt): boolean {
  return phase === "ended" || phase === "abandoned";
}

/** The name of the run of an attempt for messages: `timer/run`. */
export function nameOf({ order }: Pick<Attempt, "order">): string {
  return `${order.timerId}/${order.runId}`;
}

/** What `AttemptWatch` needs from its owner. */
export interface AttemptWatchParts<Given extends StoppableOrder> {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called once for each attempt that is not dropped. */
  readonly onEnd: (attempt: Attempt<Given>, report: EndReport) => void;
  /** Called when an attempt has become overdue, and so needs no slot any more. */
  readonly onOverdue?: (attempt: Attempt<Given>) => void;
  /** Called when the target of an abandoned or dropped attempt ends. */
  readonly onLateEnd: (attempt: Attempt<Given>) => void;
}

/** Watches attempts until their end. Its owner keeps the attempts, and calls `expire` at `nextDeadlineMs`. */
export class AttemptWatch<Given extends StoppableOrder = StoppableOrder> {
  readonly #parts: AttemptWatchParts<Given>;
  readonly #clock: Clock;
  /** Timeouts, graces and waits for attempts that were ended by force, on the monotonic clock. */
  readonly #deadlines = new TimedSet<Attempt<Given>>();
  readonly #reading = new ReadingTime();
  #abandonedCount = 0;
  #overdueCount = 0;

  constructor(parts: AttemptWatchParts<Given>) {
    this.#parts = parts;
    this.#clock = parts.clock;
  }

  /** Abandoned targets that may still be executing. */
  get abandonedCount(): number {
    return this.#abandonedCount;
  }

  get overdueCount(): number {
    return this.#overdueCount;
  }

  /** The next timeout or grace, on the monotonic clock; Infinity when there is none. */
  nextDeadlineMs(): number {
    return this.#reading.nextMs(this.#deadlines.peekDueMs());
  }

  /** A new attempt, whose timeout counts from now. Keep it before `execute`, as it may end during that call. */
  create(order: Given, startedMonotonicMs = this.#clock.monotonicMs()): Attempt<Given> {
    const attempt: Attempt<Given> = {
      order,
      startedMonotonicMs,
      watch: this,
      handle: undefined,
      abortReason: undefined,
      abortError: undefined,
      deadline: -1,
      waitedMs: 0,
      phase: "executing",
      report: undefined,
    };
    if (order.timeoutMs > 0) this.#setDeadline(attempt, startedMonotonicMs + order.timeoutMs);
    return attempt;
  }

  /** Has `runner` begin the attempt. */
  execute(attempt: Attempt<Given>, runner: Pick<Runner, "start">): void {
    attempt.order.span = beginSpan(attempt.order);
    attempt.handle = runner.start(attempt.order, (end) => attempt.watch.ended(attempt, end));
    // The target may have requested the abort during the call.
    if (attempt.abortError !== undefined) attempt.handle.abort(attempt.abortError);
  }

  /** Stops watching an attempt of a function, so that another watch can `adopt` it. */
  giveUp(attempt: Attempt<Given>): void {
    this.#dropDeadline(attempt);
    this.#count(attempt, -1);
  }

  /** Watches an attempt that another watch has given up. If it was asked to stop, it gets its grace again. */
  adopt(attempt: Attempt<Given>): void {
    const { order, phase, abortReason, startedMonotonicMs } = attempt;
    attempt.watch = this;
    this.#count(attempt, 1);
    if (phase !== "executing") return;
    if (abortReason !== undefined) this.#setDeadline(attempt, this.#clock.monotonicMs() + order.graceMs);
    else if (order.timeoutMs > 0) this.#setDeadline(attempt, startedMonotonicMs + order.timeoutMs);
  }

  /** Asks an attempt to stop. Its end is reported when it has stopped, or when its grace is over. */
  abort(attempt: Attempt<Given>, reason: AbortReason): void {
    // It already had its signal and grace, so a further request of a user abandons it.
    const isLast = attempt.phase === "overdue" && reason !== "shutdown" && reason !== "lost";
    if (hasEnded(attempt) || (attempt.abortReason !== undefined && !isLast)) return;
    attempt.abortReason = reason;
    attempt.abortError = abortError(attempt.order, reason, attempt.waitedMs);
    if (isLast) {
      this.abandon(attempt);
      return;
    }
    this.#setDeadline(attempt, this.#clock.monotonicMs() + attempt.order.graceMs);
    attempt.handle?.abort(attempt.abortError);
  }

  /** Ends the target by force. False if that is impossible, or was tried before. */
  terminate(attempt: Attempt<Given>): boolean {
    if (attempt.phase !== "executing" || attempt.handle?.terminate === undefined) return false;
    attempt.phase = "terminating";
    // Set before the call, because the attempt may end during it.
    this.#setDeadline(attempt, this.#clock.monotonicMs() + killMsMax);
    attempt.handle.terminate();
    return true;
  }

  /** Reports the end of an attempt whose target may still be executing. Returns the name of the run. */
  abandon(attempt: Attempt<Given>): string {
    const { order, abortReason: reason } = attempt;
    const { timerId, runId } = order;
    this.#parts.logger.warn(
      { timerId, runId, reason },
      "An attempt did not stop when asked; Kron no longer waits for it, but it may still run",
    );
    const error = attempt.abortError ?? abortError(order, "shutdown");
    attempt.abortReason ??= "shutdown";
    this.#report(attempt, this.#failure(attempt, "lost", error, "given-up"), "abandoned");
    return nameOf(attempt);
  }

  /** Something else has ended the run. The target is asked to stop, and its result is ignored. */
  drop(attempt: Attempt<Given>, reason: AbortReason): void {
    const { phase, handle, order } = attempt;
    if (!hasEnded(attempt)) order.span?.end(reason === "lost" ? "LOST" : "CANCELLED");
    this.#enter(attempt, "ended");
    if (handle?.terminate !== undefined && phase === "executing") {
      this.#setDeadline(attempt, this.#clock.monotonicMs() + order.graceMs);
    }
    if (attempt.abortReason === undefined) handle?.abort(abortError(order, reason));
  }

  /** Takes the next step for attempts whose timeout, grace or last wait has passed on the monotonic clock. */
  expire(monotonicMs: number): void {
    const untilMs = this.#reading.dueUntilMs(this.#deadlines.peekDueMs(), monotonicMs);
    for (let attempt = this.#deadlines.takeDue(untilMs); attempt !== undefined; ) {
      attempt.deadline = -1;
      if (hasEnded(attempt)) attempt.handle?.terminate?.();
      else if (attempt.abortReason === undefined) this.#timeOut(attempt);
      else if (!this.terminate(attempt)) this.#abandonUnlessOverlap(attempt);
      attempt = this.#deadlines.takeDue(untilMs);
    }
  }

  /** The target of an attempt has ended. */
  ended(attempt: Attempt<Given>, end: AttemptEnd): void {
    if (!hasEnded(attempt)) {
      this.#report(attempt, this.#reportOf(attempt, end), "ended");
      return;
    }
    this.#enter(attempt, "ended");
    this.#parts.onLateEnd(attempt);
  }

  /** Handles a timeout, which counts from when the attempt began to execute. An attempt that still waits is checked again. */
  #timeOut(attempt: Attempt<Given>): void {
    const { handle, startedMonotonicMs } = attempt;
    const { timeoutMs } = attempt.order;
    const executingMs = handle?.executingMs === undefined ? Number.POSITIVE_INFINITY : handle.executingMs();
    // Read last, so that the attempt never seems to have taken longer than it has.
    const nowMs = this.#clock.monotonicMs();
    const leftMs = executingMs === undefined ? timeoutMs / 2 : timeoutMs - executingMs;
    if (leftMs > 0) {
      this.#setDeadline(attempt, nowMs + Math.max(leftMs, fractionMsMin));
      return;
    }
    attempt.waitedMs = Math.max(0, Math.round(nowMs - (executingMs ?? 0) - startedMonotonicMs));
    this.abort(attempt, "timeout");
  }

  /** Abandons an attempt that cannot be ended, unless another run of its timer would then overlap with it. */
  #abandonUnlessOverlap(attempt: Attempt<Given>): void {
    const { timerId, runId, timeoutMs, wouldOverlap } = attempt.order;
    if (attempt.abortReason !== "timeout" || !wouldOverlap) {
      this.abandon(attempt);
      return;
    }
    this.#enter(attempt, "overdue");
    this.#parts.logger.warn(
      { timerId, runId, timeoutMs },
      "A callback still runs after its timeout, and its timer waits for it. Pass context.signal on to what it waits for, or cancel the run",
    );
    this.#parts.onOverdue?.(attempt);
  }

  #reportOf(attempt: Attempt<Given>, end: AttemptEnd): EndReport {
    if (end.kind === "succeeded") {
      if (attempt.abortReason === "timeout") return this.#failure(attempt, "failed", attempt.abortError);
      return { kind: "succeeded", tookUs: this.#tookUs(attempt), result: end.result, note: end.note };
    }
    return this.#failure(attempt, end.kind, end.error, end.ending);
  }

  #failure(attempt: Attempt<Given>, kind: "failed" | "lost", thrown: unknown, ending?: Ending): EndReport {
    const { abortReason, abortError: asked } = attempt;
    // The reason comes from the request to stop, the details from the runner that ended it.
    const isForced = ending !== undefined && asked !== undefined;
    const error = isForced ? withDetailsOf(toLoggedError(asked), toLoggedError(thrown)) : toLoggedError(thrown);
    return { kind, tookUs: this.#tookUs(attempt), error, ending, abortReason };
  }

  #tookUs({ startedMonotonicMs }: Attempt): number {
    return Math.max(0, Math.round((this.#clock.monotonicMs() - startedMonotonicMs) * 1_000));
  }

  #report(attempt: Attempt<Given>, report: EndReport, phase: "ended" | "abandoned"): void {
    this.#enter(attempt, phase);
    attempt.report = report;
    attempt.order.span?.end(outcomeOf(report), report.kind === "succeeded" ? undefined : report.error);
    this.#parts.onEnd(attempt, report);
  }

  #enter(attempt: Attempt<Given>, phase: AttemptPhase): void {
    this.#dropDeadline(attempt);
    this.#count(attempt, -1);
    attempt.phase = phase;
    this.#count(attempt, 1);
  }

  #count({ phase }: Attempt, by: 1 | -1): void {
    if (phase === "overdue") this.#overdueCount += by;
    else if (phase === "abandoned") this.#abandonedCount += by;
  }

  #setDeadline(attempt: Attempt<Given>, atMs: number): void {
    this.#dropDeadline(attempt);
    attempt.deadline = this.#deadlines.add(attempt, atMs);
  }

  #dropDeadline(attempt: Attempt): void {
    if (attempt.deadline !== -1) this.#deadlines.remove(attempt.deadline);
    attempt.deadline = -1;
  }
}

function outcomeOf(report: EndReport): AttemptOutcome {
  if (report.kind === "succeeded") return "SUCCEEDED";
  const { kind, abortReason } = report;
  if (abortReason === undefined) return kind === "lost" ? "LOST" : "FAILED";
  if (abortReason === "timeout") return "TIMED_OUT";
  return abortReason === "shutdown" || abortReason === "lost" ? "LOST" : "CANCELLED";
}

/** The error with which an attempt is asked to stop. `waitedMs`: how long it had waited before it began to execute. */
export function abortError(
  { attempt, runId, timeoutMs }: Pick<AttemptOrder, "attempt" | "runId" | "timeoutMs">,
  reason: AbortReason,
  waitedMs = 0,
): KronError {
  switch (reason) {
    case "timeout": {
      const message = `Attempt ${attempt} of ${runId} took longer than ${timeoutMs} ms`;
      if (waitedMs < reportedWaitMsMin) return new KronError("KRON_RUN_TIMEOUT", message);
      const details = { waitedMs };
      return new KronError("KRON_RUN_TIMEOUT", `${message}, after it had waited ${waitedMs} ms to begin`, { details });
    }
    case "shutdown":
      return new KronError("KRON_STOPPED", `The runtime shut down during attempt ${attempt} of ${runId}`);
    case "lost":
      return new KronError("KRON_RUNNER_LOST", `The runtime counts attempt ${attempt} of ${runId} as lost`);
    default:
      return new KronError("KRON_CONFLICT", `Run ${runId} was cancelled: ${reason}`);
  }
}

/** The order for the current attempt of a run. Most members are read from the run only when needed, as few runners need them. */
export class Order implements StoppableOrder {
  readonly timerId: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly fencingToken: number;
  readonly startedAtMs: number;
  readonly run: Run;
  readonly definition: TimerDefinition;
  span: AttemptSpan | undefined;
  readonly #timerPayload: unknown;

  constructor(state: State, run: Run, startedAtMs: number) {
    this.run = run;
    this.definition = state.definitionOf(run.slot);
    this.timerId = state.timers.idOf(run.slot) ?? "";
    // The run continues with its next attempt; these members keep the values of this one.
    this.attempt = run.attempt;
    this.fencingToken = run.token;
    this.maxAttempts = lastAttemptOf(run, this.definition.retry);
    this.startedAtMs = startedAtMs;
    this.#timerPayload = state.timers.payload(run.slot);
  }

  get slot(): number {
    return this.run.slot;
  }

  get target(): TargetSpec {
    return this.definition.target;
  }

  get runNumber(): number {
    return this.run.id;
  }

  get runId(): string {
    return formatRunId(this.run.id);
  }

  get isManual(): boolean {
    return this.run.isManual;
  }

  get scheduledAtMs(): number {
    return this.run.scheduledAtMs;
  }

  get dueAtMs(): number {
    return this.run.dueAtMs;
  }

  get missedCount(): number {
    return this.run.missedCount;
  }

  get timeoutMs(): number {
    return this.definition.timeoutMs;
  }

  get graceMs(): number {
    return this.definition.graceMs;
  }

  get wouldOverlap(): boolean {
    const { definition } = this;
    if (!isFunction(definition.target) || definition.overlap === "allow") return false;
    return !isOneShot(definition) || this.attempt < this.maxAttempts;
  }

  get payload(): unknown {
    return payloadOfRun(this.run.payload, payloadToSend(this.definition, this.#timerPayload));
  }

  get notification(): NotificationFormat | undefined {
    return this.definition.notification;
  }

  get traceparent(): string | undefined {
    return this.run.notes?.traceparent;
  }

  get idempotencyKey(): string {
    return idempotencyKeyOf(this);
  }
}
