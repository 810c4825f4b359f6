/** The failure scenarios described in the operations docs. Each command block gets a fresh one. */

import { appendFileSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Kron, type KronOptions } from "../../src/index.ts";
import { nodeDisk } from "../../src/journal/fs/node-disk.ts";
import type { Disk } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import { promptDisk, scratchDirectory } from "../bin/command-line.ts";
import { leaderOf, type ServerProcess, startCluster } from "../cluster/server-cluster.ts";
import { quiet } from "../support/quiet.ts";
import { nextRun } from "../support/runtimes.ts";

/** A running scenario. Commands run in `folder`, against the data directory `home`. */
export interface Scene {
  readonly folder: string;
  readonly home: string;
  end(): Promise<void>;
}

const nothing = (): Promise<void> => Promise.resolve();
const stuck = (): Promise<never> => new Promise(() => undefined);
const minuteMs = 60_000;

/** Scenario factories, by name. */
export const scenarios: Readonly<Record<string, () => Promise<Scene>>> = {
  day,
  lost,
  busy: () => live({ concurrency: 1 }, { hog: stuck, report: () => "sent" }),
  live: () => live({}, { report: () => "sent" }),
  damaged,
  "damaged-snapshot": damagedSnapshot,
  full,
  orphaned,
  "broken-module": brokenModule,
  clock,
  cluster,
  "cluster-lost": clusterLost,
};

function place(): { readonly folder: string; readonly home: string } {
  const folder = scratchDirectory();
  return { folder, home: join(folder, "data") };
}

/** Several hours of history, with a paused timer, a slow run, failures, and a five-hour suspension. */
async function day(): Promise<Scene> {
  const { folder, home } = place();
  const clock = new VirtualClock("2026-11-24T00:00:00Z");
  const kron = new Kron({ dataDir: home, clock, disk: promptDisk, logger: quiet });
  const retry = { maxAttempts: 2, base: "10s" } as const;
  await kron.schedule("flaky", { every: "1h", overlap: "skip", retry }, () => {
    throw new Error("connect ECONNREFUSED 10.0.0.5:5432");
  });
  await kron.schedule("paused", { cron: "0 * * * *" }, () => "ok");
  await kron.schedule("slow", { cron: "*/10 * * * *", overlap: "skip" }, async () => {
    await new Promise<void>((done) => clock.wakeAfter(25 * minuteMs, done));
  });
  await kron.schedule("tight", { cron: "0 * * * *", misfire: "skip" }, () => "ok");
  await kron.start();
  await kron.pause("paused");
  await clock.advance("3h");
  await clock.suspend("5h");
  await clock.advance("2m");
  await closed(kron, clock);
  return { folder, home, end: nothing };
}

/** Shuts down without draining, and advances the clock until Kron abandons any stuck handlers. */
async function closed(kron: Kron, clock: VirtualClock): Promise<void> {
  const done = kron.shutdown({ drain: 0 }).catch(nothing);
  await clock.advance("1m");
  await done;
}

/** A run that was interrupted by a shutdown and succeeded after the restart. */
async function lost(): Promise<Scene> {
  const { folder, home } = place();
  const clock = new VirtualClock("2026-11-24T09:00:00Z");
  const options = { after: "1m", retry: { base: "10s" } } as const;
  for (const callback of [stuck, () => "charged"]) {
    const kron = new Kron({ dataDir: home, clock, disk: promptDisk, logger: quiet });
    await kron.schedule("charge", options, callback);
    await kron.start();
    await clock.advance("2m");
    await closed(kron, clock);
  }
  return { folder, home, end: nothing };
}

/** A running scheduler with one immediate job per callback, in the given order. */
async function live(options: KronOptions, callbacks: Readonly<Record<string, () => unknown>>): Promise<Scene> {
  const { folder, home } = place();
  const kron = new Kron({ dataDir: home, logger: quiet, ...options });
  for (const [id, callback] of Object.entries(callbacks)) await kron.schedule(id, { after: 0 }, callback);
  const started = nextRun(kron, "RUN_STARTED");
  await kron.start();
  await started;
  return { folder, home, end: () => kron.shutdown({ drain: 0 }).catch(nothing) };
}

/** A journal with a corrupt byte in a synced entry. */
async function damaged(): Promise<Scene> {
  const scene = await day();
  // Delete the snapshot, or recovery wouldn't need the entry.
  rmSync(join(scene.home, "kron.snapshot.pages"));
  const path = join(scene.home, "kron.aof");
  const bytes = readFileSync(path);
  // Target a frame that contains entries, just past its 40-byte header (see docs/internals/journal-format.md).
  const frames = Array.from({ length: bytes.length / 8 }, (_, at) => at * 8).filter(
    (at) => bytes.readUInt16LE(at) === 0x4e4b && bytes[at + 3] !== 0,
  );
  const place = (frames[3] ?? 0) + 44;
  bytes[place] = (bytes[place] ?? 0) ^ 0xff;
  writeFileSync(path, bytes);
  return scene;
}

async function damagedSnapshot(): Promise<Scene> {
  const scene = await day();
  appendFileSync(join(scene.home, "kron.snapshot.pages"), "not ours");
  return scene;
}

/** A running scheduler whose disk is full. */
async function full(): Promise<Scene> {
  const faults = { isFull: false };
  const disk: Disk = {
    ...nodeDisk,
    write(file, from, position) {
      if (faults.isFull) throw Object.assign(new Error("no space left"), { code: "ENOSPC" });
      return nodeDisk.write(file, from, position);
    },
  };
  const { folder, home } = place();
  const kron = new Kron({ dataDir: home, logger: quiet, disk, ipc: true });
  await kron.schedule("report", { every: "1h" }, () => "sent");
  await kron.start();
  faults.isFull = true;
  await kron.pause("report").catch(nothing);
  return {
    folder,
    home,
    end: () => {
      faults.isFull = false;
      return kron.shutdown({ drain: 0 }).catch(nothing);
    },
  };
}

/** A stored timer whose handler no longer exists. */
async function orphaned(): Promise<Scene> {
  const { folder, home } = place();
  const before = new Kron({ dataDir: home, logger: quiet });
  await before.schedule("old-name", { every: "1h" }, () => "sent");
  await before.start();
  await before.shutdown();
  const kron = new Kron({ dataDir: home, logger: quiet, orphanAfter: 0 });
  await kron.schedule("report", { every: "1h" }, () => "sent");
  await kron.start();
  return { folder, home, end: () => kron.shutdown() };
}

async function brokenModule(): Promise<Scene> {
  const { folder, home } = place();
  mkdirSync(join(folder, "jobs"));
  writeFileSync(join(folder, "jobs", "broken.mjs"), "export default () => { retrun 1; };\n");
  const kron = new Kron({ dataDir: home, logger: quiet, baseDir: folder });
  await kron.schedule("clean", { after: 0, module: "./jobs/broken.mjs", retry: false });
  const died = nextRun(kron, "RUN_DEAD");
  await kron.start();
  await died;
  return { folder, home, end: () => kron.shutdown() };
}

/** A journal written while the clock stepped back an hour. */
async function clock(): Promise<Scene> {
  const { folder, home } = place();
  const virtual = new VirtualClock("2026-11-24T09:00:00Z");
  const kron = new Kron({ dataDir: home, clock: virtual, disk: promptDisk, logger: quiet });
  await kron.schedule("report", { every: "1m", overlap: "skip" }, () => "sent");
  await kron.start();
  await virtual.advance("5m");
  virtual.jumpWall("-1h");
  await kron.pause("report");
  await closed(kron, virtual);
  return { folder, home, end: nothing };
}

/** A three-node cluster, led by the first node. */
async function cluster(): Promise<Scene> {
  const nodes = await startCluster();
  return { folder: scratchDirectory(), home: nodes[0]?.dataDir ?? "", end: () => endAll(nodes) };
}

/** The data directory of the only surviving node, which doesn't know whether the last change committed. */
async function clusterLost(): Promise<Scene> {
  const nodes = await startCluster();
  const leader = await leaderOf(nodes);
  const [left, gone] = nodes.filter((node) => node !== leader);
  await gone?.kill();
  await leader.client.schedule("mail", { every: "1h", task: "send" });
  await endAll(nodes);
  return { folder: scratchDirectory(), home: left?.dataDir ?? "", end: nothing };
}

async function endAll(nodes: readonly ServerProcess[]): Promise<void> {
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
}
