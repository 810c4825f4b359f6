/**
 * The terminal of a command that runs until it is stopped. The command never waits for the terminal, nor for a pipe in its place. It
 * stops when the terminal is closed.
 */

import type { EventEmitter } from "node:events";
import { closeSync, fstatSync } from "node:fs";
import { isatty } from "node:tty";
import type { LogLevel } from "../../src/core/model/run-details.ts";
import { formatInstant, parseInstant } from "../../src/core/time/instant.ts";
import type { KronEvents, RunEventType } from "../../src/engine/events/events.ts";
import type { Clock, Logger } from "../../src/ports.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { defaultLogger, journalPriorities, type LogLine, logFormat, stderrLogger } from "../../src/system/logger.ts";
import {
  divertStandard,
  type StandardFile,
  waitForReader,
  writeSome,
} from "../../src/system/process/standard-streams.ts";
import { listenToSignals, type SignalActions } from "../../src/system/process/stop-signals.ts";
import { systemClock } from "../../src/system/system.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { jsonText } from "./output.ts";
import { printable } from "./printable.ts";
import { type DisplayZone, localTime } from "./times.ts";

/** A stream of a terminal, a pipe or a socket has a handle. That of a file has none. */
type Stream = NodeJS.WriteStream & { readonly _handle?: { setBlocking?(isBlocking: boolean): void } };

/**
 * From now on, no write to standard output or standard error waits: not of the log, and not `console.log()` of a task. `dropped` gets the
 * number of lines that a reader has missed. On Windows, writes still wait.
 */
export function neverWaitForOutput(dropped: (lineCount: number) => void): void {
  // The command continues when the reader is gone.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => undefined);
  if (process.platform === "win32") return;
  const queueOf = (file: StandardFile, stream: Stream): OutputQueue =>
    new OutputQueue({ write: (bytes) => writeAtOnce(file, stream, bytes), clock: systemClock(), dropped });
  const output = queueOf(1, process.stdout);
  const [first, second] = [fstatSync(1), fstatSync(2)];
  // One queue for one reader keeps the lines whole and in order.
  const messages = first.dev === second.dev && first.ino === second.ino ? output : queueOf(2, process.stderr);
  divertStandard((file, bytes) => (file === 1 ? output : messages).add(bytes));
  divertStream(process.stdout, output);
  divertStream(process.stderr, messages);
  process.on("exit", () => {
    for (const queue of new Set([output, messages])) queue.finish(waitForReader);
  });
}

/** The actions of `listenToSignals`, where SIGHUP can be a reason to stop. */
export interface CommandSignalActions extends Omit<SignalActions, "stop"> {
  readonly stop: (signal: NodeJS.Signals) => void;
  /** SIGHUP, without a terminal. Without this, that signal ends the process, as is the default. */
  readonly reload?: () => void;
}

/** As `listenToSignals`. In a terminal, SIGHUP says that it was closed, and stops the command. Returns a function that ends this. */
export function listenToCommandSignals({ reload, ...actions }: CommandSignalActions): () => void {
  let isStopping = false;
  // SIGHUP is never the first or second signal: the shell and the system both send it.
  const stop = (signal: NodeJS.Signals): void => {
    if (isStopping) return;
    isStopping = true;
    actions.stop(signal);
  };
  const terminals = [0, 1, 2].filter((file) => isatty(file));
  // Only the `nohup` of Linux also takes standard input from the terminal.
  const isInTerminal = terminals.some((file) => file !== 0 || process.platform === "linux");
  const hangUp = isInTerminal ? stop : reload;
  if (hangUp !== undefined) process.on("SIGHUP", hangUp);
  // Node restores the settings of its terminals at the exit, and aborts if one was closed.
  process.on("exit", () => {
    for (const file of terminals) if (!isatty(file)) closeSync(file);
  });
  const silence = listenToSignals({ ...actions, stop });
  return () => {
    silence();
    if (hangUp !== undefined) process.off("SIGHUP", hangUp);
  };
}

/** Other processes may share the file and its mode. So this sets the mode for each write, and leaves a terminal as they expect it. */
function writeAtOnce(file: StandardFile, stream: Stream, bytes: Uint8Array): number {
  stream._handle?.setBlocking?.(false);
  try {
    return writeSome(file, bytes);
  } finally {
    if (stream.isTTY) stream._handle?.setBlocking?.(true);
  }
}

function divertStream(stream: Stream, queue: OutputQueue): void {
  stream._write = (chunk: string | Uint8Array, encoding, done) => {
    queue.add(typeof chunk === "string" ? Buffer.from(chunk, encoding) : Buffer.from(chunk));
    done();
  };
  // Without it, the stream passes several pieces to `_write` one by one.
  Object.assign(stream, { _writev: undefined });
}

/** What an `OutputQueue` needs. */
export interface OutputQueueParts {
  /** Writes what the reader takes at once, and returns the number of bytes. Throws if nothing can be written, as to a closed pipe. */
  readonly write: (bytes: Uint8Array) => number;
  readonly clock: Clock;
  /** Called after lines were dropped, when the reader has all the rest. */
  readonly dropped: (lineCount: number) => void;
}

/** Above this, the oldest output is dropped. The newest stays, as it has the reason when something ends. */
export const queueBytesMax = 8 * 1024 * 1024;
/** The memory that a piece takes beside its bytes. */
const pieceBytes = 256;
const retryMsMax = 100;
/** The end of the process waits this long for a reader that takes nothing, and `finishMsMax` in all. */
const finishIdleMs = 1_000;
const finishMsMax = 5_000;
const lineFeed = 0x0a;

/** Passes pieces of output on in their order. */
export class OutputQueue {
  readonly #parts: OutputQueueParts;
  /** The rest of the piece that is being written. It is never dropped, so no line is cut. */
  #current: Uint8Array | undefined;
  readonly #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #droppedLines = 0;
  #cancelRetry: (() => void) | undefined;

  constructor(parts: OutputQueueParts) {
    this.#parts = parts;
  }

  /** Writes `bytes` now or later. The caller must not change them afterwards. */
  add(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    while (this.#waiting.length > 0 && this.#waitingBytes + bytes.length > queueBytesMax) this.#dropOldest();
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.length + pieceBytes;
    this.#flush(1);
  }

  /** Writes the rest before the process ends, unless the reader takes too long. `pause` stops the thread for a moment. */
  finish(pause: () => void): void {
    const { clock } = this.#parts;
    const startMs = clock.monotonicMs();
    for (let takenMs = startMs; ; pause()) {
      const hasTaken = this.#writeAvailable();
      const nowMs = clock.monotonicMs();
      if (hasTaken) takenMs = nowMs;
      if (this.#current === undefined || nowMs - takenMs >= finishIdleMs || nowMs - startMs >= finishMsMax) return;
    }
  }

  #flush(retryMs: number): void {
    const hasTaken = this.#writeAvailable();
    if (this.#current === undefined || (this.#cancelRetry !== undefined && !hasTaken)) return;
    const delayMs = hasTaken ? 1 : retryMs;
    const retry = (): void => {
      this.#cancelRetry = undefined;
      this.#flush(Math.min(2 * delayMs, retryMsMax));
    };
    this.#cancelRetry?.();
    this.#cancelRetry = this.#parts.clock.wakeAfter(delayMs, retry, false);
  }

  /** Writes until the reader takes no more. Returns whether it took anything. */
  #writeAvailable(): boolean {
    let hasTaken = false;
    for (let piece = this.#current ?? this.#next(); piece !== undefined; piece = this.#current ?? this.#next()) {
      const count = this.#write(piece);
      this.#current = count < piece.length ? piece.subarray(count) : undefined;
      if (count === 0) return hasTaken;
      hasTaken = true;
    }
    const lineCount = this.#droppedLines;
    this.#droppedLines = 0;
    if (lineCount > 0) this.#parts.dropped(lineCount);
    return hasTaken;
  }

  #write(piece: Uint8Array): number {
    try {
      return this.#parts.write(piece);
    } catch {
      // The reader is gone, or the disk is full. The process continues without this output.
      return piece.length;
    }
  }

  #next(): Uint8Array | undefined {
    const piece = this.#waiting.shift();
    if (piece !== undefined) this.#waitingBytes -= piece.length + pieceBytes;
    return piece;
  }

  #dropOldest(): void {
    const piece = this.#next() ?? Buffer.alloc(0);
    for (let at = piece.indexOf(lineFeed); at !== -1; at = piece.indexOf(lineFeed, at + 1)) this.#droppedLines += 1;
  }
}

// The log of a runtime on standard error: lines of JSON for programs, and short lines for a terminal or the journal of systemd.

const fieldCharactersMax = 300;
/** The format of `formatInstant`. */
const instantPattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;

const runLevels: Readonly<Record<RunEventType, LogLine["level"]>> = {
  RUN_DUE: "debug",
  RUN_STARTED: "debug",
  RUN_CLAIMED: "debug",
  RUN_RELEASED: "info",
  RUN_SUCCEEDED: "debug",
  RUN_FAILED: "warn",
  RUN_TIMED_OUT: "warn",
  RUN_LOST: "warn",
  RUN_LEASE_EXPIRED: "warn",
  RUN_RETRYING: "info",
  RUN_DEAD: "error",
  RUN_CANCELLED: "info",
};

/** The logger of a runtime, a server or a worker; `zone` is for times on a terminal. From now on, output never holds up the process. */
export function runtimeLogger(level: LogLevel, zone: DisplayZone): Logger {
  const logger = formattingLogger(level, zone);
  neverWaitForOutput((lines) => logger.warn({ lines }, "Output was dropped, as it was not read in time"));
  return logger;
}

function formattingLogger(level: LogLevel, zone: DisplayZone): Logger {
  const format = logFormat(process.env);
  if (format === "json") return defaultLogger({ KRON_LOG_LEVEL: level, KRON_LOG_FORMAT: format });
  // The journal adds the time and level to each line.
  const beginning = (line: LogLine): string =>
    format === "journal"
      ? journalPriorities[line.level]
      : `${localTime(line.atMs, zone, true)} ${line.level.toUpperCase().padEnd(5)} `;
  return stderrLogger(level, (line) => beginning(line) + lineForPeople(line, zone));
}

/** A line for people, without its line feed. */
function lineForPeople({ fields, message }: LogLine, zone: DisplayZone): string {
  const parts = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${fieldText(value, zone)}`);
  return [printable(message), ...parts].join(" ");
}

/** Logs the events of the runtime. */
export function logEvents(kron: EventEmitter<KronEvents>, logger: Logger): void {
  kron.on("run", ({ type, timerId, runId, attempt, durationMs, error, reason }) => {
    const fields = { timerId, runId, attempt, durationMs, error: error?.message, code: error?.code, reason };
    logger[runLevels[type]](present(fields), type);
  });
  kron.on("missed", ({ type, timerId, count, reason, firstAtMs, lastAtMs }) => {
    const times = { first: formatInstant(firstAtMs), last: formatInstant(lastAtMs) };
    logger.warn({ timerId, count, reason, ...times }, type);
  });
  kron.on("timer", ({ type, timerId }) => logger.info({ timerId }, type));
  kron.on("pause", ({ type, tenant, untilMs, reason }) => {
    logger.warn(present({ tenant, until: untilMs && formatInstant(untilMs), reason }), type);
  });
  kron.on("clock", ({ deltaMs }) => logger.warn({ deltaMs }, "The clock was set, or the machine slept"));
  kron.on("writable", (isWritable) => {
    if (isWritable) logger.info({}, "The disk accepts changes again");
    else logger.error({}, "The disk is full or refuses changes; new work is refused meanwhile");
  });
}

/** Waits for the shutdown of `what`, which gives the number of attempts that it had to stop. Logs the result, and returns the exit code. */
export async function logShutdown(logger: Logger, what: string, shutdown: Promise<number>): Promise<ExitCodeValue> {
  const again = "they run again after the next start";
  try {
    const attempts = await shutdown;
    if (attempts === 0) logger.info({}, `The ${what} has stopped`);
    else logger.warn({ attempts }, `The ${what} has stopped. Some attempts took too long; ${again}`);
    return attempts === 0 ? ExitCode.OK : ExitCode.INCOMPLETE;
  } catch (error) {
    if (!isKronError(error, "KRON_SHUTDOWN_TIMEOUT")) throw error;
    logger.warn({ ...error.details }, `Some attempts did not stop in time; ${again}`);
    return ExitCode.INCOMPLETE;
  }
}

/** The `fields` that are not undefined. */
export function present(fields: Readonly<Record<string, unknown>>): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}

function fieldText(value: unknown, zone: DisplayZone): string {
  if (typeof value === "string" && instantPattern.test(value)) {
    return `"${localTime(parseInstant(value, "a field"), zone, true)}"`;
  }
  const text = value instanceof Error ? value.message : typeof value === "string" ? value : jsonText(value);
  const shown = printable(text).slice(0, fieldCharactersMax);
  return /^[\w.:@/+-]+$/.test(shown) ? shown : JSON.stringify(shown);
}
