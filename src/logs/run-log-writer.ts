/**
 * Appends the output of one attempt to the log of its run. The process or thread that executes the attempt does this
 * itself. Writes are synchronous, so nothing is lost when it dies. They append to the file, so several writers do not
 * overwrite each other. An error never fails the attempt.
 */

import { closeSync, constants, existsSync, fstatSync, mkdirSync, openSync, writeSync } from "node:fs";
import { basename, dirname } from "node:path";
import type { OutputFile } from "../ports.ts";
import { codeOf } from "../primitives/errors.ts";
import { encodeMark, type RunLogMark } from "./run-log-format.ts";

/** The calls to the file system. Tests replace them. */
export interface AppendFiles {
  /** Opens the file at `path` for appending. Creates it and its folder if they are missing. */
  open(path: string): number;
  /** The current size. */
  size(file: number): number;
  /** Returns the number of appended bytes. */
  append(file: number, from: Uint8Array): number;
  close(file: number): void;
}

/** How to write the log of an attempt. */
export interface RunLogWriterOptions {
  readonly attempt: number;
  readonly startedAtMs: number;
  /** Called once if output cannot be written, for example because the disk is full. */
  readonly onTrouble?: ((error: Error) => void) | undefined;
  readonly files?: AppendFiles | undefined;
}

// Windows has no O_NOFOLLOW, and `|` takes the undefined there for 0. Reading is for the last byte there is.
const flags = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW;

/** Appends to real files. */
export const appendFiles: AppendFiles = {
  open(path) {
    for (let tries = 2; ; tries -= 1) {
      try {
        return openSync(path, flags, 0o600);
      } catch (error) {
        // The folder is missing, or was removed between the two calls.
        if ((error as NodeJS.ErrnoException).code !== "ENOENT" || tries === 0) throw error;
        makeFolder(dirname(path));
      }
    }
  },
  size: (file) => fstatSync(file).size,
  append: (file, from) => writeSync(file, from),
  close: (file) => closeSync(file),
};

/** Also makes the folders above, up to `logs`. A data directory that was deleted or unmounted must not come back by a line of output. */
function makeFolder(path: string): void {
  if (basename(path) !== "logs" && !existsSync(dirname(path))) makeFolder(dirname(path));
  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another writer has made it meanwhile.
    if (codeOf(error) !== "EEXIST") throw error;
  }
}

const lineFeed = 0x0a;

/** The log of one attempt. The file is created when the first byte is written. */
export class RunLogWriter {
  readonly #file: OutputFile;
  readonly #options: RunLogWriterOptions;
  readonly #files: AppendFiles;
  #handle: number | undefined;
  /** Whether the next byte is the first of a line. */
  #isAtLineStart = true;
  #hasBegun = false;
  #isFull = false;
  #isClosed = false;
  #hasTold = false;
  /** Bytes that could not be written since the last successful write. */
  #lostBytes = 0;

  constructor(file: OutputFile, options: RunLogWriterOptions) {
    this.#file = file;
    this.#options = options;
    this.#files = options.files ?? appendFiles;
  }

  /** Appends output, up to the limit of the file. Never throws. */
  write(bytes: Uint8Array): void {
    if (bytes.length === 0 || this.#isFull || this.#isClosed) return;
    let written = 0;
    try {
      const handle = this.#open();
      if (this.#isFull) return;
      if (this.#lostBytes > 0) this.#note(handle, { kind: "lost", bytes: this.#lostBytes });
      this.#lostBytes = 0;
      const room = this.#file.bytesMax - this.#files.size(handle);
      const fitting = bytes.length <= room ? bytes : bytes.subarray(0, Math.max(0, room));
      while (written < fitting.length) written += this.#appendOutput(handle, fitting.subarray(written));
      if (fitting.length === bytes.length) return;
      this.#isFull = true;
      this.#note(handle, { kind: "cut", bytesMax: this.#file.bytesMax });
    } catch (error) {
      this.#lostBytes += bytes.length - written;
      this.#trouble(error);
    }
  }

  /** Closes the file. Later output is dropped. Never throws. */
  close(): void {
    this.#isClosed = true;
    if (this.#handle === undefined) return;
    try {
      this.#files.close(this.#handle);
    } catch (error) {
      this.#trouble(error);
    }
    this.#handle = undefined;
  }

  #open(): number {
    const handle = this.#handle ?? this.#files.open(this.#file.path);
    this.#handle = handle;
    if (this.#hasBegun) return handle;
    const size = this.#files.size(handle);
    // An earlier attempt has filled the file, and has written the mark for that.
    this.#isFull = size >= this.#file.bytesMax;
    if (this.#isFull) return handle;
    // The earlier output may not end with a line feed, so another one is written.
    this.#isAtLineStart = size === 0;
    const { attempt, startedAtMs } = this.#options;
    this.#note(handle, { kind: "attempt", attempt, atMs: startedAtMs });
    this.#hasBegun = true;
    return handle;
  }

  #note(handle: number, mark: RunLogMark): void {
    const line = encodeMark(mark);
    const bytes = this.#isAtLineStart ? line : Buffer.concat([Uint8Array.of(lineFeed), line]);
    for (let written = 0; written < bytes.length; ) written += this.#files.append(handle, bytes.subarray(written));
    this.#isAtLineStart = true;
  }

  #appendOutput(handle: number, bytes: Uint8Array): number {
    const written = this.#files.append(handle, bytes);
    if (written > 0) this.#isAtLineStart = bytes[written - 1] === lineFeed;
    return written;
  }

  #trouble(error: unknown): void {
    if (this.#hasTold) return;
    this.#hasTold = true;
    this.#options.onTrouble?.(error instanceof Error ? error : new Error(String(error)));
  }
}
