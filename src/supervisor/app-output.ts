/**
 * Shows the output of an app line by line, each with its instance and stream in front, and writes it to `logs/app.log`. The output is
 * always read at once, so the app never waits for a terminal.
 */

import type { Readable, Writable } from "node:stream";
import type { Clock } from "../ports.ts";
import { within } from "../system/waiting.ts";
import { backgroundOf, type ColourDepth, type TerminalEnvironment, toneCode } from "../text/palette.ts";

/** Where the output goes. */
export interface AppOutputOptions {
  /** Streams that take everything at once. */
  readonly stdout: Writable;
  readonly stderr: Writable;
  readonly clock: Clock;
  /** Writes bytes to the log. */
  readonly keep: (bytes: Uint8Array) => void;
  /** Whether lines are shown in colour. The log then gets whole lines, without their colours. */
  readonly useColor: boolean;
  /** Whether the systemd journal reads the output: it takes the priority of a line from its beginning. */
  readonly isJournal?: boolean;
}

/** Longer lines are shown in parts. */
const lineBytesMax = 64 * 1024;
const lineFeed = 0x0a;
const tones = ["info", "warn", "good", "accent", "bad"] as const;
// biome-ignore lint/suspicious/noControlCharactersInRegex: it finds escape codes
const colorCodes = /\u001b\[[\d;:]*m/g;
/** How long the end waits for streams that a process of the app has left open. */
const closeMs = 1_000;

/**
 * The variable that makes an app print the colours of `depth` (https://force-color.org), as its own output is no terminal. There is none
 * in production, or if the user has decided.
 */
export function colorVariables(depth: ColourDepth, environment: TerminalEnvironment): TerminalEnvironment {
  const { FORCE_COLOR, NO_COLOR, NODE_DISABLE_COLORS, NODE_ENV } = environment;
  if (depth === "none" || NODE_ENV === "production" || (FORCE_COLOR ?? NO_COLOR ?? NODE_DISABLE_COLORS) !== undefined)
    return {};
  return { FORCE_COLOR: { "8": "1", "256": "2", true: "3" }[depth] };
}

/** Shows and keeps output. */
export class AppOutput {
  readonly #options: AppOutputOptions;
  /** The open streams, each with a promise of its end. */
  readonly #open = new Map<Readable, Promise<void>>();

  constructor(options: AppOutputOptions) {
    this.#options = options;
  }

  /** Reads a stream of an instance to its end. */
  take(instance: number, stream: "stdout" | "stderr", readable: Readable): void {
    const { [stream]: target, keep, useColor } = this.#options;
    const prefix = this.#prefix(instance, stream);
    const show = (bytes: Buffer): void => {
      if (bytes.length === 0) return;
      // Latin-1 leaves all other bytes as they are.
      if (useColor) keep(Buffer.from(bytes.toString("latin1").replace(colorCodes, ""), "latin1"));
      target.write(this.#lines(prefix, bytes));
    };
    let rest: Buffer = Buffer.alloc(0);
    readable.on("data", (chunk: Buffer) => {
      if (!useColor) keep(chunk);
      const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      const lines = bytes.lastIndexOf(lineFeed) + 1;
      const end = bytes.length - lines > lineBytesMax ? bytes.length : lines;
      // A copy, as the chunk belongs to a pooled buffer.
      rest = Buffer.from(bytes.subarray(end));
      show(bytes.subarray(0, end));
    });
    const closed = new Promise<void>((resolve) => {
      readable.on("close", () => {
        show(rest);
        this.#open.delete(readable);
        resolve();
      });
    });
    this.#open.set(readable, closed);
    // The pipe of a killed process may break. The exit is reported elsewhere.
    readable.on("error", () => undefined);
  }

  /** Resolves when the last output of the app, which has ended, is shown and kept. */
  async close(): Promise<void> {
    const closed = Promise.all(this.#open.values());
    await within(this.#options.clock, closed, closeMs);
    for (const readable of this.#open.keys()) readable.destroy();
    await closed;
  }

  #lines(prefix: string, bytes: Buffer): string {
    let text = "";
    for (let start = 0; start < bytes.length; ) {
      const feed = bytes.indexOf(lineFeed, start);
      const end = feed === -1 ? bytes.length : feed;
      const line = bytes.toString("utf8", start, end);
      const priority = this.#options.isJournal === true ? (/^<[0-7]>/.exec(line)?.[0] ?? "") : "";
      text += `${priority}${prefix}${line.slice(priority.length)}\n`;
      start = end + 1;
    }
    return text;
  }

  /** `app-0 | ` for standard output, `app-0 ! ` for standard error. */
  #prefix(instance: number, stream: "stdout" | "stderr"): string {
    const text = `app-${instance} ${stream === "stdout" ? "|" : "!"} `;
    if (!this.#options.useColor) return text;
    const code = toneCode(tones[instance % tones.length] ?? "info", "8", backgroundOf(process.env));
    return `\u001b[${code}m${text}\u001b[0m`;
  }
}
