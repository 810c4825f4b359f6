import * as assert from "uvu/assert";
import type { Run } from "../../../src/core/model/runs/run.ts";
import { RunTable } from "../../../src/core/state/run-table.ts";
import { suite } from "../../support/suite.ts";

const test = suite("run table");

function run(id: number, itemIndex: number): Run {
  return { id, itemIndex, payload: null, failures: null } as Run;
}

test("looks up runs by ID and by timer, in creation order", () => {
  const table = new RunTable();
  const runs = [run(1, 7), run(2, 8), run(3, 7), run(4, 7)];
  for (const item of runs) table.add(item);
  assert.is(table.size, 4);
  assert.is(table.get(3), runs[2]);
  assert.ok(table.has(4));
  assert.not.ok(table.has(5));
  assert.equal(
    Array.from(table.values(), ({ id }) => id),
    [1, 2, 3, 4],
  );
  assert.equal([...table.values()], runs);
  assert.equal(table.ofItem(7), [runs[0], runs[2], runs[3]]);
  assert.equal(table.ofItem(8), [runs[1]]);
  assert.equal(table.ofItem(9), []);
});

test("remove() deletes a run without mutating previously returned lists", () => {
  const table = new RunTable();
  const runs = [run(1, 7), run(2, 7), run(3, 8)];
  for (const item of runs) table.add(item);
  const before = table.ofItem(7);
  for (const item of runs) table.remove(item);
  assert.equal(before, [runs[0], runs[1]]);
  assert.equal(table.ofItem(7), []);
  assert.equal(table.ofItem(8), []);
  assert.is(table.size, 0);
});

test("remove() ignores an unknown run", () => {
  const table = new RunTable();
  const stored = [run(1, 7), run(2, 7), run(3, 8)];
  for (const item of stored) table.add(item);
  for (const itemIndex of [7, 8, 9]) table.remove(run(99, itemIndex));
  assert.equal(table.ofItem(7), stored.slice(0, 2));
  assert.equal(table.ofItem(8), stored.slice(2));
  assert.is(table.size, 3);
});

test.run();
