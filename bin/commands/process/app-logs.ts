/** `kron logs`: prints the tail of a supervised app's output, and follows it with `-f`. */

import { existsSync } from "node:fs";
import { join } from "node:path";
import { StringDecoder } from "node:string_decoder";
import { checkDirectory } from "../../../src/admin/presence.ts";
import type { RunLogMarker, RunLogPiece } from "../../../src/output/run-log-format.ts";
import { followLog } from "../../../src/output/run-log-reader.ts";
import { systemClock } from "../../../src/system/system.ts";
import { pluralize } from "../../../src/text/format.ts";
import { type CommandContext, jsonVersion, type Options, parseCountOption } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import type { Output } from "../../format/output.ts";
import { printable, TerminalSanitizer } from "../../format/printable.ts";

/** Prints the app's log. Exits with 3 if there is none, unless following. */
export async function appLogs(
  context: CommandContext,
  { limit, follow = false }: Options<"limit", "follow">,
): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const lines = parseCountOption(limit, "--limit", { fallback: 20, min: 0, max: 1_000_000 });
  const path = join(dataDir, "logs", "app.log");
  if (!follow && !existsSync(path)) {
    throw new CommandError(
      ExitCode.NOT_FOUND,
      `No app output found in ${printable(dataDir)}`,
      "Start the app with `kron supervise`. To see a run's output, use `kron timer logs <timer>`",
    );
  }

  const renderer = createLogRenderer(output);
  for await (const bytes of followLog(path, { clock: systemClock(), lines, isComplete: () => !follow })) {
    renderer.render({ kind: "output", bytes: stripPriorities(bytes) });
  }
  renderer.end();
}

/** Strips priority prefixes such as `<4>`, which are meant for journald. */
function stripPriorities(bytes: Uint8Array): Uint8Array {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  return Buffer.from(text.replaceAll(/^<[0-7]>/gm, ""), "latin1");
}

// Renderers for `kron timer logs` and `kron logs`. Output is passed through raw, sanitized for a terminal, or wrapped
// as JSON Lines.

/** Prints a log incrementally. */
export interface LogRenderer {
  render(piece: RunLogPiece): void;
  /** Flushes any buffered text at the end of the log. */
  end(): void;
}

interface RunRef {
  readonly timerId?: string;
  readonly runId: string;
}

/** In JSON output, an unterminated line longer than this is split into parts. */
const maxLineLength = 64 * 1024;
/** A log can hold any number as a timestamp, but we can only format four-digit years. */
const maxFormattableMs = Date.UTC(9999, 0);

/**
 * Creates the renderer that suits `output`. Omit `run` for an app's output. `formatTime` formats the timestamp in each
 * attempt's header line.
 */
export function createLogRenderer(
  output: Output,
  run?: RunRef,
  formatTime: (ms: number) => string = String,
): LogRenderer {
  return output.options.isJson ? new JsonRenderer(output, run) : new TextRenderer(output, run, formatTime);
}

class TextRenderer implements LogRenderer {
  readonly #output: Output;
  readonly #run: RunRef | undefined;
  readonly #formatTime: (ms: number) => string;
  /** Undefined when writing to a file or pipe, which gets the raw bytes. */
  readonly #sanitizer: TerminalSanitizer | undefined;

  constructor(output: Output, run: RunRef | undefined, formatTime: (ms: number) => string) {
    const { width, depth } = output.options;
    this.#output = output;
    this.#run = run;
    this.#formatTime = formatTime;
    this.#sanitizer = width === undefined ? undefined : new TerminalSanitizer(depth !== "none");
  }

  render(piece: RunLogPiece): void {
    if (piece.kind === "output") {
      this.#output.bytes(this.#sanitizer === undefined ? piece.bytes : Buffer.from(this.#sanitizer.push(piece.bytes)));
      return;
    }
    this.end();
    if (this.#run !== undefined) this.#output.message(this.#output.coloredMessage("dim", this.#formatMark(piece.mark)));
  }

  end(): void {
    this.#output.bytes(Buffer.from(this.#sanitizer?.end() ?? ""));
  }

  #formatMark(mark: RunLogMarker): string {
    switch (mark.kind) {
      case "attempt": {
        const time = mark.atMs <= maxFormattableMs ? this.#formatTime(mark.atMs) : "?";
        return `--- ${this.#run?.runId}, attempt ${mark.attempt}, ${time}`;
      }
      case "truncated":
        return `--- output truncated at ${pluralize(mark.maxBytes, "byte")}`;
      default:
        return `--- ${pluralize(mark.bytes, "byte")} of output couldn't be saved`;
    }
  }
}

/** Prints one JSON line for each line of output and each marker. */
class JsonRenderer implements LogRenderer {
  readonly #output: Output;
  readonly #run: RunRef | undefined;
  readonly #decoder = new StringDecoder("utf8");
  #attempt = 0;
  #line = "";

  constructor(output: Output, run: RunRef | undefined) {
    this.#output = output;
    this.#run = run;
  }

  render(piece: RunLogPiece): void {
    if (piece.kind === "output") {
      this.#add(this.#decoder.write(Buffer.from(piece.bytes)));
      this.#output.flush();
      return;
    }
    this.end();
    if (piece.mark.kind === "attempt") this.#attempt = piece.mark.attempt;
    this.#emit(piece.mark);
  }

  end(): void {
    this.#line += this.#decoder.end();
    if (this.#line !== "") this.#emit({ kind: "line", line: this.#line });
    this.#line = "";
    this.#output.flush();
  }

  #add(text: string): void {
    const lines = (this.#line + text).split("\n");
    this.#line = lines.pop() ?? "";
    for (const line of lines) this.#emit({ kind: "line", line });
    while (this.#line.length > maxLineLength) {
      this.#emit({ kind: "line", line: this.#line.slice(0, maxLineLength), isPartial: true });
      this.#line = this.#line.slice(maxLineLength);
    }
  }

  #emit({ kind, ...fields }: Readonly<Record<string, unknown>> | RunLogMarker): void {
    const runFields = this.#run === undefined ? {} : { ...this.#run, attempt: this.#attempt, kind };
    this.#output.jsonLine({ version: jsonVersion, ...runFields, ...fields });
  }
}
