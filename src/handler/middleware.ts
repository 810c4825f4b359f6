import { optionError, rejectGeneratorFunction } from "../core/options/option-parser.ts";
import { describe } from "../primitives/describe.ts";
import { CallbackContext } from "./callback-context.ts";
import { currentAttempt } from "./current-attempt.ts";
import type { Callback, RunContext } from "./run-context.ts";

/**
 * Wraps every attempt of a task or callback. Call `next()` to run the handler, and return its result. Whatever the
 * middleware returns or throws becomes the outcome of the attempt. `context.task` is undefined for a timer's own callback.
 *
 * At a `sleep`, `waitFor`, or `invoke`, `next()` rejects with a `SnoozeError`, and the job waits even if you catch it.
 *
 * Middleware runs after payload validation and before `retry.when`, and counts toward the timeout. See
 * [Middleware](docs/guide/events.md#middleware).
 *
 * @example
 * ```ts
 * kron.configure({ middleware: [(_context, next) => Sentry.withIsolationScope(() => next())] });
 * ```
 */
export type Middleware = (context: RunContext, next: () => Promise<unknown>) => unknown;

/** Validates a `middleware` option. Throws `KRON_OPTION_INVALID`. */
export function parseMiddleware(option: unknown = []): readonly Middleware[] {
  if (Array.isArray(option) && option.every((item) => typeof item === "function")) {
    for (const item of option) rejectGeneratorFunction(item, "middleware");
    return [...option];
  }

  const message = `Expected middleware to be an array of functions, got ${describe(option)}`;
  throw optionError("middleware", message, "For example: middleware: [(context, next) => next()]");
}

function withMiddleware(middleware: readonly Middleware[], handler: Callback): Callback {
  if (middleware.length === 0) return handler;

  const wrapped = middleware.reduceRight<Callback>(
    (inner, outer) => (context) => outer(context, () => CallbackContext.callAsync(context, inner)),
    runningAs("handler", handler),
  );
  return runningAs("middleware", wrapped);
}

/** Lets `Steps` tell middleware's calls from those of work that the handler left behind. */
function runningAs(role: "handler" | "middleware", callback: Callback): Callback {
  const isMiddleware = role === "middleware";
  return (context) =>
    currentAttempt.run({ context: currentAttempt.getStore()?.context, isMiddleware }, callback, context);
}

/** Wraps the app's `handler` in whichever middleware is configured when an attempt starts, with the first one outermost. */
export function withCurrentMiddleware(current: () => readonly Middleware[], handler: Callback): Callback {
  return (context) => {
    CallbackContext.setHandler(context, handler);
    return withMiddleware(current(), handler)(context);
  };
}
