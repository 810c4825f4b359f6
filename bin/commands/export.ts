/** `kron export`: prints all timers as lines of JSON, and with `--history` their history. */

import { isKronError } from "../../src/core/errors.ts";
import type { HistoryEntry } from "../../src/core/views.ts";
import { historyOf } from "../../src/engine/views.ts";
import type { CommandContext, Options } from "../context.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { counted } from "../text/printable.ts";
import { headLine, historyLine, timerLine } from "./export-format.ts";
import { openOffline, reportReading } from "./offline/offline.ts";

const historyRowsMax = 100_000;
/** How often the directory is read again if a writer changes it meanwhile. */
const triesMax = 8;

/** Prints the lines, the timers sorted by id. */
export async function exportLines(
  context: CommandContext,
  { history: hasHistory = false, secrets = false }: Options<never, "history" | "secrets">,
): Promise<ExitCodeValue> {
  const { output, nowMs, tenantDirs = [] } = context;
  const sources: ExportSource[] = [];
  let unfinished = 0;
  let redacted = 0;
  try {
    for (const dataDir of [context.dataDir, ...tenantDirs]) sources.push(await openSource({ ...context, dataDir }));
    const states = sources.map(({ state }) => state);
    output.jsonLine(headLine(states, { uuid: sources[0]?.offline.reading.uuid, nowMs: nowMs(), hasHistory }));
    const timers = sources.flatMap((source) => timersOf(source)).sort((one, other) => (one.id < other.id ? -1 : 1));
    context.progress.begin("writing timers", "timers", timers.length);
    for (const { id, slot, source } of timers) {
      const line = timerLine(source.state, slot, secrets);
      output.jsonLine(line);
      context.progress.add(1, "timers");
      if (line.redacted !== undefined) redacted += 1;
      unfinished += source.state.timers.liveRuns.get(slot);
      if (!hasHistory) continue;
      for (const entry of await source.entriesOf(id)) output.jsonLine(historyLine(entry));
    }
  } finally {
    for (const source of sources) await source.close();
  }
  if (unfinished > 0) {
    const what = unfinished === 1 ? "one run has not ended: it is" : `${unfinished} runs have not ended: they are`;
    output.message(`note: ${what} not in the export; \`kron backup\` keeps them`);
  }
  if (redacted > 0) {
    output.message(
      `note: ${counted(redacted, "timer")} had secrets, which are not in the export; fill them in before you import it, or export with --secrets`,
    );
  }
  const codes = sources.map(({ offline }) => reportReading(context, offline));
  return codes.find((code) => code !== ExitCode.OK) ?? ExitCode.OK;
}

type ExportSource = Awaited<ReturnType<typeof openSource>>;

/** A directory as of when the export began. Its history is that, too, also when a writer changes the snapshot meanwhile. */
async function openSource(context: CommandContext) {
  const first = await openOffline(context);
  const before = first.state.atMs + 1;
  let offline = first;
  const entriesOf = async (id: string): Promise<HistoryEntry[]> => {
    for (let tries = triesMax; ; tries -= 1) {
      const { state, history } = offline;
      const slot = state.timers.slotOf(id);
      // A timer that was forgotten since has no history any more.
      if (slot === undefined) return [];
      try {
        const parts = [...historyOf(state, history, slot, { limit: historyRowsMax, before })];
        return parts.flat().map(([entry]) => ({ ...entry, timerId: id }));
      } catch (error) {
        if (tries === 1 || !isKronError(error, "KRON_SNAPSHOT_FAILED")) throw error;
      }
      await offline.close();
      offline = await openOffline(context);
    }
  };
  return { offline: first, state: first.state, entriesOf, close: () => offline.close() };
}

function timersOf(
  source: ExportSource,
): { readonly id: string; readonly slot: number; readonly source: ExportSource }[] {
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
