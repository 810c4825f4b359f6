/** One attempt that is executed by this runtime. */

import type { TimerDefinition } from "../core/definition.ts";
import type { KronError } from "../core/errors.ts";
import { idempotencyKeyOf } from "../core/idempotency-key.ts";
import { payloadOfRun } from "../core/payload-copy.ts";
import { interruptionsMaxOf } from "../core/retry.ts";
import { formatRunId, lastAttemptOf, type Run } from "../core/run.ts";
import type { TargetSpec } from "../core/target.ts";
import type { AttemptHandle, AttemptOrder } from "../ports.ts";

/** Why an attempt was asked to stop. */
export type AbortReason = "timeout" | "replaced" | "requested" | "timer-cancelled" | "shutdown";

/** A run whose attempt was stopped by a shutdown. */
export interface CutRun {
  readonly timerId: string;
  readonly runId: string;
}

/** The phases of an attempt. It moves only down this list, and may skip some. */
export type AttemptPhase =
  /** Its target executes, also after it was asked to stop. */
  | "executing"
  /** It did not stop within its grace, so the runner was asked to end it by force. */
  | "terminating"
  /** It continues after its timeout and cannot be ended. It counts as running, because no other run of its timer may begin meanwhile. */
  | "overdue"
  /** Its end was proposed. Later results of the target are ignored. */
  | "ended"
  /** As `ended`, but its target did not stop and may still execute. */
  | "abandoned";

/** Whether the end of an attempt was proposed. */
export function hasEnded({ phase }: Attempt): boolean {
  return phase === "ended" || phase === "abandoned";
}

/** An attempt under way, until its end is durable or its run was ended by something else. */
export interface Attempt {
  readonly run: Run;
  readonly token: number;
  readonly definition: TimerDefinition;
  readonly startedMonotonicMs: number;
  handle: AttemptHandle | undefined;
  abortReason: AbortReason | undefined;
  abortError: KronError | undefined;
  /** The handle of its timeout, grace or last wait in the deadline set; -1 when it has none. */
  deadline: number;
  /** How long it had waited before it began to execute; known when it times out. */
  waitedMs: number;
  phase: AttemptPhase;
  /** It continues in another process, and the next runtime records its end. */
  isReleased: boolean;
}

/** The order that a runner gets for one attempt. Most members are read from the run only when needed, as few runners need them. */
export class Order implements AttemptOrder {
  readonly timerId: string;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly fencingToken: number;
  readonly startedAtMs: number;
  readonly #run: Run;
  readonly #definition: TimerDefinition;
  readonly #timerPayload: unknown;

  constructor(run: Run, timerId: string, definition: TimerDefinition, timerPayload: unknown, nowMs: number) {
    this.timerId = timerId;
    // The run continues with its next attempt; these members keep the values of this one.
    this.attempt = run.attempt;
    this.fencingToken = run.token;
    this.maxAttempts = lastAttemptOf(run, definition.retry);
    this.startedAtMs = nowMs;
    this.#run = run;
    this.#definition = definition;
    this.#timerPayload = timerPayload;
  }

  get slot(): number {
    return this.#run.slot;
  }

  get target(): TargetSpec {
    return this.#definition.target;
  }

  get isRepeatable(): boolean {
    return this.#run.interruptions < interruptionsMaxOf(this.#definition.retry);
  }

  get runId(): string {
    return formatRunId(this.#run.id);
  }

  get isManual(): boolean {
    return this.#run.isManual;
  }

  get scheduledAtMs(): number {
    return this.#run.scheduledAtMs;
  }

  get dueAtMs(): number {
    return this.#run.dueAtMs;
  }

  get missedCount(): number {
    return this.#run.missedCount;
  }

  get timeoutMs(): number {
    return this.#definition.timeoutMs;
  }

  get payload(): unknown {
    return payloadOfRun(this.#run.payload, this.#timerPayload);
  }

  get idempotencyKey(): string {
    return idempotencyKeyOf(this);
  }
}
