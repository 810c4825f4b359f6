/** `kron journal repair`, which recovers a directory as a start would. */

import { acquireLock } from "../disk/lock.ts";
import { nodeDisk } from "../disk/node-disk.ts";
import { recoverDirectory } from "../host/storage/recover-directory.ts";
import { isAutomaticRecovery, planRecovery } from "../host/storage/recovery-plan.ts";
import type { Damage, SkippedDamage } from "../journal/format/base.ts";
import { systemClock } from "../system/system.ts";
import { checkDirectory, checkHasData } from "./presence.ts";

export interface RepairReport {
  readonly outcome: "nothing to do" | "loss not accepted" | "repaired";
  /** Whether the next start would make this repair by itself. */
  readonly isAutomatic: boolean;
  readonly damage: Damage | undefined;
  /** Damage that needs no repair, because recovery skips it. */
  readonly skipped: SkippedDamage | undefined;
  /** The last entry known to have been acknowledged. */
  readonly knownIndex: number;
  /** The last surviving entry, in either the journal or the snapshot. */
  readonly lastIndex: number;
  readonly snapshotIndex: number;
  /** Paths of the files that hold the discarded data. */
  readonly quarantined: readonly string[];
}

/**
 * Without `acceptLoss`, only reports what would be lost. Rejects with `KRON_PATH_NOT_FOUND` or `KRON_DIR_LOCKED`, or like
 * `planRecovery` and `recoverDirectory`.
 */
export async function repairDirectory(directory: string, acceptLoss: boolean): Promise<RepairReport> {
  checkDirectory(directory);
  // Check first, so we don't create a lock file in a directory with no journal.
  checkHasData(directory);

  const lock = acquireLock(directory);
  try {
    const context = { directory, disk: nodeDisk, clock: systemClock() };
    const plan = await planRecovery(context);
    const { damage, files, knownIndex, lastIndex } = plan.journal;
    const isAutomatic = isAutomaticRecovery(plan);
    const snapshotIndex = plan.base?.index ?? 0;
    const report = { isAutomatic, damage, skipped: files.skipped, knownIndex, lastIndex, snapshotIndex };

    if (acceptLoss && (isAutomatic || plan.needsConsent))
      return { outcome: "repaired", ...report, quarantined: recoverDirectory(context, plan) };
    return { outcome: plan.needsConsent ? "loss not accepted" : "nothing to do", ...report, quarantined: [] };
  } finally {
    lock.release();
  }
}
