/**
 * Measures how fast a follower catches up on a million entries under load, and how that affects the leader.
 *
 *   node dist/bench/behind.js [killed | suspended | snapshot] [entries behind] [entries per second] [timers]
 *
 * We start three server processes, kill or suspend one, commit entries without it, and bring it back. It normally catches up from the
 * leader's journal. With `snapshot`, the journals are compacted first, so it needs a snapshot.
 *
 * Each entry holds a single timer change (see `support/log-load.ts`). In production, many changes share an entry.
 */

import { freePort } from "../test/support/free-port.ts";
import "./support/plain-program.ts";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Client } from "../src/client.ts";
import { scratchDirectory } from "../test/bin/command-line.ts";
import { allocateEndpoints } from "../test/cluster/proxy-network.ts";
import { leaderOf, nodesOf, ServerProcess, token, waitForVoters, waitMs } from "../test/cluster/server-cluster.ts";
import { repositoryPath } from "../test/tooling/source-files.ts";
import type { LoadCommand, LoadStats } from "./support/log-load.ts";
import { formatNumber, printTable } from "./support/stats.ts";

const callers = 64;
const inFlight = 10_000;
const steadyMs = 10_000;
const pollIntervalMs = 200;
/** A follower whose lag is below this many entries counts as caught up. */
const maxLag = 1_000;
const phaseTimeoutMs = 180_000;

interface Node {
  readonly server: ServerProcess;
  /** The load generator's control port. */
  readonly port: number;
}

interface Phase {
  readonly name: string;
  readonly load: LoadStats;
  readonly leaderMb: number;
  readonly followerMb: number;
}

async function startNode(members: readonly Node[]): Promise<Node> {
  const port = await freePort();
  const preload = repositoryPath("dist/bench/support/log-load.js");
  const env = { NODE_OPTIONS: `--import=${preload}`, LOG_LOAD_PORT: String(port), KRON_LOG_LEVEL: "warn" };
  const dataDir = join(scratchDirectory(), ".kron");
  const endpoints = members.map((node) => node.server.endpoints);
  const server = new ServerProcess({ dataDir, env, endpoints: await allocateEndpoints(), members: endpoints });
  await server.listening();
  return { server, port };
}

async function sendCommand({ port }: Node, command: LoadCommand): Promise<LoadStats> {
  const socket = connect(port, "127.0.0.1");
  socket.write(`${JSON.stringify(command)}\n`);
  const [line] = (await once(createInterface(socket), "line")) as [string];
  socket.destroy();
  return JSON.parse(line) as LoadStats;
}

function residentMb({ server }: Node): number {
  const { pid, exitCode, signalCode } = server.process.child;
  if (exitCode !== null || signalCode !== null) return 0;
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) / 1_024;
}

/** Samples memory use until `isOver` returns true, then collects the leader's stats for that phase. */
async function watch(
  name: string,
  [leader, lagging]: readonly [Node, Node],
  isOver: () => Promise<boolean>,
): Promise<Phase> {
  let [leaderMb, followerMb] = [0, 0];
  await sendCommand(leader, { stats: true });
  for (const endMs = performance.now() + phaseTimeoutMs; ; ) {
    leaderMb = Math.max(leaderMb, residentMb(leader));
    followerMb = Math.max(followerMb, residentMb(lagging));
    if (await isOver()) break;
    if (performance.now() > endMs) throw new Error(`Phase "${name}" timed out after ${phaseTimeoutMs} ms`);
    await waitMs(pollIntervalMs);
  }
  return { name, load: await sendCommand(leader, { stats: true }), leaderMb, followerMb };
}

/** Returns a predicate for `watch` that turns true after `ms`. */
function after(ms: number): () => Promise<boolean> {
  const endMs = performance.now() + ms;
  return async () => performance.now() > endMs;
}

async function termOf({ server }: Node): Promise<number> {
  return ((await server.status()) as { readonly term?: number } | undefined)?.term ?? 0;
}

/** Whether the current leader reports `lagging` as healthy and caught up. */
async function hasCaughtUp(nodes: readonly Node[], lagging: Node): Promise<boolean> {
  const views = (await Promise.all(nodes.map(({ server }) => nodesOf(server)))).flat();
  const view = views.find(({ http, lag }) => lagging.server.url === `http://${http}` && lag !== null);
  if (process.env.BENCH_VERBOSE !== undefined)
    console.log(view?.health, view?.lag, ...nodes.map(residentMb).map(Math.round));
  return view?.health === "ok" && view.lag !== null && view.lag < maxLag;
}

async function startCluster(timers: number): Promise<readonly [leader: Node, other: Node, lagging: Node]> {
  const first = await startNode([]);
  const nodes = [first, await startNode([first]), await startNode([first])];
  const servers = nodes.map(({ server }) => server);
  await waitForVoters(servers);
  const leading = await leaderOf(servers);
  const [other = first, lagging = first] = nodes.filter(({ server }) => server !== leading);
  let created = 0;
  const client = new Client(leading.url, { token });
  const caller = async (): Promise<void> => {
    while (created < timers) await client.schedule(`timer-${created++}`, { every: "5h", task: "none" });
  };
  await Promise.all(Array.from({ length: callers }, caller));
  client.close();
  return [nodes.find(({ server }) => server === leading) ?? first, other, lagging];
}

/** Kills or suspends a node. Returns a function that brings it back. */
async function takeDown({ server }: Node, mode: string): Promise<() => Promise<void>> {
  if (mode !== "suspended") {
    await server.kill();
    return () => server.restart();
  }
  server.process.child.kill("SIGSTOP");
  return async () => void server.process.child.kill("SIGCONT");
}

async function measure(mode: string, missed: number, perSecond: number, timers: number): Promise<void> {
  const [leader, other, lagging] = await startCluster(timers);
  const others = [leader, other];
  const term = await termOf(leader);
  const phases: Phase[] = [];
  const recordPhase = async (name: string, isOver: () => Promise<boolean>): Promise<void> => {
    phases.push(await watch(name, [leader, lagging], isOver));
  };
  // Either node may end up leading. Only the leader generates load.
  for (const node of others) await sendCommand(node, { perSecond });
  await recordPhase("all nodes up", after(steadyMs));
  const bringBack = await takeDown(lagging, mode);
  const fill = await sendCommand(leader, { count: missed, inFlight });
  if (fill.committed < missed - inFlight)
    throw new Error("The leader changed: this machine is too busy for a reliable measurement");
  if (mode === "snapshot") for (const { server } of others) await server.command("journal", "compact");
  await recordPhase("one node down", after(steadyMs));
  const startMs = performance.now();
  const listening = bringBack().then(() => performance.now() - startMs);
  await recordPhase("catching up", () => hasCaughtUp(others, lagging));
  const caughtUpMs = performance.now() - startMs;
  await recordPhase("afterward", after(steadyMs));
  const isStillCaughtUp = await hasCaughtUp(others, lagging);
  const elections = (await termOf(leader)) - term;
  for (const { server } of [lagging, other, leader]) await server.kill();
  printTable(
    `Catch-up (${mode}): ${formatNumber(missed)} entries behind, ${formatNumber(perSecond)} entries/s of load, ${formatNumber(timers)} timers`,
    ["phase", "entries/s", "commit latency p50", "p99", "longest leader stall", "leader, MB", "follower, MB"],
    phases.map(({ name, load, leaderMb, followerMb }) => [
      ...[name, formatNumber((load.committed * 1_000) / load.forMs)],
      ...[load.p50Ms, load.p99Ms, load.stallMs].map((ms) => `${formatNumber(ms, 1)} ms`),
      ...[formatNumber(leaderMb), formatNumber(followerMb)],
    ]),
  );
  const seconds = (ms: number): string => `${formatNumber(ms / 1_000, 1)} s`;
  console.log(`
The other two nodes committed ${formatNumber((fill.committed * 1_000) / fill.forMs)} entries/s. The follower was listening ${seconds(await listening)} after it started,
and caught up after ${seconds(caughtUpMs)}; ${seconds(steadyMs)} later it ${isStillCaughtUp ? "was still caught up" : "had fallen behind"}. Elections: ${elections}.`);
}

const [mode = "killed", missed = "1000000", perSecond = "5000", timers = "1000"] = process.argv.slice(2);
await measure(mode, Number(missed), Number(perSecond), Number(timers));
process.exit(0);
