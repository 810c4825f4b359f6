/**
 * Messages over a `Link` between a supervisor and a process that executes attempts for it: a host of modules, or an
 * app that has attached its callbacks. Each message is a tuple that begins with its kind; ids count the attempts of a link.
 *
 * ```
 * supervisor → executor   [Order.TARGET, number, target]       a target that starts will name by this number
 *                         [Order.START, id, number, …fields]   an attempt: see `startMessage`
 *                         [Order.ABORT, id, error]             asks it to stop
 *                         [Order.TERMINATE, id]                ends it by force; its end follows
 *                         [Order.FREE, timerId, timerId, …]    to an app: these timers have ended, and need their callbacks no more
 *                         [Order.OTHERS, name, name, …]        to an app that can take over: the apps that may have attempts
 *                         [Order.RECORDED, token, token, …]    to an app: the log has the ends of these attempts
 *                         [Order.PING]                         asks whether all earlier orders were carried out
 *
 * executor → supervisor   [Answer.READY, version]              it takes attempts; the first message of a host
 *                         [Answer.DONE, id, id, …]             these have ended well, with nothing to tell
 *                         [Answer.RESULT, id, value]           ended well, with a result
 *                         [Answer.NOTE, id, text]              ended well, with a result that could not be kept
 *                         [Answer.FAILED, id, error, ending]   ended by an error; ending: null, or by which force
 *                         [Answer.LOST, id, error, ending]     what executed it died
 *                         [Answer.LINE, id, level, text, fields, atMs]
 *                         [Answer.PROGRESS, id, fraction, note, atMs]
 *                         [Answer.MEMORY, bytes]               resident memory of the process
 *                         [Answer.LOG, level, text, fields]    a line about the process itself
 *                         [Answer.BEGAN, id, atMs]             it executes since then, on the machine's monotonic clock
 *                         [Answer.PONG]                        they were
 * ```
 *
 * An executor with a queue reports when an attempt with a timeout has begun. It checks when a quarter of the
 * timeout has passed, and again each quarter until then. Attempts that end before the first check cost no message.
 *
 * Errors are `[name, message, stack or null, code or null]`, and their details where they have any. An attempt has one
 * end. Answers about attempts that the supervisor no longer knows are ignored, as are orders about those that have
 * ended: they may have crossed. Anything else that is not as described closes the link with `KRON_IPC_PROTOCOL`. A link
 * that is closed ends all of its attempts: on the supervisor's side they are lost at once; a host stops them. An app
 * keeps its attempts, and the ends that were not recorded, for the next runtime.
 */

import { isLoggedDetails } from "../core/logged-error.ts";
import type { LoggedError } from "../core/record.ts";
import { isWhole } from "../core/whole.ts";
import { protocolError } from "../ipc/protocol.ts";
import type { Ending } from "../ports.ts";
import type { LogLevel } from "./callback-context.ts";

/** Kinds of messages from the supervisor. */
export const Order = { TARGET: 1, START: 2, ABORT: 3, TERMINATE: 4, FREE: 5, OTHERS: 6, RECORDED: 7, PING: 8 } as const;

/** Kinds of messages from the executor. */
export const Answer = {
  READY: 1,
  DONE: 2,
  RESULT: 3,
  NOTE: 4,
  FAILED: 5,
  LOST: 6,
  LINE: 7,
  PROGRESS: 8,
  MEMORY: 9,
  LOG: 10,
  BEGAN: 11,
  PONG: 12,
} as const;

/** The version of this protocol, which a host sends when it is ready. */
export const remoteVersion = 1;

/** Maximum number of targets on one link. */
export const targetsMax = 100_000;

const levels: readonly LogLevel[] = ["debug", "info", "warn", "error"];
const endings: readonly Ending[] = ["thread-terminated", "process-terminated", "process-killed"];
const instantMsMax = 8.64e15;
const textCharsMax = 1024 * 1024;

/** Checks that a message has `count` fields, including its kind. */
export function expectFields(message: readonly unknown[], count: number, what: string): void {
  if (message.length !== count) throw protocolError(`Expected ${what} of ${count} fields, got ${message.length}`);
}

/** A whole number from 0 to 2^53 - 1. */
export function asWhole(value: unknown, what: string): number {
  if (isWhole(value)) return value;
  throw protocolError(`Expected ${what} to be a whole number`);
}

/** An instant in epoch milliseconds, as far as `Date` goes. */
export function asInstant(value: unknown, what: string): number {
  if (typeof value === "number" && Number.isInteger(value) && Math.abs(value) <= instantMsMax) return value;
  throw protocolError(`Expected ${what} to be an instant`);
}

/** A finite number. */
export function asNumber(value: unknown, what: string): number {
  if (typeof value === "number" && Number.isFinite(value)) return value;
  throw protocolError(`Expected ${what} to be a number`);
}

/** A text. */
export function asText(value: unknown, what: string): string {
  if (typeof value === "string" && value.length <= textCharsMax) return value;
  throw protocolError(`Expected ${what} to be a string`);
}

/** A text, or nothing. */
export function asOptionalText(value: unknown, what: string): string | undefined {
  return value === null ? undefined : asText(value, what);
}

/** True or false. */
export function asFlag(value: unknown, what: string): boolean {
  if (typeof value === "boolean") return value;
  throw protocolError(`Expected ${what} to be true or false`);
}

/** An error as it is logged. */
export function asLoggedError(value: unknown): LoggedError {
  if (!Array.isArray(value)) throw protocolError("Expected an error");
  const [name, message, stack, code, details] = value as readonly unknown[];
  const error = [
    asText(name, "the name of an error"),
    asText(message, "the message of an error"),
    asOptionalText(stack, "the stack of an error") ?? null,
    asOptionalText(code, "the code of an error") ?? null,
  ] as const;
  if (value.length === 4) return error;
  expectFields(value, 5, "an error");
  if (!isLoggedDetails(details)) throw protocolError("Expected the details of an error to be plain data");
  return [...error, details];
}

/** The level of a log line. */
export function asLevel(value: unknown): LogLevel {
  const level = levels.find((one) => one === value);
  if (level === undefined) throw protocolError("Expected the level of a line");
  return level;
}

/** Fields of a log line, or none. */
export function asFields(value: unknown): object | undefined {
  if (value === null) return undefined;
  if (typeof value === "object" && !Array.isArray(value) && !(value instanceof Uint8Array)) return value;
  throw protocolError("Expected the fields of a line to be an object");
}

/** How an attempt was ended by force, if it was. */
export function asEnding(value: unknown): Ending | undefined {
  if (value === null) return undefined;
  const ending = endings.find((one) => one === value);
  if (ending === undefined) throw protocolError("Expected what it took to end an attempt");
  return ending;
}
