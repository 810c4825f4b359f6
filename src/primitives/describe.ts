/** Values from outside for messages: short, quoted, and without characters that act on a terminal or are invisible. */

const shownLengthMax = 60;

/** Controls (C0, C1, DEL), line and paragraph separators, and the Unicode bidirectional controls. */
const unsafeClass = "\\u0000-\\u001f\\u007f-\\u009f\\u061c\\u200e\\u200f\\u2028-\\u202e\\u2066-\\u2069";
const unsafePattern = new RegExp(`[${unsafeClass}]`);
const unsafeEverywhere = new RegExp(`[${unsafeClass}]`, "g");

/** Characters that must not reach a terminal: the same, and half surrogates. For `replace`. */
export const unsafeOnTerminal = new RegExp(`[${unsafeClass}\\p{Cs}]`, "gu");

/** The index of the first control, separator or bidirectional control character of `text`, or -1. */
export function unsafeCharacterAt(text: string): number {
  return text.search(unsafePattern);
}

/** `code` in the notation of the Unicode standard, for instance `U+202E`. */
export function codePointName(code: number): string {
  return `U+${code.toString(16).toUpperCase().padStart(4, "0")}`;
}

/** `value` for an error message: a short quoted text, a number, or what it is ("an array", "a Date", "undefined"). */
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
      // Only "object" remains of `typeof`.
      return describeObject(value as object | null);
  }
}

/** `text` in double quotes, escaped and cut to 60 characters. */
export function quote(text: string, maxLength = shownLengthMax): string {
  return JSON.stringify(cutText(text, maxLength)).replace(unsafeEverywhere, escapeCharacter);
}

/** `\u001b` for the character with this code. */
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
  const maker: unknown = value.constructor;
  // An odd name may come from the caller's data, so only what looks like a class name is repeated.
  return typeof maker === "function" && /^[A-Za-z_$][\w$]{0,39}$/.test(maker.name) ? maker.name : "Object";
}

/** Truncates `text` to `charsMax` UTF-16 code units plus `…`, without splitting a surrogate pair. */
export function cutText(text: string, charsMax: number): string {
  return text.length > charsMax ? `${text.slice(0, charsMax).replace(/[\ud800-\udbff]$/, "")}…` : text;
}
