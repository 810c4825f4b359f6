import * as assert from "uvu/assert";
import { bytesToRead, readJournal, withReadProgress } from "../../src/journal/reader.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";
import { directory } from "./harness.ts";
import { baseAt, longDisk, sealedFirstIndexes } from "./long-journal.ts";

const test = suite("counted disk");

function createCounter() {
  let bytes = 0;
  const add = (count: number, unit: string): void => {
    assert.is(unit, "bytes");
    bytes += count;
  };
  return { progress: { begin: () => undefined, add }, counted: () => bytes };
}

test("reports every byte read, and the total is close to the estimate", async () => {
  const disk = await longDisk(40);
  for (const index of [0, Number(sealedFirstIndexes(disk).at(-1)), 39, 40]) {
    const { progress, counted } = createCounter();
    const estimated = bytesToRead(directory, disk, index + 1);
    readJournal(
      directory,
      withReadProgress(disk, progress),
      () => undefined,
      index === 0 ? {} : { base: baseAt(index) },
    );
    // Recovery first reads a few extra pages to inspect the directory.
    assert.ok(counted() >= estimated, `${counted()} of ${estimated}`);
    assert.ok(counted() < estimated + 64 * 1024, `${counted()} of ${estimated}`);
  }
});

test("estimates zero bytes for an empty directory", () => {
  const disk = new SimDisk();
  disk.createDirectory(directory);
  assert.is(bytesToRead(directory, disk, 1), 0);
  assert.is(Reflect.get(withReadProgress(disk, createCounter().progress), "somethingElse"), undefined);
});

test.run();
