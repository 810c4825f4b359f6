import * as assert from "uvu/assert";
import { scopedId } from "../../../src/core/model/ids.ts";
import { type RegisteredWorker, WorkerTable } from "../../../src/core/state/worker-table.ts";
import { suite } from "../../support/suite.ts";

const test = suite("worker table");

function add(table: WorkerTable, id: string, number: number): RegisteredWorker | undefined {
  return table.register({ number, id, tasks: [], leaseMs: 1_000, registeredAtMs: number, seenAtMs: number });
}

const idsOf = (table: WorkerTable) => Array.from(table.values(), ({ id }) => id);

test("register() rejects new and returning workers at the limit", () => {
  const table = new WorkerTable({ maxAlive: 2, maxLost: 5 });
  const a = add(table, "a", 1);
  assert.ok(a !== undefined && add(table, "b", 2) !== undefined);
  assert.is(add(table, "c", 3), undefined);
  table.markLost(a);
  assert.ok(add(table, "c", 3) !== undefined);
  assert.is(add(table, "a", 4), undefined);
  assert.is(add(table, "b", 5)?.number, 2);
  assert.equal([table.size, table.aliveCount], [3, 2]);
});

test("markLost() evicts the oldest lost worker that has no runs", () => {
  const table = new WorkerTable({ maxAlive: 9, maxLost: 1 });
  const [a, b, c] = ["a", "b", "c"].map((id, index) => add(table, id, index + 1) as RegisteredWorker);
  assert.ok(a !== undefined && b !== undefined && c !== undefined);
  a.runningCount = 1;
  table.markLost(a);
  table.markLost(b);
  assert.equal(idsOf(table), ["c", "a"]);
  assert.is(table.get(2), undefined);
  c.runningCount = 1;
  table.markLost(c);
  assert.equal(idsOf(table), ["a", "c"]);

  const idle = new WorkerTable({ maxAlive: 9, maxLost: 1 });
  for (const [index, id] of ["a", "b"].entries()) idle.markLost(add(idle, id, index + 1) as RegisteredWorker);
  assert.equal(idsOf(idle), ["b"]);
});

test("restore() preserves the order of values()", () => {
  const table = new WorkerTable();
  const workers = ["a", "b", "c"].map((id, index) => add(table, id, index + 1) as RegisteredWorker);
  table.markLost(workers[2] as RegisteredWorker);
  table.markLost(workers[0] as RegisteredWorker);
  const restored = new WorkerTable();
  restored.restore(Array.from(table.values(), (worker) => ({ ...worker })));
  assert.equal(idsOf(restored), ["b", "c", "a"]);
  for (const target of [table, restored]) add(target, "a", 9);
  assert.equal(idsOf(restored), ["a", "b", "c"]);
  assert.equal([...restored.values()], [...table.values()]);
});

test("register() leaves room for other tenants' workers", () => {
  const table = new WorkerTable({ maxAlive: 6, maxLost: 5 });
  const addFor = (tenant: string, number: number) => add(table, scopedId(tenant, `w${number}`), number);
  const [first, ...others] = [1, 2, 3, 4].map((number) => addFor("a", number));
  assert.equal(others.map(Boolean), [true, true, false]);
  table.markLost(first as RegisteredWorker);
  assert.equal([addFor("a", 5), addFor("b", 6), addFor("b", 7), addFor("a", 8)].map(Boolean), [
    true,
    true,
    true,
    false,
  ]);
});

test.run();
