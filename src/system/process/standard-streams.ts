/** Writes to standard output and standard error, for logs and for the output of commands. */

import { writeSync } from "node:fs";

/** The file descriptor of standard output or standard error. */
export type StandardFile = 1 | 2;

type Write = (file: StandardFile, bytes: Uint8Array) => void;

const fullPipePauseMs = 5;

let write: Write = writeAndWait;

/** Writes all `bytes` before it returns, as later output is lost when the process ends in this turn. Throws the system's error. */
export function writeStandard(file: StandardFile, bytes: Uint8Array): void {
  write(file, bytes);
}

/** Makes `writeStandard` call `instead`, for a process that must not wait for the reader of its output. */
export function divertStandard(instead: Write): void {
  write = instead;
}

/** Stops this thread for a moment, in which the reader of a full pipe can read. */
export function waitForReader(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, fullPipePauseMs);
}

/** Writes what the file takes at once, and returns the number of bytes: 0 for a full pipe that does not block. */
export function writeSome(file: StandardFile, bytes: Uint8Array): number {
  try {
    return writeSync(file, bytes);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return 0;
    throw error;
  }
}

function writeAndWait(file: StandardFile, bytes: Uint8Array): void {
  // A console of Windows would read the bytes in its own code page. Node's stream converts them, and also writes at once.
  const stream = process.platform === "win32" ? process[file === 1 ? "stdout" : "stderr"] : undefined;
  if (stream?.isTTY === true) {
    stream.write(bytes);
    return;
  }
  for (let done = 0; done < bytes.length; ) {
    const count = writeSome(file, bytes.subarray(done));
    if (count === 0) waitForReader();
    done += count;
  }
}
