/** The errors that end an attempt at a wait or a mistake, and the stored form of a step's own. */

import { SnoozeError } from "../../core/model/items/retry.ts";
import { EntryKind, encodeWaitKey, type WaitKey, waitKeyOf } from "../../core/model/runs/ledger.ts";
import {
  errorFields,
  fromLoggedError,
  type LoggedError,
  retryInstruction,
  toLoggedError,
} from "../../core/model/runs/logged-error.ts";
import type { Hold } from "../../core/model/runs/step-report.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { formatDuration } from "../../core/time/duration.ts";
import { decodeValue, type EncodedValue, encodeTrusted } from "../../core/values/encoded-value.ts";
import { describe, quote } from "../../primitives/describe.ts";
import { ignoreErrors, isError, KronError } from "../../primitives/errors.ts";
import { simplePropertiesOf } from "../error-properties.ts";

const waitMessages: Readonly<Record<WaitKey["kind"], string>> = {
  [EntryKind.SLEEP]: "The job is sleeping",
  [EntryKind.SIGNAL]: "The job is waiting for a signal",
  [EntryKind.CHILDREN]: "The job is waiting for its children",
};

/** Returns a snooze with a key. */
export function waitError(waitKey: WaitKey, delay: object): Error {
  return snoozeError(waitMessages[waitKey.kind], { snoozeMs: 0, ...delay, waitKey: encodeWaitKey(waitKey) });
}

/** Returns the snooze for a call whose children can't start yet. It has no key, because nothing has begun. */
export function postponedError(snoozeMs: number): Error {
  return snoozeError("The job is waiting to start its children", { snoozeMs, isPostponed: true });
}

/** Returns the snooze that follows the end of a round. */
export function nextRoundError(): Error {
  return snoozeError("The job is starting its next round", { snoozeMs: 0, isPostponed: true });
}

/** Returns the snooze for a job that this code can't continue. Its delay only applies if the engine can't store the hold. */
export function holdError({ message }: Hold): Error {
  return snoozeError(`The job is held: ${message}`, { snoozeMs: 60_000, isPostponed: true });
}

/** Returns the error for a mistake in a handler, which makes its job dead. */
export function mistakeError(cause: unknown): Error {
  return withoutRetry(withHintInMessage(cause), { isMistake: true });
}

/** Whether an error, which may have come from another thread, is one of those. They decide an attempt's outcome. */
export function isVerdict(thrown: unknown): boolean {
  const error = toLoggedError(thrown);
  const { isPostponed, isMistake } = errorFields(error).details ?? {};
  return waitKeyOf(error) !== undefined || isPostponed === true || isMistake === true;
}

/** Middleware already knows that a `SnoozeError` isn't a failure. */
function snoozeError(message: string, instruction: object): Error {
  const error = Object.assign(Reflect.construct(Error, [message], SnoozeError), { name: "SnoozeError" });
  return Object.defineProperty(error, retryInstruction, { value: instruction });
}

/** Marks an error as one that retrying can't fix. */
export function withoutRetry(thrown: unknown, instruction: object = {}): Error {
  // A value's getter or `toJSON` can throw anything, including an error that's frozen or shared.
  const error = thrown instanceof KronError ? thrown : fromLoggedError(toLoggedError(thrown));
  return Object.defineProperty(error, retryInstruction, {
    value: { noRetry: true, ...instruction },
    configurable: true,
  });
}

/** A job's error is stored without its hint, so a mistake says what to do in its message. */
function withHintInMessage(thrown: unknown): unknown {
  if (!(thrown instanceof KronError) || thrown.hint === undefined) return thrown;

  const { code, message, hint, details, cause } = thrown;
  return new KronError(code, `${message}. ${hint}`, { ...(details && { details }), cause });
}

export function encodeStepError(thrown: unknown): EncodedValue {
  // The logged message has the cause's appended, which a `catch` wouldn't expect. But a `SuppressedError`'s own
  // message says nothing, and the copy won't have its two errors.
  const message = ignoreErrors(
    () =>
      isError(thrown) &&
      thrown.name !== "SuppressedError" && { message: errorFields(toLoggedError(thrown.message)).message },
  );
  return encodeTrusted([toLoggedError(thrown), { ...simplePropertiesOf(thrown), ...message }]);
}

export function decodeStepError(encoded: EncodedValue | undefined): Error {
  const [logged, properties] = decodeValue(encoded) as [LoggedError, object];
  return Object.assign(fromLoggedError(logged), properties);
}

export function insideStepError(outer: string): KronError {
  const message = `Cannot call step(), sleep(), waitFor(), or invoke() inside the step ${quote(outer)}`;
  return optionError("step", message, "Make the outer step a plain function");
}

export function returnedGeneratorError(subject: string): KronError {
  const message = `${subject} returned a generator, whose body only runs when it's iterated`;
  return optionError("handler", message, "Use an async function instead, or iterate over the generator in one");
}

export function inBatchError(): KronError {
  const message = "Cannot call step(), sleep(), waitFor(), or invoke() in a batch, because its jobs share one call";
  return optionError("batch", message, "Enqueue a job of another task for the work that needs steps");
}

export function afterHandlerError(): KronError {
  const message = "Cannot call step(), sleep(), waitFor(), or invoke() in middleware after the handler has ended";
  return optionError("middleware", message, "Move the call into the handler");
}

export function overlappingWaitsError(): KronError {
  const hint = "Await them in turn, since early signals are kept. For either of two outcomes, use one signal's value";
  return optionError("wait", "A job can only be in one sleep() or waitFor() at a time", hint);
}

export function besideWaitError(): KronError {
  const message = "A sleep() or waitFor() can't run beside a step, and the handler can't carry on without it";
  return optionError("wait", message, "Await each in turn. To limit a step's time, give it a timeout");
}

export function besideChildrenError(): KronError {
  const message = "An invoke() can't run beside a step or a wait, so await it. For parallel children, use invokeMany()";
  return optionError("wait", message, "For different tasks, write invokeMany(name, [{ task, payload }])");
}

export function besideRoundError(): KronError {
  const message = "nextRound() can't run beside a step or a wait, and the handler can't carry on after it";
  return optionError("wait", message, "Await those first, and then write: return nextRound(cursor)");
}

/**
 * A step has failed for good after its handler returned. If something awaited the step, as `Promise.any` does, the
 * handler may have meant to do without it. But that may also be a stray async function, which a rejection would crash.
 */
export class LateFailure extends Error {
  constructor(name: string, cause: unknown) {
    super(
      `The step ${quote(name)} failed after its handler had returned: ${errorFields(toLoggedError(cause)).message}`,
      { cause },
    );
  }
}

export function runningStepNote(name: string): string {
  const cause =
    "If it awaits a helper that calls step(), sleep(), waitFor(), or invoke(), it will hang: await that before the step";
  return `Waiting for the step ${quote(name)} to finish. ${cause}`;
}

export function receivedSignalError(name: string): KronError {
  const message = `This job has already received the signal ${quote(name)}`;
  return optionError(
    "name",
    message,
    "In a loop, add an index or an ID to the name, or end each round with nextRound()",
  );
}

export function repeatedNameError(name: string): KronError {
  const message = `This job has already used the name ${quote(name)}`;
  return optionError("name", message, "Put the item's ID in the name, or end each round with nextRound()");
}

export function besideCursorError(): KronError {
  const message = "Cannot call saveCursor() beside step(), sleep(), waitFor(), or invoke()";
  return optionError("step", message, "Handle one round of the loop, and then write: return nextRound(cursor)");
}

export function emptyRoundCursorError(cursor: unknown): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected a cursor for the next round, got ${describe(cursor)}`, {
    hint: "Return once there's nothing left. If the loop needs no cursor, call nextRound() without an argument",
  });
}

export function replayedFailureNote(name: string): string {
  return `The step ${quote(name)} didn't run, because its earlier failure is stored. To run it again, retry from it`;
}

export function lateSuccessNote(name: string): string {
  return `The step ${quote(name)} succeeded after it had timed out, so it may have taken effect. Its result was ignored`;
}

export function stepTimeoutError(name: string, timeoutMs: number): KronError {
  return new KronError("KRON_STEP_TIMEOUT", `The step ${quote(name)} timed out after ${formatDuration(timeoutMs)}`);
}
