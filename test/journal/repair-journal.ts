import type { Base } from "../../src/journal/format/base.ts";
import { assessRepair, truncateJournal } from "../../src/journal/repair.ts";
import type { Clock, Disk } from "../../src/ports.ts";

/** Repairs a bare journal, whose entries and `base` needn't be a real state's. */
export function repairJournal(
  directory: string,
  disk: Disk,
  options: { clock: Clock; acceptLoss: boolean; base?: Base | undefined },
) {
  const assessment = assessRepair(directory, disk, options.base);
  const report = { ...assessment, skipped: assessment.files.skipped, quarantined: [] as string[] };
  if (assessment.damage === undefined) return { ...report, outcome: "nothing to do" };
  if (!options.acceptLoss) return { ...report, outcome: "loss not accepted" };
  return { ...report, outcome: "repaired", quarantined: truncateJournal(directory, disk, options.clock, assessment) };
}
