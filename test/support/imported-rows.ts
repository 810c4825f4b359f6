import { encodeDefinition } from "../../src/core/model/items/definition-codec.ts";
import type { ImportedRow } from "../../src/core/model/runs/imported-row.ts";
import { onceOf } from "./state-lab.ts";

/** The only row of a job that succeeded. */
export function importedRowOf(overrides: Partial<ImportedRow> = {}): ImportedRow {
  return {
    timerId: "receipt",
    definition: encodeDefinition(onceOf({ target: { kind: "task", task: "mail" } })),
    payload: null,
    tags: [],
    group: "",
    createdAtMs: 1_000,
    anchorMs: 1_000,
    jobRowCount: 1,
    isDismissed: false,
    outcome: "SUCCEEDED",
    run: 1,
    isManual: false,
    attempts: 1,
    scheduledAtMs: 2_000,
    lastScheduledAtMs: 2_000,
    dueAtMs: 2_001,
    startedAtMs: 2_002,
    finishedAtMs: 2_050,
    durationUs: 48_000,
    count: 1,
    missedCount: 0,
    process: "",
    waitedFor: 0,
    detail: {},
    ...overrides,
  };
}
