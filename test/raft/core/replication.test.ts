/**
 * Log replication and commit rules. Titles cite sections of the Raft paper and dissertation, or bug numbers from
 * known-bugs.ts.
 */

import * as assert from "uvu/assert";
import { isKronError } from "../../../src/primitives/errors.ts";
import type { Entry } from "../../../src/raft/core/entry.ts";
import type { RawNode } from "../../../src/raft/core/raw-node.ts";
import { suite } from "../../support/suite.ts";
import { flattenReady } from "../flatten-ready.ts";
import type { MemoryStorage } from "../memory-storage.ts";
import { bytes, Cluster, storageWith, texts } from "./cluster.ts";

const test = suite("raft replication");
const three = { voters: [1, 2, 3] };
const entry = (index: number, term: number): Entry => ({ index, term, type: "EntryNormal", data: bytes(`${term}`) });
const logTerms = (storage: MemoryStorage): number[] =>
  Array.from({ length: storage.lastIndex() }, (_, position) => storage.term(position + 1));

for (const voters of [[1], [1, 2], [1, 2, 3], [1, 2, 3, 4, 5]]) {
  test(`5.3: all ${voters.length} nodes apply committed entries in order`, () => {
    const cluster = new Cluster({ voters });
    cluster.elect(1);
    for (const text of ["a", "b", "c"]) cluster.get(1).node.propose(bytes(text));
    cluster.run();
    for (const { applied } of cluster.members.values()) assert.equal(texts(applied), ["a", "b", "c"]);
  });
}

test("bug 1: figure 8: commits an earlier term's entry only along with one from the current term", () => {
  const voters = [1, 2, 3, 4, 5];
  const cluster = new Cluster({}, { maxSizePerMsg: 0 });
  for (const [position, terms] of [[1, 2], [1, 2], [1], [1], [1, 3]].entries()) {
    cluster.start(position + 1, storageWith(voters, terms, 3));
  }
  cluster.cut(5);
  const commits: number[] = [];
  const { node } = cluster.get(1);
  node.campaign();
  cluster.settle();
  for (let round = 0; round < 20; round++) {
    const messages = cluster.queue.splice(0);
    for (const message of messages) if (!cluster.isLost(message)) cluster.get(message.to).node.step(message);
    cluster.settle();
    commits.push(node.status().commit);
  }
  assert.equal([...new Set(commits)], [0, 3]);
});

test("bug 18: a single node commits only after persisting the entry", () => {
  const cluster = new Cluster({ voters: [1] });
  cluster.elect(1);
  const { node } = cluster.get(1);
  node.propose(bytes("a"));
  const first = flattenReady(node.ready());
  assert.equal([texts(first.entries), first.committedEntries.length, node.status().commit], [["a"], 0, 1]);
  cluster.get(1).storage.append(first.entries);
  for (const message of first.selfMessages) node.step(message);
  assert.equal(texts(flattenReady(node.ready()).committedEntries), ["a"]);
});

test("bug 19: a follower acknowledges entries in the same Ready that persists them", () => {
  const { node } = new Cluster(three).get(1);
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, entries: [entry(1, 1)], commit: 1 });
  const ready = flattenReady(node.ready());
  assert.equal([ready.entries.length, ready.committedEntries.length], [1, 0]);
  assert.equal(
    ready.messages.map(({ type, index }) => [type, index]),
    [["MsgAppResp", 1]],
  );
  assert.is(ready.hardState?.commit, 0, "bug 20: the commit index doesn't run ahead of the disk");
});

test("bug 19: a follower throws if its disk has lost acknowledged entries", () => {
  const { node } = new Cluster(three).get(1);
  const heartbeat = { type: "MsgHeartbeat", from: 2, to: 1, term: 1, commit: 5 } as const;
  assert.throws(
    () => node.step(heartbeat),
    (error: Error) => /Entry 5 is committed, but this node's log ends at entry 0/.test(error.message),
  );
});

test("bug 20: refuses to start if committed entries are missing", () => {
  const storage = storageWith([1], [1, 1]);
  storage.setHardState({ term: 1, vote: 0, commit: 3 });
  assert.throws(() => new Cluster({}).start(1, storage), /Entry 3 is committed, but this node's log ends at entry 2/);
});

test("resumes after the applied index on restart, and throws if later entries were compacted", () => {
  const cluster = new Cluster({ voters: [1] });
  cluster.elect(1);
  cluster.get(1).node.propose(["a", "b", "c"].map(bytes));
  cluster.run();
  const { storage, members } = cluster.get(1);
  const appliedAfterRestart = (applied: number): string[] => {
    cluster.start(1, storage, { applied });
    cluster.run();
    return texts(cluster.get(1).applied);
  };
  assert.equal([appliedAfterRestart(0), appliedAfterRestart(3)], [["a", "b", "c"], ["c"]]);
  storage.createSnapshot(3, members);
  storage.compact(3);
  assert.equal([appliedAfterRestart(0), appliedAfterRestart(3)], [["c"], ["c"]]);
  assert.throws(() => appliedAfterRestart(2), /compacted before they were applied/);
});

test("persists a term recovered from the log before responding in it", () => {
  // A crash preserved an entry from term 4 but lost the hard state written with it.
  const start = (): RawNode => new Cluster({}).start(1, storageWith([1, 2, 3], [1, 4], 1)).node;
  const node = start();
  assert.is(node.status().term, 4);
  node.step({ type: "MsgVote", from: 2, to: 1, term: 4, index: 2, logTerm: 4 });
  const { hardState, messages } = node.ready();
  assert.equal([hardState?.term, hardState?.vote], [4, 2]);
  assert.equal(
    messages.map(({ type }) => type),
    ["MsgStorageAppend"],
  );
  const restarted = start();
  assert.equal([restarted.hasReady(), restarted.ready().hardState], [true, { term: 4, vote: 0, commit: 0 }]);
});

test("bug 29: a stale append doesn't truncate later entries", () => {
  const cluster = new Cluster({});
  const { node, storage } = cluster.start(1, storageWith([1, 2, 3], [1, 1, 1, 1]));
  node.step({ type: "MsgApp", from: 2, to: 1, term: 1, index: 1, logTerm: 1, entries: [entry(2, 1)] });
  cluster.settle();
  assert.equal(logTerms(storage), [1, 1, 1, 1]);
  assert.is(cluster.queue[0]?.index, 2, "acknowledges only the entries in the message");
  node.step({ type: "MsgApp", from: 2, to: 1, term: 2, index: 1, logTerm: 1, entries: [entry(2, 1), entry(3, 2)] });
  cluster.settle();
  assert.equal(logTerms(storage), [1, 1, 2], "5.3: a conflict removes that entry and all later ones");
});

test("bug 30: a follower commits only entries known to match the leader's", () => {
  const cluster = new Cluster({});
  const { node } = cluster.start(1, storageWith([1, 2, 3], [1, 1, 1]));
  node.step({ type: "MsgApp", from: 2, to: 1, term: 2, index: 1, logTerm: 1, commit: 3 });
  assert.is(node.status().commit, 1);
});

test("bug 31: treats compacted entries as matching", () => {
  const cluster = new Cluster({});
  const { node, storage } = cluster.start(1, storageWith([1, 2, 3], [1, 1, 2, 2]));
  node.step({ type: "MsgApp", from: 2, to: 1, term: 2, index: 4, logTerm: 2, commit: 3 });
  cluster.settle();
  storage.createSnapshot(3, cluster.get(1).members);
  storage.compact(3);
  cluster.queue = [];
  node.step({ type: "MsgApp", from: 2, to: 1, term: 2, index: 1, logTerm: 1, entries: [entry(2, 1), entry(3, 2)] });
  cluster.settle();
  assert.equal(
    cluster.queue.map(({ index, reject }) => [index, reject]),
    [[3, false]],
  );
  assert.is(storage.lastIndex(), 4);
});

test("bug 32: one rejection skips whole terms in both logs", () => {
  const cluster = new Cluster({});
  const repeat = (term: number, count: number): number[] => Array.from({ length: count }, () => term);
  cluster.start(1, storageWith([1, 2], [1, 1, ...repeat(4, 50)], 5));
  cluster.start(2, storageWith([1, 2], [1, 1, ...repeat(2, 40), ...repeat(3, 5)], 5));
  cluster.elect(1);
  assert.equal(logTerms(cluster.get(2).storage), [1, 1, ...repeat(4, 50), 6]);
  let rejections = 0;
  const second = new Cluster({});
  second.start(1, storageWith([1, 2], [1, 1, ...repeat(4, 50)], 5));
  second.start(2, storageWith([1, 2], [1, 1, ...repeat(2, 40), ...repeat(3, 5)], 5));
  second.isLost = ({ type, reject }) => {
    if (type === "MsgAppResp" && reject) rejections += 1;
    return false;
  };
  second.elect(1);
  assert.is(rejections, 1);
});

test("bug 32: logs that diverge over 60 terms converge", () => {
  const cluster = new Cluster({});
  const odd = Array.from({ length: 60 }, (_, position) => 2 * position + 1);
  cluster.start(1, storageWith([1, 2], [...odd, 121], 200));
  cluster.start(2, storageWith([1, 2], [1, ...odd.map((term) => term + 1)], 200));
  cluster.elect(1);
  assert.equal(logTerms(cluster.get(2).storage), [...odd, 121, 201]);
});

test("bug 33: ignores a stale rejection", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  const { node } = cluster.get(1);
  node.propose([bytes("a"), bytes("b")]);
  cluster.run();
  const before = node.status().progress.get(2);
  node.step({ type: "MsgAppResp", from: 2, to: 1, term: 1, index: 2, reject: true, rejectHint: 0 });
  assert.equal(node.status().progress.get(2), before);
});

test("bug 34: a heartbeat doesn't commit past the follower's match index", () => {
  const cluster = new Cluster(three);
  cluster.cut(3);
  cluster.elect(1);
  cluster.get(1).node.propose(bytes("a"));
  cluster.run();
  cluster.get(1).node.tick();
  cluster.settle();
  assert.equal(
    cluster.take("MsgHeartbeat").map(({ to, commit }) => [to, commit]),
    [
      [2, 2],
      [3, 0],
    ],
  );
});

test("bug 36: drops proposals during a leadership transfer, which times out if the target is unresponsive", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  cluster.cut(3);
  const { node } = cluster.get(1);
  node.transferLeader(3);
  cluster.run();
  assert.throws(
    () => node.propose(bytes("a")),
    (error: { code?: string }) => error.code === "KRON_PROPOSAL_DROPPED",
  );
  cluster.tick(10);
  node.propose(bytes("b"));
  cluster.run();
  assert.equal(texts(cluster.get(2).applied), ["b"]);
});

test("3.10: catches up a lagging transfer target before it becomes leader", () => {
  const cluster = new Cluster(three);
  cluster.cut(3);
  cluster.elect(1);
  cluster.get(1).node.propose(bytes("a"));
  cluster.run();
  cluster.isLost = () => false;
  cluster.get(2).node.transferLeader(3);
  cluster.tick(2);
  assert.is(cluster.get(3).node.status().state, "leader");
  assert.equal(texts(cluster.get(3).applied), ["a"]);
});

test("a follower rejects proposals", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  assert.throws(
    () => cluster.get(2).node.propose(bytes("a")),
    (error: unknown) => isKronError(error, "KRON_PROPOSAL_DROPPED"),
  );
});

test("step() rejects local message types", () => {
  const { node } = new Cluster(three).get(1);
  assert.throws(() => node.step({ type: "MsgHup", from: 2, to: 1 }), /local-only message/);
});

test.run();
