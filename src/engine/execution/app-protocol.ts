/**
 * The messages exchanged between an engine and an attached app. Each is a tuple that starts with its kind. An attempt is identified by its
 * run number and fencing token.
 *
 * ```
 * engine → app   [START, run, token, timerId, task, …]     execute an attempt whose start is committed (see `startMessage`)
 *                [STOP, token, reason]                     abort the attempt
 *                [OVER, token, token, …]                   these attempts have a committed result: drop them and their reports
 *                [FREE, timerId, timerId, …]               these timers have finished: release their callbacks
 *                [PING]                                    reply with PONG once all earlier attempts have started
 *                [CONFIRMED]                               the response to CONFIRM
 *
 * app → engine   [SUCCEEDED, run, token, tookUs, result?, note?]
 *                [FAILED, run, token, tookUs, error, reason, isLost, ending]     reason: why it was aborted, or null
 *                [OVERDUE, run, token]                     still running after its timeout, and no longer needs a slot
 *                [ABANDONED, task, isExecuting]            an abandoned handler is running, or has returned; task is null for a callback
 *                [LINE, run, token, atMs, level, text, fields]
 *                [PROGRESS, run, token, atMs, fraction, note]
 *                [PONG]
 *                [CONFIRM]                                 checks that the lease is still valid after a long gap in messages
 *                [LEAVE]                                   every started attempt has been reported, and the app won't reconnect
 * ```
 *
 * Messages about finished attempts are ignored, since they may have crossed in flight. Any other violation closes the link with
 * `KRON_IPC_PROTOCOL`.
 */

import type { TargetSpec } from "../../core/model/definition.ts";
import { isLoggedDetails } from "../../core/model/logged-error.ts";
import { isEnding } from "../../core/model/outcome.ts";
import { keptResult } from "../../core/model/payload.ts";
import type { LoggedError } from "../../core/model/record.ts";
import { formatRunId, idempotencyKeyOf } from "../../core/model/run.ts";
import { isWhole } from "../../core/options/option-parser.ts";
import type { AttemptSpan, CancelWait, Clock, Link } from "../../ports.ts";
import { KronError } from "../../primitives/errors.ts";
import type { StoppableOrder } from "./attempt.ts";
import type { AbortReason, EndReport } from "./result-recorder.ts";
import { readTraceparent } from "./tracing.ts";

/** The kinds of messages that the engine sends. */
export const ToApp = { START: 1, STOP: 2, OVER: 3, FREE: 4, PING: 5, CONFIRMED: 6 } as const;

/** The kinds of messages that an app sends. */
export const FromApp = {
  SUCCEEDED: 1,
  FAILED: 2,
  OVERDUE: 3,
  ABANDONED: 4,
  LINE: 5,
  PROGRESS: 6,
  PONG: 7,
  CONFIRM: 8,
  LEAVE: 9,
} as const;

/** A message in either direction. */
export type Message = readonly unknown[];

const abortReasons: readonly AbortReason[] = [
  "timeout",
  "replaced",
  "requested",
  "timer-cancelled",
  "shutdown",
  "lost",
];
const callback: TargetSpec = { kind: "callback" };

/** Encodes the message that starts an attempt. */
export function startMessage(order: StoppableOrder): Message {
  const { target } = order;
  return [
    ToApp.START,
    order.runNumber,
    order.fencingToken,
    order.timerId,
    target.kind === "task" ? target.task : null,
    order.attempt,
    order.maxAttempts,
    order.isManual,
    order.scheduledAtMs,
    order.dueAtMs,
    order.startedAtMs,
    order.missedCount,
    order.timeoutMs,
    order.graceMs,
    order.wouldOverlap,
    order.payload ?? null,
    order.traceparent ?? null,
  ];
}

/** An attempt spec that an app has decoded from a `startMessage`. */
export class ReceivedOrder implements StoppableOrder {
  /** Unused, because apps look up callbacks by timer ID. */
  readonly slot = -1;
  readonly runNumber: number;
  readonly fencingToken: number;
  readonly timerId: string;
  readonly target: TargetSpec;
  readonly attempt: number;
  readonly maxAttempts: number;
  readonly isManual: boolean;
  readonly scheduledAtMs: number;
  readonly dueAtMs: number;
  readonly startedAtMs: number;
  readonly missedCount: number;
  readonly timeoutMs: number;
  readonly graceMs: number;
  readonly wouldOverlap: boolean;
  readonly payload: unknown;
  readonly traceparent: string | undefined;
  span: AttemptSpan | undefined;

  /** Throws `KRON_IPC_PROTOCOL`. */
  constructor(message: Message) {
    this.runNumber = readWhole(message[1]);
    this.fencingToken = readWhole(message[2]);
    this.timerId = readText(message[3]);
    this.target = message[4] === null ? callback : { kind: "task", task: readText(message[4]) };
    this.attempt = readWhole(message[5]);
    this.maxAttempts = readWhole(message[6]);
    this.isManual = message[7] === true;
    this.scheduledAtMs = readWhole(message[8]);
    this.dueAtMs = readWhole(message[9]);
    this.startedAtMs = readWhole(message[10]);
    this.missedCount = readWhole(message[11]);
    this.timeoutMs = readWhole(message[12]);
    this.graceMs = readWhole(message[13]);
    this.wouldOverlap = message[14] === true;
    this.payload = message[15] ?? undefined;
    this.traceparent = readTraceparent(message[16]);
  }

  get runId(): string {
    return formatRunId(this.runNumber);
  }

  get idempotencyKey(): string {
    return idempotencyKeyOf(this);
  }
}

/** Encodes an attempt's result. The handler's return value is copied. */
export function endMessage({ runNumber, fencingToken }: StoppableOrder, report: EndReport): Message {
  const { tookUs } = report;
  if (report.kind !== "succeeded") {
    const { error, abortReason = null, kind, ending = null } = report;
    return [FromApp.FAILED, runNumber, fencingToken, tookUs, error, abortReason, kind === "lost", ending];
  }
  const kept = keptResult(report.result);
  if (kept === undefined) return [FromApp.SUCCEEDED, runNumber, fencingToken, tookUs];
  const fields = "note" in kept ? [null, kept.note] : [kept.value];
  return [FromApp.SUCCEEDED, runNumber, fencingToken, tookUs, ...fields];
}

/** The inverse of `endMessage`. Throws `KRON_IPC_PROTOCOL`. */
export function readEnd(message: Message): EndReport {
  const { 0: kind, 3: took } = message;
  const tookUs = readWhole(took);
  if (kind === FromApp.SUCCEEDED) {
    const { 4: result, 5: note } = message;
    return { kind: "succeeded", tookUs, result, note: readOptionalText(note) };
  }
  const { 4: thrown, 5: abortedFor, 6: isLost, 7: endedBy = null } = message;
  const error = readError(thrown);
  const abortReason = abortedFor === null ? undefined : readAbortReason(abortedFor);
  const ending = readOptionalText(endedBy);
  if (ending !== undefined && !isEnding(ending)) throw faultyMessage("a termination method");
  return { kind: isLost === true ? "lost" : "failed", tookUs, error, abortReason, ending };
}

/** Parses a non-negative integer. Like the other parsers here, it throws `KRON_IPC_PROTOCOL`. */
export function readWhole(value: unknown): number {
  if (isWhole(value)) return value;
  throw faultyMessage("an integer");
}

/** Parses a string. */
export function readText(value: unknown): string {
  if (typeof value === "string") return value;
  throw faultyMessage("a string");
}

/** Parses an optional string, mapping null to undefined. */
export function readOptionalText(value: unknown): string | undefined {
  return value === null || value === undefined ? undefined : readText(value);
}

/** Parses one of `choices`. */
export function readChoice<Choice>(value: unknown, choices: readonly Choice[]): Choice {
  const choice = choices.find((one) => one === value);
  if (choice === undefined) throw faultyMessage(`one of ${choices.join(", ")}`);
  return choice;
}

/** Parses an abort reason. */
export function readAbortReason(value: unknown): AbortReason {
  return readChoice(value, abortReasons);
}

function readError(value: unknown): LoggedError {
  if (!Array.isArray(value)) throw faultyMessage("an error");
  const [name, text, stack, code, details] = value as Message;
  const error = [
    readText(name),
    readText(text),
    readOptionalText(stack) ?? null,
    readOptionalText(code) ?? null,
  ] as const;
  if (details === undefined) return error;
  if (!isLoggedDetails(details)) throw faultyMessage("error details that are plain data");
  return [...error, details];
}

/** Creates the error for a message that lacks what was `expected`. */
export function faultyMessage(expected: string): KronError {
  return new KronError("KRON_IPC_PROTOCOL", `Malformed run message: expected ${expected}`, {
    hint: "Use the same version of Kron on both sides",
  });
}

const queuedBytesMax = 4 * 1024 * 1024;
const lookAgainMs = 2;

/**
 * Sends messages in order, with backpressure. Thousands of payloads or results can be ready at once, and a connection that buffers too much
 * unsent data gets closed.
 */
export class MessageSender {
  readonly #link: Link;
  readonly #clock: Clock;
  readonly #waiting: Message[] = [];
  #cancelWait: CancelWait | undefined;

  constructor(link: Link, clock: Clock) {
    this.#link = link;
    this.#clock = clock;
    link.onClose(() => this.#cancelWait?.());
  }

  /** Whether new messages would be queued rather than sent. */
  get isCongested(): boolean {
    return this.#waiting.length > 0 || this.#link.queuedBytes > queuedBytesMax;
  }

  send(message: Message): void {
    if (!this.isCongested) {
      this.#link.send(message);
      return;
    }
    this.#waiting.push(message);
    this.#cancelWait ??= this.#clock.wakeAfter(lookAgainMs, () => this.#sendWaiting());
  }

  #sendWaiting(): void {
    let count = 0;
    for (; count < this.#waiting.length && this.#link.queuedBytes <= queuedBytesMax; count++) {
      this.#link.send(this.#waiting[count] as Message);
    }
    this.#waiting.splice(0, count);
    this.#cancelWait =
      this.#waiting.length === 0 ? undefined : this.#clock.wakeAfter(lookAgainMs, () => this.#sendWaiting());
  }
}
