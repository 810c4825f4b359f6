/** `kron export`: prints all timers as lines of JSON, and with `--history` their history. */

import { scheduleOptionsOf } from "../../src/core/options/definition-options.ts";
import { Status } from "../../src/core/outcome.ts";
import { givenPayload } from "../../src/core/payload.ts";
import { redactDefinition, redactedPlaces } from "../../src/core/redact.ts";
import type { State } from "../../src/core/state/state.ts";
import type { HistoryEntry } from "../../src/core/views.ts";
import { viewRow } from "../../src/engine/views.ts";
import { hex } from "../../src/journal/base.ts";
import { type CommandContext, jsonVersion, type Options } from "../context.ts";
import type { ExitCodeValue } from "../exit-codes.ts";
import { taggedPayload } from "../payload-json.ts";
import { counted } from "../text/printable.ts";
import { openOffline, reportReading } from "./offline/offline.ts";
import { notePrunedHistory } from "./times.ts";

/** Prints the lines, the timers sorted by id, then the history, newest first. */
export async function exportLines(
  context: CommandContext,
  { history: hasHistory = false, secrets = false }: Options<never, "history" | "secrets">,
): Promise<ExitCodeValue> {
  const { output, nowMs } = context;
  const source = await openOffline(context);
  const { state, history } = source;
  let unfinished = 0;
  let redacted = 0;
  try {
    output.jsonLine(headLine(state, { uuid: source.reading.uuid, nowMs: nowMs(), hasHistory }));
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
        for (const row of rows) output.jsonLine(historyLine({ ...viewRow(row.timerId, row), timerId: row.timerId }));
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

// The lines of `kron export`: a head, then each timer, followed by its history. docs/backup.md describes them.

/** The version of the format. It changes when older readers could misunderstand it. */
export const exportFormat = 1;

/** The status of a timer in an export, by its number in the state. */
export const statusNames: readonly (readonly [number: number, name: string])[] = [
  [Status.ACTIVE, "active"],
  [Status.PAUSED, "paused"],
  [Status.COMPLETED, "completed"],
  [Status.DEAD, "dead"],
  [Status.MISSED, "missed"],
  [Status.CANCELLED, "cancelled"],
  [Status.RUN_CANCELLED, "run-cancelled"],
];

/** The facts in the first line. */
export interface ExportSource {
  /** The journal's id. */
  readonly uuid: Uint8Array | undefined;
  readonly nowMs: number;
  readonly hasHistory: boolean;
}

/** The parts of a timer's line that the export itself reads. */
export interface TimerLine {
  /** Options with secrets that were left out. */
  readonly redacted?: readonly string[];
  readonly [name: string]: unknown;
}

/** The first line. */
function headLine(state: State, { uuid, nowMs, hasHistory }: ExportSource): object {
  return {
    kind: "export",
    version: jsonVersion,
    format: exportFormat,
    source: uuid === undefined ? null : hex(uuid),
    asOfEntry: state.appliedIndex,
    asOfMs: state.atMs,
    exportedAtMs: nowMs,
    timers: state.timers.size,
    history: hasHistory,
  };
}

/** The line of the timer in `slot`. Without `withSecrets` it says which of its options are `[redacted]`. */
function timerLine(state: State, slot: number, withSecrets: boolean): TimerLine {
  const { timers, definitions } = state;
  const whole = definitions.get(timers.definition.get(slot));
  const definition = withSecrets ? whole : redactDefinition(whole);
  const redacted = withSecrets ? [] : redactedPlaces(definition.target, definition.heartbeat);
  const anchorMs = timers.anchorMs.get(slot);
  const payload = givenPayload(timers.payload(slot));
  const status = timers.status.get(slot);
  return {
    kind: "timer",
    id: timers.idOf(slot),
    status: statusNames.find(([number]) => number === status)?.[1],
    options: {
      ...scheduleOptionsOf(definition, anchorMs),
      ...(timers.tags.has(slot) && { tags: timers.ownTags(slot) }),
      ...(payload !== undefined && { payload: taggedPayload(payload) }),
    },
    anchorMs,
    nextAtMs: timers.nextAtMs.get(slot) || null,
    createdAtMs: timers.createdAtMs.get(slot),
    unfinishedRuns: timers.liveRuns.get(slot),
    ...(redacted.length > 0 && { redacted }),
  };
}

/** The line of one finished occurrence. */
function historyLine(entry: HistoryEntry): object {
  const { result } = entry;
  return { kind: "history", ...entry, ...(result !== undefined && { result: taggedPayload(result) }) };
}
