/**
 * The terminal of a command that runs until it is stopped. The command never waits for the terminal, nor for a pipe in its place. It
 * stops when the terminal is closed.
 */

import { closeSync, fstatSync } from "node:fs";
import { isatty } from "node:tty";
import type { Clock } from "../../src/ports.ts";
import { divertStandard, type StandardFile, waitForReader, writeSome } from "../../src/system/standard-streams.ts";
import { listenToSignals, type SignalActions } from "../../src/system/stop-signals.ts";
import { systemClock } from "../../src/system/system.ts";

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
