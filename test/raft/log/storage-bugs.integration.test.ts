/** Tests for storage bugs found in other Raft implementations, numbered as in `test/raft/core/known-bugs.ts`. */

import { rejects } from "node:assert/strict";
import { equal, is, ok } from "uvu/assert";
import { createReplica } from "../../../src/journal/replica/replica.ts";
import { directory, turns } from "../../journal/harness.ts";
import { describeLog, openNode, replicaEntry, write } from "../../journal/replica-harness.ts";
import { type CrashChoice, type SectorFate, SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { ClusterRig } from "./rig.ts";

const test = suite("known storage bugs");
const activePath = `${directory}/kron.aof`;
const votePath = `${directory}/kron.vote`;

test("bug 21: entries written after a segment rotation survive losing unsynced directory changes", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  const state = { term: 2, vote: 1, commit: 0 };
  for (let index = 1; index <= 12; index += 1) await write(node, state, replicaEntry(index, 2, 900));
  ok(
    disk.paths().some((path) => /aof\.[0-9a-f]{16}$/.test(path)),
    "the journal rotated",
  );
  const text = describeLog(node);
  for (let names = 0; names < 6; names += 1) {
    const choice: CrashChoice = { sector: () => "old", size: () => "old", names: (count) => Math.min(names, count) };
    is(describeLog(await openNode(disk.crash(choice))), text, `${names} directory changes persisted`);
  }
});

test("bug 22: recovers when a write's sectors reach the disk in any order", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk, { limits: { minSegmentBytes: 16_384, maxSegmentBytes: 16_384 } });
  await write(node, { term: 2, vote: 1, commit: 0 }, replicaEntry(1, 2));
  disk.holdSyncs = true;
  const entries = [2, 3, 4, 5].map((index) => replicaEntry(index, 2, 600));
  node.journal.write({ term: 2, vote: 1, commit: 1 }, entries, () => undefined);
  await turns(2);
  const sectors = disk.dirtySectors(activePath);
  for (let bits = 0; bits < 2 ** sectors.length; bits += 1) {
    const sector = (path: string, at: number): SectorFate =>
      path !== activePath || (bits >> sectors.indexOf(at)) & 1 ? "new" : "old";
    const reopened = await openNode(disk.crash({ sector, size: () => "new", names: (count) => count }));
    ok(reopened.journal.lastIndex >= 1 && reopened.journal.lastIndex <= 5, `${bits.toString(2)}`);
  }
});

test("bug 23: treats an interrupted write as torn and keeps all earlier entries", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  await write(node, { term: 2, vote: 1, commit: 0 }, replicaEntry(1, 2), replicaEntry(2, 2));
  const before = disk.copy();
  const start = 1_024;
  await write(node, { term: 2, vote: 1, commit: 2 }, replicaEntry(3, 2, 300));
  const bytes = disk.contents(activePath);
  for (let length = start; length < start + 512; length += 9) {
    const torn = before.copy();
    const tornBytes = before.contents(activePath);
    bytes.copy(tornBytes, start, start, length);
    torn.put(activePath, tornBytes);
    const reopened = await openNode(torn);
    ok(reopened.journal.lastIndex >= 2, `cut at ${length}`);
  }
});

test("bug 25: rejects a vote file from an unknown version, even if the other copy is readable", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  await write(node, { term: 2, vote: 1, commit: 0 });
  await node.journal.close();
  const bytes = disk.contents(votePath);
  const { readHeader, emptyHeader, writeHeader } = await import("../../../src/journal/format/frame.ts");
  for (const at of [0, 4_096]) {
    const changed = Buffer.from(bytes);
    const header = emptyHeader();
    is(readHeader(changed, at, header, 0), undefined);
    header.version = 2;
    writeHeader(changed, at, header, 0);
    const copy = disk.copy();
    copy.put(votePath, changed);
    await rejects(openNode(copy), { code: "KRON_DATA_VERSION" });
  }
});

test("bug 26: recovers the vote when one copy is torn, and fails when both are", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  await write(node, { term: 5, vote: 3, commit: 0 });
  await write(node, { term: 6, vote: 2, commit: 0 });
  await node.journal.close();
  const corruptVote = (at: number): SimDisk => {
    const copy = disk.copy();
    const bytes = copy.contents(votePath);
    bytes.fill(0xee, at, at + 60);
    copy.put(votePath, bytes);
    return copy;
  };
  for (const at of [0, 4_096]) {
    const { term, vote } = (await openNode(corruptVote(at))).journal.state;
    equal([term, vote], [6, 2], "the journal has it too");
  }
  const both = corruptVote(0);
  const bytes = both.contents(votePath);
  bytes.fill(0xee, 4_096, 4_160);
  both.put(votePath, bytes);
  await rejects(openNode(both), { code: "KRON_DIR_UNUSABLE" });
});

test("bug 50: a restarted node recovers its membership from the log, without removed nodes", async () => {
  const rig = await ClusterRig.of(4);
  rig.leader.log.node.proposeConfChange({ type: "ConfChangeRemoveNode", nodeId: 4 });
  await rig.run(500);
  rig.node(4).kill();
  const live = rig.leader.log.node.members;
  equal([live.confState.voters, live.lastId, [...live.nodes.keys()].sort()], [[1, 2, 3], 4, [1, 2, 3]]);
  for (const id of [1, 2, 3]) rig.node(id).crash();
  for (const id of [1, 2, 3]) await rig.node(id).start();
  await rig.expectAgreement();
  for (const id of [1, 2, 3]) equal(rig.node(id).log.node.members, live, `node ${id}`);
});

test("bug 52: a node with a corrupt log doesn't vote, so the corruption can't spread", async () => {
  const rig = await ClusterRig.of(3);
  const entries = rig.propose(30);
  await rig.expectAgreement(...entries);
  const damaged = rig.node(3);
  damaged.crash("new");
  const bytes = damaged.disk.contents(activePath);
  const at = 1_100;
  bytes[at] = (bytes[at] ?? 0) ^ 1;
  damaged.disk.put(activePath, bytes);
  await rejects(damaged.start(), { code: "KRON_JOURNAL_CORRUPT" });
  rig.node(1).crash();
  await rig.run(5_000);
  ok(!rig.hasLeader, "one healthy node out of three isn't a quorum");
  await rig.node(1).start();
  await rig.expectAgreement(...entries, ...(await proposeAfterElection(rig)));
});

async function proposeAfterElection(rig: ClusterRig): Promise<ReturnType<ClusterRig["propose"]>> {
  await rig.until(() => rig.hasLeader, "a leader");
  return rig.propose(3);
}

test("creates an empty directory with the given identity for a joining node", async () => {
  const disk = new SimDisk();
  const identity = { uuid: new Uint8Array(16).fill(3), id: 2, incarnation: new Uint8Array(16).fill(2) };
  createReplica(directory, { disk, acquireLock: () => ({ release: () => undefined }) }, identity);
  const node = await openNode(disk);
  equal([node.journal.identity.id, node.journal.lastIndex, node.journal.state.term], [2, 0, 0]);
});

test.run();
