/** Prepares log lines for sending to another thread or process. Nothing here throws. */

import { inspect } from "node:util";
import { copyValue } from "../core/values/encoded-value.ts";
import { truncateText } from "../primitives/describe.ts";
import { isPlainObject } from "../primitives/guards.ts";

const maxFieldsBytes = 64 * 1024;

const maxTextChars = 16 * 1024;

/**
 * Prepares a log line's fields for another thread. Anything cloneable, including errors, is preserved. Otherwise falls
 * back to `plainFields`.
 */
export function clonableFields(fields: object): object {
  try {
    return structuredClone(fields);
  } catch {
    return plainFields(fields) as object;
  }
}

/** Prepares a log line's fields for another process. Plain data is preserved. Otherwise falls back to a string. */
export function plainFields(fields: object): unknown {
  try {
    const copy = copyValue(fields, "fields", maxFieldsBytes);
    // The receiver treats anything but an object as a protocol error, and JavaScript callers can pass any value.
    return isPlainObject(copy) || copy === null ? copy : { value: copy };
  } catch {
    return { text: inspectFields(fields) };
  }
}

/** Truncates a string and makes it valid UTF-8. */
export function plainText(text: string): string {
  return truncateText(text, maxTextChars).toWellFormed();
}

function inspectFields(fields: object): string {
  try {
    return plainText(inspect(fields, { depth: 4, maxStringLength: 1_000, breakLength: Number.POSITIVE_INFINITY }));
  } catch {
    // A getter or a proxy threw.
    return "unreadable fields";
  }
}
