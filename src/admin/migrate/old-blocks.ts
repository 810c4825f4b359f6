/** Rewrites the history blocks of formats 1 and 2. One block can have rows from both, so each row speaks for itself. */

import { inflateRawSync } from "node:zlib";
import { defaultMisfire } from "../../core/model/items/definition.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { defaultRetry } from "../../core/model/items/retry.ts";
import { noPayload } from "../../core/model/payload.ts";
import type { HistoryDetail, HistoryRow } from "../../core/model/runs/history.ts";
import { outcomeOf, type RunOutcome } from "../../core/model/runs/outcome.ts";
import { State } from "../../core/state/state.ts";
import type { EncodedValue } from "../../core/values/encoded-value.ts";
import { type Block, deflateBlockSync, OpenBlock, trustedBlock } from "../../history/block.ts";
import { headerBytes, type Series } from "../../history/summary.ts";
import { unpackValue } from "../../journal/format/codec.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { omitUndefined } from "../../primitives/omit-undefined.ts";
import { ByteReader } from "../../snapshot/codec/byte-codec.ts";
import { unconvertibleError } from "./old-snapshot.ts";
import { convertDefinition, convertPackedValue, convertTermination, convertValue } from "./old-values.ts";

/** A history row, with everything that a block stores about its item. */
export interface ConvertedRow extends HistoryRow {
  readonly seq: number;
  readonly timerId: string;
  readonly definition: ItemDefinition;
  readonly tags: readonly string[];
  readonly group: string | undefined;
  readonly createdAtMs: number;
  readonly anchorMs: number;
  readonly payload: EncodedValue | null;
  readonly hasOwnPayload: boolean;
}

const columns = [
  "seq",
  "run",
  "flags",
  "attempts",
  "finishedAtMs",
  "dueAgo",
  "startedAgo",
  "scheduledAgo",
  "span",
  "createdAgo",
  "anchorAgo",
  "durationUs",
  "count",
  "missedCount",
  "ageMs",
  "id",
  "task",
  "tags",
  "process",
  "group",
  "payload",
  "detail",
  "definition",
] as const;

type Column = (typeof columns)[number];

const earlyColumns = columns.filter((name) => name !== "group");
const flag = { isManual: 8, hasStarted: 16, hasOwnPayload: 64 } as const;

interface Head {
  readonly rows: readonly Readonly<Record<Column, number>>[];
  readonly valueSizes: readonly number[];
  readonly texts: readonly string[];
}

/** Returns a block's rows, oldest first. */
export function readOldBlock({ header, bytes }: Block): ConvertedRow[] {
  const inflate = (stored: Buffer) =>
    header.kind === "plain" || stored.length === 0 ? stored : inflateRawSync(stored);
  const headBytes = inflate(bytes.subarray(headerBytes + 4 * header.count, header.offset));
  const body = inflate(bytes.subarray(header.offset));

  // Nothing says whether a block has the column for groups, but only one reading accounts for every byte.
  const laterHead = ignoreErrors(() => readHead(headBytes, header.rows, columns, body.length));
  const head = laterHead ?? readHead(headBytes, header.rows, earlyColumns, body.length);
  if (head === undefined) throw unconvertibleError([`history row ${header.firstSeq} is in an unknown layout`]);

  const bodyReader = new ByteReader(body, "a history block");
  const values = head.valueSizes.map((size) => body.subarray(bodyReader.skip(size), bodyReader.skip(0)));
  return head.rows.map((numbers) => toRow(numbers, head.texts, values, laterHead === undefined));
}

function readHead(bytes: Buffer, rowCount: number, names: readonly Column[], bodyBytes: number): Head | undefined {
  const reader = new ByteReader(bytes, "a history block");
  const rows = Array.from({ length: rowCount }, () => ({ group: 0 }) as Record<Column, number>);
  for (const name of names) {
    const isConstant = reader.byte() === 0;
    let value = 0;
    for (const [at, row] of rows.entries()) {
      if (at === 0 || !isConstant) value += reader.signed();
      row[name] = value;
    }
  }

  const readSizes = (): number[] => {
    const sizes: number[] = [];
    for (let remaining = reader.number(); remaining > 0; remaining--) sizes.push(reader.number());
    return sizes;
  };
  const valueSizes = readSizes();
  const texts = readSizes().map((size) => bytes.toString("utf8", reader.skip(size), reader.skip(0)));

  const isExact = reader.isAtEnd && valueSizes.reduce((sum, size) => sum + size, 0) === bodyBytes;
  return isExact ? { rows, valueSizes, texts } : undefined;
}

function toRow(
  numbers: Head["rows"][number],
  texts: readonly string[],
  values: readonly Buffer[],
  isEarly: boolean,
): ConvertedRow {
  const { seq, run, flags, attempts, finishedAtMs, durationUs, count, missedCount, ageMs } = numbers;
  const text = (name: Column): string | undefined => texts[numbers[name] - 1];
  const [payload, detail, definition] = [numbers.payload, numbers.detail, numbers.definition].map(
    (at) => values[at - 1],
  );
  const unpack = (bytes: Buffer): unknown => unpackValue(bytes, 0, bytes.length);

  const startedAtMs = (flags & flag.hasStarted) === 0 ? 0 : finishedAtMs - numbers.startedAgo;
  const dueAtMs = (startedAtMs || finishedAtMs) - numbers.dueAgo;
  const scheduledAtMs = dueAtMs - numbers.scheduledAgo;

  return {
    seq,
    timerId: text("id") as string,
    definition: definition ? convertDefinition(unpack(definition), isEarly) : recurringDefinition(text("task"), ageMs),
    tags: text("tags")?.split("\n") ?? [],
    group: text("group"),
    createdAtMs: scheduledAtMs - numbers.createdAgo,
    anchorMs: scheduledAtMs - numbers.anchorAgo,
    payload: payload ? convertPackedValue(payload) : null,
    hasOwnPayload: (flags & flag.hasOwnPayload) !== 0,
    outcome: outcomeOf(flags & 7) as RunOutcome,
    run,
    isManual: (flags & flag.isManual) !== 0,
    attempts,
    scheduledAtMs,
    lastScheduledAtMs: scheduledAtMs + numbers.span,
    dueAtMs,
    startedAtMs,
    finishedAtMs,
    durationUs,
    count,
    missedCount,
    process: text("process") ?? "",
    waitedFor: flags >>> 7,
    detail: detail && convertDetail(unpack(detail) as OldDetail),
  };
}

/** A block keeps nothing else of a recurring timer's definition. */
function recurringDefinition(task: string | undefined, ageMs: number): ItemDefinition {
  return {
    schedule: { kind: "every", everyMs: 1 },
    target: task === undefined ? { kind: "callback" } : { kind: "task", task },
    overlap: "skip",
    retry: defaultRetry,
    misfire: defaultMisfire,
    timeoutMs: 0,
    graceMs: 0,
    jitterMs: 0,
    jitterMode: "stable",
    concurrency: 0,
    ...(ageMs > 0 && { history: { ageMs } }),
  };
}

/** The fields that have since been renamed. */
export interface OldDetail {
  readonly result?: unknown;
  readonly resultNote?: unknown;
  readonly ending?: unknown;
  readonly failures?: readonly object[] | undefined;
  readonly [name: string]: unknown;
}

export function convertDetail({ result, resultNote, ending, failures, ...rest }: OldDetail): HistoryDetail {
  const renamed = {
    failures: failures?.map(renameFailure),
    encodedResult: convertValue(result) ?? undefined,
    resultOmittedReason: resultNote,
    termination: convertTermination(ending) ?? undefined,
  };
  return omitUndefined({ ...renamed, ...rest }) as HistoryDetail;
}

function renameFailure(failure: object): object {
  if (!("tookUs" in failure && "ending" in failure)) return failure;

  const { tookUs, ending, ...rest } = failure;
  return { ...rest, durationUs: tookUs, termination: convertTermination(ending) };
}

/** Builds the blocks of one series. */
export class BlockBuilder {
  readonly #block: OpenBlock;
  /** A block reads each row's item from a state. */
  readonly #scratch = new State();

  constructor(series: Series) {
    this.#block = new OpenBlock(series);
  }

  isFull(blockBytes: number): boolean {
    return this.#block.isFull(blockBytes);
  }

  add(row: ConvertedRow): void {
    const { items, definitions } = this.#scratch;
    const itemIndex = items.insert(row.timerId);
    const number = definitions.retain(row.definition);

    this.#scratch.historyCount = row.seq;
    items.definition.set(itemIndex, number);
    items.createdAtMs.set(itemIndex, row.createdAtMs);
    items.anchorMs.set(itemIndex, row.anchorMs);
    items.groups.set(itemIndex, row.group);
    items.setTags(itemIndex, row.tags);
    if (!row.hasOwnPayload) items.payloads.set(itemIndex, row.payload);
    this.#block.add(this.#scratch, itemIndex, row, row.hasOwnPayload ? (row.payload ?? noPayload) : null);

    items.remove([itemIndex]);
    definitions.release(number);
  }

  /** Returns the rows since the last call as a block, or undefined if there are none. */
  close(): Block | undefined {
    const bytes = this.#block.close();
    return bytes && deflateBlockSync(trustedBlock(bytes));
  }
}
