import { AsyncLocalStorage } from "node:async_hooks";

interface CurrentAttempt {
  /** The attempt's `CallbackContext`. */
  readonly context: object | undefined;
  /** False inside the handler that the middleware wraps. */
  readonly isMiddleware: boolean;
}

/**
 * The attempt that started the current async context, if any, so that `finished()` knows whose slot to give back. There's
 * one storage, because before Node.js 24, each slows every promise in the process.
 */
export const currentAttempt = new AsyncLocalStorage<CurrentAttempt>();
