/**
 * The terminal of a command that runs until it is stopped. The command never waits for the terminal, nor for a pipe in its place. It
 * stops when the terminal is closed.
 */

import { closeSync, fstatSync } from "node:fs";
import { isatty } from "node:tty";
import { divertStandard, type StandardFile, waitForReader, writeSome } from "../../src/system/standard-streams.ts";
import { listenToSignals, type SignalActions } from "../../src/system/stop-signals.ts";
import { systemClock } from "../../src/system/system.ts";
import { OutputQueue } from "./output-queue.ts";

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
