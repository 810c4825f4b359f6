/** `kron restore <file>`: creates a data directory from a backup. */

import { resolve } from "node:path";
import { openBackup } from "../../../src/admin/backup.ts";
import { restoreBackup } from "../../../src/admin/restore.ts";
import { hasAlerts } from "../../../src/core/apply/apply-alerts.ts";
import type { State } from "../../../src/core/state/state.ts";
import { hex } from "../../../src/journal/format/base.ts";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import { missingOfSlots } from "../../../src/runners/preflight.ts";
import { counted } from "../../../src/text/format.ts";
import type { CommandContext } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printLabelled } from "../../format/table.ts";
import { displayZone, fullTime } from "../../format/times.ts";

/** Restores the backup in `file` into the data directory, which must be empty or not exist yet. */
export async function restore(context: CommandContext, file: string): Promise<void> {
  const { dataDir, output, nowMs } = context;
  requireVacant(dataDir);
  const path = resolve(file);
  const backup = await openBackup(path, context.progress);
  const { meta, state } = backup;
  try {
    const { uuid, kind } = await restoreBackup(backup, dataDir, context.progress);
    const source = hex(meta.uuid);
    const { appliedIndex: asOfEntry, atMs: asOfMs, timerCount: timers } = meta;
    const unfinishedRuns = state.runs.size;
    const facts = { file: path, source, uuid, snapshot: kind, asOfEntry, asOfMs, timers, unfinishedRuns };
    answer(context, facts, () => {
      const lost = `${counted(unfinishedRuns, "run")}; any that were running will rerun on the next start`;
      printLabelled(output, [
        ["restored:", printable(dataDir)],
        ["as of:", `entry ${asOfEntry}, ${fullTime(asOfMs, displayZone(context), nowMs())}`],
        ["timers:", String(timers)],
        ...(unfinishedRuns > 0 ? [["unfinished: ", lost] as const] : []),
        ["journal:", `${uuid} (the original was ${source})`],
      ]);
      output.message(
        "note: don't run this copy alongside the original, or every timer will run twice. Anything the original ran after the backup will run again",
      );
      if (hasAlerts(state)) {
        output.message(
          "note: the first start removes any notification rules and heartbeats that it doesn't redeclare. To keep them, delete kron.origin from the restored directory",
        );
      }
      noteMissing(context, state);
    });
  } finally {
    await backup.store.close();
  }
}

const missingShownMax = 10;

/** Warns about timers whose working directory, program or module doesn't exist on this machine. */
function noteMissing({ output }: CommandContext, state: State): void {
  const { timers } = state;
  const missingOf = missingOfSlots(state, { baseDir: ".", searchPath: process.env.PATH });
  let count = 0;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const missing = missingOf(slot);
    if (missing === undefined || ++count > missingShownMax) continue;
    output.message(printable(`note: ${timers.idOf(slot)}: ${missing}; the timer will fail until that's fixed`));
  }
  if (count > missingShownMax)
    output.message(`note: the same applies to ${counted(count - missingShownMax, "more timer")}`);
}

/** Throws a `CommandError` unless `directory` is empty or doesn't exist. */
function requireVacant(directory: string): void {
  const found = nodeDisk.stat(directory);
  if (found === undefined) return;
  // `rm -r data/*` leaves this file behind, and the restore overwrites it anyway.
  const isFile = (name: string): boolean => name !== ".gitignore";
  const names = found.kind === "directory" ? nodeDisk.list(directory).filter(isFile).sort() : undefined;
  if (names?.length === 0) return;
  const shown = names?.slice(0, 3).map(printable).join(", ");
  const got =
    shown === undefined ? "it isn't a directory" : `it isn't empty (${shown}${names?.[3] === undefined ? "" : ", …"})`;
  throw new CommandError(
    ExitCode.FAILURE,
    `Cannot restore into ${printable(directory)}: ${got}`,
    "Choose a new path with --data-dir, or move the existing files elsewhere",
  );
}
