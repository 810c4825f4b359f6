/** The lines of `kron export`: a head, then each timer, followed by its history. docs/operations/backup.md describes them. */

import type { FinishedRun } from "../core/model/history.ts";
import { Status } from "../core/model/outcome.ts";
import { givenPayload } from "../core/model/payload.ts";
import { scheduleOptionsOf } from "../core/options/definition-options.ts";
import type { State } from "../core/state/state.ts";
import { redactDefinition, redactedPlaces } from "../core/views/redact.ts";
import { viewRow } from "../engine/views.ts";
import { hex } from "../journal/format/base.ts";
import { taggedPayload } from "./payload-json.ts";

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
  /** The version of the CLI's JSON output. */
  readonly version: number;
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
export function headLine(state: State, { version, uuid, nowMs, hasHistory }: ExportSource): object {
  return {
    kind: "export",
    version,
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
export function historyLine(row: FinishedRun): object {
  const entry = { ...viewRow(row.timerId, row), timerId: row.timerId };
  const { result } = entry;
  return { kind: "history", ...entry, ...(result !== undefined && { result: taggedPayload(result) }) };
}
