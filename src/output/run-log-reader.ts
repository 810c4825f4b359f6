/** Reads and tails run logs and other output files. */

import {
  closeSync,
  constants,
  type FSWatcher,
  fstatSync,
  openSync,
  readdirSync,
  readSync,
  statSync,
  watch,
} from "node:fs";
import { join } from "node:path";
import { stripVTControlCharacters } from "node:util";
import type { Clock } from "../ports.ts";
import { RunLogSplitter } from "./run-log-format.ts";
import { isMissing, runIdOfFile, runLogsPath, timerDirectoryName } from "./run-log-paths.ts";

interface RunLogInfo {
  readonly runId: string;
  readonly path: string;
  readonly bytes: number;
  readonly modifiedMs: number;
}

interface FollowOptions {
  readonly clock: Clock;
  /** Whether the log is complete. Called each time the end of the file is reached. */
  readonly isComplete: () => boolean | Promise<boolean>;
  /** Start with this many trailing lines instead of the whole log. */
  readonly lines?: number;
  /** The polling interval, for when the OS sends no change notifications. Default: 500 ms. */
  readonly pollMs?: number;
}

const chunkBytes = 64 * 1024;
const lineFeed = 0x0a;
const defaultPollMs = 500;
const flags = constants.O_RDONLY | constants.O_NOFOLLOW;

/** Lists a timer's run logs, newest first. */
export function listRunLogs(dataDir: string, timerId: string): RunLogInfo[] {
  const directory = join(runLogsPath(dataDir), timerDirectoryName(timerId));
  return listDirectory(directory)
    .sort()
    .reverse()
    .flatMap((name) => {
      const runId = runIdOfFile(name);
      const path = join(directory, name);
      const stats = statSync(path, { throwIfNoEntry: false });
      if (runId === undefined || stats?.isFile() !== true) return [];
      return [{ runId, path, bytes: stats.size, modifiedMs: stats.mtimeMs }];
    });
}

/** Yields a log's bytes, or nothing if it doesn't exist. Each chunk is only valid until the next. */
export function* readRunLog(path: string): Generator<Uint8Array> {
  const file = openLog(path);
  if (file === undefined) return;

  try {
    yield* readToEnd(file, { position: 0 });
  } finally {
    closeSync(file);
  }
}

/**
 * Reads up to `maxBytes` from `position`, or from the start if the log has been truncated. Returns undefined if there's
 * no log.
 */
export function readLogAt(
  path: string,
  position: number,
  maxBytes: number,
): { readonly bytes: Uint8Array; readonly nextPosition: number; readonly modifiedMs: number } | undefined {
  const file = openLog(path);
  if (file === undefined) return undefined;

  try {
    const { size, mtimeMs } = fstatSync(file);
    const from = size < position ? 0 : position;
    const bytes = Buffer.allocUnsafe(Math.min(maxBytes, size - from));
    const length = readSync(file, bytes, 0, bytes.length, from);
    return { bytes: bytes.subarray(0, length), nextPosition: from + length, modifiedMs: mtimeMs };
  } finally {
    closeSync(file);
  }
}

/**
 * Returns a run's last `lines` lines of output, from its final 64 KiB, with color codes stripped. Empty if there's no
 * log.
 */
export function readLastLines(path: string, lines: number): string[] {
  const file = openLog(path);
  if (file === undefined) return [];

  try {
    const [bytes = new Uint8Array()] = readToEnd(file, { position: Math.max(0, fstatSync(file).size - chunkBytes) });
    const splitter = new RunLogSplitter();
    const output = [...splitter.push(bytes), ...splitter.end()].flatMap((piece) =>
      piece.kind === "output" ? [piece.bytes] : [],
    );

    const text = stripVTControlCharacters(Buffer.concat(output).toString("utf8")).trimEnd();
    return text === "" ? [] : text.split(/\r?\n/).slice(-lines);
  } finally {
    closeSync(file);
  }
}

/**
 * Yields a log's bytes and then follows it, like `tail -F`, until `isComplete`. The log doesn't have to exist yet. A
 * truncated file is read again from the start, and a replaced file is followed under the same name.
 */
export async function* followLog(path: string, options: FollowOptions): AsyncGenerator<Uint8Array> {
  const { clock, isComplete, lines, pollMs = defaultPollMs } = options;
  let file = openLog(path);

  try {
    const cursor = { position: file === undefined || lines === undefined ? 0 : findTailOffset(file, lines) };
    for (let isLast = false; ;) {
      file ??= openLog(path);
      // Check before reading, so that we finish the old file first.
      const wasReplaced = file !== undefined && isReplaced(file, path);
      if (file !== undefined) yield* readToEnd(file, cursor);
      if (file !== undefined && wasReplaced) {
        closeSync(file);
        file = undefined;
        cursor.position = 0;
        continue;
      }

      if (isLast) return;
      isLast = await isComplete();
      if (!isLast) await waitForChange(file === undefined ? undefined : path, clock, pollMs);
    }
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

function* readToEnd(file: number, cursor: { position: number }): Generator<Uint8Array> {
  const chunk = Buffer.allocUnsafe(chunkBytes);
  if (fstatSync(file).size < cursor.position) cursor.position = 0;

  for (;;) {
    const bytes = readSync(file, chunk, 0, chunkBytes, cursor.position);
    if (bytes === 0) return;
    cursor.position += bytes;
    yield chunk.subarray(0, bytes);
  }
}

/** Returns the offset at which the last `lines` lines start. */
function findTailOffset(file: number, lines: number): number {
  const chunk = Buffer.allocUnsafe(chunkBytes);
  const { size } = fstatSync(file);

  // The trailing newline doesn't start another line.
  let remaining = lines + 1;
  for (let end = size; end > 0;) {
    const start = Math.max(0, end - chunkBytes);
    const length = readSync(file, chunk, 0, end - start, start);
    for (let at = length - 1; at >= 0; at--) {
      if (chunk[at] !== lineFeed && start + at !== size - 1) continue;
      remaining -= 1;
      if (remaining === 0) return start + at + 1;
    }
    end = start;
  }

  return 0;
}

function isReplaced(file: number, path: string): boolean {
  const stats = statSync(path, { throwIfNoEntry: false });
  return stats !== undefined && stats.ino !== fstatSync(file).ino;
}

function openLog(path: string): number | undefined {
  try {
    return openSync(path, flags);
  } catch (error) {
    if (isMissing(error)) return undefined;
    throw error;
  }
}

function listDirectory(directory: string): string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

/** Resolves when the file at `path` changes, or after `pollMs`. Without a path, it just waits. */
export function waitForChange(path: string | undefined, clock: Clock, pollMs: number): Promise<void> {
  return new Promise((resolve) => {
    let watcher: FSWatcher | undefined;
    const finish = (): void => {
      cancelWait();
      watcher?.close();
      resolve();
    };

    const cancelWait = clock.wakeAfter(pollMs, finish);
    if (path === undefined) return;

    try {
      watcher = watch(path, finish);
      // Some file systems send no notifications, and watches are a limited resource. Polling covers both cases.
      watcher.on("error", () => undefined);
    } catch {
      // Fall back to polling.
    }
  });
}
