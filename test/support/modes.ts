/** Opens a `Kron` instance in each deployment mode, so that one scenario can run against all of them. */

import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { isBun } from "../../src/system/process/bun.ts";
import { createTestKron } from "../../src/testing.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { startRequestedPooler } from "./pooler.ts";
import { createKron, freshDirectory } from "./runtimes.ts";
import { type ClusterOptions, Kron, type KronOptions } from "./shipped.ts";

const allModes = [
  "embedded",
  "attached",
  "supervised",
  "server",
  "cluster leader",
  "cluster follower",
  "postgres leader",
  "postgres follower",
  "postgres supervised",
  "postgres server",
] as const;

const idleAppPath = new URL("./idle-app.js", import.meta.url).pathname;
/** What a service on a store runs for the instance under test. */
const allowed = ["command", "module", "http"];

/** Where the engine is, relative to the instance under test. */
export type Mode = (typeof allModes)[number];

/** The modes that this runtime supports. */
export const modes: readonly Mode[] = allModes.filter((mode) => !(isBun && mode.startsWith("cluster")));

/** Embedded mode from `createTestKron`, or with the `outbox` option. */
export const variants = ["test", "separate outbox"] as const;

export type Variant = (typeof variants)[number];

/** A started instance, and whatever it's attached to. Only `kron` has handlers. */
export interface Deployment {
  readonly kron: Kron;
  /** The flags that point a CLI command at the same data. */
  readonly cliFlags: readonly string[];
  /** The options that point another instance at the same data. */
  readonly storage: Pick<KronOptions, "dataDir" | "store" | "outbox">;
  /** Where a server listens. */
  readonly httpUrl?: string | undefined;
  /** An admin's token, if the server has no file for it. */
  readonly token?: string;
  /** Shuts everything down. */
  close(): Promise<void>;
}

/** What the instance under test does before and during its start. */
export interface Boot {
  define(kron: Kron): void;
  setup(kron: Kron): Promise<void>;
}

/** Returns why `mode` can't run on this machine, or undefined if it can. */
export function skipReasonOf(mode: Mode | Variant): string | undefined {
  return mode.startsWith("postgres") || mode === "separate outbox" ? postgresMissing : undefined;
}

/**
 * Starts an instance in `mode`. `options` also apply to the other instances, but not to a supervisor
 * or server.
 */
export async function deploy(mode: Mode | Variant, options: KronOptions = {}, boot?: Boot): Promise<Deployment> {
  const dataDir = freshDirectory();
  const cliFlags = ["--data-dir", dataDir];
  const storage = { dataDir };
  const stop = (kron: Kron): Promise<void> => kron.shutdown({ drain: 0 });
  const start = (kron: Kron, attach = false): Promise<void> => {
    boot?.define(kron);
    return kron.start({ attach, setup: boot && (() => boot.setup(kron)) });
  };
  if (mode === "test") {
    const kron = await createTestKron(createKron(options), { logger: quiet });
    return { kron, cliFlags: [], storage: {}, close: () => stop(kron) };
  }
  if (mode === "separate outbox") {
    const server = await PostgresServer.start("fsync=off");
    const shared = { dataDir, outbox: server.url };
    const kron = createKron({ ...options, ...shared });
    await start(kron);
    return { kron, cliFlags, storage: shared, close: () => stop(kron).finally(() => server.remove()) };
  }
  if (mode === "cluster leader" || mode === "cluster follower") {
    const peers = await allocatePeers("n1", "n2", "n3");
    const kron = createNode("n1", peers, { ...options, dataDir });
    const nodes = [kron, createNode("n2", peers, options), createNode("n3", peers, options)];
    await Promise.all(nodes.map((node) => (node === kron ? start(node) : node.start())));
    await until(async () => {
      if ((await isLeader(kron)) === (mode === "cluster leader")) return true;
      await kronAsync(["cluster", "transfer", mode === "cluster leader" ? "n1" : "n2", ...cliFlags]);
      return false;
    }, `n1 is the ${mode}`);
    return { kron, cliFlags, storage, close: () => stopAll(nodes) };
  }
  if (mode === "postgres leader" || mode === "postgres follower") {
    const server = await PostgresServer.start("fsync=off");
    const pooler = await startRequestedPooler(server);
    const { url } = pooler ?? server;
    const open = (): Kron =>
      new Kron({ store: url, allow: ["command", "module"], logger: quiet, snapshot: "file", ...options });
    const kron = open();
    const instances = mode === "postgres leader" ? [kron] : [open(), kron];
    for (const instance of instances) await (instance === kron ? start(kron) : instance.start());
    const close = async (): Promise<void> => {
      await stopAll(instances.toReversed());
      await pooler?.stop();
      await server.remove();
    };
    return { kron, cliFlags: ["--store", url], storage: { store: url }, close };
  }
  if (mode === "postgres supervised" || mode === "postgres server") {
    const server = await PostgresServer.start("fsync=off");
    const flags = ["--store", server.url];
    const address = `127.0.0.1:${await freePort()}`;
    const isServer = mode === "postgres server";
    const allowFlags = allowed.flatMap((kind) => ["--allow", kind]);
    const service = isServer
      ? new KronProcess(["server", "start", "--http", address, ...allowFlags, ...flags, ...cliFlags], {
          env: { KRON_CLUSTER_TOKEN: clusterSecret },
        })
      : new KronProcess(["supervise", ...flags, ...cliFlags, idleAppPath, ...allowed]);
    await (isServer ? service.waitForStdout(/listening/) : service.waitForStderr(/is ready/));

    const kron = new Kron({ store: server.url, allow: ["command", "module"], logger: quiet, ...options });
    await start(kron);
    const close = async (): Promise<void> => {
      await stop(kron);
      service.child.kill("SIGTERM");
      await service.exited();
      await server.remove();
    };
    const http = isServer && { httpUrl: `http://${address}`, token: clusterSecret };
    return { kron, cliFlags: flags, storage: { store: server.url }, ...http, close };
  }
  const kron = createKron({ ...options, dataDir });
  if (mode === "embedded") {
    await start(kron);
    return { kron, cliFlags, storage, close: () => stop(kron) };
  }
  if (mode === "attached") {
    const leader = createKron({ ...options, dataDir });
    await leader.start();
    await start(kron, true);
    return { kron, cliFlags, storage, close: () => stopAll([kron, leader]) };
  }
  const address = `127.0.0.1:${await freePort()}`;
  // The supervisor's own app only idles, so that the scenario's handlers can stay in this process.
  const command =
    mode === "server" ? ["server", "start", "--http", address, ...cliFlags] : ["supervise", ...cliFlags, idleAppPath];
  const service = new KronProcess(command);
  await until(
    () =>
      start(kron, true).then(
        () => true,
        () => false,
      ),
    () => `the instance has attached. Output so far:\n${service.stderr}`,
  );
  const close = async (): Promise<void> => {
    await stop(kron);
    service.child.kill("SIGTERM");
    await service.exited();
  };
  return { kron, cliFlags, storage, httpUrl: mode === "server" ? `http://${address}` : undefined, close };
}

/** Returns a peer list with a free loopback port for each ID. */
export async function allocatePeers(...ids: readonly string[]): Promise<ClusterOptions["peers"]> {
  return Object.fromEntries(await Promise.all(ids.map(async (id) => [id, `127.0.0.1:${await freePort()}`])));
}

/** Creates a cluster node, in a fresh directory by default. */
export function createNode(id: string, peers: ClusterOptions["peers"], options: KronOptions = {}): Kron {
  return createKron({ cluster: { id, peers, secret: clusterSecret }, ...options });
}

/** Whether the instance reports itself as the leader in its metrics. */
export async function isLeader(kron: Kron): Promise<boolean> {
  return /^kron_leader 1$/m.test(await kron.metrics({ maxTimers: 0 }));
}

/** Shuts the instances down in order, without waiting for their runs. */
export async function stopAll(instances: readonly Kron[]): Promise<void> {
  for (const kron of instances) await kron.shutdown({ drain: 0 });
}
