/**
 * `kron journal compact`: writes both generations of the snapshot, and drops the segments that they replace. The runtime does this. Without
 * one, this process does it with the lock of the directory, and runs no timers. It then also restores damaged history.
 */

import type { DirectorySizes } from "../../src/api/results.ts";
import { directorySizes } from "../../src/api/served-runtime.ts";
import { isKronError, KronError } from "../../src/core/errors.ts";
import { bytesText } from "../../src/core/figures.ts";
import { everyRow } from "../../src/core/state/retention.ts";
import { deflatedNow } from "../../src/history/block.ts";
import { examineHistory } from "../../src/history/examine-history.ts";
import { RecentBlocks } from "../../src/history/recent-blocks.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { nodeDisk } from "../../src/journal/node-disk.ts";
import { readJournal } from "../../src/journal/reader.ts";
import { keepSnapshots } from "../../src/runtime/open-directory.ts";
import { readByOlder } from "../../src/runtime/read-directory.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../../src/snapshot/snapshot-files.ts";
import { systemClock } from "../../src/system/system.ts";
import { answer } from "../answer.ts";
import type { CommandContext } from "../context.ts";
import { counted } from "../text/printable.ts";
import { printLabelled } from "../text/table.ts";
import { askLive } from "./live.ts";
import { checkDirectory, checkThere } from "./offline/directory-checks.ts";
import { withLockedDirectory } from "./offline/locked-directory.ts";

/** A checkpoint of a million timers takes seconds; a slow disk may take minutes. */
const compactMsMax = 3_600_000;

interface Compacted {
  readonly asOfEntry: number;
  readonly before: DirectorySizes;
  readonly after: DirectorySizes;
}

/** Prints the saved space. Rejects with `KRON_DIR_LOCKED`, and as the start of a runtime does. */
export async function journalCompact(context: CommandContext): Promise<void> {
  const { dataDir, output, progress } = context;
  checkDirectory(dataDir);
  const byRuntime = await askLive(context, ({ client }): Promise<Compacted> => {
    progress.begin("the runtime compacts", "");
    return client.call("journal.compact", null, { deadlineMs: compactMsMax });
  });
  const { asOfEntry, before, after } = byRuntime ?? (await compactFiles(context));
  const via = byRuntime === undefined ? "files" : "socket";
  const sizes = (sizeOf: (sizes: DirectorySizes) => string): string =>
    `${sizeOf(before)} before, ${sizeOf(after)} after`;
  answer(context, { via, asOfEntry, before, after }, () =>
    printLabelled(output, [
      ["snapshot:", `as of entry ${asOfEntry}, and an older one of the same size`],
      [
        "journal:",
        sizes(({ segments, journalBytes }) => `${counted(segments, "segment")} (${bytesText(journalBytes)})`),
      ],
      ["snapshots:", sizes(({ snapshotBytes }) => bytesText(snapshotBytes))],
      ["in all:", sizes(({ journalBytes, snapshotBytes }) => bytesText(journalBytes + snapshotBytes))],
    ]),
  );
}

async function compactFiles(context: CommandContext): Promise<Compacted> {
  const { dataDir } = context;
  const snapshots = storeKinds.flatMap((kind) => [snapshotPath(dataDir, kind), olderSnapshotPath(dataDir, kind)]);
  // Checked first, so that no lock file is created in a directory without a journal.
  if (!snapshots.some((path) => nodeDisk.exists(path))) {
    const reading = readJournal(dataDir, nodeDisk, () => undefined, { from: Number.MAX_SAFE_INTEGER });
    checkThere(dataDir, reading);
  }
  const before = directorySizes(dataDir, nodeDisk);
  const asOfEntry = await compact(context);
  return { asOfEntry, before, after: directorySizes(dataDir, nodeDisk) };
}

/** Resolves with the index of the snapshot. */
async function compact(context: CommandContext, mayMend = true): Promise<number> {
  const { dataDir } = context;
  // The options of the runtime are unknown here. So the kind of snapshot stays.
  const isPlain = nodeDisk.exists(snapshotPath(dataDir, "file")) && !nodeDisk.exists(snapshotPath(dataDir, "lmdb"));
  const more = { snapshot: isPlain ? "file" : "auto" } as const;
  try {
    const index = await withLockedDirectory(
      context,
      async (opened, settings) => {
        if (mayMend && (await mendHistory(context, opened.history.recent.baseCount))) return undefined;
        const snapshots = keepSnapshots(dataDir, opened, settings);
        // Nothing is proposed. The journal is only started to drop segments.
        const ignore = (): void => undefined;
        opened.journal.start({ committed: ignore, settled: ignore, refused: ignore, failed: ignore });
        await snapshots.compact();
        await snapshots.close();
        return snapshots.snapshotIndex;
      },
      more,
    );
    // The files of history have changed, so they are opened again.
    return index ?? (await compact(context, false));
  } catch (error) {
    if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
    throw new KronError(error.code, error.message, {
      hint: "A runtime also compacts by itself. This one has no socket for commands, so stop it first",
      cause: error,
      details: error.details,
    });
  }
}

/**
 * If any of the first `count` rows of history are lost, writes all rows again that the journal still has. Resolves with whether it has
 * written. The caller has the lock.
 */
async function mendHistory({ dataDir: directory, output, progress }: CommandContext, count: number): Promise<boolean> {
  const examine = () => examineHistory(new SegmentFiles({ directory, disk: nodeDisk, count }), count);
  progress.begin("verifying the history", "");
  const before = await examine();
  if (before.missingRows === 0 && before.damaged.length === 0) return false;
  const replayed = await readByOlder(directory, nodeDisk, systemClock(), { progress, withHistory: true }, true);
  await replayed?.snapshot.file?.store.close();
  const recent =
    replayed !== undefined && replayed.state.historyCount >= count ? RecentBlocks.of(replayed.state) : undefined;
  if (recent !== undefined) {
    const files = new SegmentFiles({ directory, disk: nodeDisk, count: recent.baseCount, retention: everyRow });
    try {
      recent.closeAll();
      for (const block of recent.waiting) await files.append(deflatedNow(block));
      await files.sync();
    } finally {
      files.close();
    }
  }
  const { missingRows } = await examine();
  const restored = counted(before.missingRows - missingRows, "row");
  output.message(`note: history was damaged; the journal has restored ${restored}, and ${missingRows} are lost`);
  return recent !== undefined;
}
