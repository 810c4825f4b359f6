/**
 * Makes a `KronError`'s stack trace start at the line of application code that called Kron.
 *
 * An error created synchronously gets the call's stack. One created later gets the async frames that await the call, or
 * keeps Kron's own stack if there are none. Successful calls capture nothing, since that would take longer than most
 * calls do. `KRON_INTERNAL` always keeps Kron's stack, because that's where the bug is.
 */

import { isKronError, KronError, watchNewErrors } from "../primitives/errors.ts";

type Callable = ((...args: never[]) => unknown) | (abstract new (...args: never[]) => unknown);

/** The outermost Kron function that the application is currently calling. */
let activeEntryPoint: Callable | undefined;
/** Errors whose stack already starts in the application. */
const attributed = new WeakSet<KronError>();

watchNewErrors((error) => {
  if (activeEntryPoint === undefined || error.code === "KRON_INTERNAL") return;
  Error.captureStackTrace(error, activeEntryPoint);
  attributed.add(error);
});

/**
 * Wraps the methods of `target` so that their errors carry the caller's stack, and returns it. `names` defaults to all
 * its own methods.
 */
export function withCallerStacks<Target extends object>(
  target: Target,
  names: readonly PropertyKey[] = Reflect.ownKeys(target),
): Target {
  for (const name of names) {
    const method: unknown = Object.getOwnPropertyDescriptor(target, name)?.value;
    if (typeof method !== "function" || name === "constructor") continue;

    function call(this: unknown, ...args: unknown[]): unknown {
      if (activeEntryPoint !== undefined) return Reflect.apply(method as Callable, this, args);

      activeEntryPoint = call;
      try {
        const result: unknown = Reflect.apply(method as Callable, this, args);
        return result instanceof Promise ? result.then(undefined, throwToAwaiter) : result;
      } finally {
        activeEntryPoint = undefined;
      }
    }

    Object.defineProperty(target, name, { value: Object.defineProperty(call, "name", { value: method.name }) });
  }
  return target;
}

/**
 * Returns the scripts on the application's stack, starting with the one that's calling a wrapped method. Code that has
 * no script is undefined. It takes microseconds, so keep it off the path of a job.
 */
export function callerScripts(): (string | undefined)[] {
  if (activeEntryPoint === undefined || Object.isFrozen(Error)) return [];

  const { prepareStackTrace, stackTraceLimit } = Error;
  try {
    Error.stackTraceLimit = 10;
    // A loader that evaluates a file itself, as Vite's does, names it in a `sourceURL` comment.
    Error.prepareStackTrace = (_, sites) =>
      sites.map((site) => site.getScriptNameOrSourceURL?.() || site.getFileName() || undefined);
    const holder: { stack?: unknown } = {};
    Error.captureStackTrace(holder, activeEntryPoint);
    return Array.isArray(holder.stack) ? holder.stack : [];
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit });
  }
}

/** For constructors and plain functions: gives a caught error the stack of whoever called `type`, and returns it. */
export function withCallerStack(error: unknown, type: Callable): unknown {
  if (activeEntryPoint === undefined && isKronError(error) && error.code !== "KRON_INTERNAL")
    Error.captureStackTrace(error, type);
  return error;
}

function throwToAwaiter(error: unknown): never {
  if (!isKronError(error) || error.code === "KRON_INTERNAL" || attributed.has(error)) throw error;

  // Copy it, because one error can reject many calls and may also be logged.
  const copy = new KronError(error.code, error.message, error);
  Error.captureStackTrace(copy, throwToAwaiter);
  // After a network failure, Node's internal task queue is on the stack.
  copy.stack = String(copy.stack).replaceAll(/\n {4}at (?!async ).*node:internal\/.*/g, "");
  throw copy.stack.includes("\n    at ") ? copy : error;
}
