import assert from "node:assert/strict";
import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import { rowsPerRange } from "../../../src/core/model/runs/success-range.ts";
import { maxOwnerCounts, SuccessCounts } from "../../../src/core/state/success-counts.ts";
import { suite } from "../../support/suite.ts";

const test = suite("success counts");

const job = { schedule: { kind: "after", afterMs: 0 }, target: { kind: "task", task: "mail" } } as ItemDefinition;

function addSuccess(counts: SuccessCounts, seq: number, definition = job, tenant: string | null = null): void {
  const range = counts.addRow(seq);
  if (range !== undefined) counts.addSuccess(range, definition, tenant, "jobs", 1_000 + seq);
}

test("a range that has missed a row isn't extended", () => {
  const counts = new SuccessCounts();
  addSuccess(counts, 7);
  assert.deepEqual(counts.freeze(), []);

  for (const seq of [1, 2, 4, 5]) addSuccess(counts, rowsPerRange + seq);
  assert.deepEqual(
    counts.ranges.map(({ above, through, oneTimeCount }) => [above, through, oneTimeCount]),
    [[rowsPerRange, rowsPerRange + 2, 2]],
  );
});

test("a frozen copy doesn't change, and continues where it was once restored", () => {
  const counts = new SuccessCounts();
  addSuccess(counts, 1);
  const frozen = counts.freeze();
  addSuccess(counts, 2);

  const restored = new SuccessCounts();
  restored.restore([...frozen]);
  addSuccess(restored, 2);
  assert.deepEqual(restored.ranges, counts.ranges);
  assert.deepEqual(restored.ranges[0]?.owners, [{ tenant: null, task: "mail", series: "jobs", count: 2 }]);

  restored.forget(({ above }) => above === 0);
  assert.deepEqual(restored.ranges, []);
});

test("a notification without a task has no owner, and a job's own age is kept apart", () => {
  const counts = new SuccessCounts();
  addSuccess(counts, 1, { ...job, history: { ageMs: 7_200_000 } } as ItemDefinition);
  addSuccess(counts, 2, { ...job, target: { kind: "http" }, notification: {} } as ItemDefinition);

  const owners = [{ tenant: null, task: "mail", series: "jobs", count: 1 }];
  const times = { oldestMs: 1_002, ownKeptThroughMs: 7_201_001 };
  assert.deepEqual(counts.ranges, [{ above: 0, through: 2, oneTimeCount: 2, ...times, owners }]);
});

test("the oldest ranges go once there are too many owners", () => {
  const counts = new SuccessCounts();
  const keptCount = Math.floor(maxOwnerCounts / (rowsPerRange + 1));
  for (let seq = 1; seq <= (keptCount + 1) * rowsPerRange + 1; seq++) addSuccess(counts, seq, job, `tenant-${seq}`);
  assert.equal(counts.ranges[0]?.above, rowsPerRange);
});

test.run();
