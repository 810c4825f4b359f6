/**
 * Makes the stack of a `KronError` begin with the line of the application that called Kron.
 *
 * An error that is made during the call gets the stack of the call. A later one gets the functions that await the call; if there are
 * none, it keeps Kron's own stack. A call that succeeds captures no stack, as that would take longer than most calls. `KRON_INTERNAL`
 * always keeps Kron's stack, because the fault is there.
 */

import { isKronError, KronError, watchNewErrors } from "../primitives/errors.ts";

type Callable = ((...given: never[]) => unknown) | (abstract new (...given: never[]) => unknown);

/** The outermost function of Kron that the application is calling at this moment. */
let called: Callable | undefined;
/** Errors whose stack begins in the application. */
const attributed = new WeakSet<KronError>();

watchNewErrors((error) => {
  if (called === undefined || error.code === "KRON_INTERNAL") return;
  Error.captureStackTrace(error, called);
  attributed.add(error);
});

/** Gives the errors of the methods of `target` the stack of their caller, and returns it. `names`: default all its own methods. */
export function withCallerStacks<Target extends object>(
  target: Target,
  names: readonly PropertyKey[] = Reflect.ownKeys(target),
): Target {
  for (const name of names) {
    const method: unknown = Object.getOwnPropertyDescriptor(target, name)?.value;
    if (typeof method !== "function" || name === "constructor") continue;
    function call(this: unknown, ...given: unknown[]): unknown {
      if (called !== undefined) return Reflect.apply(method as Callable, this, given);
      called = call;
      try {
        const result: unknown = Reflect.apply(method as Callable, this, given);
        return result instanceof Promise ? result.then(undefined, throwToAwaiter) : result;
      } finally {
        called = undefined;
      }
    }
    Object.defineProperty(target, name, { value: Object.defineProperty(call, "name", { value: method.name }) });
  }
  return target;
}

/** For a constructor or a function, `type`: gives an error that it has caught the stack of its caller, and returns it. */
export function withStackOfCall(error: unknown, type: Callable): unknown {
  if (called === undefined && isKronError(error) && error.code !== "KRON_INTERNAL")
    Error.captureStackTrace(error, type);
  return error;
}

function throwToAwaiter(error: unknown): never {
  if (!isKronError(error) || error.code === "KRON_INTERNAL" || attributed.has(error)) throw error;
  // A copy, as one error can reject many calls, and can be logged too.
  const copy = new KronError(error.code, error.message, error);
  Error.captureStackTrace(copy, throwToAwaiter);
  // After a failure of the network, Node's own queue of callbacks is on the stack.
  copy.stack = String(copy.stack).replaceAll(/\n {4}at (?!async ).*node:internal\/.*/g, "");
  throw copy.stack.includes("\n    at ") ? copy : error;
}
