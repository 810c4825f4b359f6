/** Helpers for testing a cluster node's journal on a simulated disk, with a model of its expected contents. */

import { equal, is } from "uvu/assert";
import type { Entry } from "../../src/core/model/record.ts";
import type { Base } from "../../src/journal/format/base.ts";
import { packCopy } from "../../src/journal/format/codec.ts";
import type { JournalNotice } from "../../src/journal/format/errors.ts";
import type { FileReplicaJournal, ReplicaOptions } from "../../src/journal/replica/replica.ts";
import type { Disk, ReplicaEntry, ReplicaState } from "../../src/ports.ts";
import { openReplica } from "../support/open-journal.ts";
import { directory, entryOf, smallLimits, TestClock, testRandom, turns } from "./harness.ts";

/** The identity of the node under test. */
export const founder = { id: 1, incarnation: new Uint8Array(16).fill(7) };

/** Builds an entry padded with `bytes` bytes. */
export function replicaEntry(index: number, term: number, bytes = 0): ReplicaEntry {
  return { index, term, type: "EntryNormal", data: packCopy(entryOf(index * 1_000 + term, bytes)) };
}

/** An open journal and everything it has reported. */
export interface OpenedNode {
  readonly journal: FileReplicaJournal;
  readonly clock: TestClock;
  readonly notices: JournalNotice[];
  readonly failures: string[];
  /** The entries replayed during recovery. */
  readonly replayed: [index: number, term: number, entry: Entry][];
}

/** Opens the directory as a cluster node, converting it first if necessary. */
export async function openNode(disk: Disk, options: Partial<ReplicaOptions> = {}, base?: Base): Promise<OpenedNode> {
  const clock = new TestClock();
  const notices: JournalNotice[] = [];
  const failures: string[] = [];
  const replayed: OpenedNode["replayed"] = [];
  const journal = await openReplica(
    {
      directory,
      disk,
      clock,
      bootstrapNode: founder,
      random: testRandom(),
      profile: "standard",
      limits: smallLimits,
      report: (notice) => notices.push(notice),
      onFailed: ({ code }) => failures.push(code),
      acquireLock: () => ({ release: () => undefined }),
      ...options,
    },
    (...entry) => replayed.push(entry),
    base,
  );
  return { journal, clock, notices, failures, replayed };
}

/** Writes and waits for the sync. */
export async function write(node: OpenedNode, state: ReplicaState, ...entries: readonly ReplicaEntry[]): Promise<void> {
  let isDone = false;
  node.journal.write(state, entries, () => {
    isDone = true;
  });
  for (let turn = 0; turn < 100 && !isDone; turn += 1) await turns(1);
  is(isDone, true, "the write was synced");
}

/** The hard state and entries that a node is expected to have. */
export class Model {
  state: ReplicaState = { term: 1, vote: 1, commit: 0 };
  entries: ReplicaEntry[] = [];

  /**
   * Returns the model after writing `state` and the first `count` entries. A negative `count` also skips truncating the
   * log.
   */
  after(state: ReplicaState, entries: readonly ReplicaEntry[], count = entries.length): Model {
    const next = new Model();
    const keep = count < 0 ? this.entries.length : (entries[0]?.index ?? this.entries.length + 1) - 1;
    next.entries = [...this.entries.slice(0, keep), ...entries.slice(0, Math.max(0, count))];
    next.state = { ...state, commit: Math.max(this.state.commit, Math.min(state.commit, next.entries.length)) };
    return next;
  }

  /** The entries as a string, for comparison. */
  get text(): string {
    return formatEntries(this.entries);
  }
}

/** Reads every entry in the journal and formats them like `Model.text`. */
export function describeLog({ journal }: OpenedNode): string {
  const { lastIndex } = journal;
  const entries = lastIndex === 0 ? [] : journal.read(1, lastIndex + 1, Number.POSITIVE_INFINITY);
  equal(
    entries.map(({ index }) => index),
    Array.from({ length: lastIndex }, (_, at) => at + 1),
  );
  for (const { index, term } of entries) is(journal.term(index), term);
  return formatEntries(entries);
}

function formatEntries(entries: readonly ReplicaEntry[]): string {
  return entries.map(({ term, data }) => `${term}.${data.length}`).join(" ");
}
