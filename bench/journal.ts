/**
 * Compares journal throughput with two baselines on the same disk:
 *
 * - "disk" is a bare loop of `write` and `fdatasync` on a preallocated file, writing as many bytes as the journal would for each batch.
 * - "baseline" also builds the entries and encodes them with msgpackr, which is the least that any log must do.
 *
 * The journal adds validation, checksums, ordering, segments, the sync marker, and callbacks.
 *
 *   node dist/bench/journal.js [directory]        default: .bench in the working directory
 *
 * Callers run in a closed loop, each proposing again as soon as its entry commits. "single" uses one entry per record. "batched" groups up
 * to 64 records per entry. (The engine batches each event loop iteration, up to 4,096 records per entry.) Rounds are interleaved, and
 * results are medians. The last measurement is replay speed.
 */

import { randomFillSync } from "node:crypto";
import { closeSync, fdatasync, mkdirSync, openSync, rmSync, writeSync } from "node:fs";
import { join, resolve } from "node:path";
import { Packr } from "msgpackr";
import type { Entry, LogRecord } from "../src/core/model/record.ts";
import { packValue } from "../src/journal/format/codec.ts";
import { frameBytes } from "../src/journal/format/frame.ts";
import { nodeDisk } from "../src/journal/fs/node-disk.ts";
import { type FileJournal, openJournal } from "../src/journal/journal.ts";
import { readJournal } from "../src/journal/reader.ts";
import type { Clock, LogSink } from "../src/ports.ts";
import { openFilled } from "./support/filled-file.ts";

const rounds = 5;
const runMs = 1000;
const callerCounts = [1, 16, 256, 4096];
const maxEntryRecords = 64;
const baselineFileBytes = 64 * 1024 * 1024;

const root = resolve(process.argv[2] ?? ".bench");

const clock: Clock = {
  nowMs: () => Math.floor(performance.timeOrigin + performance.now()),
  monotonicMs: () => performance.now(),
  wakeAfter(delayMs, wake, keepAlive = true) {
    const timer = setTimeout(wake, delayMs);
    if (!keepAlive) timer.unref();
    return () => clearTimeout(timer);
  },
};

function recordOf(number: number): LogRecord {
  return [20, number, 1_763_911_503_123, 0, 0, 1];
}

function entryOf(first: number, count: number): Entry {
  const entry: [number, ...LogRecord[]] = [1_763_911_503_123];
  for (let index = 0; index < count; index += 1) entry.push(recordOf(first + index));
  return entry;
}

/** Returns the size on disk of a batch of `callers` records. */
function batchBytes(callers: number, perEntry: number): number {
  let bytes = 0;
  for (let remaining = callers; remaining > 0; remaining -= perEntry) {
    const { start, end } = packValue(entryOf(1_000_000, Math.min(remaining, perEntry)));
    bytes += frameBytes(end - start);
  }
  return Math.ceil(bytes / 512) * 512;
}

/** Returns the bare loop's records per second. With `isPacking`, it also builds and encodes each batch's entries. */
async function runBaseline(callers: number, perEntry: number, isPacking: boolean): Promise<number> {
  const file = openSync(join(root, "baseline"), "r+");
  const bytes = randomFillSync(Buffer.alloc(batchBytes(callers, perEntry)));
  let position = 0;
  let batches = 0;
  const startedMs = performance.now();
  while (performance.now() - startedMs < runMs) {
    if (position + bytes.length > baselineFileBytes) position = 0;
    if (isPacking) packBatch(bytes, callers, perEntry);
    writeSync(file, bytes, 0, bytes.length, position);
    position += bytes.length;
    await new Promise<void>((done, fail) => fdatasync(file, (error) => (error === null ? done() : fail(error))));
    batches += 1;
  }
  const seconds = (performance.now() - startedMs) / 1000;
  closeSync(file);
  return (batches * callers) / seconds;
}

const packr = new Packr({ useRecords: false, variableMapSize: true });

function packBatch(into: Buffer, callers: number, perEntry: number): void {
  let at = 0;
  for (let remaining = callers; remaining > 0; remaining -= perEntry) {
    const packed = packr.pack(entryOf(1_000_000 + remaining, Math.min(remaining, perEntry)));
    into.set(packed, at);
    at += frameBytes(packed.length);
  }
}

function open(directory: string): Promise<FileJournal> {
  return openJournal(
    {
      directory,
      disk: nodeDisk,
      clock,
      random: { bytes: (count) => randomFillSync(new Uint8Array(count)) },
      durability: { kind: "always" },
      profile: "standard",
      report: (notice) => console.log(JSON.stringify(notice)),
    },
    () => undefined,
  );
}

/** Returns the journal's records per second, with `callers` records always in flight. */
async function runJournal(callers: number, perEntry: number): Promise<number> {
  const directory = join(root, "journal");
  rmSync(directory, { recursive: true, force: true });
  const journal = await open(directory);
  let committed = 0;
  let freed = 0;
  let proposed = 0;
  const propose = (count: number): void => {
    for (let remaining = count; remaining > 0; remaining -= perEntry) {
      const records = Math.min(remaining, perEntry);
      journal.propose(entryOf(1_000_000 + proposed, records));
      proposed += records;
    }
  };
  const startedMs = performance.now();
  await new Promise<void>((done, fail) => {
    const sink: LogSink = {
      committed(_index, _term, entry) {
        freed += entry.length - 1;
      },
      settled() {
        committed += freed;
        const again = freed;
        freed = 0;
        if (performance.now() - startedMs < runMs) propose(again);
        else if (committed === proposed) done();
      },
      rejected: (_entries, error) => fail(error),
      failed: (error) => fail(error),
    };
    journal.start(sink);
    propose(callers);
  });
  const seconds = (performance.now() - startedMs) / 1000;
  await journal.close();
  return committed / seconds;
}

/** Returns records per second when replaying a journal of a million records. */
async function runReplay(perEntry: number): Promise<number> {
  const directory = join(root, "journal");
  rmSync(directory, { recursive: true, force: true });
  const journal = await open(directory);
  const total = 1_000_000;
  await new Promise<void>((done, fail) => {
    let remaining = total;
    let proposed = 0;
    const more = (): void => {
      for (let burst = 0; burst < 4096 && proposed < total; burst += perEntry) {
        journal.propose(entryOf(proposed, perEntry));
        proposed += perEntry;
      }
    };
    journal.start({
      committed: (_index, _term, entry) => {
        remaining -= entry.length - 1;
      },
      settled: () => (remaining <= 0 ? done() : more()),
      rejected: (_entries, error) => fail(error),
      failed: (error) => fail(error),
    });
    more();
  });
  await journal.close();
  let records = 0;
  const startedMs = performance.now();
  const reading = readJournal(directory, nodeDisk, (_index, _term, entry) => {
    records += entry.length - 1;
  });
  const seconds = (performance.now() - startedMs) / 1000;
  if (reading.verdict.kind !== "clean" || records < total)
    throw new Error(`Replay: ${JSON.stringify(reading.verdict)}`);
  return records / seconds;
}

function median(values: number[]): number {
  return values.sort((a, b) => a - b)[Math.floor(values.length / 2)] ?? 0;
}

const perSecond = (value: number): string => Math.round(value).toLocaleString("en").padStart(11);

mkdirSync(root, { recursive: true });
closeSync(openFilled(join(root, "baseline"), baselineFileBytes));

console.log(`node ${process.version}, medians of ${rounds} runs of ${runMs} ms, records/s`);
console.log("entries   callers        disk    baseline     journal  vs. disk  vs. base");
for (const [name, perEntry] of [
  ["single", 1],
  ["batched", maxEntryRecords],
] as const) {
  for (const callers of callerCounts) {
    const disks: number[] = [];
    const baselines: number[] = [];
    const journals: number[] = [];
    for (let round = 0; round < rounds; round += 1) {
      disks.push(await runBaseline(callers, perEntry, false));
      baselines.push(await runBaseline(callers, perEntry, true));
      journals.push(await runJournal(callers, perEntry));
    }
    const journal = median(journals);
    const formatPercent = (of: number[]): string => `${((100 * journal) / median(of)).toFixed(0).padStart(7)}%`;
    const columns = `${perSecond(median(disks))} ${perSecond(median(baselines))} ${perSecond(journal)}`;
    console.log(
      `${name.padEnd(9)}${String(callers).padStart(8)} ${columns} ${formatPercent(disks)} ${formatPercent(baselines)}`,
    );
  }
}
for (const perEntry of [1, maxEntryRecords]) {
  const runs: number[] = [];
  for (let round = 0; round < rounds; round += 1) runs.push(await runReplay(perEntry));
  console.log(`replay, ${String(perEntry).padStart(2)} per frame ${perSecond(median(runs))}`);
}
rmSync(root, { recursive: true, force: true });
