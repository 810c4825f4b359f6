/** Chooses the generation of a snapshot to load, by `sourceTable`. A start and read-only commands choose by the same rules. */

import { refuseLater } from "../core/model/record-shape.ts";
import { State, type StateLimits } from "../core/state/state.ts";
import type { Base, Damage } from "../journal/format/base.ts";
import { readJournal } from "../journal/reader.ts";
import { decide, type FactsOf, sourceTable } from "../journal/recovery-table.ts";
import type { Disk, SnapshotStore } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { storeKinds } from "./backends/snapshot-files.ts";
import type { SnapshotMeta } from "./codec/meta.ts";
import { loadSnapshot, readMeta } from "./load.ts";

/** The journal in the same directory. */
export interface JournalBeside {
  /** Undefined if it is unknown. */
  readonly uuid: Uint8Array | undefined;
  /** The first entry that it holds. */
  readonly firstIndex: number;
  /** Whether there is any segment. Without one, entry 1 is missing too. */
  readonly hasSegments: boolean;
  /** As in `FoundJournal`: the snapshot need not be loaded again. */
  readonly state?: State | undefined;
}

/** A state and the meta value of its snapshot; without a snapshot the state is empty. */
export interface LoadedState {
  readonly state: State;
  readonly meta: SnapshotMeta | undefined;
}

/** A generation that was loaded. */
export interface Generation<Opened> {
  readonly opened: Opened;
  /** Undefined if there is no snapshot. */
  readonly base: Base | undefined;
  close(): Promise<void> | undefined;
}

/** Opens generations by the rules of `loadState`. */
export interface Generations<Newest, Older> {
  readonly directory: string;
  readonly disk: Disk;
  /** Opens the newest snapshot, if there is one. */
  newest(): Promise<Generation<Newest>>;
  /** Opens the older generation of a kind; undefined if there is none, or the journal does not continue from it. */
  older(kind: SnapshotStore["kind"]): Promise<Generation<Older> | undefined>;
}

/** The chosen generation. `cause` is the fault of the newest, and `damage` that of the journal after the chosen one, if they were found. */
export type Choice<Newest, Older> = { readonly cause: unknown; readonly damage?: Damage | undefined } & (
  | { readonly kind: "newest"; readonly opened: Newest }
  | { readonly kind: "older-snapshot"; readonly opened: Older }
  | { readonly kind: "journal" }
);

type SourceFacts = FactsOf<typeof sourceTable>;

/**
 * Chooses a generation, and changes nothing. If none can be used, rejects with the fault of the newest; also with `KRON_DATA_VERSION`. Other sources are examined only if
 * the decision depends on them.
 */
export async function chooseGeneration<Newest, Older>(
  generations: Generations<Newest, Older>,
  journal: JournalBeside,
): Promise<Choice<Newest, Older>> {
  const { fact, newest, cause } = await examineNewest(generations);
  let older: Generation<Older> | undefined;
  let damage: Damage | undefined;
  let facts: Partial<SourceFacts> = { newest: fact };
  let kept: Generation<unknown> | undefined;
  const isOpen = (): boolean => decide(sourceTable, facts) === undefined;
  const reach = (base: Base | undefined): "all" | "part" => {
    damage = damageAfter(generations, base);
    return damage === undefined ? "all" : "part";
  };
  try {
    if (isOpen() && fact !== "foreign") {
      older = await openOlder(generations);
      facts = { ...facts, older: older === undefined ? "none" : reach(older.base) };
    }
    const hasBeginning = journal.firstIndex === 1 && journal.hasSegments;
    if (isOpen()) facts = { ...facts, journal: hasBeginning ? reach(undefined) : "none" };
    const decision = decide(sourceTable, facts);
    if (decision === "older" && older !== undefined) {
      kept = older;
      return { kind: "older-snapshot", opened: older.opened, cause: cause ?? noNewest(), damage };
    }
    // Without a file, the newest is the empty state before entry 1.
    if (decision === "journal" && fact !== "missing") return { kind: "journal", cause, damage };
    if (newest === undefined) throw cause;
    kept = newest;
    return { kind: "newest", opened: newest.opened, cause };
  } finally {
    for (const one of [newest, older]) if (one !== kept) await one?.close();
  }
}

/** The state of the newest snapshot, and its fault. */
async function examineNewest<Newest>(
  generations: Generations<Newest, unknown>,
): Promise<{ readonly fact: SourceFacts["newest"]; readonly newest?: Generation<Newest>; readonly cause?: unknown }> {
  try {
    const newest = await generations.newest();
    return { fact: newest.base === undefined ? "missing" : "whole", newest };
  } catch (cause) {
    if (isKronError(cause, "KRON_SNAPSHOT_FOREIGN")) return { fact: "foreign", cause };
    if (!isUnusable(cause)) throw cause;
    return { fact: "damaged", cause };
  }
}

async function openOlder<Older>(generations: Generations<unknown, Older>): Promise<Generation<Older> | undefined> {
  for (const kind of storeKinds) {
    try {
      const opened = await generations.older(kind);
      if (opened !== undefined) return opened;
    } catch (error) {
      // The fault of the newest is reported.
      if (!isUnusable(error) && !isKronError(error, "KRON_SNAPSHOT_FOREIGN")) throw error;
    }
  }
  return undefined;
}

/** The damage in the entries after `base`, if there is any. Throws as `readJournal` does. */
function damageAfter(
  { directory, disk }: Pick<Generations<unknown, unknown>, "directory" | "disk">,
  base: Base | undefined,
): Damage | undefined {
  const { verdict } = readJournal(directory, disk, refuseLater, { base });
  if (verdict.kind !== "corrupt") return undefined;
  const { kind: _, ...damage } = verdict;
  return damage;
}

/** Whether another generation may help after this error. None does for a snapshot of a later version, as the journal is as new. */
export function isUnusable(error: unknown): boolean {
  return isKronError(error, "KRON_SNAPSHOT_CORRUPT");
}

/**
 * Loads the state in `store`. Throws `KRON_SNAPSHOT_FOREIGN` for a snapshot of another journal, and `KRON_DATA_VERSION`. Throws
 * `KRON_SNAPSHOT_CORRUPT` for damage, and if the store is empty but the journal no longer has its beginning.
 */
export function loadState(
  store: SnapshotStore | undefined,
  limits: StateLimits | undefined,
  journal: JournalBeside,
): LoadedState {
  const state = journal.state ?? new State(limits);
  const meta = store === undefined ? undefined : readMeta(store);
  if (store === undefined || meta === undefined) {
    if (journal.firstIndex > 1) throw missing(journal.firstIndex - 1);
    return { state, meta: undefined };
  }
  checkOwner(meta, journal);
  if (journal.state === undefined) loadSnapshot(store, meta, state);
  return { state, meta };
}

/**
 * Whether the journal continues from a snapshot. Otherwise the segments between an older generation and the journal
 * were dropped.
 */
export function connects(meta: SnapshotMeta | undefined, journal: JournalBeside): boolean {
  return (meta?.appliedIndex ?? 0) + 1 >= journal.firstIndex;
}

function noNewest(): KronError {
  return new KronError("KRON_SNAPSHOT_CORRUPT", "Expected the newest snapshot beside the older one; there is none");
}

/** Called first, because a damaged snapshot may have no id. */
function checkOwner(meta: SnapshotMeta, { uuid }: JournalBeside): void {
  if (uuid === undefined || Buffer.compare(uuid, meta.uuid) === 0) return;
  const [expected, got] = [uuid, meta.uuid].map((bytes) => Buffer.from(bytes).toString("hex"));
  throw new KronError("KRON_SNAPSHOT_FOREIGN", `Expected a snapshot of the journal ${expected}, got one of ${got}`, {
    hint: "Put back the files that belong together, or move the directory away and restore a backup with `kron restore`",
    details: { journal: expected, snapshot: got },
  });
}

function missing(lastIndex: number): KronError {
  const message = `Expected a snapshot that holds entries 1 to ${lastIndex}, as the journal begins after them; there is none`;
  return new KronError("KRON_SNAPSHOT_CORRUPT", message, {
    hint: "Put the snapshot back, or move the directory away and restore a backup with `kron restore`",
    details: { firstIndex: 1, lastIndex },
  });
}
