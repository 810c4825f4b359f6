/** The `kron export` format: a header line, then each timer followed by its history. See docs/operations/backup.md. */

import type { FinishedRun } from "../core/model/history.ts";
import { Status } from "../core/model/outcome.ts";
import { givenPayload } from "../core/model/payload.ts";
import { scheduleOptionsOf } from "../core/options/definition-options.ts";
import type { State } from "../core/state/state.ts";
import { redactDefinition, redactedPlaces } from "../core/views/redact.ts";
import { viewRow } from "../engine/views.ts";
import { hex } from "../journal/format/base.ts";
import { taggedPayload } from "./payload-json.ts";

/** The format version. Bump it whenever older readers could misinterpret an export. */
export const exportFormat = 1;

/** Maps each internal status code to its name in an export. */
export const statusNames: readonly (readonly [number: number, name: string])[] = [
  [Status.ACTIVE, "active"],
  [Status.PAUSED, "paused"],
  [Status.COMPLETED, "completed"],
  [Status.DEAD, "dead"],
  [Status.MISSED, "missed"],
  [Status.CANCELLED, "cancelled"],
  [Status.RUN_CANCELLED, "run-cancelled"],
];

/** Metadata for the header line. */
export interface ExportSource {
  /** The version of the CLI's JSON output. */
  readonly version: number;
  /** The journal's ID. */
  readonly uuid: Uint8Array | undefined;
  readonly nowMs: number;
  readonly hasHistory: boolean;
}

/** A timer's line. Only the fields that the exporter itself reads are typed. */
export interface TimerLine {
  /** The options whose secrets were redacted. */
  readonly redacted?: readonly string[];
  readonly [name: string]: unknown;
}

/** Builds the header line. */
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

/** Builds a timer's line. Unless `withSecrets` is set, secrets are replaced with `[redacted]` and listed in `redacted`. */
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

/** Builds the line for a finished occurrence. */
export function historyLine(row: FinishedRun): object {
  const entry = { ...viewRow(row.timerId, row), timerId: row.timerId };
  const { result } = entry;
  return { kind: "history", ...entry, ...(result !== undefined && { result: taggedPayload(result) }) };
}
