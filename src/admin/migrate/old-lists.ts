/** Converts what an old snapshot has besides items and history: its auxiliary state and its tombstones. */

import { entryBytes } from "../../core/state/items/tombstone-entries.ts";
import { type NamedTombstone, Tombstones, type TombstonesHeader } from "../../core/state/items/tombstones.ts";
import type { LoggedMark } from "../../core/state/sync-marks.ts";
import type { LoggedToken } from "../../core/state/tokens.ts";
import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import type { SnapshotBatch } from "../../ports.ts";
import { writeTombstones } from "../../snapshot/codec/auxiliary-codec.ts";
import { auxiliaryStateKey, keyRangeOf, numberOfKey, tombstoneHeaderKey } from "../../snapshot/codec/keys.ts";
import { incompleteSnapshotError } from "../../snapshot/errors.ts";
import type { TimeSlice } from "../../system/time-slice.ts";
import { convertFinished } from "./old-lifecycle.ts";
import { isEarly, type OldSnapshot } from "./old-snapshot.ts";

type List = readonly unknown[];

const workerQueuesField = 7;
const statusByte = 14;

/** What the early layouts kept in files of their own, outside the log. */
export interface SideFiles {
  readonly tokens?: readonly LoggedToken[] | undefined;
  readonly marks?: readonly LoggedMark[] | undefined;
}

/** Format 2's streaks are left out, since health now goes by tallies, which start over. */
export function convertAuxiliaryState(snapshot: OldSnapshot, files: SideFiles): Uint8Array {
  const lists = readList(snapshot, auxiliaryStateKey) as readonly (List | undefined)[];
  const [workers = [], requests = [], spans = [], starts = [], pauses = [], alerts, restarts = [0]] = lists;
  const [untrustedClock, admin, queues, sessions] = lists.slice(7);
  const [tokens, marks = files.marks ?? [], lostNodes = [], ...laterAdminLists] = admin ?? [];

  const converted = [
    (workers as readonly List[]).map(convertWorker),
    requests,
    spans,
    starts,
    pauses,
    alerts && convertAlerts(alerts),
    restarts,
    untrustedClock,
    [tokens ?? files.tokens, marks, lostNodes, ...laterAdminLists],
    queues,
    sessions,
  ];
  return packCopy(converted, false, Number.POSITIVE_INFINITY);
}

/** Before there were queues, a worker declared `[task, concurrency, rateCount, rateWithinMs]`. */
function convertWorker(worker: List): List {
  const limits = worker[workerQueuesField] as readonly List[] | null | undefined;
  if (!limits?.some(([, tasks]) => !Array.isArray(tasks))) return worker;

  const queues = limits.map(([task, concurrency, ...rate]) => [task, [task], concurrency, 0, 0, ...rate]);
  return worker.with(workerQueuesField, queues);
}

/** The first version of alerts tracked what it had reported by other keys, so that starts over. The rules stay. */
function convertAlerts(alerts: List): List {
  const [rules, , , longestMs, slowRuns, failingChannels] = alerts;
  return failingChannels === undefined ? [rules, [], [], longestMs, slowRuns, []] : alerts;
}

/** Writes the snapshot's tombstones, and adds `timerJobs`, which no older format has. */
export async function convertTombstones(
  snapshot: OldSnapshot,
  timerJobs: readonly NamedTombstone[],
  batch: SnapshotBatch,
  slice: TimeSlice,
): Promise<void> {
  const { backend, layout, meta } = snapshot;
  const stored = readList(snapshot, tombstoneHeaderKey);
  const head = Array.from({ length: 8 }, (_, at) => stored[at] ?? 0) as unknown as TombstonesHeader;

  const tombstones = new Tombstones();
  const groups: number[] = [];
  const addGroup = tombstones.restore(head);
  backend.visit(keyRangeOf("tombstoneGroup"), (key, value) => {
    groups.push(numberOfKey(key));
    addGroup(numberOfKey(key), convertGroup(value, isEarly(layout)));
    return true;
  });
  if (tombstones.size !== head[4]) throw incompleteSnapshotError("a tombstone");

  // Before format 2, nothing recorded which due times forgotten jobs had used in their idempotency keys.
  if (layout !== "2") tombstones.usedThroughMs = meta.atMs;
  tombstones.add(timerJobs, meta.runtimeId);

  const changes = tombstones.takeChanges();
  const allGroups = [...new Set([...groups, ...changes.groups])];
  await writeTombstones(batch, { ...changes, head: tombstones.head, groups: allGroups }, slice);
}

/** The top bit of the status marked a declared job, which is now marked when it's next declared. */
function convertGroup(stored: Uint8Array, hasEarlyStatuses: boolean): Uint8Array {
  const bytes = Uint8Array.from(stored);
  for (let at = statusByte; at < bytes.length; at += entryBytes) {
    const old = { status: ((bytes[at] as number) >> 4) & 7, lastOutcome: (bytes[at] as number) & 15 };
    const { status, lastOutcome } = hasEarlyStatuses ? convertFinished(old.status, old.lastOutcome) : old;
    bytes[at] = (status << 4) | lastOutcome;
  }
  return bytes;
}

function readList({ backend }: OldSnapshot, key: Uint8Array): List {
  const bytes = backend.get(key);
  return bytes === undefined ? [] : (unpackValue(bytes, 0, bytes.length) as List);
}
