/**
 * Damages each byte of a data directory in turn, with snapshots at various indexes. Startup, reading, and repair may
 * lose only a damaged entry that no snapshot covers, plus the entries after it. Runs of identical bytes are sampled, as
 * are the rest without `--all`.
 */

import { deepEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { type Entry, Kind } from "../../../src/core/model/record.ts";
import { digest } from "../../../src/core/state/digest.ts";
import { encodeTrusted } from "../../../src/core/values/encoded-value.ts";
import { readDirectory } from "../../../src/host/storage/read-directory.ts";
import { recoverDirectory } from "../../../src/host/storage/recover-directory.ts";
import { planRecovery } from "../../../src/host/storage/recovery-plan.ts";
import { readJournal } from "../../../src/journal/reader.ts";
import { decide, endTable, frameTable, sourceTable } from "../../../src/journal/recovery-table.ts";
import { directory, TestClock } from "../../journal/harness.ts";
import { casesOf } from "../../support/seeded.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { definitionOf } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";
import { Machine, stateOf } from "../machine.ts";

const test = suite("every byte");
const clock = new TestClock();
const atMs = clock.nowMs();

const entries: readonly Entry[] = [
  [atMs, [Kind.TIMER_CREATED, "a", encodeDefinition(definitionOf()), 0, 2_000, null]],
  [atMs, [Kind.RUN_TRIGGERED, 0, 1, null]],
  [atMs, [Kind.RUN_SUCCEEDED, 2, 2, 5, 0, encodeTrusted("in history"), null]],
  ...["b", "c", "d", "e", "f", "g", "h"].map((id): Entry => [atMs, [Kind.TIMER_CREATED, id, 1, 0, 2_000, null]]),
];
const later: Entry = [atMs, [Kind.CLOCK_STEPPED, 0]];
/** The last index of each batch. A segment holds three batches. */
const batchEnds = [1, 3, 4, 6, 7, 8, 10];
/** The indexes of the older and newest snapshots, or 0 for none. */
const snapshotIndexes = [
  [0, 0],
  [0, 3],
  [1, 4],
  [4, 7],
  [6, 8],
  [8, 10],
] as const;
const newestPath = `${directory}/kron.snapshot.pages`;

function open(disk: SimDisk): Promise<Machine> {
  const limits = { minSegmentBytes: 2_048, maxSegmentBytes: 2_048, lowSpaceSegmentBytes: 1_024 };
  return Machine.open({ directory, disk, clock, limits, isSimulated: true, tick: () => clock.advance(10) });
}

/** The location of an entry's frame. */
interface FrameLocation {
  readonly index: number;
  readonly path: string;
  readonly offset: number;
  readonly bytes: number;
}

async function createDirectory(older: number, newest: number): Promise<{ disk: SimDisk; frames: FrameLocation[] }> {
  const disk = new SimDisk();
  const machine = await open(disk);
  for (const end of batchEnds) {
    await machine.commit(...entries.slice(machine.state.appliedIndex, end));
    if (end === older) await machine.checkpointer.compact();
    if (end === newest) await machine.checkpointer.checkpoint();
  }
  await machine.close();
  const frames: FrameLocation[] = [];
  readJournal(directory, disk, (index, _term, _entry, { segment, offset, bytes }) => {
    frames.push({ index, path: `${directory}/${segment}`, offset, bytes });
  });
  return { disk, frames };
}

function flipped(disk: SimDisk, path: string, byteOffset: number): SimDisk {
  const damaged = disk.copy();
  const bytes = disk.contents(path);
  damaged.put(path, bytes.fill((bytes[byteOffset] ?? 0) ^ (1 << (byteOffset % 8)), byteOffset, byteOffset + 1));
  return damaged;
}

const filesOf = (disk: SimDisk): unknown => disk.paths().map((path) => [path, disk.contents(path)]);
const digests = [...entries, later].map((_, count) => digest(stateOf(entries.slice(0, count))));

/**
 * Checks that reading, repair, and startup all retain the first `count` entries. Returns the kinds of notices reported
 * at startup.
 */
async function checkRecovered(disk: SimDisk, count: number, label: string): Promise<string[]> {
  const isComplete = count === entries.length;
  const { state, snapshot, journalResult } = await readDirectory(directory, disk, clock);
  await snapshot.file?.backend.close();
  deepEqual([digest(state), journalResult.verdict.kind === "corrupt"], [digests[count], !isComplete], label);
  if (!isComplete) {
    const before = filesOf(disk);
    await rejects(open(disk), { code: "KRON_JOURNAL_CORRUPT" }, label);
    deepEqual(filesOf(disk), before, label);
  }
  const plan = await planRecovery({ directory, disk, clock });
  const { lastIndex, knownIndex } = plan.journal;
  deepEqual([plan.needsConsent, lastIndex, knownIndex], [!isComplete, count, entries.length], label);
  recoverDirectory({ directory, disk, clock }, plan);
  const machine = await open(disk);
  strictEqual(machine.digest, digests[count], label);
  const notices = machine.notices.map(({ kind }) => kind);
  if (isComplete && notices.every((kind) => kind === "snapshot-quarantined")) return notices;
  const killedImmediately = disk.copy();
  await machine.commit(later);
  strictEqual((await open(killedImmediately)).digest, digests[count], `${label}, second start`);
  strictEqual((await open(disk.copy())).digest, machine.digest, `${label}, start after a write`);
  return notices;
}

for (const [older, newest] of snapshotIndexes) {
  test(`a flipped byte loses nothing recoverable with snapshots at ${older} and ${newest}`, async () => {
    const { disk, frames } = await createDirectory(older, newest);
    const firstRead = frames.find(({ index }) => index === Math.min(newest + 1, entries.length))?.path;
    for (const path of disk.paths()) {
      const bytes = disk.contents(path);
      const frameAt = (byteOffset: number) =>
        frames.find(
          (candidate) =>
            candidate.path === path &&
            byteOffset >= candidate.offset &&
            byteOffset < candidate.offset + candidate.bytes,
        );
      const isFiller = (byteOffset: number): boolean =>
        frameAt(byteOffset) === undefined &&
        bytes[byteOffset] === bytes[byteOffset - 1] &&
        bytes[byteOffset] === bytes[byteOffset + 1];
      for (const byteOffset of casesOf(
        [...bytes.keys()].filter((candidate) => !isFiller(candidate) || candidate % 251 === 0),
      )) {
        const label = `${basename(path)}:${byteOffset}`;
        const index = frameAt(byteOffset)?.index ?? 0;
        const notices = await checkRecovered(
          flipped(disk, path, byteOffset),
          index > newest ? index - 1 : entries.length,
          label,
        );
        if (path === newestPath) deepEqual(notices, ["snapshot-quarantined"], label);
        if (path === firstRead && index > 0 && index <= newest) deepEqual(notices, ["damage-skipped"], label);
      }
    }
  });
}

test("a destroyed sector, truncated file, or missing file loses nothing recoverable", async () => {
  for (const [older, newest] of snapshotIndexes) {
    const { disk, frames } = await createDirectory(older, newest);
    for (const path of disk.paths()) {
      const bytes = disk.contents(path);
      const sectors = [0, 512, 1_024, 1_536].filter((byteOffset) => byteOffset < bytes.length);
      const changes = sectors.flatMap((byteOffset) => [
        {
          from: byteOffset,
          to: byteOffset + 512,
          content: Buffer.from(bytes).fill(0, byteOffset, Math.min(byteOffset + 512, bytes.length)),
        },
        {
          from: 0,
          to: byteOffset + 512,
          content: Buffer.from(bytes).fill(0xff, 0, Math.min(byteOffset + 512, bytes.length)),
        },
        { from: byteOffset + 44, to: bytes.length, content: bytes.subarray(0, byteOffset + 44) },
      ]);
      for (const { from, to, content } of casesOf([{ from: 0, to: bytes.length, content: undefined }, ...changes])) {
        const damaged = disk.copy();
        if (content === undefined) damaged.drop(path);
        else damaged.put(path, content);
        const lost = frames.find(
          (candidate) =>
            candidate.path === path &&
            candidate.index > newest &&
            candidate.offset < to &&
            candidate.offset + candidate.bytes > from,
        );
        const label = `${older} and ${newest}, ${basename(path)}:${from} to ${to}`;
        await checkRecovered(damaged, lost === undefined ? entries.length : lost.index - 1, label);
      }
    }
  }
});

test("recovers as much as possible when both an entry and a snapshot are damaged", async () => {
  for (const [older, newest] of snapshotIndexes.filter(([, candidate]) => candidate > 0)) {
    const { disk, frames } = await createDirectory(older, newest);
    // With no entry 1 and no snapshot, there'd be nothing to start from.
    for (const { index, path, offset } of frames.filter((candidate) => candidate.index > 1 || older > 0)) {
      const check = (damaged: SimDisk, base: number, description: string) =>
        checkRecovered(
          damaged,
          index > base ? index - 1 : entries.length,
          `${older} and ${newest}, entry ${index}, ${description}`,
        );
      const damaged = flipped(disk, path, offset + (index % 2 === 0 ? 10 : 41));
      await check(flipped(damaged, newestPath, 0), older, "damaged");
      damaged.drop(newestPath);
      await check(damaged, older, "missing");
    }
  }
});

test("each recovery table covers every case exactly once and matches docs/internals/journal-format.md", () => {
  const document = readFileSync("docs/internals/journal-format.md", "utf8").replaceAll(/ +/g, " ");
  for (const table of [sourceTable, frameTable, endTable] as unknown as (typeof endTable)[]) {
    let combinations: Record<string, string>[] = [{}];
    for (const [name, values] of Object.entries(table.facts)) {
      combinations = combinations.flatMap((candidate) => values.map((value) => ({ ...candidate, [name]: value })));
    }
    for (const facts of combinations) {
      const rows = table.rows.filter(([row]) =>
        Object.entries(row).every(([name, value]) => value === "any" || value === facts[name]),
      );
      deepEqual(
        rows.map(([, decision]) => decision),
        [decide(table, facts)],
        JSON.stringify(facts),
      );
    }
    const lines = table.rows.map(([row, decision]) => `| ${[...Object.values(row), decision].join(" | ")} |\n`);
    ok(document.includes(`- |\n${lines.join("")}\n`), lines.join(""));
  }
});

test.run();
