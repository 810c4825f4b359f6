/** The lines of `kron export`: a head, then each timer, followed by its history. docs/backup.md describes them. */

import { scheduleOptionsOf } from "../../src/core/options/definition-options.ts";
import { Status } from "../../src/core/outcome.ts";
import { givenPayload } from "../../src/core/payload.ts";
import { redactDefinition, redactedPlaces } from "../../src/core/redact.ts";
import type { State } from "../../src/core/state/state.ts";
import type { HistoryEntry } from "../../src/core/views.ts";
import { jsonVersion } from "../context.ts";
import { taggedPayload } from "../payload-json.ts";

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

/** The first line. `states`: those of the directories; the entry is that of the first. */
export function headLine(states: readonly State[], { uuid, nowMs, hasHistory }: ExportSource): object {
  return {
    kind: "export",
    version: jsonVersion,
    format: exportFormat,
    source: uuid === undefined ? null : Buffer.from(uuid).toString("hex"),
    asOfEntry: states[0]?.appliedIndex,
    asOfMs: Math.max(...states.map(({ atMs }) => atMs)),
    exportedAtMs: nowMs,
    timers: states.reduce((sum, { timers }) => sum + timers.size, 0),
    history: hasHistory,
  };
}

/** The line of the timer in `slot`. Without `withSecrets` it says which of its options are `[redacted]`. */
export function timerLine(state: State, slot: number, withSecrets: boolean): TimerLine {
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
export function historyLine(entry: HistoryEntry): object {
  const { result } = entry;
  return { kind: "history", ...entry, ...(result !== undefined && { result: taggedPayload(result) }) };
}
