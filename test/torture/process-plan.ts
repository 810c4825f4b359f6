/** The plan for one process: what it does to the directory and how it exits. It's passed to the process as JSON. */

import type { Seeded } from "../support/seeded.ts";
import type { DiskPlan } from "./faulty-disk.ts";
import type { DirectoryPlan } from "./runtime-options.ts";

/** Kills the process `afterMs` after it's spawned, or after it reports the given step. */
export interface KillPlan {
  readonly when: "spawned" | "loaded" | "open" | "churned" | "checkpointing" | "restarting" | "closing" | "closed";
  readonly afterMs: number;
}

/** The plan for one process. */
export interface ProcessPlan {
  readonly directory: string;
  readonly seed: number;
  readonly plan: DirectoryPlan;
  /** Undefined if the parent doesn't plan to kill the process. */
  readonly kill: KillPlan | undefined;
  readonly disk: DiskPlan | undefined;
  /** Shut down this long after opening. */
  readonly closesAfterMs: number | undefined;
  /** Request a checkpoint this long after opening. */
  readonly checkpointsAfterMs: number | undefined;
  /** Finish all existing runs without creating more, then shut down. */
  readonly shouldDrain: boolean;
}

/** Picks a random plan that ends in a kill, or occasionally in a graceful shutdown. */
export function randomProcessPlan(random: Seeded, directory: string, plan: DirectoryPlan): ProcessPlan {
  const base = {
    directory,
    plan,
    seed: random.int(0, 2 ** 30),
    disk: plan.hasFaultyDisk ? randomDiskPlan(random) : undefined,
    closesAfterMs: undefined,
    checkpointsAfterMs: random.chance(0.4) ? random.int(0, 80) : undefined,
    shouldDrain: false,
  };
  const isKilledByDisk = base.disk?.diesAtOperation !== undefined;
  const kill = (when: KillPlan["when"], minMs: number, maxMs: number): ProcessPlan => ({
    ...base,
    kill: { when, afterMs: random.int(minMs, maxMs) },
  });
  // The others rarely live long enough to fill a payload file.
  if (plan.hasPayloadFiles && random.chance(0.4)) return kill("churned", 0, 100);

  const chance = random.fraction();
  // Give the faulty disk time to reach its kill point.
  if (isKilledByDisk) return kill("open", 250, 350);
  if (base.disk?.full !== undefined) return kill("open", 200, 500);
  if (chance < 0.05) return kill("spawned", 30, 150);
  if (chance < 0.2) return kill("loaded", 0, 25);
  if (chance < 0.3) return { ...kill("closing", 0, 12), closesAfterMs: random.int(5, 150) };
  if (chance < 0.34) return { ...base, kill: { when: "closed", afterMs: 0 }, closesAfterMs: random.int(5, 150) };
  if (chance < 0.5) return { ...kill("checkpointing", 0, 12), checkpointsAfterMs: random.int(0, 60) };
  if (chance < 0.6) return kill("restarting", 0, 4);
  return chance < 0.8 ? kill("open", 0, 120) : kill("open", 120, 400);
}

/** The plan for a directory's final process, which finishes every run. */
export function finalProcessPlan(random: Seeded, directory: string, plan: DirectoryPlan): ProcessPlan {
  return {
    directory,
    plan,
    seed: random.int(0, 2 ** 30),
    kill: undefined,
    disk: undefined,
    closesAfterMs: undefined,
    checkpointsAfterMs: undefined,
    shouldDrain: true,
  };
}

function randomDiskPlan(random: Seeded): DiskPlan {
  const plan: DiskPlan = {
    maxSyncDelayMs: random.pick([0, 1, 5]),
    full: undefined,
    failsAtSync: undefined,
    diesAtOperation: undefined,
  };
  const chance = random.fraction();
  if (chance < 0.12) return { ...plan, full: { fromWrite: random.int(1, 60), times: random.int(1, 20) } };
  if (chance < 0.22) return { ...plan, failsAtSync: random.int(1, 25) };
  if (chance < 0.48) return { ...plan, diesAtOperation: random.chance(0.3) ? random.int(1, 20) : random.int(20, 200) };
  return plan;
}
