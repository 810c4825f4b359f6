/** The journal of a cluster's node on a simulated disk, and a model of what it has to hold. */

import { equal, is } from "uvu/assert";
import type { Entry } from "../../src/core/model/record.ts";
import type { Base } from "../../src/journal/format/base.ts";
import { packCopy } from "../../src/journal/format/codec.ts";
import type { JournalNotice } from "../../src/journal/format/errors.ts";
import { type OpenedReplica, openReplica, type ReplicaOptions } from "../../src/journal/replica/replica.ts";
import type { Disk, ReplicaEntry, ReplicaState } from "../../src/ports.ts";
import { directory, entryOf, smallLimits, TestClock, testRandom, turns } from "./harness.ts";

/** Who the node of these tests is. */
export const founder = { id: 1, incarnation: new Uint8Array(16).fill(7) };

/** An entry of a term, with `bytes` of ballast. */
export function replicaEntry(index: number, term: number, bytes = 0): ReplicaEntry {
  return { index, term, type: "EntryNormal", data: packCopy(entryOf(index * 1_000 + term, bytes)) };
}

/** An open journal, and its reports. */
export interface OpenedNode {
  readonly journal: OpenedReplica;
  readonly clock: TestClock;
  readonly notices: JournalNotice[];
  readonly failures: string[];
  /** What was replayed, by index. */
  readonly replayed: [index: number, term: number, entry: Entry][];
}

/** Opens the directory as a node's; it becomes one if it is none. */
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
      founder,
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

/** What a node has promised and written. */
export class Model {
  state: ReplicaState = { term: 1, vote: 1, commit: 0 };
  entries: ReplicaEntry[] = [];

  /** The model behind a write of `state` and the first `count` of `entries`. */
  after(state: ReplicaState, entries: readonly ReplicaEntry[], count = entries.length): Model {
    const next = new Model();
    const keep = count < 0 ? this.entries.length : (entries[0]?.index ?? this.entries.length + 1) - 1;
    next.entries = [...this.entries.slice(0, keep), ...entries.slice(0, Math.max(0, count))];
    next.state = { ...state, commit: Math.max(this.state.commit, Math.min(state.commit, next.entries.length)) };
    return next;
  }

  /** The entries, for comparing. */
  get text(): string {
    return textOfEntries(this.entries);
  }
}

/** What a journal holds, read entry by entry, in the shape of `Model.text`. */
export function textOf({ journal }: OpenedNode): string {
  const { lastIndex } = journal;
  const entries = lastIndex === 0 ? [] : journal.read(1, lastIndex + 1, Number.POSITIVE_INFINITY);
  equal(
    entries.map(({ index }) => index),
    Array.from({ length: lastIndex }, (_, at) => at + 1),
  );
  for (const { index, term } of entries) is(journal.term(index), term);
  return textOfEntries(entries);
}

function textOfEntries(entries: readonly ReplicaEntry[]): string {
  return entries.map(({ term, data }) => `${term}.${data.length}`).join(" ");
}
