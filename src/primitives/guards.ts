/** An options object whose values haven't been validated yet. */
export type RawOptions = Readonly<Record<string, unknown>>;

/** Whether `value` is an object literal or a null-prototype object, from any realm. */
export function isPlainObject(value: unknown): value is RawOptions {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** Whether `value` is an integer from 0 to 2^53 - 1. */
export function isNonNegativeInteger(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
