/** `kron restore <file>`: restores a backup into a new data directory or PostgreSQL schema. */

import { resolve } from "node:path";
import { openBackup } from "../../../src/admin/backup.ts";
import { restoreDirectory } from "../../../src/admin/restore.ts";
import { restoreStore } from "../../../src/admin/restore-store.ts";
import { hasAlerts } from "../../../src/core/apply/alerts/apply-alerts.ts";
import { needsMigration } from "../../../src/core/model/format.ts";
import type { State } from "../../../src/core/state/state.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import { hex } from "../../../src/journal/format/base.ts";
import { createPreflightCheck } from "../../../src/runners/preflight.ts";
import { findLostPayloads } from "../../../src/snapshot/payloads/move-payloads.ts";
import { pluralize } from "../../../src/text/format.ts";
import { warnOfLostPayloads } from "../../connect/notes.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { printLabeled } from "../../format/table.ts";
import { displayZone, formatFullTime } from "../../format/times.ts";

/** Restores the backup in `file` into the data directory or store, which must be empty or not exist yet. */
export async function restore(
  context: CommandContext,
  file: string,
  { asOriginal = false }: Options<never, "asOriginal">,
): Promise<void> {
  const { dataDir, store, output, nowMs, progress } = context;
  if (store === undefined) requireEmptyDirectory(dataDir);

  const path = resolve(file);
  const backup = await openBackup(path, progress).catch(async (error: unknown) => {
    if (!needsMigration(error)) throw error;
    return (await import("../../../src/admin/migrate/old-backup.ts")).openOldBackup(path, progress);
  });
  const { meta, state } = backup;
  try {
    warnOfLostPayloads(context, (await findLostPayloads(state)).length);
    const { uuid, kind, missingRows } =
      store === undefined
        ? await restoreDirectory(backup, dataDir, progress, { isOriginal: asOriginal })
        : await restoreStore(backup, store, progress);

    if (missingRows > 0)
      output.message(
        `warning: the backup lacks ${pluralize(missingRows, "row")} of history, which this copy counts as lost`,
      );

    const source = hex(meta.uuid);
    const { appliedIndex: asOfEntry, atMs: asOfMs, timerCount: jobsAndTimers } = meta;
    const unfinishedRuns = state.runs.size;
    const fields = { file: path, source, uuid, snapshot: kind, asOfEntry, asOfMs, jobsAndTimers, unfinishedRuns };
    printResult(context, fields, () => {
      const unfinishedNote = `${pluralize(unfinishedRuns, "run")}; by default, any that were running will rerun on the next start`;
      printLabeled(output, [
        ["restored:", store === undefined ? printable(dataDir) : "PostgreSQL"],
        ["as of:", `entry ${asOfEntry}, ${formatFullTime(asOfMs, displayZone(context), nowMs())}`],
        ["contents:", `${jobsAndTimers} jobs and timers`],
        ...(unfinishedRuns > 0 ? [["unfinished: ", unfinishedNote] as const] : []),
        ["journal:", `${uuid} (the original was ${source})`],
      ]);

      output.message(
        "note: don't run this copy alongside the original, or every timer will run twice. Anything the original ran after the backup may run again",
      );
      if (!asOriginal) explainCopy(context, state);
      warnOfMissingTargets(context, state);
    });
  } finally {
    await backup.close();
  }
}

/** Says what happens to the parts of the backup that could reach the original's systems. */
function explainCopy({ output, store }: CommandContext, state: State): void {
  if (store !== undefined) {
    if (hasAlerts(state)) output.message("note: this copy keeps the original's notification rules and heartbeats");
    if (state.definitions.hasExternalTargets)
      output.message("note: this copy will run the original's command and HTTP timers, with their stored secrets");
    return;
  }

  const effects = [
    ...(state.definitions.hasExternalTargets ? ["pauses any command and HTTP timers"] : []),
    ...(hasAlerts(state) ? ["removes any notification rules and heartbeats"] : []),
  ];
  if (effects.length === 0) return;

  const advice =
    "If it replaces the original, restore with --as-original, or delete kron.origin from the restored directory";
  output.message(`note: the first start ${effects.join(" and ")} that it doesn't redeclare. ${advice}`);
}

const maxMissingWarnings = 10;

/** Warns about timers whose working directory, program or module doesn't exist on this machine. */
function warnOfMissingTargets({ output }: CommandContext, state: State): void {
  const { items } = state;
  const findMissingDependency = createPreflightCheck(state, { baseDir: ".", searchPath: process.env.PATH });

  let count = 0;
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    const missing = findMissingDependency(itemIndex);
    if (missing === undefined || ++count > maxMissingWarnings) continue;
    output.message(printable(`note: ${items.idOf(itemIndex)}: ${missing}; the timer will fail until that's fixed`));
  }

  if (count > maxMissingWarnings)
    output.message(`note: the same applies to ${pluralize(count - maxMissingWarnings, "more timer")}`);
}

/** Throws a `CommandError` unless `directory` is empty or doesn't exist. */
function requireEmptyDirectory(directory: string): void {
  const stats = nodeDisk.stat(directory);
  if (stats === undefined) return;
  // `rm -r data/*` leaves this file behind, and the restore overwrites it anyway.
  const isSignificant = (name: string): boolean => name !== ".gitignore";
  const names = stats.kind === "directory" ? nodeDisk.list(directory).filter(isSignificant).sort() : undefined;
  if (names?.length === 0) return;

  const listed = names?.slice(0, 3).map(printable).join(", ");
  const more = names?.[3] === undefined ? "" : ", …";
  const reason = listed === undefined ? "it isn't a directory" : `it isn't empty (${listed}${more})`;
  throw new CommandError(
    ExitCode.FAILURE,
    `Cannot restore into ${printable(directory)}: ${reason}`,
    "Choose a new path with --data-dir, or move the existing files elsewhere",
  );
}
