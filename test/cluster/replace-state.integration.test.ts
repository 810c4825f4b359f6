import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { equal, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import { markBehind, replaceState } from "../../src/cluster/replace-state.ts";
import { readVote } from "../../src/journal/replica/vote-file.ts";
import type { Disk } from "../../src/ports.ts";
import { assertSteps, traceFiles } from "../support/file-trace.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { context, Node } from "./runtime-node.ts";

const test = suite("replacing a node's state");

test("a node that replaces its state syncs each step before the next", async () => {
  const leader = await Node.create();
  await until(() => leader.isLeading, "the first node is the leader");
  await leader.run("job");

  const directory = freshDirectory();
  const address = `127.0.0.1:${await freePort()}`;
  const settings = { ...leader.settings, listen: address, address, join: [leader.settings.listen] };
  await prepareNode(directory, settings, context);
  const vote = readVote(directory, context.disk);
  ok(vote);

  markBehind(directory, context.disk);
  const steps = await traceFiles(directory, () => replaceState(directory, settings, context, vote.identity));
  await leader.host.close(0);
  rmSync(leader.directory, { recursive: true });

  assertSteps(steps, "sync kron.fetched", "sync history/*", "sync history", "rename kron.needs-snapshot");
  assertSteps(steps, "remove kron.sync", "sync history", "rename kron.snapshot.pages", "sync .", "rename history/*");
  assertSteps(steps, "rename history/*", "sync history", "remove kron.needs-snapshot", "sync .");
});

/** Starts an erasure as a new node begins its download, and resolves to how many downloads it took to join. */
async function joinDuringErasure({ isLeaderPatient }: { readonly isLeaderPatient: boolean }): Promise<number> {
  const leader = await Node.create();
  await until(() => leader.isLeading, "the first node is the leader");
  await leader.run("job");
  await leader.host.snapshots.compact();
  await leader.journal.startErasure();
  await leader.host.snapshots.compact();

  // The new node soon counts as down, since it sends no Raft messages until its download has finished.
  Object.assign(leader.journal.membership ?? {}, { waitUntilReplicated: async () => undefined });
  const startErasure = (): Promise<void> => {
    const { timing } = leader.settings;
    const { electionMs } = timing;
    if (!isLeaderPatient) Object.assign(timing, { electionMs: 0 });
    const started = leader.journal.startErasure();
    Object.assign(timing, { electionMs });
    return started;
  };

  let erasure: Promise<void> | undefined;
  let downloadCount = 0;
  const openWrite: Disk["openWrite"] = (path, options) => {
    if (path.endsWith("kron.fetched") && ++downloadCount === 1) erasure = startErasure();
    return context.disk.openWrite(path, options);
  };
  const directory = freshDirectory();
  const address = `127.0.0.1:${await freePort()}`;
  const settings = { ...leader.settings, listen: address, address, join: [leader.settings.listen] };
  try {
    await prepareNode(directory, settings, { ...context, disk: { ...context.disk, openWrite } });
    ok(erasure);
    await erasure;
    ok(existsSync(join(directory, "kron.snapshot.pages")));
    ok(!existsSync(join(leader.directory, "kron.offer")) || !isLeaderPatient, "the erasure has deleted the copy");
    return downloadCount;
  } finally {
    await leader.host.close(0);
    rmSync(leader.directory, { recursive: true });
  }
}

test("an erasure lets a node that's joining finish its download", async () => {
  equal(await joinDuringErasure({ isLeaderPatient: true }), 1);
});

test("a node that's joining starts over if an erasure withdraws the snapshot", async () => {
  equal(await joinDuringErasure({ isLeaderPatient: false }), 2);
});

test("an erasure deletes what an abandoned download left", async () => {
  const node = await Node.create();
  await until(() => node.isLeading, "the node is the leader");
  const paths = ["kron.fetched", "history/jobs-0000000000000001.seg.fetched", "payloads/44a330d0c50a.fetched"].map(
    (name) => join(node.directory, name),
  );
  for (const path of paths) {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, "a removed customer");
  }

  await node.journal.startErasure();
  const left = paths.filter((path) => existsSync(path));
  await node.host.close(0);
  rmSync(node.directory, { recursive: true });
  equal(left, []);
});

test.run();
