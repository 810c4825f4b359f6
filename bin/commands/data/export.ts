/** `kron export`: prints the timers as JSON Lines, followed by the run history with `--history`. */

import { headerLine, historyLine, queueLines, timerLine } from "../../../src/admin/export.ts";
import type { Offline } from "../../../src/admin/offline.ts";
import type { State } from "../../../src/core/state/state.ts";
import { pluralize } from "../../../src/text/format.ts";
import { withStorage } from "../../connect/connect.ts";
import { reportDamage } from "../../connect/notes.ts";
import { type CommandContext, jsonVersion, type Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { reportPrunedHistory } from "../../format/times.ts";

/** Prints a header line, the queues, the timers sorted by ID, and then the history, newest first. */
export async function exportLines(
  context: CommandContext,
  { history: hasHistory = false, secrets = false }: Options<never, "history" | "secrets">,
): Promise<ExitCodeValue> {
  return withStorage(context, async (storage) => printExport(context, await storage.read(), hasHistory, secrets));
}

/** Closes `source` when it's done. */
async function printExport(
  context: CommandContext,
  source: Offline,
  hasHistory: boolean,
  withSecrets: boolean,
): Promise<ExitCodeValue> {
  const { output, nowMs } = context;
  const { state, history } = source;
  let unfinished = 0;
  let redacted = 0;
  try {
    const timers = exportableTimers(state).sort((a, b) => (a.id < b.id ? -1 : 1));
    const { uuid } = source.journalResult;
    output.jsonLine(
      headerLine(state, { version: jsonVersion, uuid, nowMs: nowMs(), timerCount: timers.length, hasHistory }),
    );
    for (const line of queueLines(state)) output.jsonLine(line);
    context.progress.begin("writing timers", "timers", timers.length);
    for (const { timerIndex } of timers) {
      const line = timerLine(state, timerIndex, withSecrets);
      output.jsonLine(line);
      context.progress.add(1, "timers");
      if (line.redacted !== undefined) redacted += 1;
      unfinished += state.timers.liveRuns.get(timerIndex);
    }
    if (hasHistory) {
      context.progress.begin("writing history", "runs");
      for await (const { rows } of history.read({})) {
        for (const row of rows) output.jsonLine(historyLine(row));
        context.progress.add(rows.length, "runs");
      }
      reportPrunedHistory(context, await history.gaps());
    }
  } finally {
    await source.close();
  }
  if (unfinished > 0) {
    const what = unfinished === 1 ? "1 unfinished run isn't" : `${unfinished} unfinished runs aren't`;
    output.message(`note: ${what} included in the export; use \`kron backup\` for a full copy`);
  }
  const tombstoneCount = state.tombstones.size;
  if (tombstoneCount > 0) {
    output.message(
      `note: the export omits ${pluralize(tombstoneCount, "older finished job")}; use \`kron backup\` for a full copy`,
    );
  }
  if (redacted > 0) {
    output.message(
      `note: secrets were redacted from ${pluralize(redacted, "timer")}; fill them in before importing, or export with --secrets`,
    );
  }
  return reportDamage(context, source);
}

function exportableTimers(state: State): { readonly id: string; readonly timerIndex: number }[] {
  const { timers } = state;
  const exportable = [];
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
    const id = timers.idOf(timerIndex);
    // Skip notification timers, which belong to this runtime's rules.
    if (id !== undefined && state.definitionOf(timerIndex).notification === undefined)
      exportable.push({ id, timerIndex });
  }
  return exportable;
}
