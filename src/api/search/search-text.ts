/**
 * Matches search words against values such as payloads, in time proportional to their size.
 *
 * Text matches any substring, ignoring case. A property is matched as `name:value`. Numbers only match in full, so that
 * `4711` doesn't find every timestamp containing those digits. A date matches the start of its ISO string, from the
 * month on. Binary data never matches.
 */

import { isDate } from "node:util/types";

const datePrefix = /^\d{4}-\d\d/;
/** Bounds the work for each byte of a repetitive payload. */
const maxFragmentLength = 32;

/** Whether `word`, which must be lowercase, appears anywhere in `value`. */
export function containsWord(value: unknown, word: string): boolean {
  return contains(value, word, undefined);
}

/** What's left of a word whose start matched a property's name. */
interface Remainder {
  readonly text: string;
  readonly isWholeName: boolean;
}

/** A name is matched once, rather than with each of its array's items, because both can be long. */
function contains(value: unknown, word: string, remainder: Remainder | undefined): boolean {
  if (value === undefined || value instanceof Uint8Array) return false;

  if (typeof value === "string") {
    const text = value.toLowerCase();
    return text.includes(word) || (remainder !== undefined && text.startsWith(remainder.text));
  }

  if (typeof value !== "object" || value === null) {
    const text = String(value);
    return text === word || (remainder?.isWholeName === true && text === remainder.text);
  }

  if (Array.isArray(value)) return value.some((item) => contains(item, word, remainder));

  if (isDate(value)) {
    const prefix = remainder?.text ?? word;
    return datePrefix.test(prefix) && String(value.toJSON()).toLowerCase().startsWith(prefix);
  }

  return Object.keys(value).some((key) => {
    const label = `${key.toLowerCase()}:`;
    return label.includes(word) || contains((value as Record<string, unknown>)[key], word, remainderAfter(label, word));
  });
}

/** Returns the rest of `word` if it starts with the end of `label`, as `to:ada` does for `replyto:`. */
function remainderAfter(label: string, word: string): Remainder | undefined {
  const start = word.slice(0, label.length);
  for (const length of [start.lastIndexOf(":") + 1, start.indexOf(":") + 1]) {
    if (length > 0 && label.endsWith(word.slice(0, length)))
      return { text: word.slice(length), isWholeName: length === label.length };
  }
  return undefined;
}

/**
 * Returns a fast prefilter for encoded history blocks, which is false if they can't contain all `words`. It looks for a
 * single fragment of one word. Returns undefined if no fragment is long enough to be selective.
 */
export function createBytePrefilter(words: readonly string[]): ((bytes: Uint8Array) => boolean) | undefined {
  // A date is encoded as a number.
  const withoutDates = words.map((word) => word.replace(/(?:^|:)\d{4}-\d\d.*/, ""));
  // Names and values are encoded separately, and case-insensitive byte matching only works for ASCII.
  const parts = withoutDates.flatMap((word) => word.split(/[^ -9;-~]/).map((part) => part.trim()));

  const number = parts.find((part) => /^[1-9]\d{3,8}$/.test(part));
  const [longest] = parts.filter(isText).sort((a, b) => b.length - a.length);
  if (number !== undefined) return createNumberFinder(number);
  return longest === undefined ? undefined : createTextFinder(longest);
}

function isText(part: string): boolean {
  return part.length >= 3 && Number.isNaN(Number(part)) && !["true", "false", "null"].includes(part);
}

/** Finds the number as digits, or as a 16-, 32- or 64-bit MessagePack integer. */
function createNumberFinder(digits: string): (bytes: Uint8Array) => boolean {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(Number(digits));
  const encodings = [Buffer.from(digits), word, Buffer.of(0xcd, ...word.subarray(2))];

  return ({ buffer, byteOffset, byteLength }) => {
    const bytes = Buffer.from(buffer, byteOffset, byteLength);
    return encodings.some((encoding) => bytes.includes(encoding));
  };
}

/**
 * Finds ASCII text, ignoring case, with Horspool's algorithm ("Practical fast searching in strings", 1980). A regular
 * expression would need a copy of the bytes as a string, which costs more than this whole search.
 */
function createTextFinder(text: string): (bytes: Uint8Array) => boolean {
  const fragment = text.slice(0, maxFragmentLength);
  const lower = Buffer.from(fragment.toLowerCase());
  const upper = Buffer.from(fragment.toUpperCase());
  const last = fragment.length - 1;

  // How far the fragment can move, given the byte under its end.
  const shifts = new Uint8Array(256).fill(fragment.length);
  for (const letters of [lower, upper]) for (let at = 0; at < last; at++) shifts[letters[at] as number] = last - at;

  return (bytes) => {
    for (let end = last; end < bytes.length; end += shifts[bytes[end] as number] as number) {
      let at = last;
      for (let from = end; at >= 0 && (bytes[from] === lower[at] || bytes[from] === upper[at]); from--) at--;
      if (at < 0) return true;
    }
    return false;
  };
}
