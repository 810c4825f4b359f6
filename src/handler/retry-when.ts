/**
 * Implements `retry.when`, which decides whether to retry in the process where the error was thrown. Its decision is
 * attached to the error, just like a `RetryAfterError`'s delay.
 */

import { parseRetryDelay, snoozeMsOf } from "../core/model/items/retry.ts";
import {
  errorFields,
  fromLoggedError,
  type LoggedDetails,
  toLoggedError,
  withInstruction,
} from "../core/model/runs/logged-error.ts";
import { optionError } from "../core/options/option-parser.ts";
import type { RetryWhen } from "../core/options/timer-options.ts";
import { isKronError } from "../primitives/errors.ts";
import { isPlainObject } from "../primitives/guards.ts";
import { CallbackContext } from "./callback-context.ts";
import { simplePropertiesOf } from "./error-properties.ts";
import type { Callback, RunContext } from "./run-context.ts";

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
    // A step asks first, since its handler only sees an error that won't be retried. If that error then ends the attempt,
    // the answer stands.
    let answers: Map<string, LoggedDetails | undefined> | undefined;
    CallbackContext.setRetryCheck(context, async (error) => {
      const instruction = await askRetryWhen(error, when, context);
      answers ??= new Map();
      answers.set(fingerprintOf(error), instruction);
      return instruction?.noRetry !== true;
    });

    try {
      return await CallbackContext.callAsync(context, callback);
    } catch (error) {
      const instruction = answers?.has(fingerprintOf(error))
        ? answers.get(fingerprintOf(error))
        : await askRetryWhen(error, when, context);
      throw instruction === undefined ? error : fromLoggedError(withInstruction(toLoggedError(error), instruction));
    }
  };
}

/** Identifies an error by value, because a module's arrives as a new copy each time. */
function fingerprintOf(error: unknown): string {
  const { name, message, stack } = errorFields(toLoggedError(error));
  return JSON.stringify([name, message, stack, simplePropertiesOf(error)]);
}

/** Returns the instruction to attach to the error, or undefined if the retry policy applies. */
async function askRetryWhen(error: unknown, when: RetryWhen, context: RunContext): Promise<LoggedDetails | undefined> {
  const { signal, attempt } = context;
  // An aborted attempt hasn't failed, unless it timed out.
  if (signal.aborted && !isKronError(signal.reason, "KRON_RUN_TIMEOUT")) return undefined;
  if (snoozeMsOf(toLoggedError(error)) !== undefined) return undefined;

  try {
    const decision = (await when(error, attempt, context)) ?? true;
    if (decision === true) return undefined;

    // The null overrides a `RetryAfterError`'s own delay if the decision is a date.
    return decision === false
      ? { noRetry: true }
      : { retryAfterMs: null, ...parseRetryDelay(decision, "the result of retry.when") };
  } catch (whenError) {
    // The history must show why the job failed, not why `when` did.
    const { name, message } = errorFields(toLoggedError(whenError));
    context.log.warn(`retry.when failed, so the retry policy applies: ${name}: ${message}`);
    return undefined;
  }
}
