/** Election rules. Titles cite sections of the Raft paper and dissertation, or bug numbers from known-bugs.ts. */

import * as assert from "uvu/assert";
import { NO_MEMBERS } from "../../../src/raft/core/membership.ts";
import { NO_BYTES } from "../../../src/raft/core/message.ts";
import { suite } from "../../support/suite.ts";
import { Cluster, storageWith } from "./cluster.ts";

const test = suite("raft elections");
const three = { voters: [1, 2, 3] };

/** Ticks `ids` through an election timeout without delivering messages. */
function expireElectionTimeout(cluster: Cluster, ...ids: readonly number[]): void {
  for (const id of ids) for (let count = 0; count < 10; count++) cluster.get(id).node.tick();
}

test("5.1: a node steps down on a higher term and ignores a lower one", () => {
  for (const type of ["MsgApp", "MsgHeartbeat", "MsgAppResp", "MsgVoteResp"] as const) {
    const cluster = new Cluster(three);
    cluster.elect(2);
    cluster.get(2).node.transferLeader(1);
    cluster.run();
    const { node } = cluster.get(1);
    const { term } = node.status();
    node.step({ type, from: 2, to: 1, term: term - 1, index: 9, reject: type === "MsgVoteResp" });
    assert.equal([node.status().state, node.status().term], ["leader", term], `${type} from an earlier term`);
    node.step({ type, from: 2, to: 1, term: term + 1 });
    assert.equal([node.status().state, node.status().term], ["follower", term + 1], `${type} from a later term`);
    assert.is(node.status().lead, type === "MsgApp" || type === "MsgHeartbeat" ? 2 : 0);
  }
});

test("5.2: heartbeats keep followers from campaigning", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  const before = cluster.get(1).node.status().term;
  cluster.tick(500);
  assert.equal(
    [1, 2, 3].map((id) => cluster.get(id).node.status().term),
    [before, before, before],
  );
});

test("5.2: a split vote is resolved in a later term", () => {
  const cluster = new Cluster({ voters: [1, 2] }, { preVote: false });
  for (const id of [1, 2]) cluster.get(id).node.campaign();
  cluster.run();
  assert.equal(
    [1, 2].map((id) => cluster.get(id).node.status().state),
    ["follower", "follower"],
  );
  cluster.tick(12);
  assert.equal(
    [1, 2].map((id) => cluster.get(id).node.status().lead),
    [1, 1],
  );
});

test("5.2: a follower campaigns and wins after its election timeout", () => {
  const cluster = new Cluster(three);
  cluster.tick(10);
  assert.is(cluster.get(1).node.status().state, "follower");
  cluster.tick(1);
  assert.is(cluster.get(1).node.status().state, "leader");
  assert.equal(
    [2, 3].map((id) => cluster.get(id).node.status().lead),
    [1, 1],
  );
});

test("5.2: a node votes once per term, for the first candidate", () => {
  const cluster = new Cluster(three, { preVote: false });
  const requestVote = (from: number): void => cluster.get(3).node.step({ type: "MsgVote", from, to: 3, term: 5 });
  requestVote(1);
  requestVote(2);
  requestVote(1);
  cluster.settle();
  const responses = cluster.take("MsgVoteResp").map(({ to, reject }) => [to, reject]);
  assert.equal(responses, [
    [1, false],
    [2, true],
    [1, false],
  ]);
});

test("bug 6: 5.4.1: compares logs by last term, then by length", () => {
  const voterTerms = [1, 2, 2];
  const cases: [index: number, logTerm: number, isGranted: boolean][] = [
    [9, 1, false],
    [2, 2, false],
    [3, 2, true],
    [4, 2, true],
    [1, 3, true],
  ];
  for (const [index, logTerm, isGranted] of cases) {
    for (const type of ["MsgVote", "MsgPreVote"] as const) {
      const cluster = new Cluster({});
      cluster.start(1, storageWith([1, 2], voterTerms));
      cluster.get(1).node.step({ type, from: 2, to: 1, term: 8, index, logTerm });
      cluster.settle();
      assert.is(cluster.queue[0]?.reject, !isGranted, `${type} with last entry ${index}/${logTerm}`);
    }
  }
});

test("bug 2: persists a vote before sending it", () => {
  const request = { type: "MsgVote", from: 2, to: 1, term: 3 } as const;
  const { node } = new Cluster(three).get(1);
  node.step(request);
  const [append, ...more] = node.ready().messages;
  assert.equal([append?.type, append?.term, append?.vote, more.length], ["MsgStorageAppend", 3, 2, 0]);
  assert.equal(
    append?.responses.map(({ type, to }) => [type, to]),
    [["MsgVoteResp", 2]],
  );
});

test("bug 3: a candidate keeps its vote after hearing from its term's leader", () => {
  const cluster = new Cluster(three, { preVote: false });
  const { node, storage } = cluster.get(1);
  node.campaign();
  cluster.settle();
  node.step({ type: "MsgHeartbeat", from: 2, to: 1, term: 1 });
  cluster.settle();
  assert.equal([node.status().state, node.status().vote], ["follower", 1]);
  assert.is(storage.initialState().hardState.vote, 1);
  node.step({ type: "MsgVote", from: 3, to: 1, term: 1, index: 9, logTerm: 9 });
  cluster.settle();
  assert.is(cluster.take("MsgVoteResp")[0]?.reject, true);
});

test("bug 4: doesn't vote twice in a term after a restart", () => {
  const cluster = new Cluster(three);
  cluster.get(3).node.step({ type: "MsgVote", from: 1, to: 3, term: 5 });
  cluster.settle();
  cluster.start(3, cluster.get(3).storage).node.step({ type: "MsgVote", from: 2, to: 3, term: 5 });
  cluster.settle();
  assert.equal(
    cluster.take("MsgVoteResp").map(({ reject }) => reject),
    [false, true],
  );
});

test("bug 5: ignores vote responses from an earlier election", () => {
  const cluster = new Cluster({ voters: [1, 2, 3, 4, 5] }, { preVote: false });
  const { node } = cluster.get(1);
  node.campaign();
  cluster.settle();
  node.campaign();
  cluster.settle();
  for (const from of [2, 3, 4, 5]) node.step({ type: "MsgVoteResp", from, to: 1, term: 1 });
  assert.is(node.status().state, "candidate");
  for (const from of [2, 2, 2]) node.step({ type: "MsgVoteResp", from, to: 1, term: 2 });
  assert.is(node.status().state, "candidate", "duplicate votes count once");
  node.step({ type: "MsgVoteResp", from: 3, to: 1, term: 2 });
  assert.is(node.status().state, "leader");
});

test("bug 5: ignores responses to an earlier pre-vote", () => {
  const cluster = new Cluster(three);
  const { node } = cluster.get(1);
  node.step({ type: "MsgHeartbeat", from: 2, to: 1, term: 4 });
  expireElectionTimeout(cluster, 1);
  node.campaign();
  cluster.settle();
  node.step({ type: "MsgPreVoteResp", from: 3, to: 1, term: 4 });
  assert.is(node.status().state, "preCandidate");
  node.step({ type: "MsgPreVoteResp", from: 3, to: 1, term: 5 });
  assert.is(node.status().state, "candidate");
});

test("bug 7: a single node elects itself with or without preVote and checkQuorum", () => {
  for (const preVote of [true, false]) {
    for (const checkQuorum of [true, false]) {
      const cluster = new Cluster({ voters: [1] }, { preVote, checkQuorum });
      cluster.tick(11);
      assert.is(cluster.get(1).node.status().state, "leader");
    }
  }
});

test("bug 10: a pre-candidate with a stale log doesn't bump any term", () => {
  const cluster = new Cluster({});
  for (const id of [1, 2, 3]) cluster.start(id, storageWith([1, 2, 3], id === 3 ? [1] : [1, 1], 1));
  expireElectionTimeout(cluster, 1, 2);
  cluster.get(3).node.campaign();
  cluster.run();
  assert.equal(
    [1, 2, 3].map((id) => cluster.get(id).node.status().term),
    [1, 1, 1],
  );
});

test("bug 11: a pre-vote grant carries the requested term, and a rejection carries the voter's", () => {
  const cluster = new Cluster({});
  cluster.start(1, storageWith([1, 2, 3], [1, 1], 6));
  const { node } = cluster.get(1);
  node.step({ type: "MsgPreVote", from: 2, to: 1, term: 7, index: 2, logTerm: 1 });
  node.step({ type: "MsgPreVote", from: 3, to: 1, term: 7, index: 1, logTerm: 1 });
  node.step({ type: "MsgPreVote", from: 3, to: 1, term: 4, index: 5, logTerm: 4 });
  cluster.settle();
  const responses = cluster.queue.map(({ type, term, reject }) => [type, term, reject]);
  assert.equal(responses, [
    ["MsgPreVoteResp", 7, false],
    ["MsgPreVoteResp", 6, true],
    ["MsgPreVoteResp", 6, true],
  ]);
  assert.is(node.status().vote, 0);
});

test("bug 12: a follower rejects candidates until its leader has been unresponsive for an election timeout", () => {
  const cluster = new Cluster({ voters: [1, 2, 3], learners: [4] });
  cluster.elect(1);
  cluster.cut(1);
  cluster.get(2).node.campaign();
  cluster.run();
  assert.is(cluster.get(2).node.status().state, "preCandidate");
  cluster.tick(14, 2, 3, 4);
  assert.is(cluster.get(2).node.status().state, "leader");
  assert.is(cluster.get(4).node.status().lead, 2);
});

test("bug 12: a follower that can't campaign still forgets an unresponsive leader", () => {
  const cluster = new Cluster({ voters: [1], learners: [2] });
  cluster.elect(1);
  cluster.tick(13, 2);
  assert.is(cluster.get(2).node.status().lead, 0);
});

test("bug 12: a stale leader is told about the newer term", () => {
  for (const type of ["MsgApp", "MsgHeartbeat"] as const) {
    const cluster = new Cluster({});
    cluster.start(1, storageWith([1, 2, 3], [1], 6));
    cluster.get(1).node.step({ type, from: 2, to: 1, term: 5 });
    cluster.settle();
    assert.equal(
      cluster.queue.map(({ to, term }) => [to, term]),
      [[2, 6]],
    );
  }
});

test("bug 13: a leader without a quorum steps down, unless it's the only voter", () => {
  for (const [voters, learners, expected] of [
    [[1, 2, 3], [], "follower"],
    [[1], [2, 3], "leader"],
  ] as const) {
    const cluster = new Cluster({ voters, learners });
    cluster.elect(1);
    cluster.cut(2, 3);
    cluster.tick(21, 1);
    assert.is(cluster.get(1).node.status().state, expected);
  }
});

test("bug 14: 4.2.3: a removed node can't depose the leader by campaigning", () => {
  const cluster = new Cluster(three, { preVote: false });
  cluster.elect(1);
  cluster.cut(3);
  cluster.get(1).node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 3 });
  cluster.tick(1, 1, 2);
  cluster.isLost = () => false;
  for (let count = 0; count < 40; count++) cluster.tick(1);
  assert.ok(cluster.get(3).node.status().term > 2);
  assert.equal(
    [1, 2].map((id) => cluster.get(id).node.status().lead),
    [1, 1],
  );
});

test("bug 15: a restarted node waits a full election timeout, and a learner stays a learner", () => {
  const cluster = new Cluster({ voters: [1, 2], learners: [3] });
  cluster.elect(1);
  for (const id of [2, 3]) {
    const { node } = cluster.start(id, cluster.get(id).storage);
    cluster.cut(1);
    cluster.tick(10, id);
    assert.is(node.status().state, "follower");
    cluster.tick(20, id);
    assert.is(node.status().state, id === 3 ? "follower" : "preCandidate");
  }
});

test("bug 16: randomizes the election timeout between one and two times electionTick", () => {
  const draws = [0, 0.999, 0.5];
  const timeouts = draws.map((draw) => {
    const cluster = new Cluster(three, { random: () => draw });
    let ticks = 0;
    for (; cluster.get(1).node.status().state === "follower"; ticks++) cluster.get(1).node.tick();
    return ticks;
  });
  assert.equal(timeouts, [10, 19, 15]);
});

test("backs off the election timeout after failed elections, since votes can be slow", () => {
  const { node } = new Cluster(three, { preVote: false, random: () => 0 }).get(1);
  const ticksTo = (term: number): number => {
    let ticks = 0;
    for (; node.status().term < term; ticks++) node.tick();
    return ticks;
  };
  assert.equal([1, 2, 3, 4, 5, 6].map(ticksTo), [10, 10, 10, 20, 40, 40]);
  node.step({ type: "MsgHeartbeat", from: 2, to: 1, term: 7 });
  assert.equal([8, 9, 10, 11].map(ticksTo), [10, 10, 10, 20], "hearing from a leader resets the backoff");
});

test("bug 17: keeps the leader when it and one follower can't reach each other", () => {
  const cluster = new Cluster(three);
  cluster.elect(3);
  const { term } = cluster.get(3).node.status();
  cluster.isLost = ({ from, to }) => from !== 2 && to !== 2;
  cluster.tick(200);
  assert.equal(
    [1, 2, 3].map((id) => cluster.get(id).node.status().lead),
    [0, 3, 3],
  );
  assert.is(cluster.get(3).node.status().term, term);
});

test("bug 51: a learner never campaigns or accepts a leadership transfer", () => {
  const cluster = new Cluster({ voters: [1, 2], learners: [3] });
  const { node } = cluster.get(3);
  node.campaign();
  node.step({ type: "MsgTimeoutNow", from: 1, to: 3 });
  cluster.tick(40, 3);
  assert.is(node.status().state, "follower");
  cluster.elect(1);
  cluster.get(1).node.transferLeader(3);
  cluster.run();
  assert.equal([cluster.get(1).node.status().state, cluster.get(1).node.status().leadTransferee], ["leader", 0]);
});

test("doesn't campaign while a snapshot is pending", () => {
  const cluster = new Cluster(three);
  const { node } = cluster.get(1);
  const metadata = { index: 5, term: 1, confState: { ...NO_MEMBERS, voters: [1] } };
  node.step({ type: "MsgSnap", from: 2, to: 1, term: 1, snapshot: { data: NO_BYTES, metadata } });
  node.campaign();
  assert.is(node.status().state, "follower");
});

test("throws on hearing from two leaders in the same term", () => {
  const { node } = new Cluster(three).get(1);
  node.step({ type: "MsgHeartbeat", from: 2, to: 1, term: 1 });
  assert.throws(
    () => node.step({ type: "MsgHeartbeat", from: 3, to: 1, term: 1 }),
    /Nodes 2 and 3 are both leaders in term 1/,
  );
});

test("forgetLeader() lets a follower vote immediately", () => {
  const cluster = new Cluster(three);
  cluster.elect(1);
  cluster.cut(1);
  cluster.get(3).node.forgetLeader();
  cluster.elect(2);
  assert.is(cluster.get(3).node.status().lead, 2);
});

test("a candidate's commit index only counts if our entry there has the same term", () => {
  const cluster = new Cluster({});
  cluster.start(1, storageWith([1, 2, 3], [1, 2], 3));
  const { node } = cluster.get(1);
  const request = { type: "MsgPreVote", from: 2, to: 1, term: 4, index: 2, logTerm: 3 } as const;

  node.step({ ...request, commit: 2, commitTerm: 3 });
  assert.is(node.status().commit, 0);

  node.step({ ...request, commit: 1, commitTerm: 1 });
  assert.is(node.status().commit, 1);
});

test.run();
