/** Fixtures with snapshots and deleted segments, as left by a runtime that checkpoints often. */

import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { Kron } from "../support/shipped.ts";
import { scratchDirectory } from "./command-line.ts";

/** The number of history rows that `busy` has in a `snapshotDirectory`. */
export const busyRuns = 1_500;

/**
 * Creates a cleanly shut down data directory with an up-to-date snapshot, an older snapshot, and a journal whose first
 * entries have been deleted. `busy` has 1,500 history rows, `own` retains 5, and `flaky` has failed.
 */
export async function snapshotDirectory(snapshot: "lmdb" | "file"): Promise<string> {
  const dataDir = join(scratchDirectory(), "data");
  const runtime = new Kron({
    dataDir,
    snapshot,
    logger: quiet,
    keepAlive: false,
    concurrency: 200,
    checkpoint: { records: 200, size: 65_536 },
    segmentSize: 65_536,
    history: { count: 100_000 },
  } as InternalOptions);
  await runtime.schedule("busy", { every: "1d", overlap: "allow", concurrency: 200 }, () => "done");
  await runtime.schedule("own", { every: "1d", overlap: "allow", history: { count: 5 } }, () => undefined);
  await runtime.schedule("flaky", { every: "1d", retry: { maxAttempts: 1 }, payload: "p".repeat(1_000) }, () => {
    throw new Error("boom");
  });
  let remaining = 0;
  let onIdle = (): void => undefined;
  runtime.on("run", ({ type }) => {
    if (type === "RUN_SUCCEEDED" || type === "RUN_DEAD") remaining -= 1;
    if (remaining === 0) onIdle();
  });
  await runtime.start();
  for (let done = 0; done < busyRuns; done += 50) {
    const ids = [...Array.from({ length: 50 }, () => "busy"), ...(done < 500 ? ["own", "flaky"] : [])];
    const idle = new Promise<void>((resolve) => {
      onIdle = resolve;
    });
    remaining = ids.length;
    await Promise.all(ids.map((id) => runtime.timers.trigger(id, { payload: "p".repeat(600) })));
    await idle;
    if (done % 250 === 0) await runtime.checkpoint();
  }
  await runtime.shutdown();

  // The last checkpoint may have been copied, which leaves no entries between the snapshots. Add a few segments of
  // them.
  const filler = new Kron({
    dataDir,
    snapshot,
    logger: quiet,
    segmentSize: 65_536,
    history: { count: 100_000 },
  } as InternalOptions);
  await filler.start();
  for (const length of [60_000, 60_001, 1_000]) await filler.timers.update("flaky", { payload: "p".repeat(length) });
  await filler.shutdown();
  return dataDir;
}

/** Returns a copy of `directory` that's safe to damage. */
export function copyOf(directory: string): string {
  const copy = join(scratchDirectory(), "data");
  copyDirectory(directory, copy);
  return copy;
}

/** Returns the latest snapshot's file name. Append `.1` for the older generation. */
export function snapshotName(directory: string): string {
  return existsSync(join(directory, "kron.snapshot")) ? "kron.snapshot" : "kron.snapshot.pages";
}

/** Corrupts bytes throughout a file, except at its start. */
export function damageFile(path: string): void {
  const bytes = readFileSync(path);
  // An LMDB file can be mostly free pages, with its only live one right after the two meta pages.
  const start = Math.min(bytes.length >> 3, 2 * 4_096);
  for (let at = start; at < bytes.length; at += 97) bytes[at] = (bytes[at] ?? 0) ^ 0x55;
  writeFileSync(path, bytes);
}

/** Lists the sealed segments in `directory`, oldest first. */
export function sealedSegments(directory: string): string[] {
  return readdirSync(directory)
    .filter((name) => /^kron\.aof\.[0-9a-f]{16}$/.test(name))
    .sort();
}
