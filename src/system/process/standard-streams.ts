/** Synchronous writes to stdout and stderr, for logs and CLI output. */

import { writeSync } from "node:fs";

/** The file descriptor of stdout or stderr. */
export type StdioFd = 1 | 2;

type Write = (file: StdioFd, bytes: Uint8Array) => void;

const fullPipePauseMs = 5;

let write: Write = writeAndWait;

/**
 * Writes all of `bytes` before returning, because buffered output would be lost if the process exited right afterward.
 * Throws system errors.
 */
export function writeStdio(file: StdioFd, bytes: Uint8Array): void {
  write(file, bytes);
}

/** Redirects `writeStdio` to `replacement`, for a process that must not block on whoever reads its output. */
export function redirectStdio(replacement: Write): void {
  write = replacement;
}

/** Blocks this thread briefly, to give the reader of a full pipe time to drain it. */
export function waitForReader(): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, fullPipePauseMs);
}

/** Writes as much as the file accepts right now, and returns the byte count. That's 0 for a full non-blocking pipe. */
export function writeSome(file: StdioFd, bytes: Uint8Array): number {
  try {
    return writeSync(file, bytes);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EAGAIN") return 0;
    throw error;
  }
}

function writeAndWait(file: StdioFd, bytes: Uint8Array): void {
  // A Windows console would interpret the bytes in its own code page. Node's stream converts them, and is also
  // synchronous.
  const name = file === 1 ? "stdout" : "stderr";
  const stream = process.platform === "win32" ? process[name] : undefined;
  if (stream?.isTTY === true) {
    stream.write(bytes);
    return;
  }

  for (let done = 0; done < bytes.length;) {
    const count = writeSome(file, bytes.subarray(done));
    if (count === 0) waitForReader();
    done += count;
  }
}
