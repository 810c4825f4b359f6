import { AsyncLocalStorage } from "node:async_hooks";

interface CurrentAttempt {
  /** The attempt's `CallbackContext`. */
  readonly context: object | undefined;
  /** False inside the handler that the middleware wraps. */
  readonly isMiddleware: boolean;
}

/**
 * The attempt that started the current async context, if any, so that `finished()` knows whose slot to give back.
 */
export const currentAttempt = new AsyncLocalStorage<CurrentAttempt>();
