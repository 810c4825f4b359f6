/** `kron export`: prints all timers as lines of JSON, and with `--history` their history. */

import { viewRow } from "../../src/engine/views.ts";
import type { CommandContext, Options } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { counted } from "../text/printable.ts";
import { headLine, historyLine, timerLine } from "./export-format.ts";
import { type Offline, openOffline, reportReading } from "./offline/offline.ts";

/** Prints the lines, the timers sorted by id, then the history, newest first. */
export async function exportLines(
  context: CommandContext,
  { history: hasHistory = false, secrets = false }: Options<never, "history" | "secrets">,
): Promise<ExitCodeValue> {
  const { output, nowMs, tenantDirs = [] } = context;
  const sources: Offline[] = [];
  let unfinished = 0;
  let redacted = 0;
  try {
    for (const dataDir of [context.dataDir, ...tenantDirs]) sources.push(await openOffline({ ...context, dataDir }));
    const states = sources.map(({ state }) => state);
    output.jsonLine(headLine(states, { uuid: sources[0]?.reading.uuid, nowMs: nowMs(), hasHistory }));
    const timers = sources.flatMap((source) => timersOf(source)).sort((one, other) => (one.id < other.id ? -1 : 1));
    context.progress.begin("writing timers", "timers", timers.length);
    for (const { slot, source } of timers) {
      const line = timerLine(source.state, slot, secrets);
      output.jsonLine(line);
      context.progress.add(1, "timers");
      if (line.redacted !== undefined) redacted += 1;
      unfinished += source.state.timers.liveRuns.get(slot);
    }
    for (const { history } of hasHistory ? sources : []) {
      context.progress.begin("writing history", "runs");
      for await (const { rows } of history.read({})) {
        for (const row of rows) output.jsonLine(historyLine({ ...viewRow(row.timerId, row), timerId: row.timerId }));
        context.progress.add(rows.length, "runs");
      }
    }
  } finally {
    for (const source of sources) await source.close();
  }
  if (unfinished > 0) {
    const what = unfinished === 1 ? "one run has not ended: it is" : `${unfinished} runs have not ended: they are`;
    output.message(`note: ${what} not in the export; \`kron backup\` keeps them`);
  }
  const endedCount = sources.reduce((sum, { state }) => sum + state.endedIds.size, 0);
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
  const codes = sources.map((offline) => reportReading(context, offline));
  return codes.find((code) => code !== ExitCode.OK) ?? ExitCode.OK;
}

function timersOf(source: Offline): { readonly id: string; readonly slot: number; readonly source: Offline }[] {
  const { timers } = source.state;
  const found = [];
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const id = timers.idOf(slot);
    // A notification belongs to the rules of its runtime.
    if (id !== undefined && source.state.definitionOf(slot).notification === undefined)
      found.push({ id, slot, source });
  }
  return found;
}
