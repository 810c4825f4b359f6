/** `kron export`: prints all timers as lines of JSON, and with `--history` their history. */

import { headLine, historyLine, timerLine } from "../../../src/admin/export.ts";
import type { Offline } from "../../../src/admin/offline.ts";
import type { State } from "../../../src/core/state/state.ts";
import { counted } from "../../../src/text/format.ts";
import { withStorage } from "../../connect/connect.ts";
import { reportReading } from "../../connect/notes.ts";
import { type CommandContext, jsonVersion, type Options } from "../../context.ts";
import type { ExitCodeValue } from "../../exit-codes.ts";
import { notePrunedHistory } from "../../format/times.ts";

/** Prints the lines, the timers sorted by id, then the history, newest first. */
export async function exportLines(
  context: CommandContext,
  { history: hasHistory = false, secrets = false }: Options<never, "history" | "secrets">,
): Promise<ExitCodeValue> {
  return withStorage(context, async (storage) => printExport(context, await storage.read(), hasHistory, secrets));
}

/** Closes `source`. */
async function printExport(
  context: CommandContext,
  source: Offline,
  hasHistory: boolean,
  secrets: boolean,
): Promise<ExitCodeValue> {
  const { output, nowMs } = context;
  const { state, history } = source;
  let unfinished = 0;
  let redacted = 0;
  try {
    output.jsonLine(headLine(state, { version: jsonVersion, uuid: source.reading.uuid, nowMs: nowMs(), hasHistory }));
    const timers = timersOf(state).sort((one, other) => (one.id < other.id ? -1 : 1));
    context.progress.begin("writing timers", "timers", timers.length);
    for (const { slot } of timers) {
      const line = timerLine(state, slot, secrets);
      output.jsonLine(line);
      context.progress.add(1, "timers");
      if (line.redacted !== undefined) redacted += 1;
      unfinished += state.timers.liveRuns.get(slot);
    }
    if (hasHistory) {
      context.progress.begin("writing history", "runs");
      for await (const { rows } of history.read({})) {
        for (const row of rows) output.jsonLine(historyLine(row));
        context.progress.add(rows.length, "runs");
      }
      notePrunedHistory(context, await history.gaps());
    }
  } finally {
    await source.close();
  }
  if (unfinished > 0) {
    const what = unfinished === 1 ? "one run has not ended: it is" : `${unfinished} runs have not ended: they are`;
    output.message(`note: ${what} not in the export; \`kron backup\` keeps them`);
  }
  const endedCount = state.endedIds.size;
  if (endedCount > 0) {
    output.message(
      `note: older jobs that have ended are not in the export (${endedCount}); \`kron backup\` keeps them`,
    );
  }
  if (redacted > 0) {
    output.message(
      `note: ${counted(redacted, "timer")} had secrets, which are not in the export; fill them in before you import it, or export with --secrets`,
    );
  }
  return reportReading(context, source);
}

function timersOf(state: State): { readonly id: string; readonly slot: number }[] {
  const { timers } = state;
  const found = [];
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const id = timers.idOf(slot);
    // A notification belongs to the rules of its runtime.
    if (id !== undefined && state.definitionOf(slot).notification === undefined) found.push({ id, slot });
  }
  return found;
}
