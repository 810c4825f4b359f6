/**
 * A follower that comes back and lacks a million entries, while load goes on: does it catch up, and what do the others notice?
 *
 *     node dist/bench/behind.js [killed | frozen | snapshot] [entries it lacks] [entries a second] [timers]
 *
 * Three servers, each a process of its own on this machine. One is killed or frozen, the others commit what it will lack, and it comes
 * back. It gets that from the leader's journal; with `snapshot` the journals were compacted meanwhile, and it gets the state first. An
 * entry here is one change of one timer (see `support/log-load.ts`); in use many changes share one.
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
/** Nearer than this to the end of the log it has caught up. */
const lagMax = 1_000;
const giveUpMs = 180_000;

interface Node {
  readonly server: ServerProcess;
  /** Where it takes orders. */
  readonly port: number;
}

/** What was seen over a while. */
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

/** Watches until `isOver`, which is asked again and again. */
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
    if (performance.now() > endMs) throw new Error(`Not within ${giveUpMs} ms: ${name}`);
    await waitMs(lookEveryMs);
  }
  return { name, load: await tell(leader, { figures: true }), leaderMb, followerMb };
}

/** As `isOver` of `watch`: true after so long. */
function after(ms: number): () => Promise<boolean> {
  const endMs = performance.now() + ms;
  return async () => performance.now() > endMs;
}

async function termOf({ server }: Node): Promise<number> {
  return ((await server.status()) as { readonly term?: number } | undefined)?.term ?? 0;
}

/** Whether whoever leads now says so of `away`. */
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

/** Has a node go away; gives how it comes back, which resolves when it listens. */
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
  // Whoever leads has the load.
  for (const node of others) await tell(node, { perSecond });
  await note("all three are there", after(steadyMs));
  const comeBack = await loseFor(away, way);
  const fill = await tell(leader, { count: missed, inFlight });
  if (fill.committed < missed - inFlight)
    throw new Error("The leader was replaced: this machine is too busy to measure");
  if (way === "snapshot") for (const { server } of others) await server.command("journal", "compact");
  await note("one is gone", after(steadyMs));
  const startMs = performance.now();
  const listening = comeBack().then(() => performance.now() - startMs);
  await note("it catches up", () => hasCaughtUp(others, away));
  const caughtUpMs = performance.now() - startMs;
  await note("afterwards", after(steadyMs));
  const isStill = await hasCaughtUp(others, away);
  const elections = (await termOf(leader)) - term;
  for (const { server } of [away, other, leader]) await server.kill();
  printTable(
    `${show(missed)} entries behind, ${show(perSecond)} a second meanwhile, ${show(timers)} timers: ${way}`,
    ["while", "entries/s", "committed after p50", "p99", "longest stall of the leader", "leader, MB", "follower, MB"],
    phases.map(({ name, load, leaderMb, followerMb }) => [
      ...[name, show((load.committed * 1_000) / load.forMs)],
      ...[load.p50Ms, load.p99Ms, load.stallMs].map((ms) => `${show(ms, 1)} ms`),
      ...[show(leaderMb), show(followerMb)],
    ]),
  );
  const seconds = (ms: number): string => `${show(ms / 1_000, 1)} s`;
  console.log(`
The two others had committed ${show((fill.committed * 1_000) / fill.forMs)} entries a second. The follower listened ${seconds(await listening)} after its start,
and had caught up after ${seconds(caughtUpMs)}; ${seconds(steadyMs)} later it ${isStill ? "still had" : "had not"}. Elections: ${elections}.`);
}

const [way = "killed", missed = "1000000", perSecond = "5000", timers = "1000"] = process.argv.slice(2);
await measure(way, Number(missed), Number(perSecond), Number(timers));
process.exit(0);
