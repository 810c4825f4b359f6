/**
 * Retry policies. A failed attempt (an error or a timeout) counts toward `maxAttempts`. An interrupted attempt, cut
 * short by a crash, counts toward `maxInterruptions` instead. A graceful shutdown counts toward neither. Jitter is
 * seeded from the log, so all nodes agree on it.
 */

import { unreachable } from "../../../primitives/assert.ts";
import { isNonNegativeInteger } from "../../../primitives/guards.ts";
import { type DurationInput, maxDurationMs, parseDuration, signedDelayOf } from "../../time/duration.ts";
import { type InstantObject, isInstantObject, parseHttpDate, parseInstant } from "../../time/instant.ts";
import { errorFields, type LoggedError, retryInstruction } from "../runs/logged-error.ts";

/** How many times a run is attempted, and how long to wait between attempts. */
export interface RetryPolicy {
  /** Total attempts, including the first but excluding interrupted ones. At least 1. */
  readonly maxAttempts: number;
  /** How many interruptions a run survives. See `maxInterruptionsOf` for the default. */
  readonly maxInterruptions?: number;
  readonly backoff: "fixed" | "linear" | "exponential";
  /** The delay before attempt 2, in milliseconds. */
  readonly baseMs: number;
  /** The cap on the backoff delay, in milliseconds. */
  readonly maxDelayMs: number;
  /** Whether to randomize each delay between 0 and its full length ("full jitter"), which spreads out retries. */
  readonly jitter: boolean;
}

/** Three attempts, with delays of 30 and 60 seconds. With more attempts, the delay keeps doubling up to an hour. */
export const defaultRetry: RetryPolicy = Object.freeze({
  maxAttempts: 3,
  backoff: "exponential",
  baseMs: 30_000,
  maxDelayMs: 3_600_000,
  jitter: false,
});

/** How many crashes a run survives unless its policy says otherwise. */
export const defaultMaxInterruptions = 10;
/**
 * This many interruptions are retried immediately. Beyond that we back off, since the run itself may be crashing its
 * process.
 */
const immediateInterruptionRetries = 2;

/** A single attempt, at most once. The delay settings are unused. */
export const noRetry: RetryPolicy = Object.freeze({ ...defaultRetry, maxAttempts: 1 });

/**
 * Each retry option's bit in `ItemDefinition.inheritedOptions`. They're inherited separately, and the bits can never
 * change.
 */
export const retryInheritBits = {
  maxAttempts: 1,
  maxInterruptions: 64,
  backoff: 128,
  base: 256,
  maxDelay: 512,
  jitter: 1_024,
} as const;

/** The sum of `retryInheritBits`. */
export const allRetryInheritBits: number = /* @__PURE__ */ Object.values(retryInheritBits).reduce(
  (sum, bit) => sum + bit,
  0,
);

/**
 * Combines an item's policy with its task's, taking the options in `inheritedOptions` from `task`. If `base` would
 * exceed `maxDelay`, the one that the item set wins.
 */
export function inheritRetry(own: RetryPolicy, task: RetryPolicy, inheritedOptions = 0): RetryPolicy {
  if ((inheritedOptions & allRetryInheritBits) === allRetryInheritBits) return task;

  const sourceOf = (name: keyof typeof retryInheritBits) => (inheritedOptions & retryInheritBits[name] ? task : own);
  const source = sourceOf("maxInterruptions");
  // With one attempt, leaving the limit unset would mean at most once.
  const needsLimit = sourceOf("maxAttempts") === own && own.maxAttempts === 1 && own.maxInterruptions !== undefined;
  const maxInterruptions = needsLimit ? maxInterruptionsOf(source) : source.maxInterruptions;

  const { baseMs } = sourceOf("base");
  const maxDelayMs = sourceOf("maxDelay") === own ? own.maxDelayMs : Math.max(task.maxDelayMs, baseMs);

  return {
    maxAttempts: sourceOf("maxAttempts").maxAttempts,
    ...(maxInterruptions !== undefined && { maxInterruptions }),
    backoff: sourceOf("backoff").backoff,
    baseMs: Math.min(baseMs, maxDelayMs),
    maxDelayMs,
    jitter: sourceOf("jitter").jitter,
  };
}

/**
 * Returns the delay before `attempt`, from 0 to `policy.maxDelayMs` milliseconds. Returns 0 for the first attempt.
 *
 * With jitter, the delay is a fraction of its full length, chosen by hashing `attempt` and `seed` (such as the run ID).
 */
export function delayMs(policy: RetryPolicy, attempt: number, seed: number): number {
  if (attempt < 2) return 0;
  const fullMs = Math.min(policy.maxDelayMs, backoffMs(policy, attempt));
  return policy.jitter ? Math.floor((fullMs + 1) * fractionOf(seed, attempt)) : fullMs;
}

/**
 * Returns how many interruptions a run survives. One attempt with no limit means at most once: that's how
 * `retry: false` is stored.
 */
export function maxInterruptionsOf({ maxAttempts, maxInterruptions }: RetryPolicy): number {
  return maxInterruptions ?? (maxAttempts > 1 ? defaultMaxInterruptions : 0);
}

/** Returns the delay after a run's `count`th interruption, in milliseconds: none at first, then exponential backoff. */
export function interruptionDelayMs(policy: RetryPolicy, count: number, seed: number): number {
  return delayMs({ ...policy, backoff: "exponential" }, count - immediateInterruptionRetries + 1, seed);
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

/** Returns `baseMs` doubled `times` times, capped at `maxDelayMs`. */
export function doubledMs(baseMs: number, times: number, maxDelayMs: number): number {
  // Higher powers overflow to Infinity, and 0 * Infinity is NaN.
  return Math.min(maxDelayMs, baseMs * 2 ** Math.min(times, 1_023));
}

/** Hashes `seed` and `attempt` to a 32-bit fraction in [0, 1). */
function fractionOf(seed: number, attempt: number): number {
  const low = mix((seed % 2 ** 32) ^ mix(attempt));
  return (mix(Math.floor(seed / 2 ** 32) ^ low) >>> 0) / 2 ** 32;
}

/** A 32-bit integer mixer, with constants from Chris Wellons's "hash prospector" (nullprogram.com). */
function mix(value: number): number {
  let bits = Math.imul(value ^ (value >>> 16) ^ 0x9e3779b9, 0x21f0aaad);
  bits = Math.imul(bits ^ (bits >>> 15), 0x735a2d97);
  return bits ^ (bits >>> 15);
}

// Errors that let a handler control retries. They're identified by their logged form, so they work across processes and
// workers.

const nonRetriableName = "NonRetriableError";
const secondMs = 1_000;
/** Caps a `Retry-After` header at one day. */
export const maxRetryAfterMs = 86_400_000;
/** How long a snooze or a pause lasts if its `Retry-After` header is missing. */
export const missingRetryAfterMs = 30_000;

/**
 * Throw this, or a subclass, from a handler when retrying won't help. The run is marked dead immediately.
 *
 * Construct it like any other error: `new NonRetriableError(message, { cause })`.
 */
export class NonRetriableError extends Error {
  override name: string = nonRetriableName;
}
Object.defineProperty(NonRetriableError.prototype, retryInstruction, { value: { noRetry: true } });

/**
 * Throw this, or a subclass, from a handler to wait `delay` before the next attempt, overriding the policy's backoff.
 */
export class RetryAfterError extends Error {
  override name = "RetryAfterError";

  /**
   * `delay` is a duration, a `Date`, or the value of a `Retry-After` header. So `"120"` means 120 seconds, while the
   * number 120 means milliseconds. If it's null or undefined, as for a missing header, the policy's backoff applies. A
   * negative number or a past date means no delay. Throws `KRON_DURATION_INVALID`, or `KRON_OPTION_INVALID` for an
   * invalid `Date`.
   */
  constructor(
    message: string,
    delay: DurationInput | InstantObject | null | undefined,
    options?: { readonly cause?: unknown },
  ) {
    super(message, options);
    Object.defineProperty(this, retryInstruction, { value: parseRetryDelay(delay, "delay") });
  }
}

/**
 * Throw this from a handler to run again after `delay`, with the same idempotency key. A snooze isn't a failure: it
 * doesn't use up an attempt, lengthen the backoff, or raise an alert. Check `context.snoozeCount` to give up
 * eventually.
 *
 * @example
 * ```ts
 * if (!(await isReady(payload))) throw new SnoozeError("30s");
 * ```
 */
export class SnoozeError extends Error {
  override name = "SnoozeError";

  /**
   * Takes the same `delay` as `RetryAfterError`, including any `Retry-After` header, and throws as it does. If it's
   * null or undefined, as for a missing header, the snooze lasts 30 seconds.
   */
  constructor(delay: DurationInput | InstantObject | null | undefined) {
    super("The handler snoozed");
    // A date overrides `snoozeMs` once it reaches the engine, which has the clock.
    const { retryAfterMs: snoozeMs = missingRetryAfterMs, ...date } = parseRetryDelay(delay, "delay");
    Object.defineProperty(this, retryInstruction, { value: { snoozeMs, ...date } });
  }
}

/**
 * Converts the `delay` of a `RetryAfterError` to the error details that `retryDelayMs` reads. Throws as its constructor
 * does.
 */
export function parseRetryDelay(
  delay: unknown,
  label: string,
  timeOption = "a Date",
): Partial<Record<"retryAfterMs" | "retryAtMs" | "maxDelayMs", number>> {
  if (delay === undefined || delay === null) return {};
  if (isInstantObject(delay)) return { retryAtMs: parseInstant(delay, label) };

  const retryAtMs = typeof delay === "string" ? parseHttpDate(delay) : undefined;
  if (retryAtMs === undefined)
    return { retryAfterMs: parseHandlerDelay(signedDelayOf(delay, label), label, timeOption) };
  // Only the engine has the clock that it takes to cap a date.
  return { retryAtMs, maxDelayMs: maxRetryAfterMs };
}

/**
 * Handlers take delays from headers, which count in seconds, or subtract the current time from one that may have just
 * passed.
 */
function parseHandlerDelay(delay: unknown, label: string, timeOption: string): number {
  if (typeof delay === "number") return parseDuration(Math.max(0, delay), label, { timeOption });

  const isSeconds = typeof delay === "string" && /^-?\d+(\.\d+)?$/.test(delay.trim());
  if (!isSeconds) return parseDuration(delay, label, { timeOption });
  return Math.min(maxRetryAfterMs, Math.max(0, Math.round(Number(delay) * secondMs)));
}

/** Returns how long to snooze for, or undefined unless this is a `SnoozeError`. */
export function snoozeMsOf(error: LoggedError): number | undefined {
  const { details } = errorFields(error);
  return toDelayMs(details?.snoozeMs);
}

/** A worker can put anything in an error's details, without going through `parseRetryDelay`. */
function toDelayMs(value: unknown): number | undefined {
  return isNonNegativeInteger(value) ? Math.min(maxDurationMs, value) : undefined;
}

/**
 * Whether a task's schema rejected the payload. If the handler itself passes an invalid payload to Kron, the error has
 * another name.
 */
export function isSchemaMismatch(error: LoggedError): boolean {
  const { name, code } = errorFields(error);
  return name === nonRetriableName && code === "KRON_PAYLOAD_INVALID";
}

/** Whether this error rules out further attempts. */
export function isNonRetriable(error: LoggedError): boolean {
  const { name, details } = errorFields(error);
  return name === nonRetriableName || details?.noRetry === true;
}

/** Whether a service asked for a later retry, with or without saying when. */
export function isRetryAfterError(error: LoggedError): boolean {
  return hasRetryDelay(error) || errorFields(error).name === "RetryAfterError";
}

/** Whether the error says when to retry, rather than leaving that to the policy. */
export function hasRetryDelay(error: LoggedError): boolean {
  return retryDelayMs(error, -1, 0) >= 0;
}

/**
 * Returns the delay before retrying after an error. A `RetryAfterError` overrides `policyMs`, and a response's
 * `Retry-After` header, in seconds, can only lengthen it.
 */
export function retryDelayMs(error: LoggedError, policyMs: number, nowMs: number): number {
  const { details } = errorFields(error);
  const { retryAfterMs, retryAtMs, maxDelayMs, retryAfter } = details ?? {};
  const requestedMs = toDelayMs(retryAfterMs);
  if (requestedMs !== undefined) return requestedMs;
  if (typeof retryAtMs === "number" && Number.isSafeInteger(retryAtMs))
    return Math.min(toDelayMs(maxDelayMs) ?? maxDurationMs, Math.max(0, retryAtMs - nowMs));
  if (typeof retryAfter !== "string" || !/^\d+$/.test(retryAfter)) return policyMs;
  return Math.max(policyMs, Math.min(maxRetryAfterMs, Number(retryAfter) * secondMs));
}
