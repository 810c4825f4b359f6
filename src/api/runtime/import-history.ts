/**
 * Implements `history.import`, `ids.import`, and `state.import`. Each can be repeated, so an interrupted import just starts over: the
 * history itself says which rows are already there.
 */

import type { InputOf, OutputOf } from "../../contract/operations.ts";
import { roughBytes } from "../../contract/rough-bytes.ts";
import { Kind } from "../../core/model/record.ts";
import { isImportedRow } from "../../core/model/record-shape.ts";
import type { HistoryRow, HistorySource } from "../../core/model/runs/history.ts";
import type { ImportedRow } from "../../core/model/runs/imported-row.ts";
import { withRows } from "../../core/model/runs/row-references.ts";
import { optionError } from "../../core/options/option-parser.ts";
import type { Engine } from "../../engine/engine.ts";
import { assert } from "../../primitives/assert.ts";
import { KronError } from "../../primitives/errors.ts";
import type { QueryContext } from "../shared/query-context.ts";

/** Room for the largest row. An entry can't be split, so this is also how large it gets. */
const maxBytesPerCall = 16 << 20;

/** Two imports of one file take turns, or both would find a row missing. */
const latestCalls = new WeakMap<Engine, Promise<unknown>>();

/** Prepares the state for another log's jobs. */
export async function importState(
  { engine, call }: QueryContext,
  { recordCount, usedThroughMs, retention }: InputOf<"state.import">,
): Promise<null> {
  engine.requireWritable();
  await engine.logWriter.submit(
    [Kind.STATE_IMPORTED, recordCount, usedThroughMs, retention],
    undefined,
    call?.receipt(null),
  );
  return null;
}

/** Rejects with `KRON_CONFLICT` if this state already hashes IDs another way. */
export async function importIds(
  { engine, call }: QueryContext,
  { key, entries }: InputOf<"ids.import">,
): Promise<null> {
  engine.requireWritable();

  const [key0 = 0, key1 = 0] = key;
  const bytes = new Uint8Array(Buffer.from(entries, "base64"));
  const outcome = await engine.logWriter.submit(
    [Kind.IDS_IMPORTED, key0, key1, bytes],
    32 + bytes.length,
    call?.receipt(null),
  );
  if (outcome.kind !== "rejected") return null;

  throw new KronError(outcome.code, `Cannot reserve the IDs of the export's pruned jobs: ${outcome.reason}`, {
    hint: "Import into an empty directory or schema. To go on without them, so that those jobs could run again, pass --on-conflict skip",
  });
}

/** Adds the rows that the history doesn't have yet, atomically, and says where each row is. */
export function importHistory(
  context: QueryContext,
  input: InputOf<"history.import">,
): Promise<OutputOf<"history.import">> {
  const add = (): Promise<OutputOf<"history.import">> => addMissingRows(context, input);
  const result = (latestCalls.get(context.engine) ?? Promise.resolve()).then(add, add);
  latestCalls.set(context.engine, result);
  return result;
}

async function addMissingRows(
  { engine, history }: QueryContext,
  { rows, sourceRows, knownRows = [], findOnly = [], claimedRows = [] }: InputOf<"history.import">,
): Promise<OutputOf<"history.import">> {
  if (!rows.every((row) => isImportedRow(row))) throw optionError("rows", "Expected each row to be a history row");
  if (roughBytes(rows) > maxBytesPerCall) throw optionError("rows", "The rows are too large for one call");
  if (sourceRows.length !== rows.length) throw optionError("sourceRows", "Expected a number for each row");

  engine.requireWritable();
  await history.catchingUp;

  const found = await findRows(history, rows, new Set(claimedRows));
  const after = engine.state.historyCount;
  const excluded = new Set(findOnly);
  let count = after;
  const planned = found.map((seq, at) => seq || (excluded.has(at) ? 0 : ++count));
  if (count === after) return { rows: planned };

  const numbers = new Map([...knownRows, ...sourceRows.map((source, at) => [source, planned[at]] as const)]);
  const missing = rows
    .filter((_, at) => (planned[at] as number) > after)
    .map((row) => ({ ...row, detail: withRows(row.detail, (source) => numbers.get(source) ?? 0) }));

  const outcome = await engine.logWriter.submit([Kind.HISTORY_IMPORTED, after, missing], roughBytes(missing));
  assert(outcome.kind === "accepted" && outcome.afterRow !== undefined, "the history never shrinks");

  const shift = outcome.afterRow - after;
  return { rows: planned.map((seq) => (seq > after ? seq + shift : seq)) };
}

/** Resolves to each row's sequence number, or 0 if it isn't in the history. */
async function findRows(
  history: HistorySource,
  rows: readonly ImportedRow[],
  claimed: ReadonlySet<number>,
): Promise<number[]> {
  const times = rows.map(({ finishedAtMs }) => finishedAtMs);
  const filter = { sinceMs: Math.min(...times), beforeMs: Math.max(...times) + 1, includesExpired: true };

  const stored = new Map(rows.map((row): [string, number[]] => [identityOf(row), []]));
  for await (const batch of history.read(filter))
    for (const row of batch.rows) if (!claimed.has(row.seq)) stored.get(identityOf(row))?.push(row.seq);

  return rows.map((row) => stored.get(identityOf(row))?.pop() ?? 0);
}

function identityOf(row: HistoryRow & { readonly timerId: string }): string {
  return [row.timerId, row.run, row.outcome, row.scheduledAtMs, row.finishedAtMs].join("\0");
}
