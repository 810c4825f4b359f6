/** A cluster of servers as separate processes, which tests start, kill, stop and call. */

import { join } from "node:path";
import { Client, type ServerStatus } from "../../src/client.ts";
import { founderId } from "../../src/raft/log/members.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronBeside } from "../bin/kron-process.ts";
import { until } from "../support/deadline.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import { GateNetwork } from "./gate-network.ts";
import type { NodeNetwork, NodePlace } from "./node-network.ts";

/** What all nodes share, and clients give. */
export const token = "shared-by-all-nodes";

/** What a server is started with. */
interface ServerParts {
  readonly dataDir: string;
  readonly env: Readonly<Record<string, string>>;
  readonly place: NodePlace;
  /** Nodes whose cluster it joins; none for the first. */
  readonly members: readonly NodePlace[];
}

/** The environment of a server whose disk takes so many milliseconds longer for each sync. */
export function slowDisk(ms: number): ServerParts["env"] {
  const preload = repositoryPath("dist/test/cluster/slow-syncs.js");
  return { NODE_OPTIONS: `--import=${preload}`, SLOW_SYNC_MS: String(ms) };
}

/** One server with its directory, whether or not its process is there. */
export class ServerProcess {
  readonly dataDir: string;
  readonly client: Client;
  readonly url: string;
  readonly place: NodePlace;
  readonly #args: readonly string[];
  readonly #env: ServerParts["env"];
  process: KronProcess;

  constructor({ dataDir, env, place, members }: ServerParts) {
    const { http, raft, address } = place;
    this.dataDir = dataDir;
    this.place = place;
    this.url = `http://${http}`;
    // To this node alone; a request that is not answered soon will not be.
    this.client = new Client(this.url, { token, deadline: "2s" });
    this.#args = [
      ...["server", ...(members.length === 0 ? ["start"] : ["join", ...members.map((node) => node.address)])],
      ...["--data-dir", this.dataDir, "--cluster-token", token, "--insecure"],
      ...["--http", http, "--raft", raft, "--advertise-raft", address],
    ];
    this.#env = env;
    this.process = this.#start();
  }

  /** Resolves when it can be asked. */
  async listening(): Promise<void> {
    await this.process.printed(/listening on (.+)\n/);
  }

  /** What it says of itself; undefined when it does not answer. */
  async status(): Promise<ServerStatus | undefined> {
    return this.client.runtime().catch(() => undefined);
  }

  async kill(): Promise<void> {
    this.process.child.kill("SIGKILL");
    await this.process.ended();
  }

  /** After `kill`. */
  async restart(): Promise<void> {
    this.begin();
    await this.listening();
  }

  /** As `restart`, without waiting until it listens. */
  begin(): void {
    this.process = this.#start();
  }

  #start(): KronProcess {
    return new KronProcess(this.#args, { env: this.#env, launcher: this.place.launcher });
  }

  /** What a command prints as JSON that is run beside it. */
  async command(...args: readonly string[]): Promise<unknown> {
    const { exitCode, stdout, stderr } = await kronBeside([...args, "--json", "--data-dir", this.dataDir]);
    if (exitCode !== 0) throw new Error(`kron ${args.join(" ")} ended with ${exitCode}: ${stderr}${stdout}`);
    return JSON.parse(stdout);
  }
}

/** Starts a node that joins the cluster of `members`, or begins one; resolves when it can be asked. */
export async function startServer(
  network: NodeNetwork,
  members: readonly ServerProcess[],
  { dataDir = join(scratchDirectory(), ".kron"), env = {} }: Partial<Pick<ServerParts, "dataDir" | "env">> = {},
): Promise<ServerProcess> {
  const places = members.map((member) => member.place);
  const server = new ServerProcess({ dataDir, env, place: await network.place(), members: places });
  await server.listening();
  return server;
}

/** Starts a node, and others that join it at the same time, with `env`; resolves when all have a vote and the first leads. */
export async function startCluster(
  network: NodeNetwork = new GateNetwork(),
  count = 3,
  env: ServerParts["env"] = {},
): Promise<readonly ServerProcess[]> {
  const first = await startServer(network, []);
  const others = Array.from({ length: count - 1 }, () => startServer(network, [first], { env }));
  const nodes = [first, ...(await Promise.all(others))];
  await haveVotes(nodes);
  await founderLeads(nodes);
  return nodes;
}

/** Resolves when the first node leads, which has founded the cluster; on a busy machine another may have taken the lead. */
export async function founderLeads(nodes: readonly ServerProcess[]): Promise<void> {
  await until(async () => {
    const leader = await leaderOf(nodes);
    if (leader === nodes[0]) return leader;
    // It may be lost again meanwhile; then the next look finds that out.
    await leader.command("server", "transfer", String(founderId)).catch(() => undefined);
    return undefined;
  }, "the founder leads");
}

/** Resolves when these nodes and no others have a vote. */
export async function haveVotes(nodes: readonly ServerProcess[]): Promise<void> {
  const wanted = nodes.map(({ url }) => url).sort();
  await until(
    async () => {
      const leader = await leaderOf(nodes);
      const found = (await nodesOf(leader)).filter(({ role }) => role === "leader" || role === "voter");
      return (
        found
          .map(({ http }) => `http://${http}`)
          .sort()
          .join() === wanted.join() || undefined
      );
    },
    `the voters are ${wanted.join(", ")}`,
  );
}

/** A node as another one sees it. */
interface SeenNode {
  readonly id: number;
  readonly http: string;
  readonly role: string;
  readonly health: string | null;
  /** Entries that it lacks; null unless a leader says it. */
  readonly lag: number | null;
}

/** The cluster as `server` sees it; empty when it does not answer. */
export async function nodesOf(server: ServerProcess): Promise<readonly SeenNode[]> {
  const status: (ServerStatus & { readonly nodes?: readonly SeenNode[] }) | undefined = await server.status();
  return status?.nodes ?? [];
}

/** The node that leads and takes changes, once there is one among `nodes`. */
export async function leaderOf(nodes: readonly ServerProcess[]): Promise<ServerProcess> {
  let all: readonly (ServerStatus | undefined)[] = [];
  const look = async (): Promise<ServerProcess | undefined> => {
    all = await Promise.all(nodes.map((node) => node.status()));
    return nodes.find((_, at) => all[at]?.role === "Leader" && all[at].state === "ready");
  };
  // Without a leader there is a fault in the cluster, which may not show itself again.
  const seen = (): string =>
    nodes
      .map(({ url, process }, at) => `${url}: ${JSON.stringify(all[at])}\n${process.stderr.slice(-2_000)}`)
      .join("\n");
  return until(look, () => `one of them leads\n${seen()}`);
}

/**
 * Creates a timer that never runs, on whichever of `nodes` is the leader. Retries until the change is acknowledged, because a busy machine
 * can miss the client's short deadline or cause an election.
 */
export async function addTimer(nodes: readonly ServerProcess[], id: string, payload?: string): Promise<void> {
  await until(async () => {
    const leader = await leaderOf(nodes);
    return await leader.client.schedule(id, { every: "1h", task: "none", payload }).catch(() => undefined);
  }, `${id} is acknowledged`);
}

/** Resolves once `node` reports the timer. */
export async function waitForTimer(node: ServerProcess, id: string): Promise<void> {
  await until(() => node.client.status(id).catch(() => undefined), `${node.url} has ${id}`);
}

/** Resolves after so many milliseconds of real time, which other processes need to get on. */
export function waitMs(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
