/**
 * The part of `apply` that imports history. An imported job goes straight to where an evicted one ends up, as rows and a
 * tombstone. It never finishes here, so no tally, alert, or `onDead` job hears of it.
 */

import { taskHashOf } from "../../../primitives/hash.ts";
import { decodeDefinition } from "../../model/items/definition-codec.ts";
import { dependentFields } from "../../model/items/dependent.ts";
import type { ItemDefinition } from "../../model/items/item-definition.ts";
import { fieldsOf, type RecordOf } from "../../model/record.ts";
import { type ImportedRow, wholeImportsSinceFormat } from "../../model/runs/imported-row.ts";
import { outcomeCode, Status, statusAfter } from "../../model/runs/outcome.ts";
import { withRows } from "../../model/runs/row-references.ts";
import { keyRunOf } from "../../model/runs/run.ts";
import { timerJobIdOf } from "../../model/runs/timer-job-id.ts";
import { isOneShot } from "../../plan/recurrence.ts";
import { reservationsSinceFormat } from "../../state/items/reservations.ts";
import type { NamedTombstone } from "../../state/items/tombstones.ts";
import type { State } from "../../state/state.ts";
import { type Accepted, type Rejection, rejected } from "../applied.ts";
import { isMadeByKron } from "./apply-eviction.ts";

/** Applies `HISTORY_IMPORTED`. */
export function importHistory(state: State, record: RecordOf<"HISTORY_IMPORTED">): Accepted | Rejection {
  const { after, rows } = fieldsOf(record);
  const shift = state.historyCount - after;
  if (shift < 0 || (shift > 0 && state.format < wholeImportsSinceFormat))
    return rejected("KRON_CONFLICT", "the history has other rows");

  for (const proposed of rows) {
    // Other runs may have finished since the record was proposed, which moves the rows that these refer to among themselves.
    const row = { ...proposed, detail: withRows(proposed.detail, (seq) => (seq > after ? seq + shift : seq)) };
    const definition = decodeDefinition(row.definition);
    state.historyCount += 1;
    state.historySink?.addImported(row, definition);
    // Run IDs are record numbers, and a new run mustn't get an imported one's.
    state.recordCount = Math.max(state.recordCount, row.run);

    const tombstone = tombstoneOf(row, definition, state.historyCount);
    const { parentId, dependencies } = row.detail;
    const isUnowned = parentId !== undefined || (dependencies && dependentFields(dependencies).phase) === "rejected";
    const isIdDisposable = state.format >= reservationsSinceFormat && (isUnowned || isMadeByKron(row.timerId));
    if (tombstone !== undefined) state.tombstones.add([{ ...tombstone, isIdDisposable }], state.runtimeId);
    if (state.items.indexOf(row.timerId) !== undefined) state.uncountHiddenJob(row.timerId);
  }
  return { kind: "accepted", afterRow: after + shift };
}

function tombstoneOf(row: ImportedRow, definition: ItemDefinition, lastRow: number): NamedTombstone | undefined {
  const { timerId, outcome, jobRowCount, scheduledAtMs } = row;
  if (jobRowCount === 0) return undefined;

  const isDismissed = row.isDismissed && (outcome === "DEAD" || outcome === "MISSED");
  const status = isDismissed ? Status.DISMISSED : statusAfter(outcome);
  const finished = { lastRow, status, lastOutcome: outcomeCode(outcome) };
  if (isOneShot(definition)) {
    const { target } = definition;
    const taskHash = taskHashOf(target.kind === "task" ? target.task : undefined);
    return { id: timerId, ...finished, rowCount: jobRowCount, taskHash };
  }

  // See `addDeadTimerJob`.
  if (outcome !== "DEAD") return undefined;
  const keyRun = keyRunOf({ id: row.run, isManual: row.isManual, metadata: row.detail });
  return { id: timerJobIdOf({ timerId, keyRun, scheduledAtMs }), ...finished, rowCount: 0, taskHash: 0 };
}
