/** `kron restore <file>`: makes a data directory from a backup. */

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

/** Restores the backup in `file` to the data directory, which must be empty or missing. */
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
      const lost = `${counted(unfinishedRuns, "run")}; running attempts run again after the next start`;
      printLabelled(output, [
        ["restored:", printable(dataDir)],
        ["as of:", `entry ${asOfEntry}, ${fullTime(asOfMs, displayZone(context), nowMs())}`],
        ["timers:", String(timers)],
        ...(unfinishedRuns > 0 ? [["unfinished: ", lost] as const] : []),
        ["journal:", `${uuid}, instead of ${source}`],
      ]);
      output.message(
        "note: this is a copy. Do not run both it and the original, as each would run every timer. Runs that the original executed after the backup are executed again",
      );
      if (hasAlerts(state)) {
        output.message(
          "note: the first start removes notification rules and heartbeats that it doesn't declare again. To keep them, delete kron.origin in the restored directory",
        );
      }
      noteMissing(context, state);
    });
  } finally {
    await backup.store.close();
  }
}

const missingShownMax = 10;

/** Names the timers whose folder, program or module is not on this machine. */
function noteMissing({ output }: CommandContext, state: State): void {
  const { timers } = state;
  const missingOf = missingOfSlots(state, { baseDir: ".", searchPath: process.env.PATH });
  let count = 0;
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const missing = missingOf(slot);
    if (missing === undefined || ++count > missingShownMax) continue;
    output.message(printable(`note: ${timers.idOf(slot)}: ${missing}; the timer fails until it is there`));
  }
  if (count > missingShownMax) output.message(`note: the same for ${counted(count - missingShownMax, "more timer")}`);
}

/** Throws a `CommandError` unless `directory` is missing or empty. */
function requireVacant(directory: string): void {
  const found = nodeDisk.stat(directory);
  if (found === undefined) return;
  // `rm -r data/*` leaves this file. The restored directory replaces it.
  const isFile = (name: string): boolean => name !== ".gitignore";
  const names = found.kind === "directory" ? nodeDisk.list(directory).filter(isFile).sort() : undefined;
  if (names?.length === 0) return;
  const shown = names?.slice(0, 3).map(printable).join(", ");
  const got =
    shown === undefined ? "it is not a directory" : `it holds ${shown}${names?.[3] === undefined ? "" : ", …"}`;
  throw new CommandError(
    ExitCode.FAILURE,
    `Expected no directory, or an empty one, at ${printable(directory)}: ${got}`,
    "Restore to a new path with --data-dir, or move the existing files away",
  );
}
