/** Formats untrusted values for messages: short, quoted, and with invisible and terminal control characters escaped. */

const maxQuotedLength = 60;

/** Control characters (C0, C1, DEL), line and paragraph separators, and Unicode bidirectional controls. */
const unsafeClass = "\\u0000-\\u001f\\u007f-\\u009f\\u061c\\u200e\\u200f\\u2028-\\u202e\\u2066-\\u2069";
const unsafePattern = new RegExp(`[${unsafeClass}]`);
const unsafeGlobalPattern = new RegExp(`[${unsafeClass}]`, "g");

/**
 * Matches characters that must not reach a terminal: the unsafe ones, plus lone surrogates. It's global, for use with
 * `replace`.
 */
export const unsafeOnTerminal = new RegExp(`[${unsafeClass}\\p{Cs}]`, "gu");

/** Returns the index of the first control, separator, or bidirectional control character, or -1. */
export function unsafeCharacterAt(text: string): number {
  return text.search(unsafePattern);
}

/** Formats a code point in Unicode notation, such as `U+202E`. */
export function codePointName(code: number): string {
  return `U+${code.toString(16).toUpperCase().padStart(4, "0")}`;
}

/**
 * Describes a value for an error message, as a short quoted string, a number, or its type ("an array", "a Date",
 * "undefined").
 */
export function describe(value: unknown): string {
  switch (typeof value) {
    case "string":
      return quote(value);
    case "number":
      return Object.is(value, -0) ? "-0" : String(value);
    case "bigint":
      return "a bigint";
    case "boolean":
    case "undefined":
      return String(value);
    case "symbol":
      return "a symbol";
    case "function":
      return "a function";
    default:
      // "object" is the only remaining `typeof` result.
      return describeObject(value as object | null);
  }
}

/** Quotes and escapes `text`, truncating it to `maxLength` characters (60 by default). */
export function quote(text: string, maxLength = maxQuotedLength): string {
  return JSON.stringify(truncateText(text, maxLength)).replace(unsafeGlobalPattern, escapeCharacter);
}

/** Escapes a character, as in `\u001b`. */
export function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

function describeObject(value: object | null): string {
  if (value === null) return "null";
  if (Array.isArray(value)) return "an array";
  const name = constructorName(value);
  if (name === "Object") return "an object";
  return `${/^[aeio]/i.test(name) ? "an" : "a"} ${name}`;
}

function constructorName(value: object): string {
  const ctor: unknown = value.constructor;
  // The name may come from untrusted data, so only echo it if it looks like a class name.
  return typeof ctor === "function" && /^[A-Za-z_$][\w$]{0,39}$/.test(ctor.name) ? ctor.name : "Object";
}

/** Truncates `text` to `maxChars` UTF-16 code units plus `…`, without splitting a surrogate pair. */
export function truncateText(text: string, maxChars: number): string {
  return text.length > maxChars ? `${text.slice(0, maxChars).replace(/[\ud800-\udbff]$/, "")}…` : text;
}
