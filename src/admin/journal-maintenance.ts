/** Offline operations on a data directory's journal: verify, scan, repair, and compact. */

import type { DirectorySizes } from "../api/contract/results.ts";
import { directorySizes } from "../api/handlers/served-runtime.ts";
import { decodeDefinition } from "../core/model/definition-codec.ts";
import { everyRow } from "../core/model/history.ts";
import { type Entry, kindName, type LogRecord, type NotifyRule } from "../core/model/record.ts";
import { isNotifyRule, recordFields, refuseLater } from "../core/model/record-shape.ts";
import { redactDefinition } from "../core/views/redact.ts";
import { examineHistory } from "../history/archive.ts";
import { deflatedNow } from "../history/block.ts";
import { RecentBlocks } from "../history/recent-blocks.ts";
import { SegmentFiles } from "../history/segment-files.ts";
import { nodeDisk } from "../journal/fs/node-disk.ts";
import { findJournal } from "../journal/inspect.ts";
import { beginJournal, countedDisk, type EntryWhere, type JournalReading, readJournal } from "../journal/reader.ts";
import { type RepairReport, repairJournal } from "../journal/repair.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { keepSnapshots } from "../runtime/storage/open-directory.ts";
import { readBase, readByOlder } from "../runtime/storage/read-directory.ts";
import { olderSnapshotPath, snapshotPath, storeKinds } from "../snapshot/backends/snapshot-files.ts";
import { examineSnapshots } from "../snapshot/inspect-snapshots.ts";
import { systemClock } from "../system/system.ts";
import type { Examined } from "./doctor/doctor.ts";
import { isStale, judgeStart } from "./doctor/next-start.ts";
import { type LockOptions, withLockedDirectory } from "./locked-directory.ts";
import { type DirectoryOptions, retriedBesideWriter } from "./offline.ts";
import { checkDirectory, checkThere } from "./presence.ts";

/** The result of `verifyJournal`. */
export interface VerifiedJournal extends Pick<Examined, "reading" | "snapshots" | "start"> {
  readonly records: number;
}

/** Verifies every frame and snapshot, and whether Kron could start from them. Rejects with `KRON_PATH_NOT_FOUND`. */
export async function verifyJournal(options: DirectoryOptions): Promise<VerifiedJournal> {
  checkDirectory(options.dataDir);
  const verified = await retriedBesideWriter(() => verify(options), isStale);
  if (verified.snapshots.length === 0) checkThere(options.dataDir, verified.reading);
  return verified;
}

async function verify({ dataDir: directory, progress }: DirectoryOptions) {
  const disk = countedDisk(nodeDisk, progress);
  const context = { directory, disk, clock: systemClock() };
  const found = findJournal(directory, disk);
  progress.begin("verifying snapshots", "bytes");
  const snapshots = await examineSnapshots(context, found);
  let records = 0;
  beginJournal(progress, directory, disk, undefined);
  const reading = readJournal(directory, disk, (index, term, entry) => {
    refuseLater(index, term, entry);
    records += entry.length - 1;
  });
  // Check that the journal and snapshots together cover every entry.
  const start = await judgeStart(context, found, { reading, baseIndex: 0, failedAt: 0 });
  return { reading, records, snapshots, start };
}

/** Returns false to stop the scan. Entries in PostgreSQL have no `where`. */
export type EntryVisitor = (index: number, term: number, entry: Entry, where?: EntryWhere) => boolean;

/** How many times a scan resumes after a concurrent writer prunes the next segment. */
const maxScanAttempts = 20;

class ScanStopped extends Error {}

/** Visits the entries starting at index `from`. Returns undefined if `visit` stopped the scan. Throws `KRON_PATH_NOT_FOUND`. */
export function scanJournal(dataDir: string, from: number, visit: EntryVisitor): JournalReading | undefined {
  checkDirectory(dataDir);
  let next = from;
  const onEntry = (index: number, term: number, entry: Entry, where: EntryWhere): void => {
    refuseLater(index, term, entry);
    if (!visit(index, term, entry, where)) throw new ScanStopped();
    next = index + 1;
  };
  try {
    for (let attempt = 1; ; attempt += 1) {
      const reading = readJournal(dataDir, nodeDisk, onEntry, { from: next });
      if (reading.verdict.kind === "dropped" && attempt < maxScanAttempts) continue;
      checkThere(dataDir, reading);
      return reading;
    }
  } catch (error) {
    if (error instanceof ScanStopped) return undefined;
    throw error;
  }
}

/** Converts a record to JSON, with named fields and secrets redacted. */
export function recordJson(record: LogRecord): object {
  const [kind, ...values] = record;
  const fields = recordFields(kind) ?? [];
  const members = values.map((value, at) => {
    const name = fields[at]?.[0] ?? "";
    if (name === "rules" && Array.isArray(value) && value.every(isNotifyRule))
      return [name, value.map(ruleJson)] as const;
    return [name, name === "definition" ? definitionJson(value) : value] as const;
  });
  return { kind: kindName(kind), ...Object.fromEntries(members) };
}

function ruleJson([definition, on, gatherMs, repeatMs, match, name]: NotifyRule): object {
  return { definition: definitionJson(definition), on, gatherMs, repeatMs, match, name };
}

/** Decodes and redacts a definition. A number refers to an earlier definition, and is returned as is. */
function definitionJson(field: unknown): unknown {
  if (typeof field === "number") return field;
  try {
    return redactDefinition(decodeDefinition(field));
  } catch (error) {
    // Show an undecodable definition in its raw form.
    if (isKronError(error)) return field;
    throw error;
  }
}

/** Truncates a damaged journal just before the damage. Without `acceptLoss`, only reports what would be lost. */
export async function repairDirectory(
  dataDir: string,
  acceptLoss: boolean,
): Promise<RepairReport & { readonly snapshotIndex: number }> {
  checkDirectory(dataDir);
  const clock = systemClock();
  const base = await readBase(dataDir, nodeDisk, clock);
  // Read first, so we don't create a lock file in a directory with no journal, or truncate data written by a newer version.
  const reading = readJournal(dataDir, nodeDisk, refuseLater, { base });
  if (base === undefined) checkThere(dataDir, reading);
  return { ...repairJournal(dataDir, nodeDisk, { acceptLoss, clock, base }), snapshotIndex: base?.index ?? 0 };
}

/** The result of `compactDirectory`. */
export interface Compacted {
  readonly asOfEntry: number;
  readonly before: DirectorySizes;
  readonly after: DirectorySizes;
}

/** Options for `compactDirectory`. */
export interface CompactOptions extends LockOptions {
  /** Called after an attempt to repair damaged history. */
  readonly onHistoryRestored: (restoredRows: number, lostRows: number) => void;
}

/** Locks and compacts a directory, repairing damaged history where possible. Rejects with `KRON_DIR_LOCKED` if Kron is running there. */
export async function compactDirectory(options: CompactOptions): Promise<Compacted> {
  const { dataDir } = options;
  const snapshots = storeKinds.flatMap((kind) => [snapshotPath(dataDir, kind), olderSnapshotPath(dataDir, kind)]);
  // Check first, so we don't create a lock file in a directory with no journal.
  if (!snapshots.some((path) => nodeDisk.exists(path))) {
    const reading = readJournal(dataDir, nodeDisk, () => undefined, { from: Number.MAX_SAFE_INTEGER });
    checkThere(dataDir, reading);
  }
  const before = directorySizes(dataDir, nodeDisk);
  const asOfEntry = await compact(options);
  return { asOfEntry, before, after: directorySizes(dataDir, nodeDisk) };
}

/** Resolves to the new snapshot's index. */
async function compact(options: CompactOptions, mayMend = true): Promise<number> {
  const { dataDir } = options;
  // We don't know the app's options, so keep the existing snapshot backend.
  const isPlain = nodeDisk.exists(snapshotPath(dataDir, "file")) && !nodeDisk.exists(snapshotPath(dataDir, "lmdb"));
  const more = { snapshot: isPlain ? "file" : "auto" } as const;
  try {
    const index = await withLockedDirectory(
      options,
      async (opened, settings) => {
        if (mayMend && (await mendHistory(options, opened.history.recent.baseCount))) return undefined;
        const snapshots = keepSnapshots(dataDir, opened, settings);
        // Nothing is appended. The journal is started only so that it can prune segments.
        const ignore = (): void => undefined;
        opened.journal.start({ committed: ignore, settled: ignore, refused: ignore, failed: ignore });
        await snapshots.compact({ writeOffMissing: true });
        await snapshots.close();
        return snapshots.snapshotIndex;
      },
      more,
    );
    // If the repair changed the history files, reopen the directory and compact again.
    return index ?? (await compact(options, false));
  } catch (error) {
    if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
    throw new KronError(error.code, error.message, {
      hint: "Kron compacts automatically while it's running. This process doesn't accept CLI commands, so stop it to compact manually",
      cause: error,
      details: error.details,
    });
  }
}

/**
 * If any of the first `count` history rows are missing, rewrites every row that can be rebuilt from the journal. Resolves to whether it
 * wrote anything. The caller must hold the lock.
 */
async function mendHistory(
  { dataDir: directory, onHistoryRestored, progress }: CompactOptions,
  count: number,
): Promise<boolean> {
  const examine = () => examineHistory(new SegmentFiles({ directory, disk: nodeDisk, count }), count);
  progress.begin("verifying history", "");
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
  onHistoryRestored(before.missingRows - missingRows, missingRows);
  return recent !== undefined;
}
