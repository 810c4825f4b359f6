/** Tests membership changes in a running cluster. */

import * as assert from "uvu/assert";
import { isKronError } from "../../../src/primitives/errors.ts";
import { encodeConfChange } from "../../../src/raft/core/membership.ts";
import { suite } from "../../support/suite.ts";
import { MemoryStorage } from "../memory-storage.ts";
import { bytes, Cluster, texts } from "./cluster.ts";

const test = suite("raft membership changes");

test("an empty node can join a single-node cluster and replace the original node", () => {
  const cluster = new Cluster({});
  cluster.start(1, MemoryStorage.of({ voters: [1] }, 1));
  cluster.elect(1);
  cluster.get(1).node.propose(bytes("a"));
  cluster.run();
  cluster.start(2, new MemoryStorage());
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeAddLearnerNode", nodeId: 2 });
  cluster.tick(3);
  assert.equal(texts(cluster.get(2).applied), ["a"]);
  assert.equal(cluster.get(2).members.learners, [2]);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 2 });
  cluster.run();
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 });
  cluster.tick(40);
  const { state, config } = cluster.get(2).node.status();
  assert.is(state, "leader");
  assert.equal(config, { voters: [2], learners: [] });
});

test("bug 47: 4.1: allows no change until the leader commits an entry in its term", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  cluster.isLost = ({ type, from }) => from === 3 || type === "MsgApp";
  cluster.elect(1);
  const { node, storage } = cluster.get(1);
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  cluster.run();
  assert.equal(entryTypes(storage), ["EntryNormal", "EntryNormal"]);
  cluster.isLost = () => false;
  cluster.tick(2);
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  cluster.run();
  assert.equal(node.status().config.voters, [1, 2, 3, 4]);
});

test("bug 48: allows no second change until the first is applied", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  const { node, storage } = cluster.get(1);
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 5 });
  cluster.run();
  assert.equal(entryTypes(storage), ["EntryNormal", "EntryConfChange", "EntryNormal"]);
  assert.equal(cluster.get(2).node.status().config.voters, [1, 2, 3, 4]);
});

test("a new voter counts toward every later quorum, even after a crash", () => {
  const cluster = new Cluster({});
  cluster.start(1, MemoryStorage.of({ voters: [1] }, 1));
  cluster.start(2, new MemoryStorage());
  cluster.elect(1);
  cluster.cut(2);
  const { storage, node } = cluster.get(1);
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 2 });
  cluster.run();
  node.propose(bytes("a"));
  cluster.run();
  assert.equal([storage.lastIndex(), node.status().commit], [4, 3], "the next entry waits for node 2");
  // The crash loses the commit index but no entries, so node 1 could win under the old configuration.
  storage.setHardState({ ...storage.initialState().hardState, commit: 2 });
  const { node: restarted } = cluster.start(1, storage);
  cluster.tick(40, 1);
  assert.equal([restarted.status().state, restarted.status().commit], ["preCandidate", 2]);
  cluster.isLost = () => false;
  cluster.tick(60);
  const { commit, config } = cluster.get(2).node.status();
  assert.equal([commit, config.voters], [5, [1, 2]]);
});

test("a new leader commits only up to an unapplied change before going further", () => {
  const cluster = new Cluster({});
  const { storage } = cluster.start(1, MemoryStorage.of({ voters: [1] }, 1));
  const data = encodeConfChange({ type: "ConfChangeAddLearnerNode", nodeId: 2 });
  storage.append([{ index: 2, term: 1, type: "EntryConfChange", data }]);
  const { node } = cluster.start(1, storage);
  node.campaign();
  const commits: number[] = [];
  while (node.hasReady()) {
    cluster.handle(1);
    commits.push(node.status().commit);
  }
  assert.equal([...new Set(commits)], [1, 2, 3]);
});

test("a dropped change doesn't block later ones", () => {
  const cluster = new Cluster({ voters: [1, 2] }, { maxUncommittedEntriesSize: 1 });
  cluster.elect(1);
  const { node } = cluster.get(1);
  const change = { type: "ConfChangeAddNode", nodeId: 3 } as const;
  node.propose(bytes("a"));
  assert.throws(
    () => node.proposeConfChange(change),
    (error: unknown) => isKronError(error, "KRON_PROPOSAL_DROPPED"),
  );
  cluster.run();
  node.proposeConfChange(change);
  cluster.run();
  assert.equal(node.status().config.voters, [1, 2, 3]);
});

test("commits an invalid change as an empty entry", () => {
  const cluster = new Cluster({ voters: [1] });
  cluster.elect(1);
  const { node, storage } = cluster.get(1);
  node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 });
  cluster.run();
  assert.equal(entryTypes(storage), ["EntryNormal", "EntryNormal"]);
  assert.throws(() => node.applyConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 }), /last voter/);
});

test("4.2.2: a leader steps down once its removal commits", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 });
  cluster.run();
  assert.is(cluster.get(1).node.status().state, "follower");
  assert.throws(
    () => cluster.get(1).node.propose(bytes("a")),
    (error: unknown) => isKronError(error, "KRON_PROPOSAL_DROPPED"),
  );
  assert.equal(cluster.get(2).node.status().config.voters, [2, 3]);
});

test("a member that missed a removal learns of it during an election", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  cluster.elect(1);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 2 });
  cluster.settle();
  // Node 3 has the change, but the leader dies before telling it that the change is committed.
  cluster.isLost = ({ to, type, commit }) => type === "MsgApp" && to === 3 && commit > 1;
  cluster.run();
  assert.equal(
    [1, 3].map((id) => cluster.get(id).node.status().config.voters.length),
    [2, 3],
  );
  cluster.cut(2);
  cluster.start(1, cluster.get(1).storage);
  cluster.tick(30);
  assert.equal(
    [1, 3].map((id) => cluster.get(id).node.status().config.voters),
    [
      [1, 3],
      [1, 3],
    ],
  );
});

test("a removed leader informs a new voter that doesn't know about its promotion", () => {
  const cluster = new Cluster({});
  cluster.start(1, MemoryStorage.of({ voters: [1] }, 1));
  cluster.start(2, new MemoryStorage());
  cluster.elect(1);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 2 });
  cluster.run();
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 });
  cluster.run();
  // A crash loses node 2's commit index, which doesn't have to be synced.
  const { storage } = cluster.get(2);
  storage.setHardState({ ...storage.initialState().hardState, commit: 1 });
  cluster.start(2, storage);
  assert.equal(
    [1, 2].map((id) => cluster.get(id).node.status().config.voters),
    [[2], [1]],
  );
  cluster.tick(50);
  assert.is(cluster.get(2).node.status().state, "leader");
});

test("a learner reminds the last voter that the other voters were removed", () => {
  const cluster = new Cluster({ voters: [1, 2], learners: [3] });
  cluster.elect(1);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 1 });
  cluster.run();
  cluster.tick(1);
  cluster.cut(1);
  const { storage } = cluster.get(2);
  storage.setHardState({ ...storage.initialState().hardState, commit: 1 });
  cluster.start(2, storage);
  assert.equal(
    [2, 3].map((id) => cluster.get(id).node.status().config.voters),
    [[1, 2], [2]],
  );
  cluster.tick(60);
  assert.is(cluster.get(2).node.status().state, "leader");
});

test("a learner with a pending promotion can replace a dead leader if it has the longest log", () => {
  const cluster = new Cluster({ voters: [1, 2, 3], learners: [4] });
  cluster.elect(1);
  cluster.tick(3);
  const { node } = cluster.get(1);
  // Every node has the change, but none knows it's committed. Only node 4 has the entry after it.
  cluster.isLost = ({ type }) => type === "MsgAppResp";
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  cluster.run();
  cluster.isLost = ({ type, to }) => type === "MsgAppResp" || (type === "MsgApp" && to !== 4);
  node.propose(bytes("a"));
  cluster.run();
  cluster.cut(1);
  cluster.tick(60);
  assert.is(cluster.get(4).node.status().state, "leader");
  assert.equal(cluster.get(2).node.status().config.voters, [1, 2, 3, 4]);
  assert.equal(texts(cluster.get(3).applied), ["a"]);
});

test("a node that's added as the leader dies counts itself toward the quorum once it's a member", () => {
  const cluster = new Cluster({ voters: [1, 2, 3] });
  cluster.start(4, new MemoryStorage());
  cluster.elect(1);
  cluster.isLost = ({ type }) => type === "MsgAppResp";
  const { node } = cluster.get(1);
  node.proposeConfChange({ type: "ConfChangeAddNode", nodeId: 4 });
  cluster.run();
  const [log, hardState] = [cluster.get(2).storage, cluster.get(2).storage.initialState().hardState];
  const copy = MemoryStorage.of({ voters: [1, 2, 3] });
  copy.append([
    ...log.entries(1, log.lastIndex() + 1, Number.POSITIVE_INFINITY),
    { term: hardState.term, index: log.lastIndex() + 1, type: "EntryNormal", data: bytes("a") },
  ]);
  copy.setHardState({ ...hardState, vote: 0 });
  cluster.start(4, copy);
  cluster.cut(1);
  cluster.tick(60);
  const { state, commit, lastIndex } = cluster.get(4).node.status();
  assert.equal([state, commit], ["leader", lastIndex]);
});

test("a candidate that learns of its own removal doesn't become leader", () => {
  const cluster = new Cluster({ voters: [1, 2, 3, 4, 5, 6] });
  cluster.elect(1);
  cluster.tick(1);
  const { node } = cluster.get(1);
  const { commit: before } = node.status();
  // Every node has the removal, but only node 5 learns that it's committed.
  cluster.isLost = ({ type, to, commit }) => type === "MsgApp" && to !== 5 && commit > before;
  node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 6 });
  cluster.run();
  // Node 5 also gets an extra entry, so it won't vote for the others.
  cluster.isLost = ({ type, to }) => type === "MsgApp" && to !== 5;
  node.propose(bytes("a"));
  cluster.run();
  cluster.cut(1);
  for (const id of [2, 3, 4, 5, 6]) cluster.get(id).node.forgetLeader();
  cluster.get(6).node.campaign();
  cluster.settle();
  // Deliver node 5's rejection before the other votes.
  const late = cluster.queue.filter(({ to }) => to !== 5);
  cluster.queue = cluster.queue.filter(({ to }) => to === 5);
  cluster.run();
  cluster.queue = late;
  cluster.run();
  assert.equal(cluster.get(6).node.status().config.voters, [1, 2, 3, 4, 5]);
  assert.is(cluster.get(6).node.status().state, "follower");
  cluster.tick(60);
  assert.ok([2, 3, 4, 5].some((id) => cluster.get(id).node.status().state === "leader"));
});

test.run();

function entryTypes(storage: MemoryStorage): string[] {
  return storage.entries(1, storage.lastIndex() + 1, Number.POSITIVE_INFINITY).map(({ type }) => type);
}
