/**
 * The output of commands: data on standard output, messages on standard error.
 *
 * Output is written synchronously in pieces, so dumps take little memory and lose nothing at the exit. If the reader ends (`| head`),
 * `OutputClosed` ends the command without a message.
 */

import { type StandardFile, writeStandard } from "../../src/system/process/standard-streams.ts";
import { type Background, type ColourDepth, type Tone, toneCode, withAsciiSigns } from "../../src/text/palette.ts";
import { printableJson } from "./printable.ts";
import { noProgress, ProgressLine, type ShownProgress } from "./progress.ts";

/** Thrown when the reader of standard output has ended. */
export class OutputClosed extends Error {}

/** The options for the output of all commands. */
export interface OutputOptions {
  readonly isJson: boolean;
  /** With `isJson`: prints one item of a list in each line, and everything else in one line. */
  readonly isLines: boolean;
  /** The colours to use on standard output, and on standard error. */
  readonly depth: ColourDepth;
  readonly messageDepth: ColourDepth;
  readonly background?: Background;
  /** The width of the terminal; undefined if standard output is not a terminal. */
  readonly width: number | undefined;
  /** The same for standard error; also undefined if the terminal cannot move its cursor. */
  readonly messageWidth: number | undefined;
  /** Whether to show the progress of long work, and in which characters. */
  readonly showsProgress: boolean;
  readonly isUnicode: boolean;
}

const gatheredBytes = 64 * 1024;

/** The two streams of a command. */
export class Output {
  readonly options: OutputOptions;
  /** The shown progress. Other output replaces it. */
  readonly progress: ShownProgress;
  #gathered: string[] = [];
  #size = 0;

  constructor(options: OutputOptions) {
    this.options = options;
    const { showsProgress, messageWidth: width, isUnicode } = options;
    const screen = { width, isUnicode, write: writeMessage };
    this.progress = showsProgress ? new ProgressLine(screen) : noProgress;
  }

  /** Adds a line of data. Throws `OutputClosed`. */
  line(text = ""): void {
    this.#gathered.push(text, "\n");
    this.#size += text.length + 1;
    if (this.#size >= gatheredBytes) this.flush();
  }

  /** Adds a value as one line of JSON. Throws `OutputClosed`. */
  jsonLine(value: object): void {
    this.line(jsonText(value));
  }

  /** Adds a value as JSON that people can also read, or in one line with `isLines`. Throws `OutputClosed`. */
  json(value: object): void {
    if (this.options.isLines) this.jsonLine(value);
    else this.line(printableJson(JSON.stringify(value, jsonValue, 2)));
  }

  /** Adds an object whose last field is a list, with an item in each line; with `isLines` only the items. Throws `OutputClosed`. */
  jsonList(
    head: { readonly version: number; readonly [name: string]: unknown },
    name: string,
    items: Iterable<object>,
  ): void {
    if (this.options.isLines) {
      for (const item of items) this.jsonLine({ version: head.version, ...item });
      return;
    }
    const start = printableJson(JSON.stringify(head, jsonValue, 2)).slice(0, -2);
    this.line(`${start},\n  ${JSON.stringify(name)}: [`);
    let previous: string | undefined;
    for (const item of items) {
      if (previous !== undefined) this.line(`${previous},`);
      previous = `    ${jsonText(item)}`;
    }
    if (previous !== undefined) this.line(previous);
    this.line("  ]\n}");
  }

  /** Writes unchanged bytes, after the collected output. Throws `OutputClosed`. */
  bytes(bytes: Uint8Array): void {
    this.flush();
    this.progress.clear();
    writeFully(1, bytes);
  }

  /** Writes the collected output. Throws `OutputClosed`. */
  flush(): void {
    if (this.#size === 0) return;
    // Output to a file or pipe does not touch the shown progress.
    if (this.options.width !== undefined) this.progress.clear();
    const bytes = Buffer.from(this.#fitted(this.#gathered.join(""), this.options.width), "utf8");
    this.#gathered = [];
    this.#size = 0;
    writeFully(1, bytes);
  }

  /** Writes a message to standard error, after the data before it. */
  message(text: string): void {
    this.flush();
    this.progress.clear();
    writeMessage(`${this.#fitted(text, this.options.messageWidth)}\n`);
  }

  /** `text` for a line, in colour if that is enabled. */
  toned(tone: Tone, text: string): string {
    return painted(tone, text, this.options.depth, this.options.background);
  }

  /** `text` for a message, in colour if that is enabled. */
  tonedMessage(tone: Tone, text: string): string {
    return painted(tone, text, this.options.messageDepth, this.options.background);
  }

  /** `text` as a terminal of this `width` can show it. Files, pipes and JSON get it unchanged. */
  #fitted(text: string, width: number | undefined): string {
    const { isUnicode, isJson } = this.options;
    return isUnicode || isJson || width === undefined ? text : withAsciiSigns(text);
  }
}

function writeMessage(text: string): void {
  try {
    writeFully(2, Buffer.from(text, "utf8"));
  } catch (error) {
    // Nobody reads the messages, but the data may still be needed.
    if (!(error instanceof OutputClosed)) throw error;
  }
}

function painted(tone: Tone, text: string, depth: ColourDepth, background: Background = "unknown"): string {
  const code = depth === "none" ? "" : toneCode(tone, depth, background);
  return code === "" ? text : `\u001b[${code}m${text}\u001b[0m`;
}

/** A value as JSON in one line, safe for a terminal. */
export function jsonText(value: unknown): string {
  return printableJson(JSON.stringify(value, jsonValue));
}

function writeFully(file: StandardFile, bytes: Uint8Array): void {
  try {
    writeStandard(file, bytes);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EPIPE") throw new OutputClosed("Nobody reads the output");
    throw error;
  }
}

/** Converts values that JSON lacks: 64-bit integers and bytes in payloads, and undefined members. */
function jsonValue(this: unknown, key: string, value: unknown): unknown {
  if (value === undefined) return null;
  if (typeof value === "bigint") return value.toString();
  // `value` is the result of a Buffer's `toJSON`; this is the Buffer.
  const given = (this as Readonly<Record<string, unknown>>)[key];
  return given instanceof Uint8Array ? { base64: Buffer.from(given).toString("base64") } : value;
}
