/** Tests a cluster node's journal on a failing disk. Rejected writes are retried, and any other failure is fatal. */

import { rejects, throws } from "node:assert/strict";
import { equal, is, ok } from "uvu/assert";
import { emptyHeader, FRAME_KIND, frameBytes, readHeader, writeHeader } from "../../../src/journal/format/frame.ts";
import { segmentHeaderBytes, unpackSegmentHeader } from "../../../src/journal/format/segment-header.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { commit, directory, entryOf, open, turns } from "../harness.ts";
import { type OpenedNode, openNode, replicaEntry, write } from "../replica-harness.ts";

const test = suite("replica journal faults");
const activePath = `${directory}/kron.aof`;
const nextPath = `${directory}/kron.aof.next`;
const state = { term: 2, vote: 1, commit: 0 };
/** Large enough that the next segment is never prepared. */
const oneSegment = { limits: { minSegmentBytes: 1024 * 1024 } };

/** Starts writing entry `index`. Returns a function that checks whether the write has been acknowledged. */
async function startWrite(
  { journal }: OpenedNode,
  index: number,
  bytes = 0,
  hardState = state,
): Promise<() => boolean> {
  let isDone = false;
  journal.write(hardState, [replicaEntry(index, hardState.term, bytes)], () => {
    isDone = true;
  });
  await turns();
  return () => isDone;
}

async function nodeWith(disk: SimDisk, options = {}): Promise<OpenedNode> {
  const node = await openNode(disk, options);
  await write(node, state, replicaEntry(1, 2));
  return node;
}

test("read() throws on a damaged entry and identifies the fault", async () => {
  const disk = new SimDisk();
  await (await nodeWith(disk)).journal.close();
  const intact = disk.contents(activePath);
  const entryAt = segmentHeaderBytes + frameBytes(headerAt(intact, segmentHeaderBytes).bodyBytes);
  const flipped = (at: number): Buffer => Buffer.from(intact).fill((intact[at] ?? 0) ^ 1, at, at + 1);
  const cases: [fault: string, bytes: Buffer][] = [
    ["length", intact.subarray(0, 100)],
    ["header-checksum", flipped(20).subarray(0, segmentHeaderBytes)],
    ["header-checksum", flipped(entryAt + 20)],
    ["body", flipped(entryAt + 40)],
    ["body", intact.subarray(0, entryAt + 41)],
    ["end of file", intact.subarray(0, entryAt + 8)],
  ];
  for (const [fault, bytes] of cases) {
    const damaged = disk.copy();
    const node = await openNode(damaged);
    damaged.put(activePath, bytes);
    throws(() => node.journal.read(1, 2, 1), { code: "KRON_JOURNAL_CORRUPT", message: new RegExp(`\\(${fault}\\)`) });
  }
});

function headerAt(bytes: Buffer, at: number): ReturnType<typeof emptyHeader> {
  const head = unpackSegmentHeader(bytes, 0);
  ok(typeof head === "object");
  const header = emptyHeader();
  is(readHeader(bytes, at, header, head.salt), undefined);
  return header;
}

test("throws KRON_DATA_VERSION for a frame kind from a newer Kron", async () => {
  const disk = new SimDisk();
  await (await nodeWith(disk)).journal.close();
  const bytes = disk.contents(activePath);
  const head = unpackSegmentHeader(bytes, 0);
  ok(typeof head === "object");
  const at = segmentHeaderBytes + frameBytes(headerAt(bytes, segmentHeaderBytes).bodyBytes);
  writeHeader(bytes, at, { ...headerAt(bytes, at), kind: FRAME_KIND.request }, head.salt);
  disk.put(activePath, bytes);
  await rejects(openNode(disk), { code: "KRON_DATA_VERSION" });
});

test("retries when it can't create the next segment or rename the current one", async () => {
  for (const [call, path] of [
    ["openWrite", nextPath],
    ["rename", activePath],
  ]) {
    const disk = new SimDisk();
    const node = await openNode(disk);
    disk.failIf = (...found) => (found[0] === call && found[1] === path ? "ENOSPC" : undefined);
    await write(node, state, replicaEntry(1, 2));
    const isDone = await startWrite(node, 2, 5_000);
    equal([isDone(), node.journal.isDiskFull, node.journal.lastIndex], [false, true, 1], call);
    disk.failIf = undefined;
    node.clock.advance(100);
    await turns();
    equal([isDone(), node.journal.isDiskFull, node.failures], [true, false, []], call);
    is(node.journal.read(2, 3, 1)[0]?.index, 2);
    ok(node.journal.sealedBytes > 0 && node.journal.writtenBytes > 5_000);
    await node.journal.close();
  }
});

test("fails when a rotation stops halfway, and recovers on the next open", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk);
  disk.failIf = (call, path) => (call === "rename" && path === nextPath ? "EIO" : undefined);
  const isDone = await startWrite(node, 2, 5_000);
  equal([isDone(), node.failures], [false, ["KRON_JOURNAL_FAILED"]]);
  disk.failIf = undefined;
  ok(!(await startWrite(node, 2))(), "no further writes succeed");
  await rejects(node.journal.synced(1), { code: "KRON_JOURNAL_FAILED" });
  await node.journal.close();
  const reopened = await openNode(disk);
  equal([reopened.journal.lastIndex, reopened.journal.state.term], [1, 2]);
  await write(reopened, state, replicaEntry(2, 2));
});

test("fails when a partial write can't be rolled back", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk, oneSegment);
  disk.failIf = (call) => ({ write: "ENOSPC", truncate: "EIO" })[call];
  const isDone = await startWrite(node, 2);
  equal([isDone(), node.failures], [false, ["KRON_JOURNAL_FAILED"]]);
});

test("fails exactly once when the vote can't be written or synced", async () => {
  for (const failing of ["write", "syncData"]) {
    const disk = new SimDisk();
    const node = await nodeWith(disk, oneSegment);
    const isHit = (path: string): boolean => failing === "syncData" || path.endsWith("kron.vote");
    disk.failIf = (call, path) => (call === failing && isHit(path) ? "EIO" : undefined);
    const isDone = await startWrite(node, 2, 0, { ...state, term: 3 });
    equal([isDone(), node.failures], [false, ["KRON_JOURNAL_FAILED"]], failing);
    await node.journal.close();
    is(disk.openCount, 0);
  }
});

test("close() abandons a write that the disk keeps rejecting", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk, oneSegment);
  disk.failIf = (call, path) => (call === "write" && path === activePath ? "ENOSPC" : undefined);
  const isDone = await startWrite(node, 2);
  await node.journal.close();
  disk.failIf = undefined;
  node.clock.advance(1_000);
  await turns();
  equal([isDone(), disk.openCount], [false, 0]);
  is((await openNode(disk)).journal.lastIndex, 1);
});

test("close() waits for the sync in flight", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk, oneSegment);
  disk.holdSyncs = true;
  await startWrite(node, 2);
  let isClosed = false;
  const closing = node.journal.close().then(() => {
    isClosed = true;
  });
  await turns();
  is(isClosed, false);
  disk.releaseSyncs();
  await closing;
  is((await openNode(disk)).journal.lastIndex, 2);
});

test("stops retrying a rejected write once the sync marker's fsync fails", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk, oneSegment);
  disk.failIf = (call, path) => {
    if (call === "write" && path === activePath) return "ENOSPC";
    return call === "syncData" ? "EIO" : undefined;
  };
  const isDone = await startWrite(node, 2);
  for (let turn = 0; turn < 4; turn += 1) {
    node.clock.advance(100);
    await turns();
  }
  equal(node.failures, ["KRON_JOURNAL_FAILED"]);
  disk.failIf = undefined;
  node.clock.advance(1_000);
  await turns();
  is(isDone(), false);
});

test("close() rejects if the sync marker's final fsync fails, but still closes its files", async () => {
  const disk = new SimDisk();
  const node = await nodeWith(disk, oneSegment);
  disk.failIf = (call) => (call === "syncDataNow" ? "EIO" : undefined);
  await rejects(node.journal.close(), { code: "KRON_JOURNAL_FAILED" });
  is(disk.openCount, 0);
});

test("synced() rejects for an entry that isn't in the journal", async () => {
  const node = await nodeWith(new SimDisk());
  await node.journal.synced(1);
  await rejects(node.journal.synced(2), { code: "KRON_STOPPED" });
});

test("can retry a failed cluster bootstrap without losing existing entries", async () => {
  for (const count of [0, 2]) {
    for (const failing of [`${directory}/kron.vote.new`, nextPath]) {
      const disk = new SimDisk();
      if (count > 0) {
        const embedded = open(disk);
        await commit(embedded, entryOf(1), entryOf(2));
        await embedded.journal.close();
      }
      disk.failIf = (call, path) => (call === "rename" && path === failing ? "ENOSPC" : undefined);
      // A directory with entries already has a segment.
      if (count === 0 || failing !== nextPath) await rejects(openNode(disk), { code: "KRON_DISK_FULL" });
      is(disk.openCount, 0, failing);
      disk.failIf = undefined;
      const node = await openNode(disk);
      is(node.journal.lastIndex, count);
      await node.journal.close();
    }
  }
});

test.run();
