/** Guards against silent data loss in JSON. `JSON.parse` rounds large integers, such as 64-bit IDs. */

import { truncateText } from "./describe.ts";
import { KronError } from "./errors.ts";

/**
 * Matches escapes, quotes, and numbers. Matching whole strings instead would take quadratic time on an unterminated
 * one, because the search restarts at each escaped quote.
 */
const tokens = /\\.|"|-?\d[\d.eE+-]*/gs;

/**
 * Parses the owner's own files and arguments. Use `parseUntrustedJson` for anyone else's. Throws a `SyntaxError` if the
 * JSON is invalid, or whatever `checkIntegers` throws.
 */
export function parseExactJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  checkIntegers(text);
  return value;
}

/** Throws `KRON_PAYLOAD_INVALID` if the JSON contains an integer that would lose precision as a number. */
export function checkIntegers(text: string): void {
  // Fast path: integers with fewer than 16 digits are always exact.
  if (!/\d{16}/.test(text)) return;
  let isInString = false;
  for (const [token] of text.matchAll(tokens)) {
    if (token === '"') isInString = !isInString;
    if (isInString || !/^-?\d{16,}$/.test(token) || isExact(token)) continue;
    const shown = truncateText(token, 40);
    throw new KronError("KRON_PAYLOAD_INVALID", `Expected JSON integers to fit in 53 bits, got ${shown}`, {
      hint: `Pass it as a string: "${shown}"`,
    });
  }
}

/** Whether the integer is printed with the same digits after it's parsed. */
function isExact(digits: string): boolean {
  return String(Number(digits)) === digits;
}
