/** `kron logs`: prints the last lines of a supervised app's output, and with `-f` new ones. */

import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { join } from "node:path";
import { waitForChange } from "../../src/logs/run-log-reader.ts";
import { systemClock } from "../../src/system/system.ts";
import { type CommandContext, type Options, readCount } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { printable } from "../text/printable.ts";
import { logRenderer } from "./log-renderers.ts";
import { checkDirectory } from "./offline/directory-checks.ts";

const chunkBytes = 64 * 1024;
const pollMs = 500;
const lineFeed = 0x0a;

/** Exits with 3 if there is no output. */
export async function appLogs(
  context: CommandContext,
  { limit, follow = false }: Options<"limit", "follow">,
): Promise<void> {
  const { dataDir, output } = context;
  checkDirectory(dataDir);
  const lines = readCount(limit, "--limit", 20, 0, 1_000_000);
  const path = join(dataDir, "logs", "app.log");
  let file = openAt(path);
  if (file === undefined && !follow) {
    throw new CommandError(
      ExitCode.NOT_FOUND,
      `There is no output of an app in ${printable(dataDir)}`,
      "Start the app with kron supervise; kron run logs <timer> shows the output of runs",
    );
  }
  const renderer = logRenderer(output);
  const show = (bytes: Uint8Array): void => renderer.show({ kind: "output", bytes: withoutPriorities(bytes) });
  let position = file === undefined ? 0 : startOfLast(file, lines);
  for (;;) {
    if (file !== undefined) position = readFrom(file, position, show);
    output.flush();
    if (!follow) break;
    if (file !== undefined && isReplaced(file, path)) {
      // Prints the rest of the file before the next one.
      readFrom(file, position, show);
      closeSync(file);
      [file, position] = [openAt(path), 0];
      continue;
    }
    await waitForChange(file === undefined ? undefined : path, systemClock(), pollMs);
    file ??= openAt(path);
  }
  renderer.end();
  if (file !== undefined) closeSync(file);
}

/** Removes prefixes such as `<4>`, which only the journal of systemd reads. */
function withoutPriorities(bytes: Uint8Array): Uint8Array {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
  return Buffer.from(text.replaceAll(/^<[0-7]>/gm, ""), "latin1");
}

function openAt(path: string): number | undefined {
  try {
    return openSync(path, "r");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

/** The position of the last `lines` lines. */
function startOfLast(file: number, lines: number): number {
  const chunk = Buffer.allocUnsafe(chunkBytes);
  const { size } = fstatSync(file);
  // The line feed at the end of the last line begins no other.
  let left = lines + 1;
  for (let end = size; end > 0; ) {
    const start = Math.max(0, end - chunkBytes);
    const length = readSync(file, chunk, 0, end - start, start);
    for (let at = length - 1; at >= 0; at--) {
      if (chunk[at] !== lineFeed && start + at !== size - 1) continue;
      left -= 1;
      if (left === 0) return start + at + 1;
    }
    end = start;
  }
  return 0;
}

function readFrom(file: number, from: number, show: (bytes: Uint8Array) => void): number {
  const chunk = Buffer.allocUnsafe(chunkBytes);
  for (let position = from; ; ) {
    const length = readSync(file, chunk, 0, chunkBytes, position);
    if (length === 0) return position;
    position += length;
    show(chunk.subarray(0, length));
  }
}

function isReplaced(file: number, path: string): boolean {
  const now = statSync(path, { throwIfNoEntry: false });
  return now !== undefined && now.ino !== fstatSync(file).ino;
}
