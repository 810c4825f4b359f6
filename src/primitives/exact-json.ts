/** JSON without silent loss: JavaScript rounds large integers, such as ids of 64 bits, when it reads them. */

import { cutText } from "./describe.ts";
import { KronError } from "./errors.ts";

/**
 * Escapes, quotes and numbers. Matching whole strings instead would take quadratic time on an unterminated one, because the search restarts
 * at each escaped quote.
 */
const tokens = /\\.|"|-?\d[\d.eE+-]*/gs;

/** The value of a JSON text. Throws a `SyntaxError` for invalid JSON, and what `checkIntegers` throws. */
export function parseExactJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  checkIntegers(text);
  return value;
}

/** Throws `KRON_PAYLOAD_INVALID` when a JSON text has an integer that a number would change. */
export function checkIntegers(text: string): void {
  // Shorter integers are exact, and most texts have no such digits.
  if (!/\d{16}/.test(text)) return;
  let isInString = false;
  for (const [token] of text.matchAll(tokens)) {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}$/.test(token) || isExact(token)) continue;
    const shown = cutText(token, 40);
    throw new KronError("KRON_PAYLOAD_INVALID", `Expected integers of at most 53 bits in JSON, got ${shown}`, {
      hint: `Write it as text: "${shown}"`,
    });
  }
}

function isExact(digits: string): boolean {
  return digits.length <= 20 && BigInt(Number(digits)) === BigInt(digits);
}

// Finds plain data that JSON cannot represent. A data directory can hold it, but it cannot be sent over HTTP.

/** Whether JSON represents all of `value`, which is plain data, without a change. */
export function isJsonValue(value: unknown): boolean {
  if (typeof value === "bigint" || value instanceof Uint8Array) return false;
  if (typeof value !== "object" || value === null) return true;
  return (Array.isArray(value) ? value : Object.values(value)).every(isJsonValue);
}

/** Throws `KRON_PAYLOAD_INVALID` for a payload that JSON would change. */
export function checkJsonPayload(payload: unknown): void {
  if (isJsonValue(payload)) return;
  throw new KronError("KRON_PAYLOAD_INVALID", "Expected payload to be JSON, got one with bytes or a bigint in it", {
    hint: "Write them as text, bytes in Base64 for instance",
  });
}
