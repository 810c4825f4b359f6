/**
 * Implements `history.import`. An export's rows have to be the first in the history, so their numbers are the same on
 * every try, and the history itself says how far an earlier one got.
 */

import type { InputOf } from "../../contract/operations.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { Kind } from "../../core/model/record.ts";
import { isImportedRow } from "../../core/model/record-shape.ts";
import { type HistorySource, newestRun } from "../../core/model/runs/history.ts";
import type { ImportedRow } from "../../core/model/runs/imported-row.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { KronError } from "../../primitives/errors.ts";
import type { QueryContext } from "../shared/query-context.ts";

/** Room for the largest row. An entry can't be split, so this is also how large it gets. */
const maxBytesPerCall = 16 << 20;

/** Adds the rows that the history doesn't have yet, atomically. Rejects with `KRON_CONFLICT` if it has others instead. */
export async function importHistory(
  { engine, history, call }: QueryContext,
  { after, rows }: InputOf<"history.import">,
): Promise<{ readonly added: number }> {
  if (!rows.every((row) => isImportedRow(row))) throw optionError("rows", "Expected each row to be a history row");
  if (roughBytes(rows) > maxBytesPerCall) throw optionError("rows", "The rows are too large for one call");
  await history.catchingUp;

  const present = rows.slice(0, Math.max(0, engine.state.historyCount - after));
  const count = after + present.length;
  const last = present.at(-1);
  if (last !== undefined && !(await isStoredAt(history, count, last))) throw otherHistoryError();

  const missing = rows.slice(present.length);
  const result = { added: missing.length };
  if (missing.length === 0) return result;

  engine.requireWritable();
  const record = [Kind.HISTORY_IMPORTED, count, missing] as const;
  const outcome = await engine.logWriter.submit(record, roughBytes(missing), call?.receipt(result));
  if (outcome.kind === "rejected") throw otherHistoryError();
  return result;
}

async function isStoredAt(history: HistorySource, seq: number, row: ImportedRow): Promise<boolean> {
  const stored = await newestRun(history, { above: seq - 1, below: seq + 1, includesExpired: true });
  return (["timerId", "run", "scheduledAtMs", "finishedAtMs"] as const).every((name) => stored?.[name] === row[name]);
}

function otherHistoryError(): KronError {
  return new KronError("KRON_CONFLICT", "The destination already has other history", {
    hint: "Import into an empty directory or schema, before any job runs there",
  });
}
