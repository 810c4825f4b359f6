/** Sanitizes untrusted text (IDs, errors, payloads, program output) before it's printed to a terminal. */

import { StringDecoder } from "node:string_decoder";
import { escapeCharacter, unsafeOnTerminal } from "../../src/primitives/describe.ts";

const unsafeInJson = /[\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** Escapes control characters as `\n`, `\u001b` and so on. */
export function printable(text: string): string {
  return text.replace(unsafeOnTerminal, escapeControl);
}

/** Escapes the control characters that `JSON.stringify` leaves in place. The result parses to the same value. */
export function printableJson(json: string): string {
  return json.replace(unsafeInJson, escapeCharacter);
}

/** Sanitizes `text` and truncates it to `maxLength` characters, ending with an ellipsis if it was too long. */
export function truncateText(text: string, maxLength: number): string {
  const characters = [...printable(text)];
  if (characters.length <= maxLength) return characters.join("");
  return `${characters.slice(0, maxLength - 1).join("")}…`;
}

const shortEscapes: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

function escapeControl(character: string): string {
  return shortEscapes[character] ?? escapeCharacter(character);
}

// `ESC [ … m` (SGR in ECMA-48) only sets colors and text styles, so it's safe to pass through.
const colorStart = "\u001b\\[[0-9;:]{0,64}";
const colorPattern = new RegExp(`(${colorStart}m)`, "u");
/** Matches a trailing partial color sequence, or a carriage return that may be followed by a newline. */
const unfinishedPattern = new RegExp(`(${colorStart}|\u001b|\r)$`, "u");
const colorReset = "\u001b[0m";

/** Sanitizes a program's output for a terminal, chunk by chunk. Newlines, tabs, and optionally colors pass through. */
export class TerminalSanitizer {
  readonly #keepsColors: boolean;
  readonly #decoder = new StringDecoder("utf8");
  #pending = "";
  #isColored = false;
  #isAtLineStart = true;

  constructor(keepsColors: boolean) {
    this.#keepsColors = keepsColors;
  }

  /** Sanitizes the next chunk. Holds back an incomplete character or color sequence until the rest arrives. */
  push(bytes: Uint8Array): string {
    const text = this.#pending + this.#decoder.write(Buffer.from(bytes));
    this.#pending = unfinishedPattern.exec(text)?.[0] ?? "";
    return this.#sanitize(text.slice(0, text.length - this.#pending.length));
  }

  /** Returns any remaining text, resets the colors, and terminates the last line. */
  end(): string {
    const text = this.#sanitize(this.#pending + this.#decoder.end());
    this.#pending = "";
    const end = this.#isColored ? colorReset : "";
    this.#isColored = false;
    const lineEnd = this.#isAtLineStart ? "" : "\n";
    this.#isAtLineStart = true;
    return text + end + lineEnd;
  }

  #sanitize(text: string): string {
    if (text !== "") this.#isAtLineStart = text.endsWith("\n");
    return text
      .replaceAll("\r\n", "\n")
      .split(colorPattern)
      .map((part, index) => (index % 2 === 1 ? this.#color(part) : printableLines(part)))
      .join("");
  }

  #color(sequence: string): string {
    if (!this.#keepsColors) return "";
    this.#isColored = true;
    return sequence;
  }
}

/** Keeps newlines and tabs. */
function printableLines(text: string): string {
  return text.replace(/[^\n\t]+/g, printable);
}
