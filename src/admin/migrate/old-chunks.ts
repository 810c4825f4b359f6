/** Reads an unnumbered snapshot's history, where each timer has its own chunks, and numbers its own rows. */

import { outcomeOf, type RunOutcome } from "../../core/model/runs/outcome.ts";
import type { TimerDefinition } from "../../core/model/timers/timer-definition.ts";
import { ByteReader } from "../../snapshot/codec/byte-codec.ts";
import { keyRangeOf, numberOfKey } from "../../snapshot/codec/keys.ts";
import { type ConvertedRow, convertDetail } from "./old-blocks.ts";
import { extraField, type TimerRow } from "./old-pages.ts";
import type { OldSnapshot } from "./old-snapshot.ts";
import { convertFailures, convertValue } from "./old-values.ts";

const flag = { isManual: 8, hasCounts: 16, hasDetail: 32 } as const;
const maxIndexes = 2 ** 24;

export interface DefinedTimer {
  readonly timer: TimerRow;
  readonly definition: TimerDefinition;
}

/**
 * Returns the rows of `timers`, numbered in the order that they finished, and updates each timer to refer to them. Until
 * then, its `lastRow` is the row that has its last error. Chunks of any other timer were only waiting to be deleted.
 */
export function readOldChunks({ backend }: OldSnapshot, timers: ReadonlyMap<number, DefinedTimer>): ConvertedRow[] {
  const found: { readonly row: ConvertedRow; readonly timer: TimerRow; readonly orderMs: number }[] = [];

  backend.visit(keyRangeOf("history"), (key, value) => {
    const reference = numberOfKey(key.subarray(0, 8));
    const owner = timers.get(reference % maxIndexes);
    if (owner?.timer.numbers.generation !== Math.floor(reference / maxIndexes)) return true;

    const { timer } = owner;
    const reader = new ByteReader(Uint8Array.from(value), `the history of "${timer.id}"`);
    reader.byte();
    reader.number();

    const lastNumber = numberOfKey(key.subarray(7));
    for (let number = lastNumber - reader.number() + 1; number <= lastNumber; number++) {
      const row = readRow(reader, owner);
      if (number === timer.numbers.lastRow) timer.extras[extraField.lastError] = row.detail?.failures?.at(-1)?.error;

      // A timer's rows keep their order, even if the clock was set back.
      const previous = found.at(-1);
      found.push({ row, timer, orderMs: Math.max(row.finishedAtMs, previous?.timer === timer ? previous.orderMs : 0) });
    }
    return true;
  });

  for (const { timer } of timers.values()) timer.numbers.lastRow = 0;
  return found
    .sort((a, b) => a.orderMs - b.orderMs)
    .map(({ row, timer }, at) => {
      timer.numbers.lastRow = at + 1;
      return { ...row, seq: at + 1 };
    });
}

function readRow(reader: ByteReader, { timer, definition }: DefinedTimer): ConvertedRow {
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
    timerId: timer.id,
    definition,
    tags: [],
    group: undefined,
    createdAtMs: timer.numbers.createdAtMs,
    anchorMs: timer.numbers.anchorMs,
    payload: convertValue(payload) ?? timer.payload,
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
