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
    if (!isInString && isRounded(token)) throw roundingError(truncateText(token.replace(/\.0+$/, ""), 40));
  }
}

/** Like `checkIntegers`, for JSON that a library has already parsed. Any 64-bit integer in it may have been rounded. */
export function rejectRoundedIntegers(parsed: unknown): void {
  JSON.stringify(parsed, (_, value: unknown) => {
    const size = typeof value === "number" ? Math.abs(value) : 0;
    if (size > Number.MAX_SAFE_INTEGER && size <= 2 ** 64) throw roundingError(`${String(value).slice(0, 15)}…`);
    return value;
  });
}

function roundingError(digits: string): KronError {
  return new KronError("KRON_PAYLOAD_INVALID", `Expected JSON integers to fit in 53 bits, got ${digits}`, {
    hint: `Pass it as a string: "${digits}". In the CLI, the dashboard, and other tagged JSON, {"$int64":"${digits}"} is a bigint`,
  });
}

/** Whether the token is an integer that's printed with other digits after it's parsed. */
function isRounded(token: string): boolean {
  if (/^-?\d{16,}$/.test(token)) return String(Number(token)) !== token;

  // It may be a 64-bit ID with a decimal point, or a float that was printed in full.
  const [, digits] = /^(-?\d{16,20})\.0+$/.exec(token) ?? [];
  return digits !== undefined && isRounded(digits) && BigInt(Number(digits)) !== BigInt(digits);
}
