/** The log of a cluster, as the engine sees it. */

import { throws } from "node:assert/strict";
import { equal, is, ok } from "uvu/assert";
import { timings } from "../../../src/raft/log/node.ts";
import { turns } from "../../journal/harness.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("replicated log");

test("a founder alone leads at once, commits by its own disk, and hands back the very entries", async () => {
  const rig = new ClusterRig();
  const node = rig.add();
  await node.start();
  await turns(6);
  equal(node.roles, ["leads"]);
  const entries = rig.propose(3);
  is(node.log.pendingCount, 3);
  await turns(6);
  ok(entries.every((entry) => node.acknowledgedEntries.has(entry)));
  equal([node.log.pendingCount, node.log.pendingBytes], [0, 0]);
});

test("entries reach all nodes in one order, and only the leader takes them", async () => {
  const rig = await ClusterRig.of(3);
  const entries = rig.propose(50);
  await rig.agree(...entries);
  throws(() => rig.propose(1, rig.node(2)), { code: "KRON_NOT_LEADER", details: { leaderId: 1, leaderHttp: "" } });
});

test("a committed entry that cannot be read is damage, and not a bad message", async () => {
  const node = new ClusterRig().add();
  await node.start();
  const entry = { index: 1, term: 1, type: "EntryNormal", data: Uint8Array.of(0xc1) } as const;
  throws(() => node.log.committed([entry]), { code: "KRON_JOURNAL_CORRUPT" });
});

test("another node leads within two election timeouts, and continues after the last committed entry", async () => {
  const rig = await ClusterRig.of(3);
  const before = rig.propose(10);
  await rig.agree(...before);
  rig.node(1).crash();
  await rig.until(() => rig.hasLeader, "a new leader", 2_500);
  const after = rig.propose(10);
  await rig.node(1).start();
  await rig.agree(...before, ...after);
});

test("with the edge profile another node leads within 5 s, whenever the leader falls silent", async () => {
  const rig = await ClusterRig.of(3, timings.edge);
  for (let round = 0; round < 20; round += 1) {
    await rig.run(40 * round);
    const { leader } = rig;
    leader.crash();
    await rig.until(() => rig.hasLeader, "a new leader", 5_000);
    await leader.start();
    await rig.agree(...rig.propose());
  }
});

test("a node that is about to stop never gets the lead by transfer, though it may be elected", async () => {
  const rig = await ClusterRig.of(3);
  const leaving = rig.node(3);
  leaving.log.node.retire();
  const { term } = rig.leader.log.node.status();
  rig.leader.log.node.transferLeader(3);
  await rig.until(() => leaving.log.node.status().term > term, "it is elected", 1_000);
  await rig.until(() => rig.hasLeader, "one of the others leads", 2_000);
  await rig.agree(...rig.propose(3));
  equal(leaving.roles.includes("leads"), false);
});

test("a leader whose process has ended is replaced without an election timeout", async () => {
  for (const size of [3, 5]) {
    const rig = await ClusterRig.of(size);
    const before = rig.propose(10);
    await rig.agree(...before);
    rig.node(1).crash();
    for (const { log } of rig.nodes.slice(1)) log.node.reportGone(1);
    await rig.until(() => rig.hasLeader, "a new leader", 400);
    await rig.agree(...before);
  }
});

test("a leader that is still running continues, even if others think it has ended", async () => {
  const rig = await ClusterRig.of(3);
  const { term } = rig.leader.log.node.status();
  rig.node(2).log.node.reportGone(1);
  await rig.run(5_000);
  equal([rig.leader.id, rig.leader.log.node.status().term], [1, term]);
});

test("a follower whose timers all fire late asks for elections no later than others", async () => {
  const rig = await ClusterRig.of(3);
  const follower = rig.node(2);
  follower.clock.lateMs = 60;
  rig.node(1).crash();
  rig.node(3).crash();
  let questions = 0;
  rig.filter = ({ type, to }) => {
    if (type === "MsgPreVote" && to === 1) questions += 1;
    return true;
  };
  await rig.run(60_000);
  // One in 1.0 to 1.9 s.
  ok(questions > 60 / 1.9, `${questions} elections in a minute`);
});

test("a leader that is cut off says that outcomes are unknown, and learns them when it is back", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(1);
  const lost = rig.propose(3, rig.node(1));
  await rig.until(() => rig.node(1).roles.at(-1) === "follows nobody", "it steps down");
  await rig.run(6_000);
  equal(
    rig.node(1).refusals.map(({ code }) => code),
    ["KRON_OUTCOME_UNKNOWN"],
  );
  const kept = rig.propose(2);
  rig.isolate(1, false);
  await rig.agree(...kept);
  ok(lost.every((entry) => !rig.node(1).acknowledgedEntries.has(entry)));
  is(rig.node(1).log.pendingCount, 0);
});

test("a leader that returns in time learns that its entries were replaced", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(1);
  rig.propose(3, rig.node(1));
  await rig.until(() => rig.nodes.some(({ id, log }) => id !== 1 && log.node.isLeading), "a new leader");
  const kept = rig.propose(5);
  rig.isolate(1, false);
  await rig.agree(...kept);
  equal(
    rig.node(1).refusals.map(({ code }) => code),
    ["KRON_NOT_LEADER"],
  );
});

test("the lead is handed over without an election timeout, and proposals in between are refused, not lost", async () => {
  const rig = await ClusterRig.of(3);
  const entries = rig.propose(5);
  await rig.agree(...entries);
  rig.node(1).log.node.transferLeader(3);
  throws(() => rig.propose(), { message: "There is no leader" });
  await rig.until(() => rig.hasLeader, "node 3 leads", 200);
  is(rig.leader.id, 3);
});

test("a lead that could not be handed over is taken up again", async () => {
  const rig = await ClusterRig.of(3);
  rig.isolate(3);
  rig.node(1).log.node.transferLeader(3);
  await rig.until(() => rig.hasLeader, "somebody leads", 2_000);
  equal([rig.leader.id, rig.node(1).roles.slice(-2)], [1, ["follows nobody", "leads"]]);
  rig.isolate(3, false);
  await rig.agree(...rig.propose());
});

test("readIndex() waits for earlier commits, also on a follower, and ends at its deadline", async () => {
  const rig = await ClusterRig.of(3);
  const follower = rig.node(2);
  rig.propose(5);
  let isRead = false;
  const read = follower.log.node.readIndex(1_000).then(() => {
    isRead = true;
    return follower.committedText.length;
  });
  await rig.until(() => isRead, "the read", 500);
  ok((await read) >= 3);
  rig.isolate(2);
  let code = "";
  follower.log.node.readIndex(1_000).catch((error: { code: string }) => {
    code = error.code;
  });
  await rig.run(1_100);
  is(code, "KRON_DEADLINE");
});

test("a full disk on the leader refuses new changes; the others continue without it", async () => {
  const rig = await ClusterRig.of(3);
  const node = rig.node(1);
  node.disk.failIf = (call, path) => (call === "write" && path.endsWith("aof") ? "ENOSPC" : undefined);
  rig.propose(1, node);
  await rig.run(60);
  rig.propose(1, node);
  await rig.run(60);
  ok(node.refusals.some(({ code }) => code === "KRON_DISK_FULL"));
  await rig.until(() => rig.hasLeader && rig.leader.id !== 1, "another node takes the lead", 1_000);
  const entries = rig.propose(3);
  await rig.run(500);
  node.disk.failIf = undefined;
  await rig.agree(...entries);
});

test("a vote that takes a disk longer than an election timeout counts in the end", async () => {
  for (const slow of [2, 3]) {
    const rig = await ClusterRig.of(3);
    rig.node(slow).slowDown(3 * rig.timing.electionMs);
    rig.node(1).kill();
    await rig.until(() => rig.hasLeader, "one of them leads", 60_000);
  }
});

test("nodes with slow disks are without a leader for as long as the votes take, and no longer", async () => {
  const rig = await ClusterRig.of(3);
  const syncMs = 3 * rig.timing.electionMs;
  for (const node of rig.nodes) node.slowDown(syncMs);
  rig.node(1).kill();
  // Until it is noticed, the votes, and the first entry of the leader.
  await rig.until(() => rig.hasLeader, "one of them leads", 2 * rig.timing.electionMs + 2 * syncMs + 500);
});

test("a node that was stopped for long leads no more when it wakes up, before it does anything else", async () => {
  const rig = await ClusterRig.of(3);
  const frozen = rig.node(1);
  frozen.clock.freeze();
  rig.isolate(1);
  await rig.until(() => rig.nodes.some(({ id, log }) => id !== 1 && log.node.isLeading), "a new leader");
  await rig.run(3_000);
  // Its first act is a change that was requested.
  const entries = rig.propose(1, frozen);
  await turns(3);
  equal(
    frozen.refusals.map(({ code }) => code),
    ["KRON_NOT_LEADER"],
  );
  is(frozen.roles.at(-1), "follows nobody");
  frozen.clock.thaw();
  rig.isolate(1, false);
  await rig.agree(...rig.propose(1, rig.leader));
  ok(!frozen.acknowledgedEntries.has(entries[0] ?? [0]));
});

test.run();
