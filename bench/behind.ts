/**
 * Measures how fast a follower catches up on a million entries under load, and how that affects the leader.
 *
 *   node dist/bench/behind.js [killed | frozen | snapshot] [entries behind] [entries per second] [timers]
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
import { openPlace } from "../test/cluster/gate-network.ts";
import { haveVotes, leaderOf, nodesOf, ServerProcess, token, waitMs } from "../test/cluster/server-cluster.ts";
import { repositoryPath } from "../test/tooling/source-files.ts";
import { printTable, show } from "./support/figures.ts";
import type { LoadFigures, Order } from "./support/log-load.ts";

const callers = 64;
const inFlight = 10_000;
const steadyMs = 10_000;
const lookEveryMs = 200;
/** A follower whose lag is below this many entries counts as caught up. */
const lagMax = 1_000;
const giveUpMs = 180_000;

interface Node {
  readonly server: ServerProcess;
  /** The load generator's control port. */
  readonly port: number;
}

interface Phase {
  readonly name: string;
  readonly load: LoadFigures;
  readonly leaderMb: number;
  readonly followerMb: number;
}

async function startNode(members: readonly Node[]): Promise<Node> {
  const port = await freePort();
  const preload = repositoryPath("dist/bench/support/log-load.js");
  const env = { NODE_OPTIONS: `--import=${preload}`, LOG_LOAD_PORT: String(port), KRON_LOG_LEVEL: "warn" };
  const dataDir = join(scratchDirectory(), ".kron");
  const places = members.map((node) => node.server.place);
  const server = new ServerProcess({ dataDir, env, place: await openPlace(), members: places });
  await server.listening();
  return { server, port };
}

async function tell({ port }: Node, order: Order): Promise<LoadFigures> {
  const socket = connect(port, "127.0.0.1");
  socket.write(`${JSON.stringify(order)}\n`);
  const [line] = (await once(createInterface(socket), "line")) as [string];
  socket.destroy();
  return JSON.parse(line) as LoadFigures;
}

function residentMb({ server }: Node): number {
  const { pid, exitCode, signalCode } = server.process.child;
  if (exitCode !== null || signalCode !== null) return 0;
  return Number(/VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1]) / 1_024;
}

/** Samples memory use until `isOver` returns true, then collects the leader's stats for that phase. */
async function watch(
  name: string,
  [leader, away]: readonly [Node, Node],
  isOver: () => Promise<boolean>,
): Promise<Phase> {
  let [leaderMb, followerMb] = [0, 0];
  await tell(leader, { figures: true });
  for (const endMs = performance.now() + giveUpMs; ; ) {
    leaderMb = Math.max(leaderMb, residentMb(leader));
    followerMb = Math.max(followerMb, residentMb(away));
    if (await isOver()) break;
    if (performance.now() > endMs) throw new Error(`Phase "${name}" timed out after ${giveUpMs} ms`);
    await waitMs(lookEveryMs);
  }
  return { name, load: await tell(leader, { figures: true }), leaderMb, followerMb };
}

/** Returns a predicate for `watch` that turns true after `ms`. */
function after(ms: number): () => Promise<boolean> {
  const endMs = performance.now() + ms;
  return async () => performance.now() > endMs;
}

async function termOf({ server }: Node): Promise<number> {
  return ((await server.status()) as { readonly term?: number } | undefined)?.term ?? 0;
}

/** Whether the current leader reports `away` as healthy and caught up. */
async function hasCaughtUp(nodes: readonly Node[], away: Node): Promise<boolean> {
  const seen = (await Promise.all(nodes.map(({ server }) => nodesOf(server)))).flat();
  const found = seen.find(({ http, lag }) => away.server.url === `http://${http}` && lag !== null);
  if (process.env.BENCH_TELL !== undefined)
    console.log(found?.health, found?.lag, ...nodes.map(residentMb).map(Math.round));
  return found?.health === "ok" && found.lag !== null && found.lag < lagMax;
}

async function startCluster(timers: number): Promise<readonly [leader: Node, other: Node, away: Node]> {
  const first = await startNode([]);
  const nodes = [first, await startNode([first]), await startNode([first])];
  const servers = nodes.map(({ server }) => server);
  await haveVotes(servers);
  const leading = await leaderOf(servers);
  const [other = first, away = first] = nodes.filter(({ server }) => server !== leading);
  let made = 0;
  const client = new Client(leading.url, { token });
  const caller = async (): Promise<void> => {
    while (made < timers) await client.schedule(`timer-${made++}`, { every: "5h", task: "none" });
  };
  await Promise.all(Array.from({ length: callers }, caller));
  client.close();
  return [nodes.find(({ server }) => server === leading) ?? first, other, away];
}

/** Kills or suspends a node. Returns a function that brings it back. */
async function loseFor({ server }: Node, way: string): Promise<() => Promise<void>> {
  if (way !== "frozen") {
    await server.kill();
    return () => server.restart();
  }
  server.process.child.kill("SIGSTOP");
  return async () => void server.process.child.kill("SIGCONT");
}

async function measure(way: string, missed: number, perSecond: number, timers: number): Promise<void> {
  const [leader, other, away] = await startCluster(timers);
  const others = [leader, other];
  const term = await termOf(leader);
  const phases: Phase[] = [];
  const note = async (name: string, isOver: () => Promise<boolean>): Promise<void> => {
    phases.push(await watch(name, [leader, away], isOver));
  };
  // Either node may end up leading. Only the leader generates load.
  for (const node of others) await tell(node, { perSecond });
  await note("all nodes up", after(steadyMs));
  const comeBack = await loseFor(away, way);
  const fill = await tell(leader, { count: missed, inFlight });
  if (fill.committed < missed - inFlight)
    throw new Error("The leader changed: this machine is too busy for a reliable measurement");
  if (way === "snapshot") for (const { server } of others) await server.command("journal", "compact");
  await note("one node down", after(steadyMs));
  const startMs = performance.now();
  const listening = comeBack().then(() => performance.now() - startMs);
  await note("catching up", () => hasCaughtUp(others, away));
  const caughtUpMs = performance.now() - startMs;
  await note("afterwards", after(steadyMs));
  const isStill = await hasCaughtUp(others, away);
  const elections = (await termOf(leader)) - term;
  for (const { server } of [away, other, leader]) await server.kill();
  printTable(
    `Catch-up (${way}): ${show(missed)} entries behind, ${show(perSecond)} entries/s of load, ${show(timers)} timers`,
    ["phase", "entries/s", "commit latency p50", "p99", "longest leader stall", "leader, MB", "follower, MB"],
    phases.map(({ name, load, leaderMb, followerMb }) => [
      ...[name, show((load.committed * 1_000) / load.forMs)],
      ...[load.p50Ms, load.p99Ms, load.stallMs].map((ms) => `${show(ms, 1)} ms`),
      ...[show(leaderMb), show(followerMb)],
    ]),
  );
  const seconds = (ms: number): string => `${show(ms / 1_000, 1)} s`;
  console.log(`
The other two nodes committed ${show((fill.committed * 1_000) / fill.forMs)} entries/s. The follower was listening ${seconds(await listening)} after it started,
and caught up after ${seconds(caughtUpMs)}; ${seconds(steadyMs)} later it ${isStill ? "was still caught up" : "had fallen behind"}. Elections: ${elections}.`);
}

const [way = "killed", missed = "1000000", perSecond = "5000", timers = "1000"] = process.argv.slice(2);
await measure(way, Number(missed), Number(perSecond), Number(timers));
process.exit(0);
