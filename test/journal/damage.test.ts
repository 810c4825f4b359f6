/**
 * Flips bytes, fills sectors with zeros or ones, and truncates or deletes files. In every case, opening the journal
 * must either restore all acknowledged entries or fail.
 *
 * The files are mostly padding, so within a run of identical bytes we only try every eighth, at an offset chosen by the
 * seed.
 */

import { equal, is, ok } from "uvu/assert";
import { isKronError } from "../../src/primitives/errors.ts";
import { casesOf, roundsOf, Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { SimDisk, simSectorBytes } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { commit, directory, entryOf, numbersOf, open } from "./harness.ts";

const test = suite("journal damage");
const random = new Seeded(seedFromEnvironment());
console.log(`seed ${random.seed}`);

/**
 * Returns the disk as a killed process would leave it: three segments, written in batches of one, two, and three
 * entries.
 */
async function createJournal(): Promise<{ disk: SimDisk; numbers: number[] }> {
  const disk = new SimDisk();
  const opened = open(disk, { limits: { minSegmentBytes: 4096, maxSegmentBytes: 4096, lowSpaceSegmentBytes: 1024 } });
  const numbers: number[] = [];
  let next = 1;
  for (let round = 0; round < 10; round += 1) {
    const batch = Array.from({ length: 1 + (round % 3) }, () => next++);
    await commit(opened, ...batch.map((number) => entryOf(number, number === 5 ? 2500 : 20 * (number % 4))));
    numbers.push(...batch);
  }
  return { disk: disk.copy(), numbers };
}

/** Opens a damaged copy, and returns the replayed entries or the error code. */
function tryOpen(disk: SimDisk): { code: string | undefined; numbers: unknown[] } {
  try {
    const opened = open(disk);
    return { code: undefined, numbers: numbersOf(opened.replayed) };
  } catch (error) {
    if (!isKronError(error)) throw error;
    is(disk.openCount, 0, "a failed open closes its files");
    return { code: error.code, numbers: [] };
  }
}

const expectedCodes = ["KRON_JOURNAL_CORRUPT", "KRON_DATA_VERSION"];
const files = (disk: SimDisk): string[] => disk.paths().filter((path) => !path.endsWith(".next"));

/** Samples the offsets to damage from the bytes that differ from a neighbor, and every eighth of the rest. */
function offsetsToDamage(bytes: Buffer): readonly number[] {
  const first = random.int(0, 7);
  const offsets = [...bytes.keys()].filter(
    (at) => at % 8 === first || bytes[at] !== bytes[at - 1] || bytes[at] !== bytes[at + 1],
  );
  return casesOf(offsets);
}

/**
 * Applies `change` to a copy of the file at `path` and checks the result of opening the journal. Returns true if the
 * open failed.
 */
function check(
  disk: SimDisk,
  path: string,
  numbers: number[],
  what: string,
  change: (bytes: Buffer) => Buffer,
): boolean {
  const damaged = disk.copy();
  const before = disk.contents(path);
  damaged.put(path, change(Buffer.from(before)));
  const { code, numbers: found } = tryOpen(damaged);
  if (code !== undefined) {
    ok(expectedCodes.includes(code), `${what}: ${code}`);
    return true;
  }
  equal(found, numbers, what);
  return false;
}

test("open() replays every entry of an undamaged journal", async () => {
  const { disk, numbers } = await createJournal();
  is(files(disk).length, 4, files(disk).join());
  equal(tryOpen(disk.copy()), { code: undefined, numbers });
});

for (const flip of [0x01, 0x80, 0xff]) {
  test(`open() never silently loses entries when any byte is XORed with ${flip}`, async () => {
    const { disk, numbers } = await createJournal();
    let rejectedCount = 0;
    for (const path of files(disk)) {
      for (const at of offsetsToDamage(disk.contents(path))) {
        const wasRejected = check(disk, path, numbers, `${path}:${at}`, (bytes) => {
          bytes[at] = (bytes[at] ?? 0) ^ flip;
          return bytes;
        });
        if (wasRejected) rejectedCount += 1;
      }
    }
    // Flips inside frames must be rejected, while flips in padding are harmless.
    ok(rejectedCount > roundsOf(20 * 40), `${rejectedCount} rejected`);
  });
}

for (const fill of [0x00, 0xff]) {
  test(`open() never silently loses entries when any sector is filled with ${fill}`, async () => {
    const { disk, numbers } = await createJournal();
    for (const path of files(disk)) {
      const { length } = disk.contents(path);
      for (let at = 0; at < length; at += simSectorBytes) {
        check(disk, path, numbers, `${path}:${at}`, (bytes) => bytes.fill(fill, at, at + simSectorBytes));
      }
    }
  });
}

test("open() never silently loses entries when any file is truncated at any offset", async () => {
  const { disk, numbers } = await createJournal();
  for (const path of files(disk)) {
    for (const at of offsetsToDamage(disk.contents(path)))
      check(disk, path, numbers, `${path} truncated at ${at}`, (bytes) => bytes.subarray(0, at));
  }
});

test("open() rejects a missing segment but tolerates a missing sync marker", async () => {
  const { disk, numbers } = await createJournal();
  for (const path of files(disk)) {
    const damaged = disk.copy();
    damaged.drop(path);
    const { code, numbers: found } = tryOpen(damaged);
    if (path === `${directory}/kron.sync`) equal(found, numbers);
    else is(code, "KRON_JOURNAL_CORRUPT", path);
  }
});

test("open() rejects files overwritten by another segment or copied from another journal", async () => {
  const { disk } = await createJournal();
  const otherDisk = new SimDisk();
  const opened = open(otherDisk, { random: { bytes: (count) => new Uint8Array(count).fill(7) } });
  for (let number = 1; number < 40; number += 1) await commit(opened, entryOf(number, 20 * (number % 4)));
  const segments = files(disk).filter((path) => path.includes(".aof"));
  for (const target of segments) {
    for (const source of [disk, otherDisk]) {
      for (const from of segments) {
        if ((source === disk && from === target) || !source.exists(from)) continue;
        const damaged = disk.copy();
        damaged.put(target, source.contents(from));
        is(tryOpen(damaged).code, "KRON_JOURNAL_CORRUPT", `${from} over ${target}`);
      }
    }
  }
  const damaged = disk.copy();
  damaged.put(`${directory}/kron.sync`, otherDisk.contents(`${directory}/kron.sync`));
  is(tryOpen(damaged).code, "KRON_JOURNAL_CORRUPT", "sync marker from another journal");
});

test("a corruption error reports the location, the affected entries, and how to repair it", async () => {
  const { disk, numbers } = await createJournal();
  const sealed = files(disk).filter((path) => /[0-9a-f]{16}$/.test(path))[0] ?? "";
  const damaged = disk.copy();
  damaged.put(sealed, disk.contents(sealed).fill(0xff, 1024, 1025));
  try {
    open(damaged);
    ok(false, "expected open() to throw");
  } catch (error) {
    ok(isKronError(error, "KRON_JOURNAL_CORRUPT"));
    if (!isKronError(error)) return;
    ok(error.hint?.includes("kron journal repair --accept-loss"));
    const { segment, offset, firstIndex, lastIndex } = error.details as Record<string, unknown>;
    is(segment, "kron.aof.0000000000000001");
    is(offset, 1024);
    is(firstIndex, 2);
    ok(Number(lastIndex) >= 2 && Number(lastIndex) < numbers.length);
  }
});

test.run();
