/** `new Kron({ cluster })`: forming a cluster, failing over, replacing a disk, and rejecting misconfigured nodes. */

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { promisify } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { ClusterView } from "../../src/core/views/cluster-view.ts";
import type { RuntimeClient } from "../../src/ipc/caller.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { systemClock } from "../../src/system/system.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { copyDirectory } from "../support/copy-directory.ts";
import { allocatePeers, createNode, isLeader, stopAll } from "../support/modes.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import type { Kron, KronError, KronOptions } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { clusterSecret as secret } from "./node-network.ts";

const test = suite("embedded cluster node");
const peers = await allocatePeers("n1", "n2", "n3");
const directories = { n1: freshDirectory(), n2: freshDirectory(), n3: freshDirectory() };
type Id = keyof typeof directories;
const nodes = {} as Record<Id, Kron>;
/** The `waitingFor` field of each node's latest warning. */
const waitingFor = new Map<string, unknown>();

const notificationsPath = `${freshDirectory()}.jsonl`;
const notify = [{ on: ["quorum-lost"], command: ["sh", "-c", `{ cat; echo; } >> ${notificationsPath}`] }] as const;

function readNotifications(): string[] {
  const lines = existsSync(notificationsPath) ? readFileSync(notificationsPath, "utf8").split("\n").slice(0, -1) : [];
  return lines
    .filter(Boolean)
    .map((line) => JSON.parse(line))
    .map(({ event, subjects }) => `${event} ${subjects[0].id}`);
}

function create(id: Id, options: KronOptions = {}): Kron {
  const warn = (fields: { waitingFor?: unknown }): void =>
    void (fields.waitingFor && waitingFor.set(id, fields.waitingFor));
  waitingFor.delete(id);
  nodes[id] = createNode(id, peers, { dataDir: directories[id], logger: { ...quiet, warn }, notify, ...options });
  nodes[id].task(`whoami:${id}`, () => id);
  return nodes[id];
}

async function view(id: Id): Promise<ClusterView> {
  const { stdout, stderr } = await kronAsync(["cluster", "status", "--json", "--data-dir", directories[id]]);
  assert.notStrictEqual(stdout, "", stderr);
  return JSON.parse(stdout).cluster;
}

async function waitForVoters(names: string): Promise<void> {
  const voters = async () => (await view("n3")).nodes.filter(({ role }) => role !== "learner").map(({ name }) => name);
  await until(async () => (await voters()).sort().join() === names, `the voters are ${names}`);
}

const leaderId = (ids: readonly Id[] = ["n1", "n2", "n3"]): Promise<Id> =>
  until(async () => {
    const roles = await Promise.all(ids.map((id) => isLeader(nodes[id])));
    return ids[roles.indexOf(true)];
  }, "there is a leader");

test("rejects invalid options", async () => {
  const cluster = { id: "n1", peers, secret };
  const invalid = [
    { cluster: undefined },
    { cluster: { ...cluster, id: "n4" } },
    { cluster: { ...cluster, secret: "short" } },
    { cluster: { ...cluster, secret: undefined } },
    { cluster: { ...cluster, peers: { n1: "0.0.0.0:7380" } } },
    { cluster: { ...cluster, peers: { n1: "a:1", n2: "a:1" } } },
    { cluster, dataDir: undefined, store: "postgres://localhost/x" },
  ];
  for (const options of invalid) assert.strictEqual(await codeOf(() => createKron(options)), "KRON_OPTION_INVALID");
  assert.strictEqual(await codeOf(() => createKron({ cluster }).start({ attach: true })), "KRON_OPTION_INVALID");
});

test("a process whose app never finishes booting exits once its calls have returned", async () => {
  const cluster = { id: "solo", peers: await allocatePeers("solo"), secret };
  const script = `
    const { Kron } = await import(${JSON.stringify(new URL("../support/shipped.js", import.meta.url))});
    const kron = new Kron(${JSON.stringify({ cluster, dataDir: freshDirectory() })});
    const { internalsOf } = await import(${JSON.stringify(new URL("../../src/app/kron-internals.js", import.meta.url))});
    internalsOf(kron).deferKeepAlive();
    await kron.start();
    console.log((await kron.enqueue("later")).isDuplicate);`;
  const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", script]);
  assert.strictEqual(stdout, "false\n");
});

test("start() resolves only once the node can vote, so it's safe to stop another", async () => {
  const ownPeers = await allocatePeers("a", "b", "c");
  const instances = ["a", "b", "c"].map((id) => createNode(id, ownPeers));
  try {
    await Promise.all(instances.map((kron) => kron.start()));

    const metrics = await Promise.all(instances.map((kron) => kron.metrics({ maxTimers: 0 })));
    assert.match(metrics.join(""), /^kron_cluster_voters 3$/m);
  } finally {
    await stopAll(instances);
  }
});

test("a new cluster waits for every node, and rejects one with the wrong secret or peers", async () => {
  // The node with existing data bootstraps, even though it doesn't have the lowest ID.
  const standalone = createKron({ dataDir: directories.n2 });
  await standalone.start();
  await standalone.enqueue("whoami:n3", null, { id: "from-before" });
  await standalone.shutdown();
  const started = Promise.all([create("n1").start(), create("n2").start()]);
  await until(() => String(waitingFor.get("n1")) === "n3", "n1 reports that it's waiting for n3");
  await until(() => waitingFor.has("n2"), "n2 is waiting too");
  for (const directory of [directories.n1, directories.n2]) {
    const { exitCode, stderr } = await kronAsync(["cluster", "status", "--data-dir", directory]);
    assert.strictEqual(exitCode, 4);
    assert.match(stderr, /waiting for its peers/);
  }

  const wrongSecret = { id: "n3", peers, secret: secret.toUpperCase() };
  assert.strictEqual(await codeOf(() => create("n3", { cluster: wrongSecret }).start()), "KRON_UNAUTHORIZED");
  const wrongPeers = { id: "n3", peers: { ...peers, n4: "127.0.0.1:1" }, secret };
  assert.strictEqual(await codeOf(() => create("n3", { cluster: wrongPeers }).start()), "KRON_PEERS_MISMATCH");
  assert.strictEqual(nodes.n1.state, "starting");
  await Promise.all([started, create("n3").start()]);
  assert.strictEqual((await nodes.n1.jobs.finished("from-before")).result, "n3");
  await waitForVoters("n1,n2,n3");
});

test("cluster status names the nodes that couldn't run a timer", async () => {
  await nodes.n1.schedule("absent", { after: "1h", command: ["/no/such/program"] });
  const { stdout } = await kronAsync(["cluster", "status", "--data-dir", directories.n1]);
  await nodes.n1.timers.cancel("absent");
  assert.match(stdout, /^Node n\d /m);
});

test("any node shows the attached apps and a command's output, whichever node ran it", async () => {
  await nodes.n1.schedule("echo", { after: 0, command: ["echo", "soil is dry"] });
  await nodes.n1.jobs.finished("echo");
  const ranOn = await leaderId();
  const run = async (id: Id, ...args: string[]) => (await kronAsync([...args, "--data-dir", directories[id]])).stdout;
  const transferred = await run(ranOn, "cluster", "transfer");
  const leader = await leaderId((["n1", "n2", "n3"] as const).filter((id) => id !== ranOn));
  const other = (["n1", "n2", "n3"] as const).find((id) => id !== ranOn && id !== leader) as Id;
  assert.match(transferred, /^node n\d /);
  assert.match(await run(other, "timer", "logs", "echo"), /soil is dry/);
  const client = await IpcClient.connect(directories[other], { clock: systemClock() });
  const explanation = await (client as RuntimeClient).call("run.explain", { id: "echo" }).finally(() => client.close());
  assert.deepEqual(explanation.output, ["soil is dry"]);
  // The leader's own app shares its row.
  const apps = async () => (await run(other, "status")).match(/^(runtime|app) /gm)?.length;
  await until(async () => (await apps()) === 3, "kron status lists every app");
});

test("a run survives the leader's shutdown", async () => {
  const leader = await leaderId();
  const follower = nodes[leader === "n1" ? "n2" : "n1"];
  let finish: ((result: string) => void) | undefined;
  follower.task("hold", () => new Promise((resolve) => (finish = resolve)));
  const job = await follower.enqueue("hold", null, { id: "held" });
  await until(() => finish, "the run has started");
  await nodes[leader].shutdown();
  finish?.("done");
  assert.strictEqual((await job.finished()).result, "done");
  assert.deepEqual(
    (await follower.jobs.history("held")).map(({ attempts }) => attempts),
    [1],
  );
  await create(leader).start();
});

test("a blocked event loop causes no election", async () => {
  const { term } = await view("n3");
  // All three apps share this event loop. The handler outlasts the longest election timeout.
  nodes.n1.task("block", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3_000));
  assert.strictEqual((await (await nodes.n2.enqueue("block")).finished()).state, "completed");
  assert.strictEqual((await view("n3")).term, term);
});

test("a cloned directory is rejected, and a blank one rejoins", async () => {
  await nodes.n1.shutdown();
  const twin = { id: "n2", peers, secret, listen: peers.n1 };
  assert.strictEqual(await codeOf(() => createKron({ cluster: twin }).start()), "KRON_NODE_CLONED");
  const clone = freshDirectory();
  copyDirectory(directories.n1, clone);
  assert.strictEqual(await codeOf(() => createNode("n2", peers, { dataDir: clone }).start()), "KRON_NODE_CLONED");
  rmSync(directories.n1, { recursive: true });
  await create("n1").start();
  assert.strictEqual((await nodes.n1.jobs.finished("held")).result, "done");
  await waitForVoters("n1,n2,n3");
});

test("a server can join as a fourth node, and a removed node fails", async () => {
  const list = Object.entries({ ...peers, ...(await allocatePeers("n4")) }).map((entry) => entry.join("="));
  const flags = ["--node-id", "n4", "--peers", list.join(), "--http", "127.0.0.1:0", "--data-dir", freshDirectory()];
  const server = new KronProcess(["server", "start", ...flags], { env: { KRON_CLUSTER_TOKEN: secret } });
  await waitForVoters("n1,n2,n3,n4");
  const failed = new Promise<KronError>((resolve) => nodes.n1.once("error", resolve));
  // A named node can't be removed by its internal number, including the one that n1 had before it rejoined.
  for (const number of ["1", "2", "3"])
    assert.strictEqual((await kronAsync(["cluster", "leave", number, "--data-dir", directories.n3])).exitCode, 2);
  assert.strictEqual((await kronAsync(["cluster", "leave", "n1", "--data-dir", directories.n3])).exitCode, 0);
  assert.strictEqual((await failed).code, "KRON_NODE_REPLACED");
  await nodes.n1.shutdown();
  assert.strictEqual(await codeOf(() => create("n1").start()), "KRON_NODE_REPLACED");
  server.child.kill("SIGTERM");
  await server.exited();
});

test("a member without a quorum reports it, and stops waiting on shutdown", async () => {
  await nodes.n3.shutdown();
  const wrongSecret = { id: "n3", peers: { n2: String(peers.n2), n3: String(peers.n3) }, secret: secret.toUpperCase() };
  assert.strictEqual(await codeOf(() => create("n3", { cluster: wrongSecret }).start()), "KRON_UNAUTHORIZED");
  await nodes.n2.shutdown();
  rmSync(notificationsPath, { force: true });
  const metrics = `127.0.0.1:${await freePort()}`;
  const started = codeOf(() => create("n3", { metrics }).start());
  await until(() => String(waitingFor.get("n3")) === "n1,n2", "n3 reports what it's waiting for");
  const gauges = (await (await fetch(`http://${metrics}/metrics`)).text()).match(/^kron_(ready|cluster_quorum) .*/gm);
  assert.deepEqual(gauges, ["kron_ready 0", "kron_cluster_quorum 0"]);

  const status = await kronAsync(["cluster", "status", "--data-dir", directories.n3]);
  assert.strictEqual(status.exitCode, 8);
  assert.match(status.stdout, /n3 \(this node\)/);
  assert.match(status.stderr, /no quorum.*cluster-runbooks/s);

  // This rule was declared while there was still a quorum.
  await until(() => readNotifications().includes("quorum-lost n3"), "n3 sends a notification");
  await nodes.n3.shutdown();
  assert.strictEqual(await started, "KRON_STOPPED");
});

test("a cluster follows its peer list after every address changes", async () => {
  const ids = ["n1", "n2", "n3"] as const;
  for (const id of ids) directories[id] = freshDirectory();
  await Promise.all(ids.map((id) => create(id).start()));
  await waitForVoters("n1,n2,n3");
  await stopAll(Object.values(nodes));

  // The new network gives n1 the address that n2 had.
  const moved = { n1: String(peers.n2), ...(await allocatePeers("n2", "n3")) };
  await Promise.all(ids.map((id) => create(id, { cluster: { id, peers: moved, secret } }).start()));

  const addresses = (await view("n3")).nodes.map(({ name, address }) => [name, address]);
  assert.deepEqual(Object.fromEntries(addresses), moved);
});

test.after(() => stopAll(Object.values(nodes)));

test.run();
