/** `kron logs`: prints the tail of a supervised app's output, and follows it with `-f`. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { StringDecoder } from "node:string_decoder";
import { checkDirectory } from "../../../src/admin/presence.ts";
import type { RunLogMark, RunLogPiece } from "../../../src/logs/run-log-format.ts";
import { followLog } from "../../../src/logs/run-log-reader.ts";
import { systemClock } from "../../../src/system/system.ts";
import { type CommandContext, jsonVersion, type Options, readCount } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import type { Output } from "../../format/output.ts";
import { printable, TerminalText } from "../../format/printable.ts";

/** Prints the app's log. Exits with 3 if there is none, unless following. */
export async function appLogs(
  context: CommandContext,
  { limit, follow = false }: Options<"limit", "follow">,
): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const lines = readCount(limit, "--limit", 20, 0, 1_000_000);
  const path = join(dataDir, "logs", "app.log");
  if (!follow && !existsSync(path)) {
    throw new CommandError(
      ExitCode.NOT_FOUND,
      `No app output found in ${printable(dataDir)}`,
      "Start the app with `kron supervise`. To see a run's output, use `kron run logs <timer>`",
    );
  }
  const renderer = logRenderer(output);
  for await (const bytes of followLog(path, { clock: systemClock(), lines, isOver: () => !follow })) {
    renderer.show({ kind: "output", bytes: withoutPriorities(bytes) });
  }
  renderer.end();
}

/** Strips priority prefixes such as `<4>`, which are meant for journald. */
function withoutPriorities(bytes: Uint8Array): Uint8Array {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  return Buffer.from(text.replaceAll(/^<[0-7]>/gm, ""), "latin1");
}

// Renderers for `kron run logs` and `kron logs`. Output is passed through raw, sanitized for a terminal, or wrapped as JSON Lines.

/** Prints a log incrementally. */
export interface LogRenderer {
  show(piece: RunLogPiece): void;
  /** Flushes any buffered text at the end of the log. */
  end(): void;
}

interface ShownRun {
  readonly timerId: string;
  readonly runId: string;
}

/** In JSON output, an unterminated line longer than this is split into parts. */
const lineCharsMax = 64 * 1024;
/** A log can hold any number as a timestamp, but we can only format four-digit years. */
const yearMsMax = Date.UTC(9999, 0);

/**
 * Creates the renderer that suits `output`. Omit `run` for an app's output. `timeText` formats the timestamp in each attempt's header line.
 */
export function logRenderer(output: Output, run?: ShownRun, timeText: (ms: number) => string = String): LogRenderer {
  return output.options.isJson ? new JsonRenderer(output, run) : new TextRenderer(output, run, timeText);
}

class TextRenderer implements LogRenderer {
  readonly #output: Output;
  readonly #run: ShownRun | undefined;
  readonly #timeText: (ms: number) => string;
  /** Undefined when writing to a file or pipe, which gets the raw bytes. */
  readonly #safe: TerminalText | undefined;

  constructor(output: Output, run: ShownRun | undefined, timeText: (ms: number) => string) {
    const { width, depth } = output.options;
    this.#output = output;
    this.#run = run;
    this.#timeText = timeText;
    this.#safe = width === undefined ? undefined : new TerminalText(depth !== "none");
  }

  show(piece: RunLogPiece): void {
    if (piece.kind === "output") {
      this.#output.bytes(this.#safe === undefined ? piece.bytes : Buffer.from(this.#safe.push(piece.bytes)));
      return;
    }
    this.end();
    if (this.#run !== undefined) this.#output.message(this.#output.tonedMessage("dim", this.#markText(piece.mark)));
  }

  end(): void {
    this.#output.bytes(Buffer.from(this.#safe?.end() ?? ""));
  }

  #markText(mark: RunLogMark): string {
    switch (mark.kind) {
      case "attempt": {
        const time = mark.atMs <= yearMsMax ? this.#timeText(mark.atMs) : "?";
        return `--- ${this.#run?.runId}, attempt ${mark.attempt}, ${time}`;
      }
      case "cut":
        return `--- output truncated at ${mark.bytesMax} bytes`;
      default:
        return `--- ${mark.bytes} bytes of output couldn't be saved`;
    }
  }
}

/** Prints one JSON line for each line of output and each marker. */
class JsonRenderer implements LogRenderer {
  readonly #output: Output;
  readonly #run: ShownRun | undefined;
  readonly #decoder = new StringDecoder("utf8");
  #attempt = 0;
  #line = "";

  constructor(output: Output, run: ShownRun | undefined) {
    this.#output = output;
    this.#run = run;
  }

  show(piece: RunLogPiece): void {
    if (piece.kind === "output") {
      this.#add(this.#decoder.write(Buffer.from(piece.bytes)));
      this.#output.flush();
      return;
    }
    this.end();
    if (piece.mark.kind === "attempt") this.#attempt = piece.mark.attempt;
    this.#put(piece.mark);
  }

  end(): void {
    this.#line += this.#decoder.end();
    if (this.#line !== "") this.#put({ kind: "line", line: this.#line });
    this.#line = "";
    this.#output.flush();
  }

  #add(text: string): void {
    const lines = (this.#line + text).split("\n");
    this.#line = lines.pop() ?? "";
    for (const line of lines) this.#put({ kind: "line", line });
    while (this.#line.length > lineCharsMax) {
      this.#put({ kind: "line", line: this.#line.slice(0, lineCharsMax), isPart: true });
      this.#line = this.#line.slice(lineCharsMax);
    }
  }

  #put({ kind, ...fields }: Readonly<Record<string, unknown>> | RunLogMark): void {
    const of = this.#run === undefined ? {} : { ...this.#run, attempt: this.#attempt, kind };
    this.#output.jsonLine({ version: jsonVersion, ...of, ...fields });
  }
}
