/**
 * Kron reads a Temporal value as its ISO 8601 string, which is also how it reaches another process. That works with a
 * polyfill too, and never touches the `Temporal` global, which some builds of Node.js lack.
 */

import { typeTagOf } from "../values/built-ins.ts";

/** A value of the named Temporal classes, such as `Temporal.Duration`. */
export interface TemporalValue<Name extends string> {
  readonly [Symbol.toStringTag]: `Temporal.${Name}`;
}

/** Converts a Temporal value to its string, and returns anything else as it is. */
export function fromTemporal<Value>(value: Value): Exclude<Value, TemporalValue<string>> | string {
  const isTemporal = typeof value === "object" && value !== null && typeTagOf(value).startsWith("[object Temporal.");
  return isTemporal ? String(value) : (value as Exclude<Value, TemporalValue<string>>);
}
