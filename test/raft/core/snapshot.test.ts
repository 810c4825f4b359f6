/** Snapshot rules. Titles cite sections of the Raft paper, or bug numbers from known-bugs.ts. */

import * as assert from "uvu/assert";
import type { Entry, Snapshot } from "../../../src/raft/core/entry.ts";
import { encodeConfChange, NO_MEMBERS } from "../../../src/raft/core/membership.ts";
import { NO_BYTES } from "../../../src/raft/core/message.ts";
import { suite } from "../../support/suite.ts";
import { flattenReady } from "../flatten-ready.ts";
import { bytes, Cluster, storageWith, texts } from "./cluster.ts";

const test = suite("raft snapshots");
const voters = [1, 2, 3];
const entry = (index: number, term: number): Entry => ({ index, term, type: "EntryNormal", data: bytes(`${index}`) });
const createSnapshotAt = (index: number, term: number, members = voters): Snapshot => ({
  data: NO_BYTES,
  metadata: { index, term, confState: { ...NO_MEMBERS, voters: members } },
});

/** Returns a cluster where node 3 is so far behind that it needs a snapshot. */
function clusterWithLaggingNode(): Cluster {
  const cluster = new Cluster({ voters });
  cluster.elect(1);
  cluster.cut(3);
  for (const text of ["a", "b", "c"]) cluster.get(1).node.propose(bytes(text));
  cluster.run();
  const { storage, members } = cluster.get(1);
  storage.createSnapshot(4, members);
  storage.compact(4);
  return cluster;
}

test("7: a follower that needs compacted entries gets a snapshot, then the later entries", () => {
  const cluster = clusterWithLaggingNode();
  cluster.isLost = () => false;
  cluster.get(1).node.propose(bytes("d"));
  cluster.tick(2);
  assert.equal(texts(cluster.get(3).applied), ["d"]);
  assert.is(cluster.get(3).storage.snapshot().metadata.index, 4);
  assert.is(cluster.get(1).node.status().progress.get(3)?.state, "replicate");
});

test("a leader sends one snapshot at a time and retries after a failure", () => {
  const cluster = clusterWithLaggingNode();
  const sent: string[] = [];
  cluster.isLost = ({ type, to }) => {
    if (to === 3 && type !== "MsgHeartbeat") sent.push(type);
    return type === "MsgSnap";
  };
  cluster.tick(5);
  assert.equal(sent.filter((type) => type === "MsgSnap").length, 1);
  assert.is(cluster.get(1).node.status().progress.get(3)?.pendingSnapshot, 4);
  cluster.isLost = () => false;
  cluster.get(1).node.reportSnapshot(3, "SnapshotFailure");
  cluster.tick(3);
  assert.is(cluster.get(3).node.status().commit, 4);
});

test("sends no snapshot to an unresponsive node, and probes a node that's reported unreachable", () => {
  const cluster = clusterWithLaggingNode();
  cluster.tick(10);
  // This rewinds node 3 to the compacted entries.
  cluster.get(1).node.reportUnreachable(3);
  cluster.get(1).node.propose(bytes("d"));
  cluster.settle();
  assert.equal(cluster.take("MsgSnap"), []);
  cluster.get(1).node.reportUnreachable(2);
  assert.is(cluster.get(1).node.status().progress.get(2)?.state, "probe");
  cluster.run();
  assert.is(cluster.get(1).node.status().progress.get(2)?.state, "replicate");
});

test("bug 39: a snapshot doesn't overtake a membership change that's being applied", () => {
  const cluster = new Cluster({ voters });
  const { node, storage } = cluster.get(1);
  const data = encodeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  const change: Entry = { index: 1, term: 1, type: "EntryConfChange", data };
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, entries: [change], commit: 1 });
  cluster.handle(1);
  const ready = flattenReady(node.ready());
  assert.is(ready.committedEntries.length, 1);
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(9, 1, [2, 3]) });
  assert.equal(node.applyConfChange({ type: "ConfChangeAddNode", nodeId: 4 }).voters, [1, 2, 3, 4]);
  for (const message of ready.selfMessages) node.step(message);
  cluster.settle();
  assert.equal([node.status().config.voters, node.status().applied, storage.firstIndex()], [[2, 3], 9, 10]);
});

test("bug 40: a stale snapshot leaves the log unchanged", () => {
  const cluster = new Cluster({});
  const { node, storage } = cluster.start(1, storageWith(voters, [1, 1, 1, 1]));
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, index: 4, logTerm: 1, commit: 3 });
  cluster.settle();
  cluster.queue = [];
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(2, 1) });
  cluster.settle();
  assert.equal([storage.firstIndex(), storage.lastIndex(), cluster.queue[0]?.index], [1, 4, 3]);
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(4, 1) });
  cluster.settle();
  assert.equal([storage.firstIndex(), node.status().commit], [1, 4], "only the commit index advances");
  storage.createSnapshot(4, cluster.get(1).members);
  storage.compact(4);
  cluster.queue = [];
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(2, 1) });
  cluster.settle();
  assert.equal([node.status().commit, cluster.queue[0]?.index], [4, 4], "also after compaction");
});

test("bug 41: discards the log if its entry at the snapshot's index conflicts", () => {
  const cluster = new Cluster({});
  const { node, storage } = cluster.start(1, storageWith(voters, [1, 1, 1, 1], 1));
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 2, snapshot: createSnapshotAt(3, 2) });
  cluster.settle();
  assert.equal([storage.firstIndex(), storage.lastIndex(), storage.term(3)], [4, 3, 2]);
  node.step({ type: "MsgApp", from: 2, to: 1, term: 2, index: 3, logTerm: 2, entries: [entry(4, 2)], commit: 4 });
  cluster.settle();
  assert.equal(texts(cluster.get(1).applied), ["4"], "bug 43: the entry after the snapshot is the first to be applied");
});

test("bug 44: ignores entries while a snapshot is pending, and keeps the later of two snapshots", () => {
  const cluster = new Cluster({ voters });
  const { node, storage } = cluster.get(1);
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(5, 1) });
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, index: 5, logTerm: 1, entries: [entry(6, 1)], commit: 6 });
  const ready = flattenReady(node.ready());
  assert.equal([ready.snapshot?.metadata.index, ready.entries.length, ready.committedEntries.length], [5, 0, 0]);
  assert.equal(
    ready.messages.map(({ index }) => index),
    [5],
    "the entries were neither accepted nor acknowledged",
  );
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: createSnapshotAt(8, 1) });
  storage.applySnapshot(createSnapshotAt(5, 1));
  for (const message of ready.selfMessages) node.step(message);
  node.campaign();
  assert.is(node.status().state, "follower", "doesn't campaign while the second snapshot is pending");
  cluster.settle();
  assert.equal([storage.lastIndex(), node.status().applied, node.status().commit], [8, 8, 8]);
});

test("the hard state doesn't commit a snapshot that a crash could still lose", () => {
  const { node } = new Cluster({ voters }).get(1);
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 3, snapshot: createSnapshotAt(5, 1) });
  assert.equal(node.ready().hardState, { term: 3, vote: 0, commit: 0 });
});

test.run();
