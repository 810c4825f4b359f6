import { deepEqual, ok, strictEqual, throws } from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { LargePayloads } from "../../src/core/state/timers/large-payloads.ts";
import { SpillFiles } from "../../src/snapshot/spill-files.ts";
import { yieldToEventLoop } from "../../src/system/system.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { SpillDisk } from "../support/spill-disk.ts";
import { suite } from "../support/suite.ts";

const test = suite("spill files");
const minFileBytes = 10_000;

function createFixture(budgetBytes = 0) {
  const faults = new SpillDisk();
  const directory = freshDirectory();
  faults.disk.createDirectory(directory);

  const notices: string[] = [];
  const report = ({ kind }: { kind: string }): void => void notices.push(kind);
  const spill = new SpillFiles({ directory, disk: faults.disk, report, budgetBytes, minFileBytes });
  return { faults, directory, notices, spill, table: new LargePayloads(spill) };
}

function payloadOf(seed: number, length = 1_000): Uint8Array {
  return Uint8Array.from({ length }, (_, at) => seed + at);
}

for (const budgetBytes of [0, 20_000]) {
  test(`payloads and totals match a map through random changes and write errors, with a budget of ${budgetBytes}`, async () => {
    const { table, faults, spill, directory } = createFixture(budgetBytes);
    const random = new Seeded(seedFromEnvironment());
    const model = new Map<number, Uint8Array>();

    for (let step = 0; step < 2_000; step++) {
      const timerIndex = random.int(0, 60);
      deepEqual(table.get(timerIndex), model.get(timerIndex));

      faults.fault = random.int(0, 20) === 0 ? "write" : undefined;
      if (random.int(0, 3) === 0) model.delete(timerIndex);
      else model.set(timerIndex, payloadOf(step, random.int(1, 3_000)));
      const payload = model.get(timerIndex);
      table.delete(timerIndex);
      if (payload !== undefined) table.add(timerIndex, payload);

      strictEqual(
        table.bytes,
        [...model.values()].reduce((sum, { length }) => sum + length, 0),
      );
      if (step % 7 === 0) await yieldToEventLoop();
    }
    deepEqual(faults.disk.list(directory), []);

    for (const timerIndex of model.keys()) table.delete(timerIndex);
    deepEqual([table.bytes, table.residentBytes, spill.fileBytes], [0, 0, 0]);
    spill.close();
    strictEqual(faults.openCount, 0);
  });
}

test("a few stragglers don't hold on to the space of a whole backlog", async () => {
  const { table, spill } = createFixture();
  for (let timerIndex = 0; timerIndex < 500; timerIndex++) table.add(timerIndex, payloadOf(timerIndex));
  for (let timerIndex = 0; timerIndex < 500; timerIndex++) if (timerIndex % 10 !== 0) table.delete(timerIndex);

  await until(() => spill.fileBytes <= 2 * (table.bytes + minFileBytes), "the files have shrunk");

  for (let timerIndex = 0; timerIndex < 500; timerIndex += 10) deepEqual(table.get(timerIndex), payloadOf(timerIndex));
  spill.close();
  throws(() => table.get(0), { code: "KRON_STOPPED" });
});

test("payloads that can't be written count as memory, and are reported once", () => {
  const { table, faults, notices, spill } = createFixture();
  faults.fault = "write";

  for (const timerIndex of [0, 1]) table.add(timerIndex, payloadOf(timerIndex));

  ok(table.residentBytes >= table.bytes);
  strictEqual(notices.filter((kind) => kind === "spill-failed").length, 1);
  spill.close();
});

for (const fault of ["read", "damage"] as const) {
  test(`one bad read fails the spill for good (${fault})`, async () => {
    const { table, faults, spill } = createFixture();
    const failures: unknown[] = [];
    spill.onFailed = (error) => failures.push(error);
    table.add(0, payloadOf(0));

    for (const next of [fault, undefined]) {
      faults.fault = next;
      throws(() => table.get(0), { code: "KRON_JOURNAL_FAILED" });
    }

    await yieldToEventLoop();
    deepEqual(failures, [spill.failure]);
    spill.close();
  });
}

test("files on a tmpfs still count as memory", () => {
  const { table, spill } = createFixture();
  table.add(0, payloadOf(1));
  spill.isInMemory = false;
  const onDiskBytes = table.residentBytes;

  spill.isInMemory = true;
  ok(spill.fileBytes >= table.bytes);
  strictEqual(table.residentBytes, onDiskBytes + spill.fileBytes);
  spill.close();
});

test.run();
