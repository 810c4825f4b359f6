/** Runs a cluster of servers as child processes that tests can kill, restart and query. */

import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Client, type ServerStatus } from "../../src/client.ts";
import { bootstrapNodeId } from "../../src/raft/log/members.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { clusterSecret, type NodeEndpoints, type NodeNetwork } from "./node-network.ts";
import { ProxyNetwork } from "./proxy-network.ts";

/** The token that all nodes and clients use. */
export const token = clusterSecret;

interface ServerOptions {
  readonly dataDir: string;
  readonly env: Readonly<Record<string, string>>;
  readonly endpoints: NodeEndpoints;
  /** The nodes to join. Empty for the first node. */
  readonly members: readonly NodeEndpoints[];
}

/** Returns environment variables that add `ms` to each of a server's disk syncs. */
export function slowDisk(ms: number): ServerOptions["env"] {
  const preload = repositoryPath("dist/test/cluster/slow-syncs.js");
  return { NODE_OPTIONS: `--import=${preload}`, SLOW_SYNC_MS: String(ms) };
}

/** A server and its data directory, across restarts of its process. */
export class ServerProcess {
  readonly dataDir: string;
  readonly client: Client;
  readonly url: string;
  readonly endpoints: NodeEndpoints;
  readonly #args: readonly string[];
  readonly #env: ServerOptions["env"];
  process: KronProcess;

  constructor({ dataDir, env, endpoints, members }: ServerOptions) {
    const { http, raft, address } = endpoints;
    this.dataDir = dataDir;
    this.endpoints = endpoints;
    this.url = `http://${http}`;
    // This client talks only to this node, and gives up quickly if the node is down.
    this.client = new Client(this.url, { token, deadline: "2s" });
    this.#args = [
      ...[
        "server",
        ...(members.length === 0 ? ["start", "--bootstrap"] : ["join", ...members.map((node) => node.address)]),
      ],
      ...["--data-dir", this.dataDir, "--cluster-token", token, "--insecure"],
      ...["--http", http, "--raft", raft, "--advertise-raft", address],
    ];
    this.#env = env;
    this.process = this.#start();
  }

  /** Resolves once the server is accepting requests. */
  async listening(): Promise<void> {
    await this.process.waitForStdout(/listening on (.+)\n/);
  }

  /** Returns the server's status, or undefined if it doesn't respond. */
  async status(): Promise<ServerStatus | undefined> {
    return this.client.runtime().catch(() => undefined);
  }

  async kill(): Promise<void> {
    this.process.child.kill("SIGKILL");
    await this.process.exited();
  }

  /** Starts a new process and waits until it's listening. The previous one must have exited. */
  async restart(): Promise<void> {
    this.spawn();
    await this.listening();
  }

  /** Like `restart`, but doesn't wait. */
  spawn(): void {
    this.process = this.#start();
  }

  #start(): KronProcess {
    return new KronProcess(this.#args, { env: this.#env, launcher: this.endpoints.launcher });
  }

  /** Runs a CLI command against this server's data directory, and returns its parsed JSON output. */
  async command(...args: readonly string[]): Promise<unknown> {
    const { exitCode, stdout, stderr } = await kronAsync([...args, "--json", "--data-dir", this.dataDir]);
    if (exitCode !== 0) throw new Error(`kron ${args.join(" ")} exited with code ${exitCode}: ${stderr}${stdout}`);
    return JSON.parse(stdout);
  }

  /** Compacts every node that's up, and expects the command to name one that isn't. */
  async compactWithNodeDown(): Promise<void> {
    const { exitCode, stdout, stderr } = await kronAsync(["journal", "compact", "--json", "--data-dir", this.dataDir]);
    if (exitCode !== 6 || !stdout.includes('"node"')) throw new Error(`No node was named: ${stderr}${stdout}`);
  }
}

/** Starts a node that joins `members`, or bootstraps a cluster if there are none. Resolves once it's listening. */
export async function startServer(
  network: NodeNetwork,
  members: readonly ServerProcess[],
  { dataDir = join(scratchDirectory(), ".kron"), env = {} }: Partial<Pick<ServerOptions, "dataDir" | "env">> = {},
): Promise<ServerProcess> {
  const memberEndpoints = members.map((member) => member.endpoints);
  const server = new ServerProcess({ dataDir, env, endpoints: await network.allocate(), members: memberEndpoints });
  await server.listening();
  return server;
}

/**
 * Starts a cluster, and resolves once all nodes are voters and the first is the leader. `env` applies to every node but
 * the first.
 */
export async function startCluster(
  network: NodeNetwork = new ProxyNetwork(),
  count = 3,
  env: ServerOptions["env"] = {},
): Promise<readonly ServerProcess[]> {
  const first = await startServer(network, []);
  const others = Array.from({ length: count - 1 }, () => startServer(network, [first], { env }));
  const nodes = [first, ...(await Promise.all(others))];
  await waitForVoters(nodes);
  await ensureFirstNodeLeads(nodes);
  return nodes;
}

/** Transfers leadership to the first node if necessary. On a busy machine, another node may have won an election. */
export async function ensureFirstNodeLeads(nodes: readonly ServerProcess[]): Promise<void> {
  await until(async () => {
    const leader = await leaderOf(nodes);
    if (leader === nodes[0]) return leader;
    // If the transfer fails, the next poll tries again.
    await leader.command("cluster", "transfer", String(bootstrapNodeId)).catch(() => undefined);
    return undefined;
  }, "the first node is the leader");
}

/** Resolves once the voters are exactly `nodes`. */
export async function waitForVoters(nodes: readonly ServerProcess[]): Promise<void> {
  const expectedUrls = nodes.map(({ url }) => url).sort();
  await until(
    async () => {
      const leader = await leaderOf(nodes);
      const voters = (await nodesOf(leader)).filter(({ role }) => role === "leader" || role === "voter");
      return (
        voters
          .map(({ http }) => `http://${http}`)
          .sort()
          .join() === expectedUrls.join() || undefined
      );
    },
    `the voters are ${expectedUrls.join(", ")}`,
  );
}

/** One node's view of another. */
interface NodeView {
  readonly id: number;
  readonly http: string;
  readonly role: string;
  readonly health: string | null;
  /** How many entries the node is behind. Only the leader knows, so it's null on followers. */
  readonly lag: number | null;
}

/** Returns the cluster's nodes as `server` sees them, or an empty array if it doesn't respond. */
export async function nodesOf(server: ServerProcess): Promise<readonly NodeView[]> {
  const status: (ServerStatus & { readonly nodes?: readonly NodeView[] }) | undefined = await server.status();
  return status?.nodes ?? [];
}

/** Waits until one of `nodes` is the leader and ready for writes, and returns it. */
export async function leaderOf(nodes: readonly ServerProcess[]): Promise<ServerProcess> {
  let statuses: readonly (ServerStatus | undefined)[] = [];
  const findLeader = async (): Promise<ServerProcess | undefined> => {
    statuses = await Promise.all(nodes.map((node) => node.status()));
    return nodes.find((_, index) => statuses[index]?.role === "Leader" && statuses[index].state === "ready");
  };
  // A timeout here points to a cluster bug that may be hard to reproduce, so include each node's status and log.
  const describeNodes = (): string =>
    nodes
      .map(({ url, process }, index) => `${url}: ${JSON.stringify(statuses[index])}\n${process.stderr.slice(-2_000)}`)
      .join("\n");
  return until(findLeader, () => `there is a leader\n${describeNodes()}`);
}

/**
 * Creates a timer that never runs, on whichever of `nodes` is the leader. Retries until the change is acknowledged,
 * because a busy machine can miss the client's short deadline or cause an election.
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

/** Sleeps in real time, to let other processes make progress. */
export function waitMs(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
