/**
 * Finds the text of a search in what a run has: ids, tags, errors, payloads and log lines.
 *
 * Text matches any part of a string, in any case of letters. A member of a payload reads `name:value`. A number matches only as a whole, so
 * that `4711` does not find each time in milliseconds that has these digits.
 */

import type { LoggedError } from "../core/record.ts";

/** The texts of one run. */
class Texts {
  /** Strings and the names of members, a line each. */
  lines = "";
  /** Numbers, flags and null, each with and without the name of its member. */
  readonly wholes: string[] = [];

  add(value: unknown, name = ""): void {
    if (typeof value === "string") this.lines += `${name}${value}\n`;
    else if (typeof value !== "object" || value === null) {
      if (value !== undefined) this.wholes.push(String(value), `${name.toLowerCase()}${value}`);
      this.lines += `${name}\n`;
    } else if (Array.isArray(value)) for (const item of value) this.add(item, name);
    else if (!(value instanceof Uint8Array)) {
      this.lines += `${name}\n`;
      for (const [key, member] of Object.entries(value)) this.add(member, `${key}:`);
    }
  }
}

/** Whether each of `words`, which are in lower case, is somewhere in `values`, which are plain data. */
export function hasText(words: readonly string[], values: readonly unknown[]): boolean {
  const texts = new Texts();
  texts.add(values);
  const lines = texts.lines.toLowerCase();
  return words.every((word) => lines.includes(word) || texts.wholes.includes(word));
}

/** The parts of an error in which a search looks. Stacks are left out, as most have the same paths. */
export function errorTexts([name, message, , code, details]: LoggedError): unknown[] {
  return [`${name}: ${message}`, code ?? undefined, details];
}

/**
 * A quick test for the bytes of many runs: false if none of them can have all `words`. It looks for one part of one word. Undefined if no
 * part is long enough to be rare.
 */
export function bytesTest(words: readonly string[]): ((bytes: Uint8Array) => boolean) | undefined {
  // Names and values are apart in the bytes, and only ASCII has the same bytes for both cases of a letter.
  const parts = words.flatMap((word) => word.split(/[^ -9;-~]/).map((part) => part.trim()));
  const number = parts.find((part) => /^[1-9]\d{3,8}$/.test(part));
  const [longest] = parts.filter(isText).sort((one, other) => other.length - one.length);
  const source = number === undefined ? longest && escaped(Buffer.from(longest)) : numberSource(Number(number));
  if (source === undefined) return undefined;
  const pattern = new RegExp(source, "i");
  return ({ buffer, byteOffset, byteLength }) =>
    pattern.test(Buffer.from(buffer, byteOffset, byteLength).toString("latin1"));
}

function isText(part: string): boolean {
  return part.length >= 3 && Number.isNaN(Number(part)) && !["true", "false", "null"].includes(part);
}

/** The number as digits, and as msgpack has it in 16, 32 or 64 bits. */
function numberSource(number: number): string {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(number);
  return `${number}|${escaped(word)}|\\xcd${escaped(word.subarray(2))}`;
}

function escaped(bytes: Buffer): string {
  return bytes.toString("hex").replace(/../g, "\\x$&");
}
