/** Random options for Kron under test. Some are fixed per directory, and others vary per process. */

import type { InternalOptions } from "../../src/config/kron-options.ts";
import type { Seeded } from "../support/seeded.ts";

/** The settings that are fixed for a directory. */
export interface DirectoryPlan {
  /** Whether to use the fault-injecting `Disk`. */
  readonly hasFaultyDisk: boolean;
  /** The most rows that a timer's history shows (`history.count`). */
  readonly historyRows: number;
  /** Whether to occasionally create thousands of timers. */
  readonly hasBulkLoad: boolean;
  /** Whether `history.size` is so small that history is pruned all the time. */
  readonly isPruned: boolean;
  /** Whether it has a backlog in payload files. */
  readonly hasPayloadFiles: boolean;
}

/** Picks the settings shared by all of a directory's processes. */
export function randomDirectoryPlan(random: Seeded, hasPayloadFiles: boolean): DirectoryPlan {
  return {
    hasFaultyDisk: random.chance(0.6),
    historyRows: random.pick([20, 50, 100]),
    hasBulkLoad: random.chance(0.06),
    isPruned: random.chance(0.25),
    hasPayloadFiles,
  };
}

/** Picks one process's options, except for the directory, logger, and disk. */
export function runtimeOptions(random: Seeded, plan: DirectoryPlan): InternalOptions & { readonly durability: string } {
  return {
    durability: random.chance(0.8) ? "always" : random.pick(["group:2ms", "everysec"]),
    profile: random.pick(["standard", "edge"]),
    concurrency: random.int(1, 12),
    orphanAfter: random.int(0, 30),
    segmentSize: random.pick([65_536, 65_536, 262_144]),
    checkpoint: { records: random.int(20, 500), size: 65_536, every: random.pick(["50ms", "1m"]) },
    history: { count: plan.historyRows, ...(plan.isPruned && { size: "8KiB" }) },
    snapshot: plan.hasFaultyDisk ? "file" : "auto",
  };
}
