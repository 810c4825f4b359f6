/** Reads an unnumbered snapshot's history, where each item has its own chunks, and numbers its own rows. */

import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { outcomeOf, type RunOutcome } from "../../core/model/runs/outcome.ts";
import { ByteReader } from "../../snapshot/codec/byte-codec.ts";
import { keyRangeOf, numberOfKey } from "../../snapshot/codec/keys.ts";
import { type ConvertedRow, convertDetail } from "./old-blocks.ts";
import { extraField, type ItemRow } from "./old-pages.ts";
import type { OldSnapshot } from "./old-snapshot.ts";
import { convertFailures, convertValue } from "./old-values.ts";

const flag = { isManual: 8, hasCounts: 16, hasDetail: 32 } as const;
const maxIndexes = 2 ** 24;

export interface DefinedItem {
  readonly item: ItemRow;
  readonly definition: ItemDefinition;
}

/**
 * Returns the rows of `timers`, numbered in the order that they finished, and updates each item to refer to them. Until
 * then, its `lastRow` is the row that has its last error. Chunks of any other item were only waiting to be deleted.
 */
export function readOldChunks({ backend }: OldSnapshot, items: ReadonlyMap<number, DefinedItem>): ConvertedRow[] {
  const found: { readonly row: ConvertedRow; readonly item: ItemRow; readonly orderMs: number }[] = [];

  backend.visit(keyRangeOf("history"), (key, value) => {
    const reference = numberOfKey(key.subarray(0, 8));
    const owner = items.get(reference % maxIndexes);
    if (owner?.item.numbers.generation !== Math.floor(reference / maxIndexes)) return true;

    const { item } = owner;
    const reader = new ByteReader(Uint8Array.from(value), `the history of "${item.id}"`);
    reader.byte();
    reader.number();

    const lastNumber = numberOfKey(key.subarray(7));
    for (let number = lastNumber - reader.number() + 1; number <= lastNumber; number++) {
      const row = readRow(reader, owner);
      if (number === item.numbers.lastRow) item.extras[extraField.lastError] = row.detail?.failures?.at(-1)?.error;

      // An item's rows keep their order, even if the clock was set back.
      const previous = found.at(-1);
      found.push({ row, item, orderMs: Math.max(row.finishedAtMs, previous?.item === item ? previous.orderMs : 0) });
    }
    return true;
  });

  for (const { item } of items.values()) item.numbers.lastRow = 0;
  return found
    .sort((a, b) => a.orderMs - b.orderMs)
    .map(({ row, item }, at) => {
      item.numbers.lastRow = at + 1;
      return { ...row, seq: at + 1 };
    });
}

function readRow(reader: ByteReader, { item, definition }: DefinedItem): ConvertedRow {
  const flags = reader.byte();
  const run = reader.number();
  const attempts = reader.number();

  const scheduledAtMs = reader.number();
  const lastScheduledAtMs = scheduledAtMs + reader.signed();
  const dueAtMs = scheduledAtMs + reader.signed();
  const startedAtMs = reader.number() === 0 ? 0 : dueAtMs + reader.signed();
  const finishedAtMs = dueAtMs + reader.signed();
  const durationUs = reader.number();
  const [count, missedCount] = (flags & flag.hasCounts) === 0 ? [1, 0] : [reader.number(), reader.number()];

  const fields = (flags & flag.hasDetail) === 0 ? [] : (reader.packed() as unknown[]);
  const [failures, result, resultNote, reason, ending, worker, token, payload] = fields.map((at) => at ?? undefined);
  const detail = { failures: failures ? convertFailures(failures) : undefined, result, resultNote, reason, ending };

  return {
    seq: 0,
    timerId: item.id,
    definition,
    tags: [],
    group: undefined,
    createdAtMs: item.numbers.createdAtMs,
    anchorMs: item.numbers.anchorMs,
    payload: convertValue(payload) ?? item.payload,
    hasOwnPayload: payload !== undefined,
    outcome: outcomeOf(flags & 7) as RunOutcome,
    run,
    isManual: (flags & flag.isManual) !== 0,
    attempts,
    scheduledAtMs,
    lastScheduledAtMs,
    dueAtMs,
    startedAtMs,
    finishedAtMs,
    durationUs,
    count,
    missedCount,
    process: "",
    waitedFor: 0,
    detail:
      fields.length === 0 ? undefined : convertDetail({ ...detail, ...(worker !== undefined && { worker, token }) }),
  };
}
