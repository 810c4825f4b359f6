/**
 * Errors by which a function says whether and when to retry. The log keeps what identifies them, so they work in every
 * process and worker.
 */

import { retryInstruction } from "./logged-error.ts";
import type { LoggedError } from "./record.ts";
import { type DurationInput, parseDuration } from "./time/duration.ts";

const finalName = "NonRetriableError";
const secondMs = 1_000;
/** A server that asks for more than a day is not believed. */
const headerMsMax = 86_400_000;

/** Thrown by a callback or task when a retry cannot help: the run is dead at once. This also holds for subclasses. */
export class NonRetriableError extends Error {
  override name: string = finalName;
}
Object.defineProperty(NonRetriableError.prototype, retryInstruction, { value: { noRetry: true } });

/** Thrown by a callback or task to be tried again after `delay`, whatever the retry policy says. This also holds for subclasses. */
export class RetryAfterError extends Error {
  override name = "RetryAfterError";

  /** Throws `KRON_DURATION_INVALID` when `delay` cannot be read. */
  constructor(message: string, delay: DurationInput, options?: { readonly cause?: unknown }) {
    super(message, options);
    Object.defineProperty(this, retryInstruction, { value: { retryAfterMs: parseDuration(delay, "delay") } });
  }
}

/** Whether no further attempt is wanted after this error. */
export function isNonRetriable({ 0: name, 4: details }: LoggedError): boolean {
  return name === finalName || details?.noRetry === true;
}

/**
 * How long to wait after an error, by default `policyMs`. `retryAfter`: the header of an answer, in seconds, is the
 * minimum.
 */
export function retryDelayMs({ 4: details }: LoggedError, policyMs: number): number {
  const { retryAfterMs, retryAfter } = details ?? {};
  if (typeof retryAfterMs === "number" && Number.isSafeInteger(retryAfterMs) && retryAfterMs >= 0) return retryAfterMs;
  if (typeof retryAfter !== "string" || !/^\d{1,9}$/.test(retryAfter)) return policyMs;
  return Math.max(policyMs, Math.min(headerMsMax, Number(retryAfter) * secondMs));
}
