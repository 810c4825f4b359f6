/**
 * Converts an old snapshot and its history to a backup in format 3, which every kind of storage can be restored from. It
 * replays nothing, so it needs none of the rules that `apply` had then.
 *
 * The backup is restored beside the original, checked, and swapped in.
 */

import { isOneTimeSchedule } from "../../core/model/items/definition.ts";
import { definitionKey, encodeDefinition } from "../../core/model/items/definition-codec.ts";
import type { ItemDefinition } from "../../core/model/items/item-definition.ts";
import { outcomeCode, Status } from "../../core/model/runs/outcome.ts";
import { keyRunOf } from "../../core/model/runs/run.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import type { NamedTombstone } from "../../core/state/items/tombstones.ts";
import { nodeDisk } from "../../disk/node-disk.ts";
import { type Archive, readAllBlocks } from "../../history/archive.ts";
import { type Block, minBlockBytes, verifyBlock } from "../../history/block.ts";
import { type DroppedTotals, emptyPruneRecord, type PruneRecord, removedRowsOf } from "../../history/pruning.ts";
import { type Series, seriesNames } from "../../history/summary.ts";
import { packCopy, unpackValue } from "../../journal/format/codec.ts";
import type { Progress, SnapshotBatch } from "../../ports.ts";
import { isError, isKronError, KronError, messageOf } from "../../primitives/errors.ts";
import { PagesWriter } from "../../snapshot/backends/pages-file.ts";
import { commitFile } from "../../snapshot/backends/snapshot-files.ts";
import {
  auxiliaryStateKey,
  blockKeyOf,
  definitionKeyOf,
  keyRangeOf,
  metaKey,
  numberOfKey,
  pruneRecordKey,
} from "../../snapshot/codec/keys.ts";
import { encodeMeta } from "../../snapshot/codec/meta.ts";
import { incompleteSnapshotError } from "../../snapshot/errors.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { type OpenedBackup, openBackup } from "../backup.ts";
import { BlockBuilder, type ConvertedRow, readOldBlock } from "./old-blocks.ts";
import { type DefinedItem, readOldChunks } from "./old-chunks.ts";
import { convertEarlyItem, type LastRun } from "./old-lifecycle.ts";
import { convertAuxiliaryState, convertTombstones, type SideFiles } from "./old-lists.ts";
import { extraField, type ItemRow, jobIdOfRun, readPages, writePage } from "./old-pages.ts";
import { isEarly, type OldSnapshot, unconvertibleError } from "./old-snapshot.ts";
import { convertDefinition } from "./old-values.ts";

export interface OldData {
  readonly snapshot: OldSnapshot;
  /** A data directory's history. A backup contains its own. */
  readonly archive?: Archive | undefined;
  readonly files?: SideFiles | undefined;
}

/** Writes the backup to `path`, and opens it. Rejects with `KRON_DATA_VERSION` if something can't be converted. */
export async function convertToBackup(data: OldData, path: string, progress: Progress): Promise<OpenedBackup> {
  const slice = new TimeSlice(systemClock());
  const writer = new PagesWriter(nodeDisk, path);
  try {
    await new Conversion(data, writer, progress).run(slice);
    (await writer.finish(slice)).close();
    commitFile(nodeDisk, path);
    return await openBackup(path, progress);
  } catch (error) {
    writer.discard();
    const isDiskError = isError(error) && "syscall" in error;
    if (isDiskError || isKronError(error, "KRON_DATA_VERSION") || isKronError(error, "KRON_DISK_FULL")) throw error;
    throw unconvertibleError([messageOf(error).replace(`The backup ${path} is corrupt: `, "")], error);
  }
}

/** A timer that runs more often than this belongs to the `busy` series. */
const busyIntervalMs = 30 * 60_000;

class Conversion {
  readonly #data: OldData;
  readonly #batch: SnapshotBatch;
  readonly #progress: Progress;
  /** By old number. Two definitions can become equal, and then share one. */
  readonly #definitions = new Map<number, { readonly number: number; readonly definition: ItemDefinition }>();
  /** The items that have history, by index. */
  readonly #items = new Map<number, DefinedItem>();
  /** By row number, for the rows that are an item's last. */
  readonly #lastRuns = new Map<number, LastRun | undefined>();
  /** The last row of each recurring timer's job that died or was retried, by job ID. */
  readonly #timerJobs = new Map<string, { readonly seq: number; readonly isDead: boolean }>();

  constructor(data: OldData, batch: SnapshotBatch, progress: Progress) {
    this.#data = data;
    this.#batch = batch;
    this.#progress = progress;
  }

  async run(slice: TimeSlice): Promise<void> {
    const { snapshot, files = {} } = this.#data;
    const definitionCount = this.#convertDefinitions();
    this.#findItemsWithHistory();

    this.#progress.begin("converting history", "bytes");
    const historyCount = snapshot.layout === "unnumbered" ? this.#convertChunks() : await this.#convertBlocks();

    this.#convertPages();
    await convertTombstones(snapshot, this.#deadTimerJobs(), this.#batch, slice);
    this.#batch.put(auxiliaryStateKey, convertAuxiliaryState(snapshot, files));
    this.#batch.put(metaKey, encodeMeta({ ...snapshot.meta, definitionCount, historyCount }));
  }

  #convertDefinitions(): number {
    const { backend, layout } = this.#data.snapshot;
    const numbers = new Map<string, number>();

    backend.visit(keyRangeOf("definition"), (key, value) => {
      const definition = convertDefinition(unpackValue(value, 0, value.length), isEarly(layout));
      const number = numbers.get(definitionKey(definition)) ?? numberOfKey(key);
      numbers.set(definitionKey(definition), number);

      this.#definitions.set(numberOfKey(key), { number, definition });
      if (number === numberOfKey(key)) this.#batch.put(definitionKeyOf(number), packCopy(encodeDefinition(definition)));
      return true;
    });
    return numbers.size;
  }

  #definitionOf({ id, numbers }: ItemRow): { readonly number: number; readonly definition: ItemDefinition } {
    const found = this.#definitions.get(numbers.definition);
    if (found === undefined) throw incompleteSnapshotError(`the definition of "${id}"`);
    return found;
  }

  #findItemsWithHistory(): void {
    for (const rows of readPages(this.#data.snapshot)) {
      for (const item of rows) {
        if (item.kind === "timer" && item.numbers.historyCount > 0)
          this.#items.set(item.index, { item, definition: this.#definitionOf(item).definition });
      }
    }
  }

  /** Returns the number of rows. */
  #convertChunks(): number {
    const rows = readOldChunks(this.#data.snapshot, this.#items);
    this.#expectLastRuns();

    for (const series of seriesNames) {
      const builder = new BlockBuilder(series);
      for (const row of rows) {
        if (seriesOf(row) !== series) continue;
        this.#addRow(builder, row);
        if (builder.isFull(minBlockBytes)) this.#closeBlock(builder);
      }
      this.#closeBlock(builder);
    }
    return rows.length;
  }

  /** Each block keeps its rows and its series, so what refers to them stays true. Resolves to the number of rows. */
  async #convertBlocks(): Promise<number> {
    const { snapshot, archive } = this.#data;
    const { backend, meta } = snapshot;
    this.#expectLastRuns();

    const builders = new Map(seriesNames.map((series) => [series, new BlockBuilder(series)]));
    let rowCount = 0;
    const convert = (block: Block | undefined): true => {
      if (block === undefined) throw incompleteHistoryError();

      const builder = builders.get(block.header.series) as BlockBuilder;
      for (const row of readOldBlock(block)) this.#addRow(builder, row);
      this.#closeBlock(builder);
      rowCount += block.header.rows;
      return true;
    };

    if (archive === undefined)
      backend.visit(keyRangeOf("history"), (_, value) => convert(verifyBlock(Buffer.from(value))));
    else
      for await (const block of readAllBlocks(archive, meta.historyCount))
        convert("header" in block ? block : undefined);

    const pruned = archive === undefined ? backend.get(pruneRecordKey) : await archive.readPruneRecordJson();
    const record = pruned === undefined ? emptyPruneRecord : convertPruneRecord(Buffer.from(pruned).toString());
    if (pruned !== undefined) this.#batch.put(pruneRecordKey, Buffer.from(JSON.stringify(record)));

    // A restore would write the missing rows off. Whoever took a backup has already been warned about them.
    if (archive !== undefined && rowCount + removedRowsOf(record) < meta.historyCount) throw incompleteHistoryError();
    return meta.historyCount;
  }

  #expectLastRuns(): void {
    for (const { item } of this.#items.values()) this.#lastRuns.set(item.numbers.lastRow, undefined);
  }

  #addRow(builder: BlockBuilder, row: ConvertedRow): void {
    const { seq, timerId, scheduledAtMs, isManual } = row;
    const keyRun = keyRunOf({ id: row.run, isManual, metadata: row.detail });
    builder.add(row);
    if (this.#lastRuns.has(seq)) this.#lastRuns.set(seq, { scheduledAtMs, keyRun });

    const isDead = row.outcome === "DEAD";
    if (isOneTimeSchedule(row.definition.schedule) || !(isDead || isManual)) return;
    const jobId = timerJobIdOf({ timerId, keyRun, scheduledAtMs });
    if (seq > (this.#timerJobs.get(jobId)?.seq ?? 0)) this.#timerJobs.set(jobId, { seq, isDead });
  }

  #closeBlock(builder: BlockBuilder): void {
    const block = builder.close();
    if (block === undefined) return;

    this.#batch.put(blockKeyOf(seriesNames.indexOf(block.header.series), block.header.lastSeq), block.bytes);
    this.#progress.add(block.bytes.length, "bytes");
  }

  #convertPages(): void {
    const { snapshot } = this.#data;
    const put = (key: Uint8Array, value: Uint8Array): void => this.#batch.put(key, value);
    let page = 0;

    for (const stored of readPages(snapshot)) {
      const rows = stored.map((row) => (row.kind === "timer" ? this.#convertItem(row) : row));
      writePage(put, page++, rows);
    }
  }

  #convertItem(stored: ItemRow): ItemRow {
    const item = this.#items.get(stored.index)?.item ?? stored;
    const { numbers } = item;
    const { number, definition } = this.#definitionOf(item);
    const isJob = isOneTimeSchedule(definition.schedule);

    numbers.definition = number;
    if (isEarly(this.#data.snapshot.layout)) convertEarlyItem(item, isJob, this.#lastRuns.get(numbers.lastRow));
    if (!isJob && isFailing(item)) item.extras[extraField.failingSinceMs] = numbers.lastFinishedAtMs;
    return item;
  }

  /**
   * Only a timer's last run could be retried, or kept it from being healthy. That one becomes a dead job, and the earlier
   * ones dismissed jobs, so that old failures don't raise new alarms.
   */
  #deadTimerJobs(): NamedTombstone[] {
    const failing = [...this.#items.values()].filter(({ item }) => isFailing(item));
    const failingRows = new Set(failing.map(({ item }) => item.numbers.lastRow));
    const tombstones: NamedTombstone[] = [];

    for (const { item } of this.#items.values())
      for (const run of item.runs) this.#timerJobs.delete(jobIdOfRun(item.id, run));

    for (const [id, { seq, isDead }] of this.#timerJobs) {
      const status = failingRows.has(seq) ? Status.DEAD : Status.DISMISSED;
      if (isDead)
        tombstones.push({ id, lastRow: seq, status, lastOutcome: outcomeCode("DEAD"), rowCount: 0, taskHash: 0 });
    }
    return tombstones;
  }
}

function isFailing({ numbers: { lastOutcome, dismissedAtMs, status } }: ItemRow): boolean {
  return lastOutcome === outcomeCode("DEAD") && dismissedAtMs === 0 && status !== Status.CANCELLED;
}

function seriesOf({ outcome, isManual, definition: { schedule } }: ConvertedRow): Series {
  if (outcome === "DEAD") return "dead";
  if (isOneTimeSchedule(schedule)) return "jobs";
  return !isManual && schedule.kind === "every" && schedule.everyMs < busyIntervalMs ? "busy" : "timers";
}

/** The first version gave each total the last row that it had counted, instead of listing ranges. */
function convertPruneRecord(text: string): PruneRecord {
  const record = JSON.parse(text) as { dropped: (DroppedTotals & { throughN?: number })[] };
  const ranges = seriesNames.flatMap((series) => {
    const totals = record.dropped.filter((total) => total.series === series);
    const lastSeq = Math.max(0, ...totals.map(({ throughN = 0 }) => throughN));
    return lastSeq === 0 ? [] : [{ series, firstSeq: 1, lastSeq }];
  });
  return { ranges, lostRows: 0, ...record };
}

function incompleteHistoryError(): KronError {
  return new KronError(
    "KRON_DATA_VERSION",
    "Cannot convert this data, so nothing was changed: some history is damaged or missing",
    {
      hint: "To go on without that part, run `kron backup last.kron` with the version that wrote it, and add `--from last.kron` to `kron migrate`",
    },
  );
}
