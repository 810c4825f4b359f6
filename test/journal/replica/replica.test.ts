/** Tests a cluster node's journal, where uncommitted entries can be replaced but votes must persist. */

import { rejects, throws } from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { recoverDirectory } from "../../../src/host/storage/recover-directory.ts";
import { planRecovery } from "../../../src/host/storage/recovery-plan.ts";
import { packCopy } from "../../../src/journal/format/codec.ts";
import { emptyHeader, FRAME_KIND, frameHeaderBytes, writeFrame } from "../../../src/journal/format/frame.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { createReplica } from "../../../src/journal/replica/replica.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open, turns } from "../harness.ts";
import { describeLog, founder, Model, openNode, replicaEntry, write } from "../replica-harness.ts";

const test = suite("replica journal");
const golden = join("test", "golden", "journal", "node-v1");

test("converts an embedded journal in place and treats its entries as committed", async () => {
  const disk = new SimDisk();
  const embedded = open(disk);
  await commit(embedded, entryOf(1), entryOf(2), entryOf(3));
  await embedded.journal.close();
  const node = await openNode(disk);
  equal(numbersOf(node.replayed.map(([, , entry]) => entry)), [1, 2, 3]);
  equal(node.journal.state, { term: 1, vote: 1, commit: 3 });
  equal([node.journal.firstIndex, node.journal.lastIndex, node.journal.term(3)], [1, 3, 0]);
  is(node.journal.identity.id, founder.id);
  ok(Buffer.from(node.journal.uuid).equals(embedded.journal.uuid), "the cluster inherits the journal's ID");
  await write(node, { term: 2, vote: 1, commit: 3 }, replicaEntry(4, 2));
  await node.journal.close();
  const reopened = await openNode(disk, { bootstrapNode: { id: 9, incarnation: new Uint8Array(16) } });
  is(reopened.journal.identity.id, 1, "the node keeps its ID");
  equal([reopened.journal.lastIndex, reopened.journal.term(4)], [4, 2]);
  is(reopened.replayed.length, 3, "entry 4 may still be replaced");
});

test("reads a version 1 node directory and still writes it byte for byte", async () => {
  const disk = new SimDisk();
  const embedded = open(disk);
  await commit(embedded, entryOf(1), entryOf(2));
  await embedded.journal.close();
  const node = await openNode(disk);
  await write(node, { term: 2, vote: 1, commit: 2 }, replicaEntry(3, 2), replicaEntry(4, 2));
  const change = { index: 4, term: 3, type: "EntryConfChange", data: Uint8Array.of(1, 2) } as const;
  await write(node, { term: 3, vote: 2, commit: 3 }, change);
  await write(node, { term: 3, vote: 2, commit: 4 });
  await node.journal.close();
  if (process.env.KRON_WRITE_GOLDEN === "1") {
    mkdirSync(golden, { recursive: true });
    for (const path of disk.paths()) writeFileSync(join(golden, basename(path)), disk.contents(path));
  }
  const old = new SimDisk();
  old.createDirectory(directory);
  for (const path of disk.paths()) {
    const bytes = readFileSync(join(golden, basename(path)));
    ok(disk.contents(path).equals(bytes), path);
    old.put(path, bytes);
  }
  const reopened = await openNode(old);
  equal(
    reopened.replayed.map(([index, term]) => [index, term]),
    [1, 2, 3, 4].map((index) => [index, [0, 0, 0, 2, 3][index]]),
  );
  equal(reopened.journal.state, { term: 3, vote: 2, commit: 4 });
});

test("rejects opening a node's directory in embedded mode", async () => {
  const disk = new SimDisk();
  await (await openNode(disk)).journal.close();
  try {
    open(disk);
    ok(false, "expected open() to throw");
  } catch (error) {
    is((error as { code: string }).code, "KRON_DIR_CLUSTERED");
  }
  is(disk.openCount, 0);
});

test("won't repair a node's journal, or open a node that has lost it", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  await write(node, { term: 1, vote: 1, commit: 0 }, replicaEntry(1, 1));
  await write(node, { term: 1, vote: 1, commit: 1 }, replicaEntry(2, 1));
  await node.journal.close();
  const damaged = disk.copy();
  damaged.put(`${directory}/kron.aof`, disk.contents(`${directory}/kron.aof`).fill(0xff, 512, 1_024));
  const context = { directory, disk: damaged, clock: node.clock };
  const plan = await planRecovery(context);
  throws(() => recoverDirectory(context, plan), { code: "KRON_DIR_CLUSTERED" });
  for (const path of disk.paths()) if (!path.endsWith("kron.vote")) disk.remove(path);
  await rejects(openNode(disk), { code: "KRON_JOURNAL_CORRUPT" });
});

test("rejects a non-cluster directory unless bootstrapping, and leaves it unchanged", async () => {
  const disk = new SimDisk();
  await rejects(openNode(disk, { bootstrapNode: undefined }), { code: "KRON_DIR_UNUSABLE" });
  equal(disk.paths(), []);
});

test("replaces a half-written vote file and rejects a damaged or newer one", async () => {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  disk.put(`${directory}/kron.vote.new`, Uint8Array.of(1));
  await (await openNode(disk)).journal.close();
  ok(!disk.paths().includes(`${directory}/kron.vote.new`));
  const path = `${directory}/kron.vote`;
  const header = { ...emptyHeader(), kind: FRAME_KIND.hardState, stream: 1, seq: 9 };
  const copyOf = (body: Uint8Array): Buffer => {
    const bytes = Buffer.alloc(8192);
    writeFrame(bytes, 0, header, body);
    return bytes;
  };
  const flipped = copyOf(packCopy([founder.incarnation, 1, founder.incarnation, 1]));
  flipped[frameHeaderBytes] = 0;
  const malformed = copyOf(packCopy([founder.incarnation, 1, "short", 1]));
  for (const bytes of [Buffer.alloc(8192), copyOf(new Uint8Array(5_000)), flipped, malformed]) {
    const damaged = disk.copy();
    damaged.put(path, bytes);
    await rejects(openNode(damaged), { code: "KRON_DIR_UNUSABLE" });
  }
  const newer = disk.copy();
  const copies = Buffer.from(disk.contents(path));
  writeFrame(copies, 0, { ...header, version: 9 }, new Uint8Array(0));
  newer.put(path, copies);
  await rejects(openNode(newer), { code: "KRON_DATA_VERSION" });
});

test("write() overwrites conflicting entries, and readers see only committed ones by default", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  await write(node, { term: 2, vote: 1, commit: 0 }, replicaEntry(1, 2), replicaEntry(2, 2), replicaEntry(3, 2));
  await write(node, { term: 2, vote: 1, commit: 1 });
  await write(node, { term: 3, vote: 2, commit: 1 }, replicaEntry(2, 3), replicaEntry(3, 3));
  const read = (): number[] => {
    const found: number[] = [];
    is(readJournal(directory, disk, (index, term) => found.push(index * 1_000 + term)).verdict.kind, "clean");
    return found;
  };
  equal(read(), [1_002]);
  const all: number[] = [];
  readJournal(directory, disk, (index, term) => all.push(index * 1_000 + term), { withUncommitted: true });
  equal(all, [1_002, 2_003, 3_003], "uncommitted entries are available for disaster recovery");
  const countWith = (committed: { index: number; term: number }): number =>
    readJournal(directory, disk, () => undefined, { committed }).entries;
  is(countWith({ index: 2, term: 3 }), 2, "a snapshot proves that its last entry is committed");
  is(countWith({ index: 2, term: 4 }), 1, "unless the journal has a different entry at that index");
  await write(node, { term: 3, vote: 2, commit: 3 });
  equal(read(), [1_002, 2_003, 3_003]);
  await node.journal.close();
  const reopened = await openNode(disk);
  equal(
    reopened.replayed.map(([index, term]) => index * 1_000 + term),
    [1_002, 2_003, 3_003],
  );
  equal(reopened.journal.state, { term: 3, vote: 2, commit: 3 });
});

test("round-trips empty entries, membership changes, and large entries", async () => {
  const node = await openNode(new SimDisk());
  const entries = [
    { index: 1, term: 2, type: "EntryNormal", data: new Uint8Array(0) },
    { index: 2, term: 2, type: "EntryConfChange", data: Uint8Array.of(1, 2, 3) },
    { index: 3, term: 2, type: "EntryConfChange", data: new Uint8Array(0) },
    replicaEntry(4, 2, 100_000),
  ] as const;
  await write(node, { term: 2, vote: 1, commit: 0 }, ...entries);
  const plain = (list: readonly { data: Uint8Array }[]): unknown[] =>
    list.map((item) => ({ ...item, data: [...item.data] }));
  equal(plain(node.journal.read(1, 5, Number.POSITIVE_INFINITY)), plain(entries));
  is(node.journal.read(1, 5, 60).length, 2, "returns as many entries as fit");
  is(node.journal.read(4, 5, 1).length, 1, "returns at least one entry");
  equal(node.journal.membershipChanges, [2, 3]);
  await write(node, { term: 2, vote: 1, commit: 0 }, replicaEntry(5, 2, 1_200_000));
  await write(node, { term: 2, vote: 1, commit: 0 }, replicaEntry(6, 2));
  equal(plain(node.journal.read(6, 7, 1)), plain([replicaEntry(6, 2)]), "reads a small entry after a very large one");
});

test("retries writes on a full disk, but treats a failed sync as fatal", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  disk.failIf = (call) => (call === "write" ? "ENOSPC" : undefined);
  let isDone = false;
  node.journal.write({ term: 2, vote: 1, commit: 0 }, [replicaEntry(1, 2)], () => {
    isDone = true;
  });
  await turns();
  node.clock.advance(250);
  await turns();
  equal([isDone, node.journal.isDiskFull, node.notices.map(({ kind }) => kind)], [false, true, ["write-failed"]]);
  disk.failIf = undefined;
  node.clock.advance(100);
  await turns();
  equal([isDone, node.journal.isDiskFull, node.journal.lastIndex], [true, false, 1]);
  disk.failIf = (call) => (call === "syncData" ? "EIO" : undefined);
  node.journal.write({ term: 2, vote: 1, commit: 1 }, [replicaEntry(2, 2)], () =>
    ok(false, "the write must not be acknowledged"),
  );
  await turns();
  equal(node.failures, ["KRON_JOURNAL_FAILED"]);
});

test("continues after the snapshot that a node joined with", async () => {
  const disk = new SimDisk();
  const uuid = new Uint8Array(16).fill(3);
  createReplica(directory, { disk, acquireLock: () => ({ release: () => undefined }) }, { ...founder, uuid }, 13);
  const base = { index: 12, term: 3, uuid };
  const node = await openNode(disk, { bootstrapNode: undefined }, base);
  equal([node.journal.firstIndex, node.journal.lastIndex, node.journal.state.commit], [13, 12, 12]);
  await write(node, { term: 4, vote: 2, commit: 12 }, replicaEntry(13, 4));
  await node.journal.close();
  const reopened = await openNode(disk, { bootstrapNode: undefined }, base);
  equal([reopened.journal.lastIndex, reopened.journal.term(12), reopened.journal.term(13)], [13, 3, 4]);
});

test("handles overwrites that span segments, and can still drop old segments", async () => {
  const disk = new SimDisk();
  const node = await openNode(disk);
  let model = new Model();
  const put = async (term: number, from: number, to: number, committed: number): Promise<void> => {
    for (let index = from; index <= to; index += 1) {
      const state = { term, vote: 1, commit: committed };
      const entry = replicaEntry(index, term, 900);
      await write(node, state, entry);
      model = model.after(state, [entry]);
    }
  };
  await put(2, 1, 40, 3);
  await put(3, 5, 12, 4);
  await put(4, 13, 60, 12);
  is(describeLog(node), model.text);
  ok(disk.paths().some((path) => /aof\.0001[0-9a-f]{12}$/.test(path)));
  await node.journal.dropBefore(11);
  ok(node.journal.firstIndex <= 11 && node.journal.firstIndex > 1);
  is(node.journal.read(11, 12, 1)[0]?.term, 3);
  await node.journal.close();
  const base = { index: 12, term: 3, uuid: node.journal.uuid };
  const reopened = await openNode(disk, {}, base);
  equal([reopened.journal.lastIndex, reopened.journal.term(13), reopened.journal.state.commit], [60, 4, 12]);
  is(reopened.journal.read(20, 21, 1)[0]?.data.length, model.entries[19]?.data.length);
});

test.run();
