/**
 * Compares the two cluster profiles, using three server processes on this machine.
 *
 * We measure CPU use and wake-ups while idle, then failover time after the leader is killed or suspended. To its peers, a suspended leader
 * looks like a machine that has lost power.
 *
 * Usage: `node dist/bench/failover.js [samples] [idle seconds] [profile]`
 */

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { scratchDirectory } from "../test/bin/command-line.ts";
import { allocateEndpoints } from "../test/cluster/proxy-network.ts";
import { leaderOf, nodesOf, ServerProcess, waitForVoters, waitMs } from "../test/cluster/server-cluster.ts";
import { until } from "../test/support/deadline.ts";
import { formatNumber, printTable, quantile } from "./support/stats.ts";

type Profile = "standard" | "edge";
type Nodes = readonly ServerProcess[];

/** Long enough for startup activity to die down. */
const settleMs = 5_000;
/** The unit of CPU times in /proc (USER_HZ). */
const tickMs = 10;

async function startNode(members: Nodes, profile: Profile): Promise<ServerProcess> {
  const dataDir = join(scratchDirectory(), ".kron");
  const endpoints = members.map(({ endpoints }) => endpoints);
  const node = new ServerProcess({
    dataDir,
    env: { KRON_PROFILE: profile },
    endpoints: await allocateEndpoints(),
    members: endpoints,
  });
  await node.listening();
  return node;
}

/** Returns a process's CPU time and its main thread's voluntary context switches. */
function usage({ process }: ServerProcess): { readonly cpuMs: number; readonly sleeps: number } {
  const fields = readFileSync(`/proc/${process.child.pid}/stat`, "utf8").split(") ")[1]?.split(" ") ?? [];
  const status = readFileSync(`/proc/${process.child.pid}/status`, "utf8");
  return {
    cpuMs: (Number(fields[11]) + Number(fields[12])) * tickMs,
    sleeps: Number(/^voluntary_ctxt_switches:\s+(\d+)/m.exec(status)?.[1]),
  };
}

/** Returns CPU use and wake-ups per second for each node, leader first. */
async function measureIdle(nodes: Nodes, forMs: number): Promise<string[]> {
  const leader = await leaderOf(nodes);
  const inOrder = [leader, ...nodes.filter((node) => node !== leader)];
  await waitMs(settleMs);
  const before = inOrder.map(usage);
  await waitMs(forMs);
  return inOrder.map((node, at) => {
    const [from, to] = [before[at], usage(node)];
    const [cpuMs, sleeps] = [to.cpuMs - (from?.cpuMs ?? 0), to.sleeps - (from?.sleeps ?? 0)];
    return `${formatNumber((cpuMs * 100) / forMs, 2)}%, ${formatNumber((sleeps * 1_000) / forMs)}/s`;
  });
}

/** Returns the milliseconds from losing the leader until another node accepts writes. Restores the cluster before returning. */
async function measureFailover(nodes: Nodes, fault: "killed" | "suspended"): Promise<number> {
  const leader = await leaderOf(nodes);
  const others = nodes.filter((node) => node !== leader);
  const startMs = performance.now();
  if (fault === "killed") await leader.kill();
  else leader.process.child.kill("SIGSTOP");
  const next = await leaderOf(others);
  const tookMs = performance.now() - startMs;
  if (fault === "killed") await leader.restart();
  else leader.process.child.kill("SIGCONT");
  await until(async () => {
    const views = await nodesOf(next);
    return (views.length === nodes.length && views.every(({ health }) => health === "ok")) || undefined;
  }, "all nodes are healthy");
  return tookMs;
}

const [times = "20", idleSeconds = "30", only] = process.argv.slice(2);
const idleRows: string[][] = [];
const failoverRows: string[][] = [];
for (const profile of ["standard", "edge"] as const) {
  if (only !== undefined && only !== profile) continue;
  const first = await startNode([], profile);
  const nodes = [first, await startNode([first], profile), await startNode([first], profile)];
  await waitForVoters(nodes);
  idleRows.push([profile, ...(await measureIdle(nodes, Number(idleSeconds) * 1_000))]);
  for (const fault of ["killed", "suspended"] as const) {
    const tookMs: number[] = [];
    for (let time = 0; time < Number(times); time += 1) tookMs.push(await measureFailover(nodes, fault));
    failoverRows.push([
      profile,
      fault,
      ...[0.5, 0.99].map((share) => `${formatNumber(quantile(tookMs, share) / 1_000, 2)} s`),
    ]);
  }
  for (const node of nodes) await node.kill();
}
printTable("Idle nodes: CPU use and wake-ups", ["profile", "leader", "follower", "follower"], idleRows);
printTable(`Failover time, ${times} samples`, ["profile", "leader", "p50", "p99"], failoverRows);
process.exit(0);
