/** The scenarios described in the operations docs. Each command block gets a fresh one. */

import { appendFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import type { Disk } from "../../src/ports.ts";
import { VirtualClock } from "../../src/testing.ts";
import { fastSyncDisk, scratchDirectory } from "../bin/command-line.ts";
import { leaderOf, type ServerProcess, startCluster } from "../cluster/server-cluster.ts";
import { nextRun } from "../support/runtimes.ts";

/** A running scenario. Commands run in `directory`, against the data directory `dataDir`. */
export interface RunningScenario {
  readonly directory: string;
  readonly dataDir: string;
  end(): Promise<void>;
}

const noop = (): Promise<void> => Promise.resolve();
const stuck = (): Promise<never> => new Promise(() => undefined);
const minuteMs = 60_000;

/** Scenario factories, by name. */
export const scenarios: Readonly<Record<string, () => Promise<RunningScenario>>> = {
  day,
  lost,
  busy: () => live({ concurrency: 1 }, { hog: stuck, report: () => "sent" }),
  live: () => live({}, { report: () => "sent" }),
  damaged,
  "damaged-snapshot": damagedSnapshot,
  full,
  orphaned,
  clock,
  cluster,
  "cluster-lost": clusterLost,
};

function createPaths(): { readonly directory: string; readonly dataDir: string } {
  const directory = scratchDirectory();
  return { directory, dataDir: join(directory, "data") };
}

/** Several hours of history, with a paused timer, a slow run, failures, and a five-hour suspension. */
async function day(): Promise<RunningScenario> {
  const { directory, dataDir } = createPaths();
  const clock = new VirtualClock("2026-11-24T00:00:00Z");
  const kron = new Kron({ dataDir, clock, disk: fastSyncDisk, logger: quiet } as InternalOptions);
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
  await kron.timers.pause("paused");
  await clock.advance("3h");
  await clock.suspend("5h");
  await clock.advance("2m");
  await shutDown(kron, clock);
  return { directory, dataDir, end: noop };
}

/** Shuts down without draining, and advances the clock until Kron abandons any stuck handlers. */
async function shutDown(kron: Kron, clock: VirtualClock): Promise<void> {
  const done = kron.shutdown({ drain: 0 }).catch(noop);
  await clock.advance("1m");
  await done;
}

/** A run that was interrupted by a shutdown and succeeded after the restart. */
async function lost(): Promise<RunningScenario> {
  const { directory, dataDir } = createPaths();
  const clock = new VirtualClock("2026-11-24T09:00:00Z");
  const options = { after: "1m", retry: { base: "10s" } } as const;
  for (const callback of [stuck, () => "charged"]) {
    const kron = new Kron({ dataDir, clock, disk: fastSyncDisk, logger: quiet } as InternalOptions);
    await kron.schedule("charge", options, callback);
    await kron.start();
    await clock.advance("2m");
    await shutDown(kron, clock);
  }
  return { directory, dataDir, end: noop };
}

/** A running scheduler with one immediate job per callback, in the given order. */
async function live(
  options: KronOptions,
  callbacks: Readonly<Record<string, () => unknown>>,
): Promise<RunningScenario> {
  const { directory, dataDir } = createPaths();
  const kron = new Kron({ dataDir, logger: quiet, ...options });
  for (const [id, callback] of Object.entries(callbacks)) await kron.schedule(id, { after: 0 }, callback);
  const started = nextRun(kron, "RUN_STARTED");
  await kron.start();
  await started;
  return { directory, dataDir, end: () => kron.shutdown({ drain: 0 }).catch(noop) };
}

/** A journal with a corrupt byte in a synced entry. */
async function damaged(): Promise<RunningScenario> {
  const scenario = await day();
  // Delete the snapshot, or recovery wouldn't need the entry.
  rmSync(join(scenario.dataDir, "kron.snapshot.pages"));
  const path = join(scenario.dataDir, "kron.aof");
  const bytes = readFileSync(path);
  // Target a frame that contains entries, just past its 40-byte header (see docs/internals/journal-format.md).
  const frames = Array.from({ length: bytes.length / 8 }, (_, at) => at * 8).filter(
    (at) => bytes.readUInt16LE(at) === 0x4e4b && bytes[at + 3] !== 0,
  );
  const offset = (frames[3] ?? 0) + 44;
  bytes[offset] = (bytes[offset] ?? 0) ^ 0xff;
  writeFileSync(path, bytes);
  return scenario;
}

async function damagedSnapshot(): Promise<RunningScenario> {
  const scenario = await day();
  appendFileSync(join(scenario.dataDir, "kron.snapshot.pages"), "not ours");
  return scenario;
}

/** A running scheduler whose disk is full. */
async function full(): Promise<RunningScenario> {
  const faults = { isFull: false };
  const disk: Disk = {
    ...nodeDisk,
    write(file, from, position) {
      if (faults.isFull) throw Object.assign(new Error("no space left"), { code: "ENOSPC" });
      return nodeDisk.write(file, from, position);
    },
  };
  const { directory, dataDir } = createPaths();
  const kron = new Kron({ dataDir, logger: quiet, disk, ipc: true } as InternalOptions);
  await kron.schedule("report", { every: "1h" }, () => "sent");
  await kron.start();
  faults.isFull = true;
  await kron.timers.pause("report").catch(noop);
  return {
    directory,
    dataDir,
    end: () => {
      faults.isFull = false;
      return kron.shutdown({ drain: 0 }).catch(noop);
    },
  };
}

/** A stored timer whose handler no longer exists. */
async function orphaned(): Promise<RunningScenario> {
  const { directory, dataDir } = createPaths();
  const before = new Kron({ dataDir, logger: quiet });
  await before.schedule("old-name", { every: "1h" }, () => "sent");
  await before.start();
  await before.shutdown();
  const kron = new Kron({ dataDir, logger: quiet, orphanAfter: 0 });
  await kron.schedule("report", { every: "1h" }, () => "sent");
  await kron.start();
  return { directory, dataDir, end: () => kron.shutdown() };
}

/** A journal written while the clock stepped back an hour. */
async function clock(): Promise<RunningScenario> {
  const { directory, dataDir } = createPaths();
  const virtual = new VirtualClock("2026-11-24T09:00:00Z");
  const kron = new Kron({ dataDir, clock: virtual, disk: fastSyncDisk, logger: quiet } as InternalOptions);
  await kron.schedule("report", { every: "1m", overlap: "skip" }, () => "sent");
  await kron.start();
  await virtual.advance("5m");
  virtual.stepWallClock("-1h");
  await kron.timers.pause("report");
  await shutDown(kron, virtual);
  return { directory, dataDir, end: noop };
}

/** A three-node cluster, led by the first node. */
async function cluster(): Promise<RunningScenario> {
  const nodes = await startCluster();
  return { directory: scratchDirectory(), dataDir: nodes[0]?.dataDir ?? "", end: () => killAll(nodes) };
}

/** The data directory of the only surviving node, which doesn't know whether the last change committed. */
async function clusterLost(): Promise<RunningScenario> {
  const nodes = await startCluster();
  const leader = await leaderOf(nodes);
  const [survivor, gone] = nodes.filter((node) => node !== leader);
  await gone?.kill();
  await leader.client.schedule("mail", { every: "1h", task: "send" });
  await killAll(nodes);
  return { directory: scratchDirectory(), dataDir: survivor?.dataDir ?? "", end: noop };
}

async function killAll(nodes: readonly ServerProcess[]): Promise<void> {
  for (const node of nodes) {
    node.client.close();
    await node.kill();
  }
}
