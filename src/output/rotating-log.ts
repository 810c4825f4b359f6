/**
 * A size-limited text log, such as `logs/app.log`. A full file becomes `app.log.1`, which becomes `app.log.2`, and so
 * on, and the oldest is deleted. Writes are synchronous. A full disk loses output but has no other effect.
 *
 * If the file is deleted or moved, later output goes to a new one. It's buffered briefly first, because a program
 * that's deleting the directory would fail if a file appeared in it.
 */

import { closeSync, fstatSync, lstatSync, renameSync, rmSync, writeSync } from "node:fs";
import type { CancelWait, Clock } from "../ports.ts";
import { isError } from "../primitives/errors.ts";
import { appendFiles } from "./run-log-writer.ts";

interface RotatingLogOptions {
  readonly path: string;
  /** The maximum file size. Writes are never split, so a larger one gets a file to itself. */
  readonly maxBytes: number;
  /** How many rotated files to keep. */
  readonly maxRotatedFiles: number;
  readonly clock: Clock;
  /** Called when a write fails, and not again until one has succeeded. */
  readonly onError?: ((error: Error) => void) | undefined;
}

const reopenDelayMs = 250;

/** Appends to a file, rotating it when it gets too large. */
export class RotatingLog {
  readonly #options: RotatingLogOptions;
  #file: number | undefined;
  #inode = 0;
  #bytes = 0;
  /** Output buffered since the file went missing, capped at the maximum file size. */
  #buffered: Uint8Array[] | undefined;
  #bufferedBytes = 0;
  #cancelFlush: CancelWait | undefined;
  #isFailing = false;
  #isClosed = false;

  constructor(options: RotatingLogOptions) {
    this.#options = options;
  }

  /** Appends text or bytes, which should end with a newline. Never throws. */
  write(output: string | Uint8Array): void {
    if (this.#isClosed || output.length === 0) return;

    const bytes = typeof output === "string" ? Buffer.from(output, "utf8") : output;
    try {
      if (this.#buffered === undefined && this.#isMissing()) this.#startBuffering();
      if (this.#buffered === undefined) this.#append(bytes);
      else this.#buffer(this.#buffered, bytes);
    } catch (error) {
      this.#reportError(error);
    }
  }

  /** Closes the file. Later output is dropped. Never throws. */
  close(): void {
    this.#flush();
    this.#cancelFlush?.();
    this.#closeFile();
    this.#isClosed = true;
  }

  #isMissing(): boolean {
    return this.#file !== undefined && lstatSync(this.#options.path, { throwIfNoEntry: false })?.ino !== this.#inode;
  }

  #startBuffering(): void {
    this.#closeFile();
    this.#cancelFlush = this.#options.clock.wakeAfter(reopenDelayMs, () => this.#flush(), false);
    this.#buffered = [];
  }

  #buffer(buffered: Uint8Array[], bytes: Uint8Array): void {
    this.#bufferedBytes += bytes.length;
    if (this.#bufferedBytes <= this.#options.maxBytes) buffered.push(Uint8Array.from(bytes));
    else this.#reportError(new Error(`${this.#options.path} is missing`));
  }

  #flush(): void {
    const buffered = this.#buffered ?? [];
    this.#cancelFlush?.();
    this.#buffered = undefined;
    this.#bufferedBytes = 0;

    for (const bytes of buffered) this.write(bytes);
  }

  #closeFile(): void {
    if (this.#file === undefined) return;

    const file = this.#file;
    this.#file = undefined;
    try {
      closeSync(file);
    } catch (error) {
      this.#reportError(error);
    }
  }

  #append(bytes: Uint8Array): void {
    const wouldOverflow = (): boolean => this.#bytes > 0 && this.#bytes + bytes.length > this.#options.maxBytes;
    let file = this.#file ?? this.#open();
    if (wouldOverflow()) {
      this.#rotate();
      file = this.#open();
    }

    for (let written = 0; written < bytes.length;) {
      const count = writeSync(file, bytes, written);
      written += count;
      this.#bytes += count;
    }
    this.#isFailing = false;
  }

  #open(): number {
    const file = appendFiles.open(this.#options.path);
    this.#file = file;
    ({ size: this.#bytes, ino: this.#inode } = fstatSync(file));
    return file;
  }

  #rotate(): void {
    const { path, maxRotatedFiles } = this.#options;
    this.#closeFile();

    if (maxRotatedFiles === 0) rmSync(path, { force: true });
    for (let number = maxRotatedFiles; number > 0; number -= 1) {
      renameIfExists(number === 1 ? path : `${path}.${number - 1}`, `${path}.${number}`);
    }
  }

  #reportError(error: unknown): void {
    if (!this.#isFailing) this.#options.onError?.(isError(error) ? error : new Error(String(error)));
    this.#isFailing = true;
  }
}

function renameIfExists(from: string, to: string): void {
  try {
    renameSync(from, to);
  } catch (error) {
    // There aren't that many rotated files yet.
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
  }
}
