/**
 * Implements `retry.when`, which decides whether to retry in the process where the error was thrown. Its decision is
 * attached to the error, just like a `RetryAfterError`'s delay.
 */

import { fromLoggedError, toLoggedError, withInstruction } from "../core/model/runs/logged-error.ts";
import { parseRetryDelay, snoozeMsOf } from "../core/model/timers/retry.ts";
import { optionError } from "../core/options/option-parser.ts";
import type { RetryWhen } from "../core/options/timer-options.ts";
import { isKronError } from "../primitives/errors.ts";
import { isPlainObject } from "../primitives/guards.ts";
import type { Callback, RunContext } from "./callback-context.ts";

/**
 * Removes `retry.when` from the options, since a function can't be stored in the log, and wraps `callback` so that it's
 * applied to failures. Throws `KRON_OPTION_INVALID`.
 */
export function extractRetryWhen<Options extends object, Handler extends Callback | undefined>(
  options: Options,
  callback: Handler,
): { readonly options: Options; readonly callback: Handler } {
  const { retry } = options as { readonly retry?: unknown };
  // Without a handler, option validation rejects `retry.when` later.
  if (!isPlainObject(retry) || retry.when === undefined || typeof callback !== "function") return { options, callback };

  const { when, ...policy } = retry;
  if (typeof when !== "function") throw optionError("retry.when", "Expected retry.when to be a function");
  return { options: { ...options, retry: policy }, callback: withRetryWhen(when as RetryWhen, callback) as Handler };
}

function withRetryWhen(when: RetryWhen, callback: Callback): Callback {
  return async (context) => {
    try {
      return await callback(context);
    } catch (error) {
      throw await applyRetryWhen(error, when, context);
    }
  };
}

async function applyRetryWhen(error: unknown, when: RetryWhen, context: RunContext): Promise<unknown> {
  const { signal, attempt } = context;
  // An aborted attempt hasn't failed, unless it timed out.
  if (signal.aborted && !isKronError(signal.reason, "KRON_RUN_TIMEOUT")) return error;
  if (snoozeMsOf(toLoggedError(error)) !== undefined) return error;

  try {
    const decision = (await when(error, attempt, context)) ?? true;
    if (decision === true) return error;

    // The null overrides a `RetryAfterError`'s own delay if the decision is a date.
    const instruction =
      decision === false
        ? { noRetry: true }
        : { retryAfterMs: null, ...parseRetryDelay(decision, "the result of retry.when") };
    return fromLoggedError(withInstruction(toLoggedError(error), instruction));
  } catch (whenError) {
    // The history must show why the job failed, not why `when` did.
    const [name, message] = toLoggedError(whenError);
    context.log.warn(`retry.when failed, so the retry policy applies: ${name}: ${message}`);
    return error;
  }
}
