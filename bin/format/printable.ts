/** Makes text from outside (ids, errors, payloads) safe for a terminal, and measures its width. */

import { StringDecoder } from "node:string_decoder";
import { escapeCharacter, unsafeOnTerminal } from "../../src/primitives/describe.ts";

const unsafeInJson = /[\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** `text`, with control characters written as `\n`, `\u001b` and the like. */
export function printable(text: string): string {
  return text.replace(unsafeOnTerminal, escaped);
}

/** JSON text with escaped control characters. It still has the same value. */
export function printableJson(json: string): string {
  return json.replace(unsafeInJson, escapeCharacter);
}

/** `text` made safe and cut to `charactersMax`, with an ellipsis if it was cut. */
export function shortened(text: string, charactersMax: number): string {
  const characters = [...printable(text)];
  if (characters.length <= charactersMax) return characters.join("");
  return `${characters.slice(0, charactersMax - 1).join("")}…`;
}

/** Control characters with a short escape. */
const shortEscapes: Readonly<Record<string, string>> = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

function escaped(character: string): string {
  return shortEscapes[character] ?? escapeCharacter(character);
}

/** A string as one word of a POSIX shell, with quotes only if it needs them. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

// Makes the output of programs safe for a terminal. Colours stay, all other control characters are shown as text.

// `ESC [ … m` (ECMA-48, SGR) only sets colours and weights.
const colourStart = "\u001b\\[[0-9;:]{0,64}";
const colourPattern = new RegExp(`(${colourStart}m)`, "u");
/** The possible beginning of a colour, or a carriage return that a line feed may follow. */
const unfinishedPattern = new RegExp(`(${colourStart}|\u001b|\r)$`, "u");
const colourEnd = "\u001b[0m";

/** Makes a stream of bytes printable, chunk by chunk. */
export class TerminalText {
  readonly #keepsColours: boolean;
  readonly #decoder = new StringDecoder("utf8");
  #pending = "";
  #isColoured = false;
  #isAtLineStart = true;

  constructor(keepsColours: boolean) {
    this.#keepsColours = keepsColours;
  }

  /** The next bytes as text. An incomplete character or colour is kept for later. */
  push(bytes: Uint8Array): string {
    const text = this.#pending + this.#decoder.write(Buffer.from(bytes));
    this.#pending = unfinishedPattern.exec(text)?.[0] ?? "";
    return this.#safe(text.slice(0, text.length - this.#pending.length));
  }

  /** The rest, with colours switched off and the last line ended. */
  end(): string {
    const text = this.#safe(this.#pending + this.#decoder.end());
    this.#pending = "";
    const end = this.#isColoured ? colourEnd : "";
    this.#isColoured = false;
    const lineEnd = this.#isAtLineStart ? "" : "\n";
    this.#isAtLineStart = true;
    return text + end + lineEnd;
  }

  #safe(text: string): string {
    if (text !== "") this.#isAtLineStart = text.endsWith("\n");
    return text
      .replaceAll("\r\n", "\n")
      .split(colourPattern)
      .map((part, index) => (index % 2 === 1 ? this.#colour(part) : printableLines(part)))
      .join("");
  }

  #colour(sequence: string): string {
    if (!this.#keepsColours) return "";
    this.#isColoured = true;
    return sequence;
  }
}

/** Line feeds and tabs stay. */
function printableLines(text: string): string {
  return text.replace(/[^\n\t]+/g, printable);
}
