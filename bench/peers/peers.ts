/**
 * The job queues that we compare. Their packages are installed in a temporary directory, so they aren't dependencies of
 * this project.
 */

import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Context } from "../workload.ts";
import type { OpenPeer, Peer } from "./peer.ts";

export interface PeerSpec {
  readonly title: string;
  /** How the setup differs from the defaults, apart from concurrency. */
  readonly settings: string;
  /** Set if a power failure can lose a job that the queue has acknowledged, with these settings. */
  readonly skipsSync?: true;
  /** The queue's own package comes first. */
  readonly packages: readonly string[];
  /** Adapters load on demand, so that none counts toward another's memory. */
  readonly load: () => Promise<OpenPeer>;
}

const bunPackage = `@oven/bun-${process.platform}-${process.arch.replace("arm64", "aarch64")}`;

export const peers: Readonly<Record<string, PeerSpec>> = {
  kron: {
    title: "Kron",
    settings: "None",
    packages: [],
    load: async () => (await import("./kron.ts")).openKron("disk"),
  },
  "kron-postgres": {
    title: "Kron on PostgreSQL",
    settings: "None",
    packages: [],
    load: async () => (await import("./kron.ts")).openKron("postgres"),
  },
  bullmq: {
    title: "BullMQ",
    settings: "`appendonly yes`, `appendfsync always`",
    packages: ["bullmq@6.9.14", "ioredis@6.2.0"],
    load: async () => (await import("./bullmq.ts")).openBullMq,
  },
  "graphile-worker": {
    title: "Graphile Worker",
    settings: "A local queue of 500 and batched completions, as its performance guide recommends",
    packages: ["graphile-worker@0.18.1"],
    load: async () => (await import("./graphile-worker.ts")).openGraphileWorker,
  },
  "pg-boss": {
    title: "pg-boss",
    settings:
      "Four workers with batches of 500, `burstWhenBatchFull`, and the shortest polling interval. `notify` is on when measuring latency",
    packages: ["pg-boss@12.45.0"],
    load: async () => (await import("./pg-boss.ts")).openPgBoss,
  },
  plainjob: {
    title: "plainjob",
    settings:
      "`synchronous = FULL`, on better-sqlite3's prebuilt binary. Its default skips the sync, so a power failure can lose jobs",
    packages: ["plainjob@0.0.14", "better-sqlite3@13.3.0"],
    load: async () => (await import("./plainjob.ts")).openPlainjob,
  },
  bunqueue: {
    title: "bunqueue (no sync)",
    settings:
      "Embedded, on Bun, with `batchSize` equal to the concurrency. `durable: true` bypasses its write buffer, so jobs survive a crash. It has no option to sync them",
    skipsSync: true,
    packages: ["bunqueue@2.9.5", `${bunPackage}@1.5.0`],
    load: async () => (await import("./bunqueue.ts")).openBunqueue,
  },
};

/** DBOS is only compared on steps and children, so it isn't among the queues. */
export const dbosPackage = "@dbos-inc/dbos-sdk@5.3.0";

/** Returns a workload's rows for all peers except `omitted`. */
export function peerRows(...omitted: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    Object.entries(peers).flatMap(([id, { title }]) => (omitted.includes(id) ? [] : [[id, title]])),
  );
}

/** The rows for the queues that need no server. */
export const embeddedRows = {
  kron: "Kron",
  "kron-edge": "Kron, edge profile",
  ...peerRows("kron-postgres", "bullmq", "graphile-worker", "pg-boss"),
};

/** Whether a row measures another queue. */
export function isPeerRow(id: string): boolean {
  return packagesOf(id).length > 0;
}

/** Installs a peer's packages unless they're cached. Returns the error if it can't. */
export function preparePeer(id: string): Error | undefined {
  const packages = packagesOf(id);
  try {
    if (packages.length > 0) installPackages(packages);
  } catch (cause) {
    return new Error(`Cannot install ${packages[0]}`, { cause });
  }
  return undefined;
}

/** Installs packages together unless they're cached, and returns the directory that has their `node_modules`. */
export function installPackages(packages: readonly string[]): string {
  const directory = directoryOf(packages);
  const marker = join(directory, "installed");
  if (existsSync(marker)) return directory;

  console.log(`Installing ${packages.join(" ")}`);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "package.json"), `{ "private": true }`);
  const args = ["install", "--no-audit", "--no-fund", "--loglevel=error", ...packages];
  execFileSync("npm", args, { cwd: directory, stdio: "inherit" });
  writeFileSync(marker, "");
  return directory;
}

/** Returns the program that runs a row: Bun if its peer requires it, and otherwise this Node.js. */
export function runtimeOf(id: string): string {
  const packages = packagesOf(id);
  const needsBun = packages.some((name) => name.startsWith(bunPackage));
  return needsBun ? join(directoryOf(packages), "node_modules", bunPackage, "bin/bun") : process.execPath;
}

/** Opens a queue, creating its storage if necessary. */
export async function openPeer(id: string, context: Context): Promise<Peer> {
  const open =
    id === "kron-edge" ? (await import("./kron.ts")).openKron("disk", "edge") : await (peers[id] as PeerSpec).load();
  return open(context, loaderOf(id));
}

/** Returns a `require` for a peer's packages. */
export function loaderOf(id: string): NodeJS.Require {
  return createRequire(join(directoryOf(packagesOf(id)), "package.json"));
}

function packagesOf(id: string): readonly string[] {
  if (id === "dbos") return [dbosPackage];
  return peers[id.replace(/-(thread|process)$/, "")]?.packages ?? [];
}

function directoryOf(packages: readonly string[]): string {
  return join(tmpdir(), "kron-peers", packages.join("+").replaceAll("/", "-"));
}
