/**
 * Carries out a `RecoveryPlan`. Nothing is deleted, only set aside, and every step is safe to interrupt: the note comes
 * first, so a crash can't hide a loss, and the sync marker comes last, so the next start makes the same plan.
 */

import { basename, join } from "node:path";
import { tornBytesPath, voteName } from "../../disk/files.ts";
import { writeRecoveryNote } from "../../disk/recovery-note.ts";
import { corruptError } from "../../journal/format/base.ts";
import type { JournalOptions } from "../../journal/journal.ts";
import { clusteredError } from "../../journal/opening.ts";
import { truncateJournal } from "../../journal/repair.ts";
import { quarantine } from "../../snapshot/backends/snapshot-files.ts";
import { systemClock } from "../../system/system.ts";
import { type PlanContext, planRecovery, type RecoveryPlan } from "./recovery-plan.ts";

/**
 * Makes a locked directory ready to start, and resolves to whether that changed it. Rejects with `KRON_JOURNAL_CORRUPT`
 * unless any loss that needs consent is the one that `acceptedLoss` names, or like `planRecovery`.
 */
export async function recoverAtStart(options: JournalOptions, acceptedLoss: string | undefined): Promise<boolean> {
  const { directory, disk, report } = options;
  const plan = await planRecovery({ directory, disk, clock: systemClock() });
  const { damage, lastIndex } = plan.journal;
  if (plan.needsConsent && damage !== undefined && parseEntry(acceptedLoss) !== damage.lastIndex)
    throw corruptError(directory, damage);

  const savedAs = recoverDirectory(options, plan);
  if (plan.lacksChanges) report({ kind: "recovered", lastIndex, keptUntilMs: plan.keptUntilMs, savedAs });
  return savedAs.length > 0;
}

/** Docker passes on any quotes around a value in an env file. */
function parseEntry(text = ""): number {
  return Number(/^\s*["']?(\d+)["']?\s*$/.exec(text)?.[1]);
}

/** Returns the paths of what it set aside. The caller must hold the lock. Throws `KRON_DIR_CLUSTERED` or a disk error. */
export function recoverDirectory(context: PlanContext, plan: RecoveryPlan): string[] {
  const { directory, disk, clock } = context;
  const { journal, strays, keptUntilMs, lacksChanges, lacksHistory } = plan;
  // A node must not vote after losing entries it has acknowledged.
  if (lacksChanges && disk.exists(join(directory, voteName))) throw clusteredError(directory);

  if (lacksChanges || lacksHistory)
    writeRecoveryNote(directory, disk, { atMs: clock.nowMs(), keptUntilMs, lacksHistory });
  const savedAs = strays.map((path) => setAside(context, path));
  return journal.damage === undefined ? savedAs : [...savedAs, ...truncateJournal(directory, disk, clock, journal)];
}

function setAside({ directory, disk, clock }: PlanContext, path: string): string {
  if (basename(path).startsWith("kron.snapshot")) return quarantine(disk, path, clock.nowMs());

  const savedPath = tornBytesPath(directory, disk, clock.nowMs());
  disk.rename(path, savedPath);
  disk.syncDirectory(directory);
  return savedPath;
}
