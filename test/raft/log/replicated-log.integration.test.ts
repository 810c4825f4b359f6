/** Tests the replicated log from the engine's point of view. */

import { throws } from "node:assert/strict";
import { equal, is, ok } from "uvu/assert";
import { diskStallMs } from "../../../src/journal/watch-sync.ts";
import { timings } from "../../../src/raft/log/node.ts";
import { turns } from "../../journal/harness.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("replicated log");

test("a single node leads immediately and commits the same objects that were proposed", async () => {
  const rig = new ClusterRig();
  const node = rig.add();
  await node.start();
  await turns(6);
  equal(node.roles, ["leader"]);
  const entries = rig.propose(3);
  is(node.log.pendingCount, 3);
  await turns(6);
  ok(entries.every((entry) => node.acknowledgedEntries.has(entry)));
  equal([node.log.pendingCount, node.log.pendingBytes], [0, 0]);
});

test("replicates entries in order, and rejects proposals on a follower", async () => {
  const rig = await ClusterRig.of(3);
  const entries = rig.propose(50);
  await rig.expectAgreement(...entries);
  throws(() => rig.propose(1, rig.node(2)), { code: "KRON_NOT_LEADER", details: { leaderId: 1, leaderHttp: "" } });
});

test("reports an undecodable committed entry as journal corruption", async () => {
  const node = new ClusterRig().add();
  await node.start();
  const entry = { index: 1, term: 1, type: "EntryNormal", data: Uint8Array.of(0xc1) } as const;
  throws(() => node.log.committed([entry]), { code: "KRON_JOURNAL_CORRUPT" });
});

test("fails over within 2.5 s without losing committed entries", async () => {
  const rig = await ClusterRig.of(3);
  const before = rig.propose(10);
  await rig.expectAgreement(...before);
  rig.node(1).crash();
  await rig.until(() => rig.hasLeader, "a new leader", 2_500);
  const after = rig.propose(10);
  await rig.node(1).start();
  await rig.expectAgreement(...before, ...after);
});

test("fails over within 5 s on the edge profile, whenever the leader dies", async () => {
  const rig = await ClusterRig.of(3, timings.edge);
  for (let round = 0; round < 20; round += 1) {
    await rig.run(40 * round);
    const { leader } = rig;
    leader.crash();
    await rig.until(() => rig.hasLeader, "a new leader", 5_000);
    await leader.start();
    await rig.expectAgreement(...rig.propose());
  }
});

test("a node that's shutting down never acts as leader, even if a transfer elects it", async () => {
  const rig = await ClusterRig.of(3);
  const leaving = rig.node(3);
  leaving.log.node.retire();
  const { term } = rig.leader.log.node.status();
  rig.leader.log.node.transferLeader(3);
  await rig.until(() => leaving.log.node.status().term > term, "node 3 starts a new term", 1_000);
  await rig.until(() => rig.hasLeader, "another node leads", 2_000);
  await rig.expectAgreement(...rig.propose(3));
  equal(leaving.roles.includes("leader"), false);
});

test("fails over without an election timeout when the leader's process is known to have exited", async () => {
  for (const size of [3, 5]) {
    const rig = await ClusterRig.of(size);
    const before = rig.propose(10);
    await rig.expectAgreement(...before);
    rig.node(1).crash();
    for (const { log } of rig.nodes.slice(1)) log.node.reportGone(1);
    await rig.until(() => rig.hasLeader, "a new leader", 400);
    await rig.expectAgreement(...before);
  }
});

test("keeps a live leader that's wrongly reported as gone", async () => {
  const rig = await ClusterRig.of(3);
  const { term } = rig.leader.log.node.status();
  rig.node(2).log.node.reportGone(1);
  await rig.run(5_000);
  equal([rig.leader.id, rig.leader.log.node.status().term], [1, term]);
});

test("a follower whose timeouts fire late still campaigns at the normal rate", async () => {
  const rig = await ClusterRig.of(3);
  const follower = rig.node(2);
  follower.clock.lateMs = 60;
  rig.node(1).crash();
  rig.node(3).crash();
  let preVotes = 0;
  rig.filter = ({ type, to }) => {
    if (type === "MsgPreVote" && to === 1) preVotes += 1;
    return true;
  };
  await rig.run(60_000);
  // One election every 1.0 to 1.9 s.
  ok(preVotes > 60 / 1.9, `${preVotes} elections in a minute`);
});

test("a reelected leader rejects its discarded proposals, even those past the end of the new log", async () => {
  const rig = await ClusterRig.of(3);
  const first = rig.node(1);
  const rejected: unknown[] = [];
  first.rejected = (entries, { code }) => void rejected.push(...entries.map((entry) => [entry, code]));
  rig.isolate(1);
  const lost = rig.propose(10, first);
  await rig.until(() => rig.hasLeader && rig.leader !== first, "another node leads");
  rig.isolate(1, false);
  await rig.expectAgreement();
  rig.leader.log.node.transferLeader(1);
  await rig.until(() => first.log.node.isLeading, "node 1 leads again");
  await rig.expectAgreement(...rig.propose(10));
  await rig.run(6_000);
  equal(
    rejected,
    lost.map((entry) => [entry, "KRON_NOT_LEADER"]),
  );
  is(first.log.pendingBytes, 0);
});

test("a partitioned leader reports unknown outcomes, and discards the lost entries when it rejoins", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(1);
  const lost = rig.propose(3, rig.node(1));
  await rig.until(() => rig.node(1).roles.at(-1) === "no leader", "node 1 steps down");
  await rig.run(6_000);
  equal(
    rig.node(1).rejections.map(({ code }) => code),
    ["KRON_OUTCOME_UNKNOWN"],
  );
  const committed = rig.propose(2);
  rig.isolate(1, false);
  await rig.expectAgreement(...committed);
  ok(lost.every((entry) => !rig.node(1).hasCommitted(entry)));
  is(rig.node(1).log.pendingCount, 0);
});

test("a leader that rejoins in time learns that its entries were overwritten", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(1);
  rig.propose(3, rig.node(1));
  await rig.until(() => rig.nodes.some(({ id, log }) => id !== 1 && log.node.isLeading), "a new leader");
  const committed = rig.propose(5);
  rig.isolate(1, false);
  await rig.expectAgreement(...committed);
  equal(
    rig.node(1).rejections.map(({ code }) => code),
    ["KRON_NOT_LEADER"],
  );
});

test("transfers leadership without an election timeout, and has no leader in the meantime", async () => {
  const rig = await ClusterRig.of(3);
  const entries = rig.propose(5);
  await rig.expectAgreement(...entries);
  rig.node(1).log.node.transferLeader(3);
  throws(() => rig.propose(), { message: "There is no leader" });
  await rig.until(() => rig.hasLeader, "node 3 leads", 200);
  is(rig.leader.id, 3);
});

test("resumes leading after a failed transfer", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(3);
  rig.node(1).log.node.transferLeader(3);
  await rig.until(() => rig.hasLeader, "a leader is elected", 2_000);
  equal([rig.leader.id, rig.node(1).roles.slice(-2)], [1, ["no leader", "leader"]]);
  rig.isolate(3, false);
  await rig.expectAgreement(...rig.propose());
});

test("readIndex() on a follower waits for earlier commits, and rejects at its deadline", async () => {
  const rig = await ClusterRig.of(3);
  const follower = rig.node(2);
  rig.filter = ({ type, to }) => type !== "MsgApp" || to !== 2;
  const entries = rig.propose(5);
  await rig.until(() => entries.every((entry) => rig.leader.hasCommitted(entry)), "the leader commits");
  let isRead = false;
  const read = follower.log.node.readIndex(1_000).then(() => {
    isRead = true;
    return follower.committedText.length;
  });
  await rig.run(200);
  is(isRead, false);
  rig.filter = () => true;
  await rig.until(() => isRead, "the read", 500);
  is(await read, rig.leader.committedText.length);
  rig.isolate(2);
  let code = "";
  follower.log.node.readIndex(1_000).catch((error: { code: string }) => {
    code = error.code;
  });
  await rig.run(1_100);
  is(code, "KRON_REQUEST_TIMEOUT");
});

test("a leader with a full disk rejects proposals and fails over", async () => {
  const rig = await ClusterRig.of(3);
  const node = rig.node(1);
  node.disk.failIf = (call, path) => (call === "write" && path.endsWith("aof") ? "ENOSPC" : undefined);
  rig.propose(1, node);
  await rig.run(60);
  rig.propose(1, node);
  await rig.run(60);
  ok(node.rejections.some(({ code }) => code === "KRON_DISK_FULL"));
  await rig.until(() => rig.hasLeader && rig.leader.id !== 1, "another node leads", 1_000);
  const entries = rig.propose(3);
  await rig.run(500);
  node.disk.failIf = undefined;
  await rig.expectAgreement(...entries);
});

test("a leader with a stalled disk fails over, once the others' disks are working", async () => {
  const rig = await ClusterRig.of(3);
  const recover = (id: number): void => {
    rig.node(id).disk.holdSyncs = false;
    rig.node(id).disk.releaseSyncs();
  };
  for (const { disk } of rig.nodes) disk.holdSyncs = true;
  const before = rig.propose();
  await rig.run(2 * diskStallMs);
  is(rig.leader.id, 1);

  recover(2);
  recover(3);
  await rig.until(() => rig.hasLeader && rig.leader.id !== 1, "another node leads");
  const after = rig.propose();
  await rig.until(() => after.every((entry) => rig.leader.acknowledgedEntries.has(entry)), "the new leader commits");

  recover(1);
  await rig.expectAgreement(...before, ...after);
});

test("if every disk is slow, the leader stays and commits, even though its own is the slowest", async () => {
  const rig = await ClusterRig.of(3);
  const { term } = rig.leader.log.node.status();
  for (const node of rig.nodes) node.slowDown(2 * diskStallMs - 1_000 * node.id);

  for (let round = 0; round < 3; round += 1) await rig.expectAgreement(...rig.propose());
  is(rig.leader.log.node.status().term, term);
});

test("if every disk is full, the leader stays to say so", async () => {
  const rig = await ClusterRig.of(3);
  for (const { disk } of rig.nodes)
    disk.failIf = (call, path) => (call === "write" && path.endsWith("aof") ? "ENOSPC" : undefined);
  const entries = rig.propose();
  await rig.run(3 * rig.timing.electionMs);

  rig.propose();
  await rig.run(60);
  equal(
    rig.node(1).rejections.map(({ code }) => code),
    ["KRON_DISK_FULL"],
  );

  for (const { disk } of rig.nodes) disk.failIf = undefined;
  await rig.expectAgreement(...entries);
});

test("elects a leader even when persisting a vote takes longer than an election timeout", async () => {
  for (const slow of [2, 3]) {
    const rig = await ClusterRig.of(3);
    rig.node(slow).slowDown(3 * rig.timing.electionMs);
    rig.node(1).kill();
    await rig.until(() => rig.hasLeader, "a leader is elected", 60_000);
  }
});

test("slow disks delay an election only by the time spent syncing", async () => {
  const rig = await ClusterRig.of(3);
  const syncMs = 3 * rig.timing.electionMs;
  for (const node of rig.nodes) node.slowDown(syncMs);
  rig.node(1).kill();
  // Allow time to detect the failure, persist the votes, and sync the new leader's first entry.
  await rig.until(() => rig.hasLeader, "a leader is elected", 2 * rig.timing.electionMs + 2 * syncMs + 500);
});

test("a leader that resumes after a long suspension steps down before doing anything else", async () => {
  const rig = await ClusterRig.of(3);
  const suspended = rig.node(1);
  suspended.clock.suspend();
  rig.isolate(1);
  await rig.until(() => rig.nodes.some(({ id, log }) => id !== 1 && log.node.isLeading), "a new leader");
  await rig.run(3_000);
  // The first thing it sees is a proposal.
  const entries = rig.propose(1, suspended);
  await turns(3);
  equal(
    suspended.rejections.map(({ code }) => code),
    ["KRON_NOT_LEADER"],
  );
  is(suspended.roles.at(-1), "no leader");
  suspended.clock.resume();
  rig.isolate(1, false);
  await rig.expectAgreement(...rig.propose(1, rig.leader));
  ok(entries.every((entry) => !suspended.hasCommitted(entry)));
});

test.run();
