/**
 * The snapshot that a journal continues from. It has all entries up to an index, so the journal need not keep them. The
 * journal only knows the index of a snapshot, not its content.
 */

import type { State } from "../../core/state/state.ts";
import { KronError } from "../../primitives/errors.ts";

/** A snapshot, as the journal sees it. */
export interface Base {
  /** The last entry in the snapshot; 0 for none. The journal had synced it before. */
  readonly index: number;
  /** The term of the entry at `index`; 0 when embedded. */
  readonly term: number;
  /** The journal that the snapshot belongs to, 16 bytes. */
  readonly uuid: Uint8Array;
}

/** Facts about a journal before any entry is read. */
export interface FoundJournal {
  /** The journal's id, 16 bytes; undefined if it cannot be read. */
  readonly uuid: Uint8Array | undefined;
  /** The first entry that the journal must have. A snapshot must reach the one before it. */
  readonly firstIndex: number;
  /** The last index that the sidecar reports as synced; 0 without a sidecar. The journal may hold more. */
  readonly durableIndex: number;
  readonly hasSegments: boolean;
  /** The state of the snapshot with later entries, if this process has read them ahead. Recovery continues after its last entry. */
  readonly state?: State | undefined;
}

/**
 * The base for reading without a snapshot: index 0, or undefined if the journal's id is unknown. With it, the reader
 * notices that a writer has dropped the beginning.
 */
export function emptyBase({ uuid }: FoundJournal): Base | undefined {
  return uuid === undefined ? undefined : { index: 0, term: 0, uuid };
}

/** The error for a snapshot of another journal. */
export function foreignError(directory: string, base: Base, uuid: Uint8Array): KronError {
  return new KronError(
    "KRON_SNAPSHOT_FOREIGN",
    `Expected a snapshot of the journal ${hex(uuid)} in ${directory}, got one of ${hex(base.uuid)}`,
    {
      hint: "Put back a snapshot and a journal that belong together, or restore a backup with `kron restore`",
      details: { journal: hex(uuid), snapshot: hex(base.uuid) },
    },
  );
}

/** The error for a journal that no longer holds its beginning, without the snapshot that does. */
export function baseMissingError(directory: string, firstIndex: number): KronError {
  return new KronError(
    "KRON_SNAPSHOT_CORRUPT",
    `Expected a snapshot that holds entries 1 to ${firstIndex - 1}, as the journal in ${directory} begins after them; it is missing or cannot be read`,
    {
      hint: "Put the snapshot back, or restore a backup with `kron restore`",
      details: { firstIndex: 1, lastIndex: firstIndex - 1 },
    },
  );
}

/** An id as hexadecimal digits. */
export function hex(uuid: Uint8Array): string {
  return Buffer.from(uuid).toString("hex");
}

/** Acknowledged entries that are missing or damaged. */
export interface Damage {
  readonly segment: string;
  readonly offset: number;
  readonly firstIndex: number;
  readonly lastIndex: number;
  readonly fault: string;
}

/** The first damaged place that a reading has skipped, as nothing there was needed. */
export type Skipped = Pick<Damage, "segment" | "offset" | "fault">;

/** The error for damage. Nothing was changed. */
export function corruptError(directory: string, damage: Damage): KronError {
  const { segment, offset, firstIndex, lastIndex, fault } = damage;
  return new KronError(
    "KRON_JOURNAL_CORRUPT",
    `Acknowledged entries ${firstIndex} to ${lastIndex} are damaged or missing in ${directory} at ${segment}:${offset} (${fault})`,
    {
      hint: "Restore a backup, or keep what comes before the damage with `kron journal repair --accept-loss`",
      details: { ...damage },
    },
  );
}
