/**
 * Decides what to keep of a directory whose files may be from different moments: a copy that was made while Kron was
 * running, or a backup that was restored over a later state. It changes nothing, so a start, `kron doctor`, and
 * `kron journal repair` all follow the same plan.
 *
 * `kron.aof` decides the moment, and the snapshot that fits it best is the starting point. Files from later on, or from
 * another journal, are strays.
 */

import { join } from "node:path";
import { timestampOf } from "../../core/model/record.ts";
import { unlimitedRetention } from "../../core/model/runs/history.ts";
import type { State } from "../../core/state/state.ts";
import { looksCopied } from "../../disk/copy-stamp.ts";
import { voteName } from "../../disk/files.ts";
import { historyPath, segmentName } from "../../history/history-files.ts";
import type { Summary } from "../../history/summary.ts";
import { type Base, emptyBase, type JournalInfo } from "../../journal/format/base.ts";
import { findForeignSegments, oldestIndexOf, readJournalInfo } from "../../journal/inspect.ts";
import { type OnSegmentEntry, scanJournalFiles } from "../../journal/journal-files.ts";
import { withoutFiles } from "../../journal/reader.ts";
import { assessRepair, type RepairAssessment } from "../../journal/repair.ts";
import type { Clock, Disk } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { backendKinds, olderSnapshotPath, snapshotPath } from "../../snapshot/backends/snapshot-files.ts";
import type { SnapshotMeta } from "../../snapshot/codec/meta.ts";
import { readMeta } from "../../snapshot/load.ts";
import { baseOf, closeSnapshot, openForReading, readSnapshot } from "../../snapshot/read-snapshot.ts";
import { historyOfFiles } from "./read-directory.ts";

export interface PlanContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
}

export interface RecoveryPlan {
  /** The snapshot to start from, or undefined for entry 1. */
  readonly base: Base | undefined;
  /** The paths of the files to set aside, in order. */
  readonly strays: readonly string[];
  /** The journal without them. */
  readonly journal: RepairAssessment;
  /** The time of the last change that's kept, or 0 if there's none. */
  readonly keptUntilMs: number;
  /** Whether the files show that there were changes after that. */
  readonly lacksChanges: boolean;
  /** Whether a copy has lost some finished jobs from before it. */
  readonly lacksHistory: boolean;
  /** Whether the loss may be damage, so that only a person can accept it. */
  readonly needsConsent: boolean;
}

interface SnapshotFile {
  readonly path: string;
  readonly meta: SnapshotMeta;
}

/** A snapshot that the directory could start from, and what that would keep. */
interface Start {
  readonly base: Base | undefined;
  readonly journal: RepairAssessment;
  readonly keptUntilMs: number;
  /** Whether it's from the state that a restore was meant to replace. */
  readonly isLeftBehind: boolean;
  readonly lacksPayloads: boolean;
  readonly lacksHistory: boolean;
  readonly strayHistory: readonly string[];
}

/** Kron mustn't be running in the directory. Rejects like `readSnapshot`, or with a disk error. */
export async function planRecovery(context: PlanContext): Promise<RecoveryPlan> {
  const { directory, disk } = context;
  const info = readJournalInfo(directory, disk);
  // A cluster node gets what it lacks from its peers, and mustn't vote after dropping anything.
  const isNode = disk.exists(join(directory, voteName));
  const isCopy = !isNode && looksCopied(directory);

  const snapshots = isNode ? [] : await listSnapshots(context);
  const own = snapshots.filter(({ meta }) => info.uuid !== undefined && Buffer.compare(meta.uuid, info.uuid) === 0);
  const foreign = isCopy ? findForeignFiles(context, info, { snapshots, own }) : [];
  const later = (info.laterSegments ?? []).map((name) => join(directory, name)).toReversed();
  const replaced = [...new Set([...foreign, ...later])];

  const { start, passedOver } = await chooseStart({ ...context, disk: withoutFiles(disk, replaced) }, own, isCopy);
  const { base, journal, keptUntilMs, lacksHistory } = start;
  const ahead = own.filter(({ meta }) => meta.appliedIndex > journal.lastIndex).map(({ path }) => path);
  const strays = [...new Set([...start.strayHistory, ...passedOver, ...ahead, ...replaced])];

  const isDamaged = journal.damage !== undefined;
  const lacksChanges = isDamaged || ahead.length + replaced.length > 0;
  const needsConsent = isDamaged && !(isCopy && journal.keepsEveryEntry);
  return { base, strays, journal, keptUntilMs, lacksChanges, lacksHistory, needsConsent };
}

/** Whether the plan changes any files, and a start carries it out without being asked. */
export function isAutomaticRecovery({ strays, journal, needsConsent }: RecoveryPlan): boolean {
  return !needsConsent && (strays.length > 0 || journal.damage !== undefined);
}

/** Tries each snapshot, newest first, and then none, until one has everything that it needs. */
async function chooseStart(
  context: PlanContext,
  snapshots: readonly SnapshotFile[],
  isCopy: boolean,
): Promise<{ readonly start: Start; readonly passedOver: readonly string[] }> {
  let best = { start: await assessStart(context, isCopy), passedOver: [] as string[] };

  for (let { base } = best.start; base !== undefined && rankOf(best.start) > 0;) {
    const { index } = base;
    const passedOver = snapshots.filter(({ meta }) => meta.appliedIndex >= index).map(({ path }) => path);
    if (passedOver.length === 0) break;

    const start = await assessStart({ ...context, disk: withoutFiles(context.disk, passedOver) }, isCopy).catch(
      ignoreUnusable,
    );
    if (start === undefined) break;

    if (start.journal.keepsEveryEntry && rankOf(start) < rankOf(best.start)) best = { start, passedOver };
    base = start.base;
  }
  return best;
}

/** Lower is better. The wrong moment is worse than lost payloads, and those are worse than lost history. */
function rankOf({ isLeftBehind, lacksPayloads, lacksHistory }: Start): number {
  return 4 * Number(isLeftBehind) + 2 * Number(lacksPayloads) + Number(lacksHistory);
}

async function assessStart(context: PlanContext, isCopy: boolean): Promise<Start> {
  const { directory, disk } = context;
  const info = readJournalInfo(directory, disk);
  // A sync marker from later on may disown segments that are still here.
  const firstIndex = Math.min(info.firstIndex, oldestIndexOf(directory, disk));
  const snapshot = await readSnapshot(context, { ...info, firstIndex });

  try {
    const { state } = snapshot;
    const base = baseOf(snapshot);
    const journal = assessRepair(directory, disk, base ?? emptyBase(info));

    // Kron never writes a snapshot ahead of both the journal and its marker.
    const isAhead =
      info.durableIndex > 0 && state.appliedIndex > Math.max(journal.files.chain.index, info.durableIndex);
    const isDivergent = (changeTimeOf(context, state.appliedIndex) ?? state.atMs) !== state.atMs;

    return {
      base,
      journal,
      keptUntilMs: journal.lastAtMs ?? state.atMs,
      isLeftBehind: isAhead || isDivergent,
      lacksPayloads: isCopy && state.payloadFiles?.isDamaged === true,
      ...(isCopy ? await assessHistory(context, state) : { lacksHistory: false, strayHistory: [] }),
    };
  } finally {
    await closeSnapshot(snapshot);
  }
}

/**
 * Returns the time of an entry, if the journal still has it. It tells a snapshot of this journal from one that an earlier
 * restore went on to write at the same index.
 */
function changeTimeOf({ directory, disk }: PlanContext, wanted: number): number | undefined {
  let atMs: number | undefined;
  let isPast = wanted === 0;
  const onEntry: OnSegmentEntry = (_segment, index, _term, entry) => {
    if (index === wanted && entry.length > 1) atMs = timestampOf(entry);
    isPast = true;
  };

  for (const _ of scanJournalFiles(directory, disk, onEntry, { from: wanted })) if (isPast) break;
  return atMs;
}

async function assessHistory(
  { directory, disk, clock }: PlanContext,
  state: State,
): Promise<Pick<Start, "lacksHistory" | "strayHistory">> {
  const pathOf = ({ series, firstSeq }: Summary): string => historyPath(directory, segmentName(series, firstSeq));
  const readWithout = async (hidden: readonly string[]) => {
    const history = historyOfFiles(directory, withoutFiles(disk, hidden), {
      state,
      retention: unlimitedRetention,
      clock,
    });
    await history.verify();
    return { hidden, missingRows: history.missingRows, segments: (await history.archive?.segments()) ?? [] };
  };

  // Rows that finished after the snapshot are from the data that a restore replaced, unless the snapshot needs them, as
  // it does if the clock was set back.
  const all = await readWithout([]);
  const later = all.segments.filter(({ minMs }) => minMs > state.atMs).map(pathOf);
  const earlier = later.length === 0 ? all : await readWithout(later);
  const { hidden, missingRows, segments } = earlier.missingRows > all.missingRows ? all : earlier;

  const strayHistory = [...hidden, ...findRedundantSegments(segments).map(pathOf)].filter((path) => disk.exists(path));
  return { lacksHistory: missingRows > 0, strayHistory };
}

/** Finds the files that another one contains, because a backup divides the same rows differently. */
function findRedundantSegments(segments: readonly Summary[]): Summary[] {
  const coveredSeqs = new Map<string, number>();
  const redundant: Summary[] = [];
  for (const segment of segments) {
    if (segment.lastSeq > (coveredSeqs.get(segment.series) ?? 0)) coveredSeqs.set(segment.series, segment.lastSeq);
    else redundant.push(segment);
  }
  return redundant;
}

/**
 * Finds what's left of another data directory that this one was copied over. A foreign file that has taken the place of
 * one of its own is a mistake instead, so it stays for the start to reject.
 */
function findForeignFiles(
  { directory, disk }: PlanContext,
  { uuid, firstIndex }: JournalInfo,
  { snapshots, own }: Readonly<Record<"snapshots" | "own", readonly SnapshotFile[]>>,
): string[] {
  const segments = findForeignSegments(directory, disk)?.map((name) => join(directory, name));
  if (segments === undefined || uuid === undefined) return [];

  const start = { index: firstIndex - 1, term: 0, uuid };
  if (segments.length > 0 && !assessRepair(directory, withoutFiles(disk, segments), start).keepsEveryEntry) return [];

  // An older generation is never read unless it fits, and the next checkpoint replaces it.
  const newest = snapshots.filter(({ path }) => backendKinds.some((kind) => path === snapshotPath(directory, kind)));
  const spare = newest.some((snapshot) => own.includes(snapshot)) ? newest.filter((each) => !own.includes(each)) : [];
  return [...spare.map(({ path }) => path), ...segments];
}

/** Lists the snapshots whose position is readable. A start deals with the others. */
async function listSnapshots(context: PlanContext): Promise<SnapshotFile[]> {
  const { directory, disk } = context;
  const snapshots: SnapshotFile[] = [];
  for (const kind of backendKinds) {
    for (const path of [snapshotPath(directory, kind), olderSnapshotPath(directory, kind)]) {
      if (!disk.exists(path)) continue;

      const backend = await openForReading(path, kind, context).catch(ignoreUnusable);
      const meta =
        backend &&
        (await Promise.try(readMeta, backend)
          .catch(ignoreUnusable)
          .finally(() => backend.close()));
      if (meta !== undefined) snapshots.push({ path, meta });
    }
  }
  return snapshots;
}

function ignoreUnusable(error: unknown): undefined {
  if (isKronError(error, "KRON_SNAPSHOT_CORRUPT") || isKronError(error, "KRON_SNAPSHOT_FOREIGN")) return undefined;
  throw error;
}
