/**
 * Finds the state to start from: the snapshot, if it can be used; otherwise the older generation; otherwise the
 * journal, if it still holds everything. Unusable files are set aside and reported, never deleted. A choice that would
 * lose acknowledged state is refused.
 */

import type { State, StateLimits } from "../core/state/state.ts";
import { corruptError } from "../journal/base.ts";
import type { Clock, Disk, SnapshotStore } from "../ports.ts";
import type { CheckpointCursor } from "./checkpoint.ts";
import { chooseGeneration, type JournalBeside, type LoadedState, loadState } from "./choose-snapshot.ts";
import { damagedHistory, HistoryDamage } from "./damage.ts";
import { readMeta } from "./load.ts";
import { openKind, openStore, type StoreWish } from "./open-store.ts";
import type { ReportSnapshot } from "./problems.ts";
import { baseOf, readOlder } from "./read-snapshot.ts";
import { olderSnapshotPath, setAside, snapshotPath, storeKinds } from "./snapshot-files.ts";

/** How to open a snapshot. */
export interface SnapshotContext {
  readonly directory: string;
  readonly disk: Disk;
  readonly clock: Clock;
  readonly wish: StoreWish;
  readonly limits: StateLimits;
  readonly report: ReportSnapshot;
  /** Whether all history is checked first, so that damaged rows are restored from another source. */
  readonly isThorough?: boolean;
}

/** A snapshot to continue from. */
export interface OpenedSnapshot {
  readonly store: SnapshotStore;
  readonly state: State;
  /** The entry that the journal must continue from; undefined for its beginning. */
  readonly base: { readonly index: number; readonly term: number; readonly uuid: Uint8Array } | undefined;
  readonly cursor: CheckpointCursor;
  /** In a cluster: its members as of the snapshot. */
  readonly members: Uint8Array | undefined;
  readonly index: number;
  readonly recordCount: number;
  readonly damage: HistoryDamage;
}

/**
 * Opens the snapshot of a directory that the caller has locked. Rejects with `KRON_SNAPSHOT_CORRUPT` or
 * `KRON_JOURNAL_CORRUPT` if acknowledged state would be lost, `KRON_DATA_VERSION`, `KRON_SNAPSHOT_FOREIGN`, and `KRON_SNAPSHOT_FAILED`.
 */
export async function openSnapshot(context: SnapshotContext, journal: JournalBeside): Promise<OpenedSnapshot> {
  const { directory, disk, clock, limits } = context;
  const generations = {
    directory,
    disk,
    newest: async (isInPart: boolean) => {
      const opened = await open(context, journal, isInPart);
      return { opened, base: opened.base, close: () => opened.store.close() };
    },
    older: async (kind: SnapshotStore["kind"]) => {
      const older = await readOlder({ directory, disk, clock, limits }, kind, journal);
      await older?.file?.store.close();
      return older && { opened: kind, base: baseOf(older), close: () => undefined };
    },
  };
  const choice = await chooseGeneration(generations, journal);
  // The start would be refused, so no file is set aside.
  if (choice.damage !== undefined) throw corruptError(directory, choice.damage);
  if (choice.kind === "newest-in-part") context.report({ kind: "history-lost", cause: choice.cause });
  if (choice.kind === "journal") replace(context, choice.cause, choice.kind);
  else if (choice.kind === "older-snapshot") await putBack(context, choice.opened, choice.cause);
  else return choice.opened;
  return await open(context, journal, false);
}

/** Replaces the newest snapshot by the older generation. */
async function putBack(context: SnapshotContext, kind: SnapshotStore["kind"], cause: unknown): Promise<void> {
  const { directory, disk, clock } = context;
  const older = await openKind(olderSnapshotPath(directory, kind), kind, { disk, clock });
  try {
    replace(context, cause, "older-snapshot");
    await older.copyTo(snapshotPath(directory, kind));
  } finally {
    await older.close();
  }
}

async function open(context: SnapshotContext, journal: JournalBeside, isInPart: boolean): Promise<OpenedSnapshot> {
  const { directory, disk, clock, wish, limits, report, isThorough = false } = context;
  const damage = new HistoryDamage(report);
  // The choice reports this damage, once it knows whether another source has the rows.
  if (isInPart) damage.giveUp();
  const store = await openStore(directory, {
    disk,
    clock,
    wish,
    isInPart,
    skipDamaged: damage.skipDamaged,
    age: (one) => readMeta(one)?.appliedIndex ?? 0,
    onPlainFile: (reason) => report({ kind: "snapshot-in-plain-file", reason }),
  });
  try {
    const loaded = loadState(store, limits, journal, isInPart);
    if (loaded.isInPart) damage.giveUp();
    else if (isThorough) await damage.check(store, clock);
    if (isThorough && damage.isToMend) throw damagedHistory();
    return openedFrom(store, loaded, damage);
  } catch (error) {
    await store.close();
    throw error;
  }
}

function openedFrom(store: SnapshotStore, { state, meta }: LoadedState, damage: HistoryDamage): OpenedSnapshot {
  if (meta === undefined) {
    const cursor = { serial: 0, historyBytes: 0, sweepFrom: undefined };
    return { store, state, base: undefined, cursor, members: undefined, index: 0, recordCount: 0, damage };
  }
  const { appliedIndex: index, appliedTerm: term, uuid, serial, historyBytes, recordCount, members } = meta;
  const cursor = { serial, historyBytes, sweepFrom: undefined };
  return { store, state, base: { index, term, uuid }, cursor, members, index, recordCount, damage };
}

function replace(context: SnapshotContext, cause: unknown, rebuiltFrom: "older-snapshot" | "journal"): void {
  const { directory, disk, clock, report } = context;
  for (const kind of storeKinds) {
    const path = snapshotPath(directory, kind);
    if (!disk.exists(path)) continue;
    report({ kind: "snapshot-set-aside", path: setAside(disk, path, clock.nowMs()), cause, rebuiltFrom });
  }
}
