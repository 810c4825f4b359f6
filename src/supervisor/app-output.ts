/**
 * Prints an app's output line by line, prefixed with the instance and stream, and writes it to `logs/app.log`. Output
 * is always read immediately, so the app never blocks on a slow terminal.
 */

import type { Readable, Writable } from "node:stream";
import type { Clock } from "../ports.ts";
import { resolvesWithin } from "../system/waiting.ts";
import { backgroundOf, type ColorDepth, type TerminalEnvironment, toneCode } from "../text/palette.ts";

export interface AppOutputOptions {
  /** These streams must not apply backpressure. */
  readonly stdout: Writable;
  readonly stderr: Writable;
  readonly clock: Clock;
  readonly writeToLog: (bytes: Uint8Array) => void;
  /** Whether to print in color. If so, the log file gets whole lines with their color codes stripped. */
  readonly useColor: boolean;
  /** Whether output goes to the systemd journal, which reads each line's priority from its prefix. */
  readonly isJournal?: boolean;
}

/** Longer lines are split. */
const maxLineBytes = 64 * 1024;
/** How much of each instance's output is kept in memory. */
const maxRecentBytes = 8 * 1024;
const lineFeed = 0x0a;
const tones = ["info", "warn", "good", "accent", "bad"] as const;
// biome-ignore lint/suspicious/noControlCharactersInRegex: it finds escape codes
const colorCodes = /\u001b\[[\d;:]*m/g;
/** How long `close` waits for streams that one of the app's processes has left open. */
const closeTimeoutMs = 1_000;

/**
 * Returns the environment variable that makes an app print colors at `depth` even though its output isn't a terminal
 * (https://force-color.org). Returns nothing in production, or if the user has set a preference.
 */
export function colorVariables(depth: ColorDepth, environment: TerminalEnvironment): TerminalEnvironment {
  const { FORCE_COLOR, NO_COLOR, NODE_DISABLE_COLORS, NODE_ENV } = environment;
  if (depth === "none" || NODE_ENV === "production" || (FORCE_COLOR ?? NO_COLOR ?? NODE_DISABLE_COLORS) !== undefined)
    return {};
  return { FORCE_COLOR: { "8": "1", "256": "2", true: "3" }[depth] };
}

/** Prints and stores an app's output. */
export class AppOutput {
  readonly #options: AppOutputOptions;
  /** The open streams, each with a promise that resolves when it closes. */
  readonly #open = new Map<Readable, Promise<void>>();
  readonly #recent = new Map<number, Buffer>();

  constructor(options: AppOutputOptions) {
    this.#options = options;
  }

  /** Consumes one of an instance's streams until it closes. */
  consume(instance: number, stream: "stdout" | "stderr", readable: Readable): void {
    const { [stream]: target, writeToLog, useColor } = this.#options;
    const prefix = this.#prefix(instance, stream);

    const print = (bytes: Buffer): void => {
      if (bytes.length === 0) return;
      this.#remember(instance, bytes);
      // Latin-1 round-trips all other bytes unchanged.
      if (useColor) writeToLog(Buffer.from(bytes.toString("latin1").replace(colorCodes, ""), "latin1"));
      target.write(this.#formatLines(prefix, bytes));
    };

    let rest: Buffer = Buffer.alloc(0);
    readable.on("data", (chunk: Buffer) => {
      if (!useColor) writeToLog(chunk);
      const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      const linesEnd = bytes.lastIndexOf(lineFeed) + 1;
      const end = bytes.length - linesEnd > maxLineBytes ? bytes.length : linesEnd;
      // Copy, because the chunk is part of a pooled buffer.
      rest = Buffer.from(bytes.subarray(end));
      print(bytes.subarray(0, end));
    });

    const closed = new Promise<void>((resolve) => {
      readable.on("close", () => {
        print(rest);
        this.#open.delete(readable);
        resolve();
      });
    });
    this.#open.set(readable, closed);

    // A killed process's pipe may break. Its exit is reported elsewhere.
    readable.on("error", () => undefined);
  }

  /** Call after the app has exited. Resolves once its remaining output has been printed and stored. */
  async close(): Promise<void> {
    const closed = Promise.all(this.#open.values());
    await resolvesWithin(this.#options.clock, closed, closeTimeoutMs);
    for (const readable of this.#open.keys()) readable.destroy();
    await closed;
  }

  /** Returns the last lines that an instance's processes printed to either stream, without colors. */
  recentLines(instance: number): string[] {
    const text = this.#recent.get(instance)?.toString() ?? "";
    return text
      .replace(colorCodes, "")
      .split(/\r?\n/)
      .filter((line) => line.trim() !== "");
  }

  #remember(instance: number, bytes: Buffer): void {
    const parts = [this.#recent.get(instance) ?? Buffer.alloc(0), bytes.subarray(-maxRecentBytes)];
    if (bytes.at(-1) !== lineFeed) parts.push(Buffer.of(lineFeed));
    this.#recent.set(instance, Buffer.concat(parts).subarray(-maxRecentBytes));
  }

  #formatLines(prefix: string, bytes: Buffer): string {
    let text = "";
    for (let start = 0; start < bytes.length;) {
      const feed = bytes.indexOf(lineFeed, start);
      const end = feed === -1 ? bytes.length : feed;
      const line = bytes.toString("utf8", start, end);
      const priority = this.#options.isJournal === true ? (/^<[0-7]>/.exec(line)?.[0] ?? "") : "";
      text += `${priority}${prefix}${line.slice(priority.length)}\n`;
      start = end + 1;
    }
    return text;
  }

  /** `app-0 | ` for stdout, and `app-0 ! ` for stderr. */
  #prefix(instance: number, stream: "stdout" | "stderr"): string {
    const text = `app-${instance} ${stream === "stdout" ? "|" : "!"} `;
    if (!this.#options.useColor) return text;
    const code = toneCode(tones[instance % tones.length] ?? "info", "8", backgroundOf(process.env));
    return `\u001b[${code}m${text}\u001b[0m`;
  }
}
