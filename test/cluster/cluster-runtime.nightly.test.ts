/**
 * Full runtimes as cluster nodes. Timers created on the leader run, survive a failover, and reach every node's data
 * directory.
 */

import { rejects } from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import type { JournalEvent } from "../../src/api/telemetry/event-feeds.ts";
import { prepareNode } from "../../src/cluster/open-node.ts";
import { markBehind } from "../../src/cluster/replace-state.ts";
import { parseKronOptions } from "../../src/config/kron-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { parseRegistration } from "../../src/engine/commands/registration.ts";
import { Recurrences } from "../../src/engine/scheduling/recurrences.ts";
import { EngineHost } from "../../src/host/engine-host.ts";
import { replayInChildProcess } from "../../src/host/storage/replay-events.ts";
import { toDate } from "../../src/system/system.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { importNext, nextFormat } from "../support/next-version.ts";
import { suite } from "../support/suite.ts";
import { context, infoLines, Node, stepClock, thisVersion } from "./runtime-node.ts";
import { silent } from "./tcp-rig.ts";

const test = suite("clustered runtime");

test("an embedded data directory can seed a cluster, which continues without the first node", async () => {
  const directory = mkdtempSync(join(tmpdir(), "kron-seed-"));
  const settings = parseKronOptions({ snapshot: "file", logger: silent });
  const standalone = await EngineHost.open(directory, {
    settings,
    recurrences: new Recurrences(systemZones()),
    events: { has: () => false, emit: () => undefined },
    output: { toDate, line: () => undefined, progress: () => undefined },
  });
  const { recurrences } = standalone.engine;
  await standalone.schedule(
    parseRegistration("old", { every: "1h" }, recurrences, context.clock.nowMs()),
    () => undefined,
  );
  await standalone.commands.trigger("old");
  await until(() => standalone.history.count === 1, "the timer has run");
  // Compact, so the first entries exist only in a snapshot.
  await standalone.snapshots.compact();
  await standalone.close(1_000);

  const first = await Node.create([], directory);
  await until(() => first.isLeading, "the first node is the leader");
  await first.schedule("new", { every: "1h" });
  const second = await Node.create([first]);
  const third = await Node.create([second]);
  await until(() => first.journal.membership?.members.confState.voters.length === 3, "all nodes are voters");
  await rejects(second.schedule("rejected", { every: "1h" }), { code: "KRON_NOT_LEADER" });
  equal(infoLines.filter((line) => /started|cluster leader/.test(line)).sort(), [
    "1: The engine has started",
    "1: This node is now the cluster leader",
    "2: The engine has started",
    "3: The engine has started",
  ]);
  const nodes = [first, second, third];
  await until(() => new Set(nodes.map((node) => node.digest)).size === 1, "all nodes have the same state");
  ok(second.host.engine.state.items.indexOf("old") !== undefined);
  equal(await third.rows(), ["1 old"]);

  await first.schedule("read", { every: "1h" });
  await third.host.cluster?.catchUp(10_000);
  ok(third.host.engine.state.items.indexOf("read") !== undefined, "a follower sees acknowledged writes");

  const view = third.host.cluster?.view();
  equal([view?.nodeId, view?.leaderId, view?.nodes.map(({ role }) => role)], [3, 1, ["leader", "voter", "voter"]]);
  equal(view?.nodes[1]?.health, null, "a follower doesn't know another follower's health");
  const isHealthy = (): boolean =>
    first.host.cluster?.view().nodes.every(({ health, lag }) => health === "ok" && lag === 0) ?? false;
  await until(isHealthy, "the leader reports every node as healthy");
  const leaderView = first.host.cluster?.view();
  for (const { id, term, match, clockOffsetMs } of leaderView?.nodes ?? []) {
    equal([id, term, match], [id, leaderView?.term, leaderView?.commitIndex]);
    ok(Math.abs(clockOffsetMs ?? Number.NaN) < 1_000, "all nodes share this machine's clock");
  }
  is(await third.host.cluster?.transferLeadership(2), 2, "any node can request a transfer");
  await until(() => second.isLeading, "node 2 leads");

  await first.host.close(5_000);
  await until(() => second.isLeading || third.isLeading, "another node leads");
  const [leader, follower] = second.isLeading ? [second, third] : [third, second];
  let runs = 0;
  await leader.schedule("beat", { after: "1ms" }, () => {
    runs += 1;
  });
  await until(() => runs === 1, "the job has run");
  await first.start();
  await until(() => new Set(nodes.map((node) => node.digest)).size === 1, "all nodes have the same state again");
  equal([runs, follower.failures.length], [1, 0]);
  await first.host.cluster?.remove(first.journal.membership?.status.id ?? 0);
  await until(() => leader.host.cluster?.view().nodes.length === 2, "node 1 has left");
  for (const node of [first, follower, leader]) await node.host.close(5_000);
  for (const node of nodes) rmSync(node.directory, { recursive: true });
});

test("a node that has fallen behind the compacted journal fetches a snapshot when it restarts", async () => {
  const first = await Node.create();
  await until(() => first.isLeading, "the first node is the leader");
  const second = await Node.create([first]);
  await until(() => first.journal.membership?.members.confState.voters.length === 2, "both nodes are voters");
  // It takes three nodes to keep a quorum while one is down.
  const third = await Node.create([first]);
  await until(() => first.journal.membership?.members.confState.voters.length === 3, "all nodes are voters");
  await first.run("seen");
  await until(() => third.host.history.count === 1, "node 3 has a history row");
  const firstMissedIndex = third.host.engine.state.appliedIndex + 1;
  await third.host.close(5_000);
  await until(() => first.isLeading || second.isLeading, "there is a leader");
  const leader = first.isLeading ? first : second;
  await leader.run("unseen");
  for (let round = 0; round < 3; round += 1) {
    const payload = "x".repeat(200_000);
    await Promise.all([1, 2, 3, 4].map((index) => leader.schedule(`t${round}-${index}`, { every: "1h", payload })));
  }
  // The leader retains the entries that a recently active node needs, which would let node 3 catch up without a
  // snapshot.
  const isInactive = (): boolean => leader.journal.membership?.status.progress.get(3)?.recentActive === false;
  await until(isInactive, "the leader considers node 3 inactive");
  for (const node of [first, second]) {
    const { host } = node;
    await until(() => host.engine.state.items.size === 14, "the node has all the timers");
    await host.snapshots.compact();
  }
  await third.start();
  await until(() => third.failures.length > 0 || third.digest === leader.digest, "node 3 has caught up or failed");
  if (third.failures.length > 0) {
    is((third.failures[0] as { code: string }).code, "KRON_NODE_BEHIND");
    await third.host.close(1_000);
    await third.start();
  }
  await until(() => third.digest === leader.digest, "node 3 has the leader's state");
  // An event subscriber that resumes on this node must learn that the snapshot skipped some entries.
  const replayed: JournalEvent[] = [];
  const { appliedIndex } = third.host.engine.state;
  const range = { types: ["timer"], firstIndex: firstMissedIndex, lastIndex: appliedIndex };
  const replay = replayInChildProcess(third.directory);
  await replay(range, (event) => void replayed.push(event), new AbortController().signal);
  const reportsGap = replayed.some((event) => event.kind === "dropped" && event.firstIndex === firstMissedIndex);
  ok(reportsGap, `a gap from entry ${firstMissedIndex}, in ${JSON.stringify(replayed)}`);
  const failures = third.failures.length;
  const rows = ["2 unseen", "1 seen"];
  equal([await third.rows(), await second.rows()], [rows, rows]);
  for (const id of ["acknowledged", "later"]) {
    await leader.schedule(id, { every: "1h" });
    await until(() => third.digest === leader.digest, "node 3 has the timer");
    const index = leader.host.engine.state.appliedIndex;
    await third.host.close(5_000);
    markBehind(third.directory, nodeDisk);
    await third.start();
    // The snapshot from the previous fetch is missing entries that this node has acknowledged since, so it mustn't be
    // reused.
    ok(third.host.snapshots.snapshotIndex >= index, `the snapshot includes ${id}`);
    // New entries follow the snapshot, so they mustn't trigger another fetch.
    for (let number = 0; number < 200; number += 1) await leader.schedule(`${id}-${number}`, { every: "1h" });
    await until(() => third.digest === leader.digest, "node 3 has caught up from its snapshot");
    equal(third.failures.slice(failures), []);
    equal(await third.rows(), rows, "the history files came with the snapshot");
  }
  const others = leader === first ? [third, second] : [third, first];
  for (const node of [...others, leader]) await node.host.close(5_000);
  for (const node of [first, second, third]) rmSync(node.directory, { recursive: true });
});

test("an interrupted join resumes with the same node ID", async () => {
  const first = await Node.create();
  await until(() => first.isLeading, "the first node is the leader");
  const address = `127.0.0.1:${await freePort()}`;
  const settings = { ...first.settings, listen: address, address, join: [first.settings.listen] };
  const second = new Node(mkdtempSync(join(tmpdir(), "kron-clustered-")), settings);
  const rename = (from: string, to: string): void => {
    if (to.endsWith("kron.vote")) throw new Error("Simulated power loss");
    nodeDisk.rename(from, to);
  };
  await rejects(prepareNode(second.directory, settings, { ...context, disk: { ...nodeDisk, rename } }), /power loss/);
  await second.start();
  await until(() => first.journal.membership?.members.confState.voters.length === 2, "node 2 is a voter");
  equal([...(first.journal.membership?.members.nodes.keys() ?? [])], [1, 2]);
  for (const node of [second, first]) {
    await node.host.close(5_000);
    rmSync(node.directory, { recursive: true });
  }
});

test("the leader upgrades the format only once all members support it, then rejects older nodes", async () => {
  const paths = ["cluster/open-node.js", "host/engine-host.js", "cluster/clustered-journal.js"];
  const next: typeof thisVersion = Object.assign({}, ...(await Promise.all(paths.map((path) => importNext(path)))));
  const leader = await Node.create([]);
  await until(() => leader.host.engine.state.isRunning, "this version has started the log");
  await leader.host.close(1_000);
  leader.version = next;
  await leader.start();
  await until(() => leader.isLeading, "the first node is the leader");
  const [newer, older] = [await Node.create([leader], undefined, next), await Node.create([leader])];
  await until(() => leader.journal.membership?.members.confState.voters.length === 3, "all nodes are voters");
  // The nodes share one event loop, so a long stall on a busy machine can cause an election.
  const keepLeading = async (): Promise<boolean> => {
    if (!leader.isLeading) await leader.host.cluster?.transferLeadership(1).catch(() => undefined);
    return leader.isLeading;
  };
  const formatAfterWake = async (id: string): Promise<number> => {
    let hasRun = false;
    await until(keepLeading, "the first node is the leader");
    await leader.schedule(id, { after: 20 }, () => {
      hasRun = true;
    });
    await until(
      async () => (await keepLeading()) && hasRun,
      () =>
        `${id} has run (the engine is ${leader.host.engine.phase}). Recent log lines:\n${infoLines.slice(-20).join("\n")}`,
    );
    return leader.host.engine.state.format;
  };
  stepClock();
  is(await formatAfterWake("mixed"), nextFormat - 1);
  await until(() => older.digest === leader.digest, "the older node has caught up");
  await older.host.close(1_000);
  is(await formatAfterWake("down"), nextFormat - 1, "a node that is down may come back with the older version");
  const before = `${older.directory}-before`;
  copyDirectory(older.directory, before);
  older.version = next;
  await older.start();
  let wakes = 0;
  await until(async () => (await formatAfterWake(`all-${wakes++}`)) === nextFormat, "the format is upgraded");
  await until(() => older.digest === leader.digest, "the upgraded node has caught up");
  await older.host.close(1_000);
  older.version = thisVersion;
  const versionError = { code: "KRON_DATA_VERSION", hint: /a newer version of Kron wrote it/ };
  await rejects(older.start(), versionError);
  // This copy predates the upgrade, so the node can only learn the format from its peers.
  const staleCopy = new Node(before, older.settings);
  await staleCopy.start();
  const { engine } = staleCopy.host;
  await until(() => engine.logWriter.failure !== undefined, "the node is rejected");
  await rejects(Promise.reject(engine.logWriter.failure), versionError);
  const joining = mkdtempSync(join(tmpdir(), "kron-clustered-"));
  await rejects(Node.create([leader], joining), versionError);
  is(leader.journal.membership?.members.lastId, 3);
  await Promise.allSettled([staleCopy, newer, leader].map((node) => node.host.close(1_000)));
  for (const directory of [before, joining, older.directory, newer.directory, leader.directory])
    rmSync(directory, { recursive: true });
});

test.run();
