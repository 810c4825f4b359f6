/** Payload files on their way from one node to another, and repairs. */

import assert from "node:assert/strict";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { examine } from "../../src/admin/doctor/doctor.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import { fetchState, isBehind, markBehind, markForRepair, replaceState } from "../../src/cluster/replace-state.ts";
import { findItem } from "../../src/engine/commands/find-item.ts";
import type { Callback } from "../../src/handler/run-context.ts";
import { readVote } from "../../src/journal/replica/vote-file.ts";
import type { Disk } from "../../src/ports.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { findLostPayloads } from "../../src/snapshot/payloads/move-payloads.ts";
import { payloadFileName, payloadsPath } from "../../src/snapshot/payloads/payload-paths.ts";
import { VirtualClock } from "../../src/testing.ts";
import { readAll } from "../history/history-lab.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { assertSteps, traceFiles } from "../support/file-trace.ts";
import { payloadFilesIn } from "../support/payload-load.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { context, Node } from "./runtime-node.ts";

const test = suite("payload files in a cluster", 120_000);
const { disk } = context;
let leader: Node;
let nodes: Node[];

test.beforeEach(async () => {
  leader = await Node.create([], freshDirectory());
  nodes = [leader];
  await until(() => leader.isLeading, "the first node is the leader");
  await setPayloads("first");
});

test.afterEach(() => Promise.allSettled(nodes.map(({ host }) => host.close(0))).then(() => undefined));

async function setPayloads(version: string): Promise<void> {
  for (let index = 0; index < 12; index++)
    await leader.schedule(`timer-${index}`, { every: "30d", payload: "".padEnd(500_000, `${version} ${index}`) });
  await leader.host.snapshots.compact();
}

/** Adds a member that isn't running. */
async function addStoppedNode() {
  const directory = freshDirectory();
  const address = `127.0.0.1:${await freePort()}`;
  const settings = { ...leader.settings, listen: address, address, join: [leader.settings.listen] };
  await prepareNode(directory, settings, context);
  const { identity } = readVote(directory, disk) ?? assert.fail("The node has no vote");
  const fetch = (minIndex = 1) => fetchState(directory, settings, context, identity, minIndex);
  const replace = (path = directory, own = disk) => replaceState(path, settings, { ...context, disk: own }, identity);
  return { directory, fetch, replace };
}

async function addFollowers(): Promise<Node> {
  while (nodes.length < 3) nodes.push(await Node.create([leader], freshDirectory()));
  // A repair needs a quorum without the damaged node.
  await until(() => nodes.every(({ journal }) => journal.membership?.isVoter), "all nodes are voters");
  await waitForSameState();
  return nodes[1] as Node;
}

/** Polling the digests would read every payload each time, on the event loop that carries the heartbeats. */
async function waitForSameState(): Promise<void> {
  const digests = await until(
    () => nodes.every(hasCaughtUp) && nodes.map(({ digest }) => digest),
    "all nodes have applied the same entries",
  );
  assert.strictEqual(new Set(digests).size, 1);
}

function flipByte({ directory }: Node): void {
  const path = payloadsPath(directory, payloadFilesIn(directory)[0]);
  writeFileSync(path, readFileSync(path).fill(0, 99, 100));
}

/** Damages a timer's payload on a node that has just tried a repair, and so can't try another. */
function damageSoonAfterRepair({ directory, host }: Node, id = "timer-0"): void {
  writeFileSync(join(directory, "kron.repaired"), String(context.clock.nowMs()));
  const { state } = host.engine;
  const { file, position } = state.items.payloads.large.locationOf(findItem(state, id)) ?? assert.fail();
  const path = payloadsPath(directory, payloadFileName(file));
  writeFileSync(path, readFileSync(path).fill(0, position + 99, position + 100));
}

/** Leaves `export` waiting to resume, with a follow-up, so that each node has copied its own payload to the run. */
async function pinPayloadAfterDamage(damaged: readonly Node[]): Promise<void> {
  const payload = "".padEnd(500_000, "export");
  const handler: Callback = async (job) => {
    assert.strictEqual(job.payload, payload);
    if (job.cursor !== undefined) return;

    await job.saveCursor(1);
    throw new Error("Interrupted");
  };
  const options = { retry: { maxAttempts: 2, base: "1h" }, payload };
  await leader.schedule("export", { ...options, after: 0 }, handler);
  const { state } = leader.host.engine;
  await until(() => state.runs.ofItem(findItem(state, "export"))[0]?.state === "retrying", "the job is retrying");

  await setPayloads("second");
  await waitForSameState();
  for (const node of damaged) {
    await node.host.snapshots.compact();
    damageSoonAfterRepair(node, "export");
  }

  await leader.schedule("export", { ...options, after: "1d", payload: "follow-up" }, handler);
  await until(() => nodes.every(hasCaughtUp), "all nodes have the follow-up");
}

/** Runs a timer or a job now, and resolves to its outcome. */
async function runNow(id = "timer-0"): Promise<unknown> {
  const { commands, history } = leader.host;
  const { count } = history;
  await commands.trigger(id);
  await until(() => history.count > count, "the run has finished");

  return (await readAll(history)).find(({ seq }) => seq > count)?.outcome;
}

function hasCaughtUp({ host }: Node): boolean {
  return host.engine.state.appliedIndex === leader.host.engine.state.appliedIndex;
}

async function failureOf(node: Node): Promise<unknown> {
  return codeOf(await until(() => node.failures.shift(), "the node stops"));
}

async function restart(node: Node): Promise<void> {
  await Promise.allSettled([node.host.close(0)]);
  await node.start();
}

test("payload files are synced before each step of a replacement", async () => {
  const { directory, replace } = await addStoppedNode();
  assert.strictEqual(payloadFilesIn(directory).length, 2);

  markBehind(directory, disk);
  const steps = await traceFiles(directory, () => replace());

  assertSteps(steps, "sync payloads/*.fetched", "sync payloads", "rename kron.needs-snapshot");
  assertSteps(steps, "remove payloads/*", "sync payloads", "rename kron.snapshot.pages", "sync .", "rename payloads/*");
  assertSteps(steps, "rename payloads/*", "sync payloads", "remove kron.needs-snapshot");
});

test("a replacement that crashes at any step ends up with exactly the new files", async () => {
  const { directory, fetch, replace } = await addStoppedNode();
  const oldFiles = payloadFilesIn(directory);
  await setPayloads("second");
  const newFiles = payloadFilesIn(leader.directory).filter((name) => !oldFiles.includes(name));
  await fetch(leader.host.engine.state.appliedIndex);
  markBehind(directory, disk, "file");

  for (let crashAt = 1, steps = 1; crashAt <= steps + 1; crashAt++) {
    const copy = freshDirectory();
    copyDirectory(directory, copy);
    steps = 0;
    const step = (): Disk => (++steps < crashAt ? disk : assert.fail("Crashed"));
    const crashing: Disk = {
      ...disk,
      remove: (path) => step().remove(path),
      rename: (from, to) => step().rename(from, to),
    };

    await replace(copy, crashing).catch(() => replace(copy));
    assert.deepEqual(disk.list(payloadsPath(copy)).sort(), newFiles);
    rmSync(copy, { recursive: true });
  }
});

test("a download keeps the files that it has, except for wrong and unwanted ones", async () => {
  const { directory, fetch } = await addStoppedNode();
  await fetch();
  const [kept, wrong] = payloadFilesIn(leader.directory);
  for (const name of [wrong, "000000000001"]) writeFileSync(payloadsPath(directory, `${name}.fetched`), "garbage");

  const steps = await traceFiles(payloadsPath(directory), () => fetch());

  assert.ok(!steps.includes(`write ${kept}.fetched`));
  assertSteps(steps, "remove 000000000001.fetched");
  assert.ok(
    readFileSync(payloadsPath(directory, `${wrong}.fetched`)).equals(
      readFileSync(payloadsPath(leader.directory, wrong)),
    ),
  );
});

test("the leader keeps the files of a snapshot that's on offer", async () => {
  const { directory } = await addStoppedNode();
  await setPayloads("second");

  for (const name of payloadFilesIn(directory)) assert.ok(disk.exists(payloadsPath(leader.directory, name)));
});

test("a leader repairs itself instead of sending a damaged payload, even from an earlier offer", async () => {
  const { directory, fetch } = await addStoppedNode();
  flipByte(leader);
  await assert.rejects(fetch());

  const abort = new AbortController();
  const { identity } = readVote(directory, disk) ?? assert.fail();
  const settings = { ...leader.settings, join: [leader.settings.listen] };
  const fetching = fetchState(directory, settings, { ...context, signal: abort.signal }, identity, 1);
  const settled = Promise.allSettled([fetching]).finally(() => abort.abort());
  await until(() => leader.failures.length > 0 || abort.signal.aborted, "the leader stops, or the download ends");
  abort.abort();

  assert.deepEqual([(await settled)[0].status, codeOf(leader.failures[0])], ["rejected", "KRON_NODE_BEHIND"]);
});

test("a read error on the leader only delays a transfer", async () => {
  const { openRead } = disk;
  let count = 0;
  disk.openRead = (path) => {
    // The first error hits the offer, and the second one the download.
    const isHit =
      path.startsWith(payloadsPath(leader.directory, payloadFilesIn(leader.directory)[0])) && [1, 4].includes(++count);
    if (isHit) throw Object.assign(new Error("I/O error"), { code: "EIO" });
    return openRead(path);
  };

  await addFollowers().finally(() => Object.assign(disk, { openRead }));

  assert.ok(count > 4);
  assert.deepEqual([leader.failures, isBehind(leader.directory, disk)], [[], false]);
});

test("a node repairs a damaged payload, but not again within ten minutes", async () => {
  const follower = await addFollowers();
  flipByte(follower);
  await assert.rejects(findLostPayloads(follower.host.engine.state));
  assert.strictEqual(await failureOf(follower), "KRON_NODE_BEHIND");
  await restart(follower);
  await waitForSameState();

  flipByte(follower);
  assert.strictEqual((await findLostPayloads(follower.host.engine.state)).length, 1);

  const clock = new VirtualClock(Date.now() + 601_000);
  markBehind(follower.directory, disk, "file");
  assert.strictEqual(markForRepair(follower.directory, { disk, clock }), true);
  assert.strictEqual(readFileSync(join(follower.directory, "kron.needs-snapshot"), "utf8"), "file");
});

test("the doctor doesn't advise giving up on a payload that other nodes have", async () => {
  const follower = await addFollowers();
  flipByte(follower);

  const { report } = await examine({
    dataDir: follower.directory,
    nowMs: Date.now,
    progress: { begin: () => undefined, add: () => undefined },
  });
  const [advice, ...others] = report.problems.filter(({ code }) => code === "payload-lost");
  assert.deepEqual(others, []);
  assert.match(advice?.message ?? "", /cluster/);
  assert.doesNotMatch(advice?.message ?? "", /cancel|new payload/i);
});

test("a leader that can't repair itself yet runs a job with another node's payload", async () => {
  damageSoonAfterRepair(await addFollowers());
  damageSoonAfterRepair(leader);

  assert.strictEqual(await runNow(), "SUCCEEDED");
  assert.deepEqual(await findLostPayloads(leader.host.engine.state), []);
});

test("a run that was given a copy of a damaged payload gets another node's", async () => {
  await pinPayloadAfterDamage([await addFollowers(), leader]);

  assert.strictEqual(await runNow("export"), "SUCCEEDED");
});

test("a run dies if every node gave it a damaged payload", async () => {
  await addFollowers();
  await pinPayloadAfterDamage(nodes);

  assert.strictEqual(await runNow("export"), "DEAD");
});

test("a leader doesn't pass on a run's copy of a damaged payload", async () => {
  const follower = await addFollowers();
  await pinPayloadAfterDamage([leader]);
  await follower.host.close(0);

  markBehind(follower.directory, disk);
  await follower.start();

  const [run] = follower.host.engine.state.runs.values();
  assert.ok((run?.payload?.length ?? 0) > 500_000);
  await waitForSameState();
});

test("a job waits for a node that's down, and dies once no node has its payload", async () => {
  const follower = await addFollowers();
  for (const node of nodes) damageSoonAfterRepair(node);
  await follower.host.close(0);

  const { state } = leader.host.engine;
  const hold = async () => state.items.payloads.large.hold(findItem(state, "timer-0"));
  await assert.rejects(hold, { code: "KRON_PAYLOAD_UNREADABLE" });

  const [result] = await Promise.all([runNow(), follower.start()]);
  assert.strictEqual(result, "DEAD");
  await leader.run("the next job");
});

test("a leader that can't repair itself yet doesn't pass its damage on", async () => {
  const follower = await addFollowers();
  await follower.host.close(0);
  damageSoonAfterRepair(leader);

  markBehind(follower.directory, disk);
  await follower.start();

  assert.deepEqual(await findLostPayloads(follower.host.engine.state), []);
  await waitForSameState();
});

test("a damaged offer is replaced once a node that has the payload is back", async () => {
  const follower = await addFollowers();
  const holder = nodes[2] as Node;
  await holder.host.close(0);
  await leader.run("a job for the holder to catch up on");
  damageSoonAfterRepair(follower);
  damageSoonAfterRepair(leader);
  const { identity } = readVote(follower.directory, disk) ?? assert.fail();
  await fetchState(follower.directory, follower.settings, context, identity, leader.host.engine.state.appliedIndex);

  await holder.start();
  await until(() => hasCaughtUp(holder), "the holder is back");
  await follower.host.close(0);
  markBehind(follower.directory, disk);
  await follower.start();

  assert.deepEqual(await findLostPayloads(follower.host.engine.state), []);
});

test("a node that starts without its payload files fetches them", async () => {
  const follower = await addFollowers();
  await follower.host.close(0);
  rmSync(payloadsPath(follower.directory), { recursive: true });

  await follower.start();
  assert.strictEqual(await failureOf(follower), "KRON_NODE_BEHIND");
  await restart(follower);
  await waitForSameState();
});

test("a node that can't begin a repair stops, instead of losing the payload", async () => {
  await addStoppedNode();
  mkdirSync(join(leader.directory, "kron.repaired"));
  flipByte(leader);

  await assert.rejects(findLostPayloads(leader.host.engine.state));
  assert.strictEqual(await failureOf(leader), "KRON_JOURNAL_FAILED");
});

test("a node with no peers accepts a loss", async () => {
  flipByte(leader);

  const { state } = leader.host.engine;
  const [id = ""] = await findLostPayloads(state);
  assert.strictEqual(state.items.payloads.large.hold(findItem(state, id)), undefined);
  assert.strictEqual(isBehind(leader.directory, disk), false);
});

test.run();
