/** Reads the items in an old snapshot's pages, and writes them as format 3 does. */

import { Failures } from "../../core/model/runs/failures.ts";
import { keyRunOf } from "../../core/model/runs/run.ts";
import type { RunMetadata } from "../../core/model/runs/run-details.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import { maxSmallBytes } from "../../core/state/items/payload-table.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { packCopy } from "../../journal/format/codec.ts";
import { ByteReader, ByteWriter } from "../../snapshot/codec/byte-codec.ts";
import { pageKeyOf, payloadKeyOf } from "../../snapshot/codec/keys.ts";
import { incompleteSnapshotError } from "../../snapshot/errors.ts";
import { isEarly, type OldSnapshot } from "./old-snapshot.ts";
import { convertFailures, convertPackedValue, convertValue } from "./old-values.ts";

/** A row's numbers, in the order of their bits. Each layout only added to the end. */
const columns = [
  "generation",
  "definition",
  "revision",
  "status",
  "anchorMs",
  "nextAtMs",
  "createdAtMs",
  "lastScheduledAtMs",
  "lastDueAtMs",
  "lastFinishedAtMs",
  "busyUntilMs",
  "lastTookUs",
  "lastOutcome",
  "liveRuns",
  "runningRuns",
  "waitingRuns",
  "succeededCount",
  "deadCount",
  "missedCount",
  "skippedCount",
  "historyCount",
  "lastRow",
  "lastToken",
  "aheadFromMs",
  "aheadToMs",
  "expectedMs",
  "longestMs",
  "rank",
  "declaredTime",
  "reopenScheduledAtMs",
  "reopenKeyRun",
  "dismissedAtMs",
] as const;

/** The positions of the fields in an item's extras, and in a run, that a conversion changes. */
export const extraField = { failingSinceMs: 0, lastError: 2 } as const;
export const runField = { payload: 5, state: 6, failures: 11, metadata: 16, cancellation: 18 } as const;

const flag = { timer: 1, evictable: 2, extras: 4, largePayload: 8, labels: 16, smallPayload: 32, keyedByRank: 64 };
/** The early layouts kept the flags from `evictable` to `labels` in a row's last four bits. */
const earlyColumnCount = 28;
const itemsPerPage = 32;
const pageVersion = 2;
const noBytes = new Uint8Array(0);

/** An item in the shape of format 3. Its numbers still mean what they did in its own layout. */
export interface ItemRow {
  readonly kind: "timer";
  readonly index: number;
  readonly id: string;
  readonly numbers: Record<(typeof columns)[number], number>;
  readonly isKeyedByRank: boolean;
  evictableSince: number | undefined;
  readonly tags: Uint8Array;
  readonly group: Uint8Array;
  readonly payload: EncodedValue | null;
  readonly extras: unknown[];
  readonly runs: unknown[][];
}

export type Row = ItemRow | { readonly kind: "free"; readonly generation: number; readonly position: number };

/** Yields each page's rows. Throws `KRON_SNAPSHOT_CORRUPT`. */
export function* readPages(snapshot: OldSnapshot): Generator<Row[], void> {
  for (let page = 0; page * itemsPerPage < snapshot.meta.timerIndexCount; page++) {
    const bytes = snapshot.backend.get(pageKeyOf(page));
    if (bytes === undefined) throw incompleteSnapshotError(`page ${page}`);

    const reader = new ByteReader(Uint8Array.from(bytes), `page ${page}`);
    const isInline = reader.byte() < pageVersion;
    const rows: Row[] = [];
    while (!reader.isAtEnd) rows.push(readRow(snapshot, reader, page * itemsPerPage + rows.length, isInline));
    yield rows;
  }
}

function readRow(snapshot: OldSnapshot, reader: ByteReader, index: number, isInline: boolean): Row {
  const firstByte = reader.byte();
  if (firstByte === 0) return { kind: "free", generation: reader.number(), position: reader.number() };

  const hasEarlyFlags = isEarly(snapshot.layout);
  const bits = reader.bits();
  const flags = hasEarlyFlags ? (bits >>> earlyColumnCount) << 1 : firstByte;
  const has = (mask: number): boolean => (flags & mask) !== 0;
  const isStored = (bit: number): boolean => ((bits >>> bit) & 1) === 1 && !(hasEarlyFlags && bit >= earlyColumnCount);

  const id = Buffer.from(reader.block()).toString();
  const numbers = {} as ItemRow["numbers"];
  for (const [bit, name] of columns.entries()) numbers[name] = isStored(bit) ? reader.number() : 0;

  const evictableSince = has(flag.evictable) ? reader.number() : undefined;
  const tags = has(flag.labels) ? reader.block() : noBytes;
  const group = has(flag.labels) && !hasEarlyFlags ? reader.block() : noBytes;
  const small = has(flag.smallPayload) ? (reader.block() as EncodedValue) : undefined;
  const [inline, ...extras] = has(flag.extras) ? (reader.packed() as unknown[]) : [];
  const runs = Array.from({ length: has(flag.extras) ? reader.number() : 0 }, () => reader.packed() as unknown[]);

  return {
    kind: "timer",
    index,
    id,
    numbers,
    isKeyedByRank: has(flag.keyedByRank),
    evictableSince,
    tags,
    group,
    payload: has(flag.largePayload) ? readLargePayload(snapshot, index, id) : (small ?? convertValue(inline)),
    extras: [null, ...extras],
    runs: isInline ? runs.map(convertRun) : runs,
  };
}

function readLargePayload({ backend }: OldSnapshot, index: number, id: string): EncodedValue | null {
  const bytes = backend.get(payloadKeyOf(index));
  if (bytes === undefined) throw incompleteSnapshotError(`the payload of "${id}"`);
  return convertPackedValue(new Uint8Array(bytes));
}

function convertRun(run: readonly unknown[]): unknown[] {
  const failures = Failures.of(convertFailures(run[runField.failures] ?? []));

  return run
    .with(runField.payload, convertValue(run[runField.payload]))
    .with(runField.failures, failures && [failures.text, ...failures.attachments]);
}

/** Returns the ID of the job that a recurring timer's run belongs to. */
export function jobIdOfRun(timerId: string, run: readonly unknown[]): string {
  const [id, isManual, scheduledAtMs] = run as readonly [number, boolean, number];
  const metadata = (run[runField.metadata] ?? undefined) as RunMetadata | undefined;
  return timerJobIdOf({ timerId, keyRun: keyRunOf({ id, isManual, metadata }), scheduledAtMs });
}

/** Writes a page, and the payloads that need their own keys. Older layouts drew that line elsewhere. */
export function writePage(put: (key: Uint8Array, value: Uint8Array) => void, page: number, rows: readonly Row[]): void {
  const writer = new ByteWriter();
  writer.byte(pageVersion);

  for (const row of rows) {
    if (row.kind === "free") {
      writer.byte(0);
      writer.number(row.generation);
      writer.number(row.position);
      continue;
    }

    const payload = row.payload ?? noBytes;
    if (payload.length > maxSmallBytes) put(payloadKeyOf(row.index), payload);
    writeItem(writer, row, payload);
  }
  put(pageKeyOf(page), writer.bytes());
}

function writeItem(writer: ByteWriter, item: ItemRow, payload: Uint8Array): void {
  const { id, numbers, isKeyedByRank, evictableSince, tags, group, extras, runs } = item;
  const isLarge = payload.length > maxSmallBytes;
  const isSmall = payload.length > 0 && !isLarge;
  const hasLabels = tags.length + group.length > 0;
  const hasExtras = runs.length > 0 || extras.some((extra) => extra !== null);

  const flags = [true, evictableSince !== undefined, hasExtras, isLarge, hasLabels, isSmall, isKeyedByRank];
  writer.byte(toBits(flags));
  const bits = toBits(columns.map((name) => numbers[name] !== 0));
  for (let shift = 0; shift < 32; shift += 8) writer.byte((bits >>> shift) & 0xff);

  writer.block(Buffer.from(id));
  for (const name of columns) if (numbers[name] !== 0) writer.number(numbers[name]);
  if (evictableSince !== undefined) writer.number(evictableSince);
  if (hasLabels) for (const label of [tags, group]) writer.block(label);
  if (isSmall) writer.block(payload);
  if (!hasExtras) return;

  writer.block(packCopy(Array.from({ length: Math.max(2, extras.length) }, (_, at) => extras[at] ?? null)));
  writer.number(runs.length);
  for (const run of runs) writer.block(packCopy(run));
}

function toBits(flags: readonly boolean[]): number {
  return flags.reduce((bits, isSet, bit) => (isSet ? bits | (1 << bit) : bits), 0);
}
