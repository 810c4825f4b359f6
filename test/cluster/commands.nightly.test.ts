/** CLI commands behave the same on any cluster node as they do on the leader. */

import { equal, is, match, ok } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { Client } from "../../src/client.ts";
import type { ProcessList, Pulse, TimerTable } from "../../src/contract/results/dashboard-views.ts";
import type { RuntimeStatus } from "../../src/contract/results/results.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { suite } from "../support/suite.ts";
import { hasTmux, Terminal } from "../tui/tmux.ts";
import { Page } from "../ui/browser-rig.ts";
import { ensureFirstNodeLeads, leaderOf, type ServerProcess, startCluster, token } from "./server-cluster.ts";

const test = suite("cluster commands");

interface TimerList {
  readonly timers: readonly { readonly id: string; readonly state: string }[];
}

interface NodeList {
  readonly cluster: {
    readonly nodeId: number;
    readonly term: number;
    readonly nodes: readonly { id: number; lag: number | null }[];
  };
}

async function timersAt(node: ServerProcess): Promise<readonly (readonly string[])[]> {
  return ((await node.command("timer", "list")) as TimerList).timers.map(({ id, state }) => [id, state]);
}

let adminToken = token;

function get(url: string, secret = adminToken): Promise<Response> {
  return fetch(url, { headers: { authorization: `Bearer ${secret}` } });
}

/** Returns how a node reports its cluster's health: in `/readyz`, in its metrics, and in `kron doctor`. */
async function healthAt({ url, dataDir }: ServerProcess): Promise<unknown[]> {
  const doctor = JSON.parse((await kronAsync(["doctor", "--json", "--data-dir", dataDir])).stdout) as {
    runtime: { live: { reachable: boolean } };
    problems: { code: string }[];
  };
  is(doctor.runtime.live.reachable, true);
  const metrics = await (await get(`${url}/metrics`)).text();
  const gauges = metrics.match(/^kron_cluster_(quorum|nodes_unreachable) .*/gm)?.map((line) => line.at(-1));
  return [(await get(`${url}/readyz`)).status, gauges, doctor.problems.map(({ code }) => code)];
}

let leader: ServerProcess;
let follower: ServerProcess;
let otherFollower: ServerProcess;

const maxAttempts = 5;

async function termAt(node: ServerProcess): Promise<number> {
  // During an election, the command prints the term and then fails.
  const { stdout } = await kronAsync(["cluster", "status", "--json", "--data-dir", node.dataDir]);
  return (JSON.parse(stdout) as NodeList).cluster.term;
}

/** Runs `check`, and retries a failure only if `node` saw an election during it. `prepare` runs before each attempt. */
async function retryOnElection(
  node: ServerProcess,
  check: () => Promise<void>,
  prepare?: () => Promise<void>,
): Promise<void> {
  for (let attempt = 1; ; attempt += 1) {
    // Read the term first, so that an election right after `prepare` isn't missed.
    const term = await termAt(node);
    await prepare?.();
    try {
      return await check();
    } catch (error) {
      if (attempt === maxAttempts || (await termAt(node)) === term) throw error;
    }
  }
}

/** Runs a repeatable `check` that only holds while `leader` is the leader. */
function whileFirstNodeLeads(check: () => Promise<void>): Promise<void> {
  return retryOnElection(follower, check, () => ensureFirstNodeLeads([leader, follower, otherFollower]));
}

test.before(async () => {
  // The servers inherit this. The edge profile doubles the election timeout, so a busy machine is less likely to depose
  // a healthy leader.
  process.env.KRON_PROFILE = "edge";
  const nodes = await startCluster();
  leader = await leaderOf(nodes);
  [follower, otherFollower] = nodes.filter((node) => node !== leader) as [ServerProcess, ServerProcess];
});

// A busy machine can cause an election between tests. The tests after the token is replaced don't depend on which node
// leads.
test.beforeEach(async () => {
  if (adminToken === token) await ensureFirstNodeLeads([leader, follower, otherFollower]);
});

test.after(async () => {
  for (const node of [leader, follower, otherFollower]) await node.kill();
});

test("a follower forwards changes to the leader and reads its own writes", async () => {
  await follower.command("timer", "add", "report", "--every", "1h", "--http", "http://127.0.0.1:1/");
  equal(await timersAt(follower), [["report", "scheduled"]]);
  await otherFollower.command("timer", "pause", "report");
  equal(await timersAt(otherFollower), [["report", "paused"]]);
  const rejected = await kronAsync(["timer", "trigger", "raport", "--data-dir", follower.dataDir]);
  is(rejected.exitCode, 3);
  match(rejected.stderr, /"raport" not found[\s\S]*hint: .*"report"/);
});

test("a follower's dashboard shows the cluster and forwards changes", async () => {
  const page = new Page(Number(new URL(follower.url).port), "/ui", { token });
  await whileFirstNodeLeads(async () => {
    equal((await page.call<ProcessList>("process.list")).cluster?.nodes.length, 3);
    is((await page.call<Pulse>("pulse")).lacksLeader, false);
    await page.call("timer.resume", { id: "report" });
    equal((await page.call<TimerTable>("timer.table", { summary: true })).summary?.counts, { all: 1, scheduled: 1 });
    await page.call("timer.pause", { id: "report" });
    equal(await timersAt(leader), [["report", "paused"]]);
  });
});

test("a command timer stores no working directory unless --cwd is given", async () => {
  const add = ["timer", "add", "backup", "--every", "1h", "--data-dir", follower.dataDir];
  const withoutCwd = await kronAsync([...add, "--", "./backup.sh"]);
  is(withoutCwd.exitCode, 0, withoutCwd.stderr);
  match(withoutCwd.stderr, /note: the command will run in the leader's working directory/);
  const cwdOf = async (): Promise<unknown> => {
    const { timer } = (await otherFollower.command("timer", "status", "backup")) as {
      timer: { options: { cwd?: string } };
    };
    return timer.options.cwd;
  };
  is(await cwdOf(), undefined);
  is((await kronAsync([...add, "--cwd", "/", "--", "./bin/sh"])).stderr, "");
  is(await cwdOf(), "/");
  await otherFollower.command("timer", "cancel", "backup");
});

test("a follower shows data that only the leader has", async () => {
  await whileFirstNodeLeads(async () => {
    const { cluster } = (await follower.command("cluster", "status")) as NodeList;
    equal(
      cluster.nodes.map(({ id, lag }) => [id, lag]),
      [1, 2, 3].map((id) => [id, 0]),
    );
    ok(cluster.nodeId !== 1);
    const { processes } = await new Page(Number(new URL(follower.url).port), "/ui", { token }).call<ProcessList>(
      "process.list",
    );
    equal(
      processes.map(({ pid }) => pid),
      [leader.process.child.pid],
    );
  });
});

test("a follower returns the same read results as the leader", async () => {
  // These jobs span several chunks of a forwarded list, and only the leader knows that nothing can run them.
  const ids = Array.from({ length: 40 }, (_, at) => `stuck-${String(at).padStart(2, "0")}`);
  const client = new Client([leader.url, follower.url, otherFollower.url], { token });
  await Promise.all(ids.map((id) => client.schedule(id, { task: "nobody", after: 0, payload: id.repeat(5_000) })));
  const readsAt = async (node: ServerProcess) => {
    const json = async (path: string) => (await get(node.url + path)).json() as Promise<TimerList["timers"]>;
    const list = async (...args: string[]) =>
      ((await node.command("timer", "list", "--prefix", "stuck", ...args)) as TimerList).timers;
    const metrics = await (await get(`${node.url}/metrics`)).text();
    return {
      all: await list("--state", "waiting"),
      some: await list("--limit", "33"),
      page: await json("/v1/timers?prefix=stuck&limit=3"),
      one: await json("/v1/timers/stuck-07"),
      waiting: metrics.match(/^kron_runs_waiting (\d+)/m)?.[1],
      status: ((await node.command("runtime", "status")) as { runtime: { due: number } }).runtime.due,
    };
  };
  await whileFirstNodeLeads(async () => {
    const expected = await readsAt(leader);
    equal([expected.all.map(({ id }) => id), expected.some.length, expected.waiting], [ids, 33, "40"]);
    equal(await readsAt(follower), expected);
  });
  for (const id of ids) await client.timers.cancel(id).then(() => client.timers.remove(id));
  client.close();
});

const liveViewTitle = "kron tui shows the nodes live";
if (!hasTmux()) test.skip(liveViewTitle, "tmux is not installed");
else
  test(liveViewTitle, async () => {
    await whileFirstNodeLeads(async () => {
      const terminal = new Terminal(["tui", "--data-dir", follower.dataDir], { columns: 100 });
      try {
        await terminal.shows(/8 Cluster/);
        terminal.press("8");
        // Stop waiting if another node leads, so that the check can be retried.
        const screen = await terminal.shows(/\[8 Cluster\][\s\S]*led by node (1[\s\S]* 3 .*voter +ok|[23])/);
        match(screen, /led by node 1/);
        match(screen, /\(here\) voter +ok/);
        terminal.press("q");
        await terminal.shows(/exited with 0/);
      } finally {
        terminal.close();
      }
    });
  });

test("a token that's created on one node replaces the cluster token on all of them", async () => {
  const { token: secret } = (await follower.command("token", "create", "ops", "--role", "admin")) as { token: string };
  adminToken = secret;
  await retryOnElection(follower, async () => {
    for (const { url } of [leader, follower, otherFollower])
      equal([(await get(`${url}/v1/timers`)).status, (await get(`${url}/v1/timers`, token)).status], [200, 401]);
  });
});

/**
 * How much each node had logged when the leader was killed. On a busy machine, a node may have been briefly lost
 * before.
 */
const logOffsets = new Map<ServerProcess, number>();

test("a command waits for a new leader", async () => {
  for (const node of [follower, otherFollower]) logOffsets.set(node, node.process.stderr.length);
  await leader.kill();
  await follower.command("timer", "cancel", "report");
  equal(await timersAt(follower), [
    ["backup", "cancelled"],
    ["report", "cancelled"],
  ]);
});

test("every remaining node reports a lost node", async () => {
  for (const node of [follower, otherFollower]) {
    await until(() => node.process.stderr.includes("NODE_LOST", logOffsets.get(node)), "the node is recorded as lost");
    await retryOnElection(node, async () => {
      equal(await healthAt(node), [200, ["1", "1"], ["node-unreachable"]]);
    });
  }
});

test("the last node reports that the quorum is lost", async () => {
  await otherFollower.kill();
  await until(async () => (await get(`${follower.url}/readyz`)).status === 503, "the node isn't ready");
  equal(await healthAt(follower), [503, ["0", "2"], ["no-quorum", "node-unreachable", "node-unreachable"]]);

  // A follower remembers a silent leader until its own election timeout, which is randomized.
  const status = async () => ((await follower.command("runtime", "status")) as { runtime: RuntimeStatus }).runtime;
  await until(async () => (await status()).cluster?.leaderId === null, "the node gives up on its leader");
  is((await status()).state, "running");
});

test("a node's dashboard reports that there is no leader", async () => {
  const page = new Page(Number(new URL(follower.url).port), "/ui", { token: adminToken });
  await until(async () => (await page.call<Pulse>("pulse")).lacksLeader, "the node notices that there is no leader");
  equal((await page.call<ProcessList>("process.list")).cluster?.leaderId, null);
});

test.run();
