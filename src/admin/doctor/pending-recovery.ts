/** Lets read-only commands see a copied or restored directory as the next start will leave it. */

import { join } from "node:path";
import { syncMarkerName } from "../../disk/files.ts";
import { mayNeedRecovery } from "../../host/storage/local-journal.ts";
import { isAutomaticRecovery, type PlanContext, planRecovery } from "../../host/storage/recovery-plan.ts";
import { readJournalInfo } from "../../journal/inspect.ts";
import { type JournalReadResult, withoutFiles } from "../../journal/reader.ts";
import type { Disk } from "../../ports.ts";
import { isKronError } from "../../primitives/errors.ts";
import { findLockHolder } from "../presence.ts";
import type { StartupPrediction } from "./next-start.ts";

export interface PendingRecovery {
  /** A view without the files that the start will set aside or replace. */
  readonly disk: Disk;
  readonly start: StartupPrediction;
  /** The last entry that the start will keep. */
  readonly lastIndex: number;
  readonly message: string;
}

/** Resolves to undefined unless the next start will recover the directory by itself. */
export async function findPendingRecovery(context: PlanContext): Promise<PendingRecovery | undefined> {
  const { directory, disk } = context;
  if (!mayNeedRecovery(directory, readJournalInfo(directory, disk)) || findLockHolder(directory) !== undefined)
    return undefined;

  const plan = await planRecovery(context).catch((error: unknown) => {
    // The checks will find the same, and say more about it.
    if (isKronError(error)) return undefined;
    throw error;
  });
  if (plan === undefined || !isAutomaticRecovery(plan)) return undefined;

  const { base, strays, journal, lacksChanges } = plan;
  const marker = journal.damage === undefined ? [] : [join(directory, syncMarkerName)];
  const loss = lacksChanges ? "any later changes are missing" : "no change is missing";
  return {
    disk: withoutFiles(disk, [...strays, ...marker]),
    start: { isPossible: true, from: base === undefined ? "journal" : "snapshot", baseIndex: base?.index ?? 0 },
    lastIndex: journal.lastIndex,
    message: `These files are from different moments, as after a restore or a copy of a running app. The next start will keep everything up to entry ${journal.lastIndex}, so ${loss}`,
  };
}

/** A journal that's only short isn't damaged. */
export function asRecovered(result: JournalReadResult, recovery: PendingRecovery | undefined): JournalReadResult {
  return recovery === undefined ? result : { ...result, verdict: { kind: "clean" }, skipped: undefined };
}
