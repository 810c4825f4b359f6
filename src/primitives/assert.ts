/**
 * Assertions check for things that can't happen. They stay on in production, because a process with corrupt state must
 * not acknowledge any more work.
 */

/** Signals a bug in Kron itself. Never catch it in order to continue. */
export class AssertionError extends Error {
  constructor(message: string) {
    super(`Assertion failed: ${message}`);
    this.name = "AssertionError";
  }
}

/** Throws an `AssertionError` unless `condition` holds. `message` states what should have been true. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Marks a branch that the types rule out. Use it as the default case of a `switch` over a union. */
export function unreachable(value: never): never {
  throw new AssertionError(`Unexpected value ${String(value)}`);
}
