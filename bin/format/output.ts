/**
 * Command output: data goes to standard output, and messages go to standard error.
 *
 * Data is buffered and written synchronously in chunks, so large dumps use little memory and nothing is lost on exit.
 * If the reader closes the pipe (`| head`), `OutputClosed` ends the command silently.
 */

import { type StdioFd, writeStdio } from "../../src/system/process/standard-streams.ts";
import { formatIndentedJson } from "../../src/text/format.ts";
import { type Background, type ColorDepth, type Tone, toAsciiSymbols, toneCode } from "../../src/text/palette.ts";
import { printableJson } from "./printable.ts";
import { noProgress, type ProgressDisplay, ProgressLine } from "./progress.ts";

/** Thrown when the reader has closed standard output. */
export class OutputClosed extends Error {}

/** Output settings, derived from the global flags and the terminal. */
export interface OutputOptions {
  readonly isJson: boolean;
  /** With `isJson`, prints JSON Lines: one line per list item, or a single line for anything else. */
  readonly isJsonLines: boolean;
  /** The color depth of standard output. `messageDepth` is that of standard error. */
  readonly depth: ColorDepth;
  readonly messageDepth: ColorDepth;
  readonly background?: Background;
  /** The terminal's width, or undefined if standard output isn't a terminal. */
  readonly width: number | undefined;
  /** The same for standard error. Also undefined if the terminal doesn't support cursor movement. */
  readonly messageWidth: number | undefined;
  readonly showsProgress: boolean;
  readonly isUnicode: boolean;
}

const flushThresholdBytes = 64 * 1024;

/** A command's standard output and standard error. */
export class Output {
  readonly options: OutputOptions;
  /** The progress bar. Other output clears it first. */
  readonly progress: ProgressDisplay;
  #buffer: string[] = [];
  #size = 0;

  constructor(options: OutputOptions) {
    this.options = options;
    const { showsProgress, messageWidth: width, isUnicode } = options;
    const screen = { width, isUnicode, write: writeMessage };
    this.progress = showsProgress ? new ProgressLine(screen) : noProgress;
  }

  /** Buffers a line of data. Throws `OutputClosed`. */
  line(text = ""): void {
    this.#buffer.push(text, "\n");
    this.#size += text.length + 1;
    if (this.#size >= flushThresholdBytes) this.flush();
  }

  /** Buffers a value as one line of JSON. Throws `OutputClosed`. */
  jsonLine(value: object): void {
    this.line(formatJson(value));
  }

  /** Buffers a value as indented JSON, or as a single line with `isJsonLines`. Throws `OutputClosed`. */
  json(value: object): void {
    if (this.options.isJsonLines) this.jsonLine(value);
    else this.line(printableJson(formatIndentedJson(value, jsonReplacer)));
  }

  /**
   * Buffers `head` with a final field that lists one item per line. With `isJsonLines`, prints only the items. Throws
   * `OutputClosed`.
   */
  jsonList(
    head: { readonly version: number; readonly [name: string]: unknown },
    name: string,
    items: Iterable<object>,
  ): void {
    if (this.options.isJsonLines) {
      for (const item of items) this.jsonLine({ version: head.version, ...item });
      return;
    }

    const start = printableJson(JSON.stringify(head, jsonReplacer, 2)).slice(0, -2);
    this.line(`${start},\n  ${JSON.stringify(name)}: [`);

    let previous: string | undefined;
    for (const item of items) {
      if (previous !== undefined) this.line(`${previous},`);
      previous = `    ${formatJson(item)}`;
    }
    if (previous !== undefined) this.line(previous);
    this.line("  ]\n}");
  }

  /** Flushes the buffer, then writes raw bytes. Throws `OutputClosed`. */
  bytes(bytes: Uint8Array): void {
    this.flush();
    this.progress.clear();
    writeFully(1, bytes);
  }

  /** Writes the buffered data. Throws `OutputClosed`. */
  flush(): void {
    if (this.#size === 0) return;

    // Output to a file or pipe doesn't disturb the progress bar.
    if (this.options.width !== undefined) this.progress.clear();
    const bytes = Buffer.from(this.#forTerminal(this.#buffer.join(""), this.options.width), "utf8");
    this.#buffer = [];
    this.#size = 0;
    writeFully(1, bytes);
  }

  /** Flushes buffered data, then writes a message to standard error. */
  message(text: string): void {
    this.flush();
    this.progress.clear();
    writeMessage(`${this.#forTerminal(text, this.options.messageWidth)}\n`);
  }

  /** Colors `text` for standard output, if color is enabled. */
  colored(tone: Tone, text: string): string {
    return colorize(tone, text, this.options.depth, this.options.background);
  }

  /** Colors `text` for standard error, if color is enabled. */
  coloredMessage(tone: Tone, text: string): string {
    return colorize(tone, text, this.options.messageDepth, this.options.background);
  }

  /** Replaces Unicode symbols with ASCII on terminals that can't display them. Files, pipes and JSON are left alone. */
  #forTerminal(text: string, width: number | undefined): string {
    const { isUnicode, isJson } = this.options;
    return isUnicode || isJson || width === undefined ? text : toAsciiSymbols(text);
  }
}

function writeMessage(text: string): void {
  try {
    writeFully(2, Buffer.from(text, "utf8"));
  } catch (error) {
    // Standard error is closed, but someone may still be reading the data.
    if (!(error instanceof OutputClosed)) throw error;
  }
}

function colorize(tone: Tone, text: string, depth: ColorDepth, background: Background = "unknown"): string {
  const code = depth === "none" ? "" : toneCode(tone, depth, background);
  return code === "" ? text : `\u001b[${code}m${text}\u001b[0m`;
}

/** Serializes a value as one line of JSON that is safe to print. */
export function formatJson(value: unknown): string {
  return printableJson(JSON.stringify(value, jsonReplacer));
}

function writeFully(file: StdioFd, bytes: Uint8Array): void {
  try {
    writeStdio(file, bytes);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EPIPE") throw new OutputClosed("The output pipe was closed");
    throw error;
  }
}

/** A replacer for values that JSON can't represent: undefined, and the bigints and bytes in payloads. */
function jsonReplacer(this: unknown, key: string, value: unknown): unknown {
  if (value === undefined) return null;
  if (typeof value === "bigint") return value.toString();
  // `value` has already been through Buffer's `toJSON`, so get the original from its parent.
  const original = (this as Readonly<Record<string, unknown>>)[key];
  return original instanceof Uint8Array ? { base64: Buffer.from(original).toString("base64") } : value;
}
