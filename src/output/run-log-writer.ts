/**
 * Appends an attempt's output to its run log, from the process or thread that's executing it. Writes are synchronous,
 * so nothing is lost if it dies, and use append mode, so concurrent writers don't overwrite each other. A write error
 * never fails the attempt.
 */

import { closeSync, constants, existsSync, fstatSync, mkdirSync, openSync, writeSync } from "node:fs";
import { basename, dirname, join, sep } from "node:path";
import type { OutputFile } from "../ports.ts";
import { codeOf, isError } from "../primitives/errors.ts";
import { encodeMarker, type RunLogMarker } from "./run-log-format.ts";

/** The file system calls that the writer makes. Tests replace them. */
export interface AppendFiles {
  /** Opens `path` for appending, creating the file and its directory if needed. */
  open(path: string): number;
  /** Returns the file's current size. */
  size(file: number): number;
  /** Returns the number of bytes written. */
  append(file: number, from: Uint8Array): number;
  close(file: number): void;
}

export interface RunLogWriterOptions {
  readonly attempt: number;
  readonly startedAtMs: number;
  /** Called once if output can't be written, for example because the disk is full. */
  readonly onError?: ((error: Error) => void) | undefined;
  readonly files?: AppendFiles | undefined;
}

// O_NOFOLLOW is undefined on Windows, which `|` treats as 0.
const flags = constants.O_WRONLY | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW;

/** The real file system implementation. */
export const appendFiles: AppendFiles = {
  open(path) {
    for (let retriesLeft = 2; ; retriesLeft -= 1) {
      try {
        return openSync(path, flags, 0o600);
      } catch (error) {
        // The directory doesn't exist, or was deleted again between the two calls.
        if ((error as NodeJS.ErrnoException).code !== "ENOENT" || retriesLeft === 0) throw error;
        createDirectory(dirname(path));
      }
    }
  },
  size: (file) => fstatSync(file).size,
  append: (file, from) => writeSync(file, from),
  close: (file) => closeSync(file),
};

/**
 * Creates parents too, but only up to `logs`. A line of output must not resurrect a data directory that was deleted or
 * unmounted.
 */
function createDirectory(path: string): void {
  // A timer can be named "logs" too.
  const isRoot = basename(path) === "logs" && !path.endsWith(join(sep, "logs", "runs", "logs"));
  if (!isRoot && !existsSync(dirname(path))) createDirectory(dirname(path));

  try {
    mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    // Another writer created it first.
    if (codeOf(error) !== "EEXIST") throw error;
  }
}

const lineFeed = 0x0a;

/** Writes one attempt's output. The file isn't created until the first byte. */
export class RunLogWriter {
  readonly #file: OutputFile;
  readonly #options: RunLogWriterOptions;
  readonly #files: AppendFiles;
  #handle: number | undefined;
  /** Whether the next byte starts a line. */
  #isAtLineStart = true;
  #hasStarted = false;
  #isFull = false;
  #isClosed = false;
  #hasReportedError = false;
  /** Bytes lost since the last successful write. */
  #lostBytes = 0;

  constructor(file: OutputFile, options: RunLogWriterOptions) {
    this.#file = file;
    this.#options = options;
    this.#files = options.files ?? appendFiles;
  }

  /** Appends output, up to the file's size limit. Never throws. */
  write(bytes: Uint8Array): void {
    if (bytes.length === 0 || this.#isFull || this.#isClosed) return;

    let written = 0;
    try {
      const handle = this.#open();
      if (this.#isFull) return;

      if (this.#lostBytes > 0) this.#writeMarker(handle, { kind: "lost", bytes: this.#lostBytes });
      this.#lostBytes = 0;

      const remainingBytes = this.#file.maxBytes - this.#files.size(handle);
      const fitting = bytes.length <= remainingBytes ? bytes : bytes.subarray(0, Math.max(0, remainingBytes));
      while (written < fitting.length) written += this.#appendOutput(handle, fitting.subarray(written));
      if (fitting.length === bytes.length) return;

      this.#isFull = true;
      this.#writeMarker(handle, { kind: "truncated", maxBytes: this.#file.maxBytes });
    } catch (error) {
      this.#lostBytes += bytes.length - written;
      this.#reportError(error);
    }
  }

  /** Closes the file. Later output is dropped. Never throws. */
  close(): void {
    this.#isClosed = true;
    if (this.#handle === undefined) return;

    try {
      this.#files.close(this.#handle);
    } catch (error) {
      this.#reportError(error);
    }
    this.#handle = undefined;
  }

  #open(): number {
    const handle = this.#handle ?? this.#files.open(this.#file.path);
    this.#handle = handle;
    if (this.#hasStarted) return handle;

    const size = this.#files.size(handle);
    // An earlier attempt's truncation marker takes the file past its limit. A file that's exactly at the limit has no
    // marker yet.
    this.#isFull = size > this.#file.maxBytes;
    if (this.#isFull) return handle;

    // Earlier output may not end with a newline, so add one to be safe.
    this.#isAtLineStart = size === 0;
    const { attempt, startedAtMs } = this.#options;
    this.#writeMarker(handle, { kind: "attempt", attempt, atMs: startedAtMs });
    this.#hasStarted = true;
    return handle;
  }

  #writeMarker(handle: number, mark: RunLogMarker): void {
    const line = encodeMarker(mark);
    const bytes = this.#isAtLineStart ? line : Buffer.concat([Uint8Array.of(lineFeed), line]);
    for (let written = 0; written < bytes.length;) written += this.#files.append(handle, bytes.subarray(written));
    this.#isAtLineStart = true;
  }

  #appendOutput(handle: number, bytes: Uint8Array): number {
    const written = this.#files.append(handle, bytes);
    if (written > 0) this.#isAtLineStart = bytes[written - 1] === lineFeed;
    return written;
  }

  #reportError(error: unknown): void {
    if (this.#hasReportedError) return;
    this.#hasReportedError = true;
    this.#options.onError?.(isError(error) ? error : new Error(String(error)));
  }
}
