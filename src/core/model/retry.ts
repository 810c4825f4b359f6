/**
 * When another attempt follows. A failed one (error, timeout) uses up one of `maxAttempts`. An interrupted one, whose
 * process, thread, worker or machine ended, does not: the run continues as soon as it can. The jitter comes from a seed
 * in the log, so all nodes agree.
 */

import { unreachable } from "../../primitives/assert.ts";
import { type DurationInput, parseDuration } from "../time/duration.ts";
import { retryInstruction } from "./logged-error.ts";
import type { LoggedError } from "./record.ts";

/** How often and when a run is attempted. */
export interface RetryPolicy {
  /** Attempts in all, the first included and interrupted ones not counted; at least 1. */
  readonly maxAttempts: number;
  /** How many interruptions a run survives; undefined for the default, see `interruptionsMaxOf`. */
  readonly maxInterruptions?: number;
  readonly backoff: "fixed" | "linear" | "exponential";
  /** The delay before attempt 2, in milliseconds. */
  readonly baseMs: number;
  /** No delay is longer, in milliseconds. */
  readonly maxDelayMs: number;
  /** Whether a delay is drawn between 0 and its length ("full jitter"), so that failures spread. */
  readonly jitter: boolean;
}

/** Three attempts, 30 s and 60 s apart; the delay would double up to an hour. */
export const defaultRetry: RetryPolicy = Object.freeze({
  maxAttempts: 3,
  backoff: "exponential",
  baseMs: 30_000,
  maxDelayMs: 3_600_000,
  jitter: false,
});

/** The default of `maxInterruptions`. */
const defaultInterruptionsMax = 10;
/** Interruptions after which a run is not delayed. With more of them, the run itself may end its process. */
const interruptionsTrusted = 2;

/** One attempt, no retry. The delays have no effect; they are those of the default. */
export const noRetry: RetryPolicy = Object.freeze({ ...defaultRetry, maxAttempts: 1 });

/**
 * The delay before attempt `attempt`, from 0 to `policy.maxDelayMs` milliseconds.
 *
 * `attempt` counts from 2; 1 and less give 0. With jitter, a hash of `seed` (such as the number of the run) and
 * `attempt` selects the delay from 0 to its full length.
 */
export function delayMs(policy: RetryPolicy, attempt: number, seed: number): number {
  if (attempt < 2) return 0;
  const fullMs = Math.min(policy.maxDelayMs, backoffMs(policy, attempt));
  return policy.jitter ? Math.floor((fullMs + 1) * fractionOf(seed, attempt)) : fullMs;
}

/** How many interruptions a run survives. With a single attempt allowed, it is never executed again. */
export function interruptionsMaxOf({ maxAttempts, maxInterruptions }: RetryPolicy): number {
  return maxInterruptions ?? (maxAttempts > 1 ? defaultInterruptionsMax : 0);
}

/** Delay after the `count`th interruption of a run, in milliseconds: none at first, then growing like that of failures. */
export function interruptionDelayMs(policy: RetryPolicy, count: number, seed: number): number {
  return delayMs({ ...policy, backoff: "exponential" }, count - interruptionsTrusted + 1, seed);
}

function backoffMs(policy: RetryPolicy, attempt: number): number {
  switch (policy.backoff) {
    case "fixed":
      return policy.baseMs;
    case "linear":
      return policy.baseMs * (attempt - 1);
    case "exponential":
      return doubledMs(policy.baseMs, attempt - 2, policy.maxDelayMs);
    default:
      return unreachable(policy.backoff);
  }
}

/** The wait `baseMs`, doubled `times` times, but at most `maxDelayMs`. */
export function doubledMs(baseMs: number, times: number, maxDelayMs: number): number {
  // Higher powers are infinite, and 0 times infinity is no number.
  return Math.min(maxDelayMs, baseMs * 2 ** Math.min(times, 1_023));
}

/** A number from 0 (included) to 1 (not included) with 32 bits, from the 64 bits of `seed` and `attempt`. */
function fractionOf(seed: number, attempt: number): number {
  const low = mix((seed % 2 ** 32) ^ mix(attempt));
  return (mix(Math.floor(seed / 2 ** 32) ^ low) >>> 0) / 2 ** 32;
}

/** Spreads each bit over all 32, with constants of Chris Wellons' "hash prospector" (nullprogram.com). */
function mix(value: number): number {
  let bits = Math.imul(value ^ (value >>> 16) ^ 0x9e3779b9, 0x21f0aaad);
  bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
  return bits ^ (bits >>> 15);
}

// Errors by which a function says whether and when to retry. The log keeps what identifies them, so they work in every
// process and worker.

const finalName = "NonRetriableError";
const secondMs = 1_000;
/** A server that asks for more than a day is not believed. */
const headerMsMax = 86_400_000;

/**
 * Thrown by a callback or task when a retry cannot help: the run is dead at once. This also holds for subclasses.
 * Construct it like any error: `new NonRetriableError(message, { cause })`.
 */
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
  if (typeof retryAfter !== "string" || !/^\d+$/.test(retryAfter)) return policyMs;
  return Math.max(policyMs, Math.min(headerMsMax, Number(retryAfter) * secondMs));
}
