/** What a ledger says about each name. Most replays never ask, so the index is built on first use. */

import { EntryKind, isOnPath, type LedgerEntry, withoutNumber } from "../../../core/model/runs/ledger.ts";
import { noteOf } from "../../../core/model/runs/ledger-notes.ts";
import { tryMarkOf } from "../../../core/model/runs/try-marks.ts";

export interface Uses {
  /** Its indexes in the path. */
  readonly positions: number[];
  /** Whether the job has made the call. A sleep's name can repeat, so that doesn't count. */
  isMade: boolean;
  /** For a step that has begun but has no outcome, how much of the path came before it. */
  triedAfter: number | undefined;
  /** The first call to `isPast` that has ever been false. */
  presentFrom: number;
}

export class NameUses {
  readonly #entries: readonly LedgerEntry[];
  #byName: Map<string, Uses> | undefined;

  constructor(entries: readonly LedgerEntry[]) {
    this.#entries = entries;
  }

  of(name: string): Uses {
    this.#byName ??= indexUses(this.#entries);
    return this.#byName.getOrInsertComputed(name, noUses);
  }
}

function noUses(): Uses {
  return { positions: [], isMade: false, triedAfter: undefined, presentFrom: Number.POSITIVE_INFINITY };
}

function indexUses(entries: readonly LedgerEntry[]): Map<string, Uses> {
  const byName = new Map<string, Uses>();
  let length = 0;
  for (const entry of entries) {
    const uses = byName.getOrInsertComputed(withoutNumber(entry.name), noUses);
    const note = noteOf(entry);
    if (note?.kind === "present") uses.presentFrom = note.fromCall;
    if (note?.kind === "release") uses.presentFrom = 1;

    // A restart went back to a step that the job had tried.
    const isTried = tryMarkOf(entry) !== undefined || entry.kind === EntryKind.REWIND;
    if (!isTried && !isOnPath(entry)) continue;

    uses.isMade ||= entry.kind !== EntryKind.SLEEP;
    if (isTried) uses.triedAfter = length;
    else uses.positions.push(length++);
  }
  return byName;
}
