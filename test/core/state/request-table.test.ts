import * as assert from "uvu/assert";
import { RequestTable } from "../../../src/core/state/request-table.ts";
import { suite } from "../../support/suite.ts";

const test = suite("request table");

const idsOf = (table: RequestTable) => Array.from(table.entries(), ([id]) => id);

test("evicts the oldest requests when the count, size, or age limit is exceeded", () => {
  const table = new RequestTable({ maxRequests: 3, maxNumbers: 6, retentionMs: 1_000 });
  for (const [id, runs] of [
    ["a", [1, 1]],
    ["b", [2, 2]],
    ["c", [3, 3]],
    ["d", [4, 4]],
  ] as const) {
    table.add(id, { atMs: 5_000, runs });
  }
  assert.equal(idsOf(table), ["b", "c", "d"]);
  table.add("e", { atMs: 5_000, runs: [5, 5, 6, 6] });
  assert.equal(idsOf(table), ["d", "e"]);
  table.add("f", { atMs: 6_000, runs: [] });
  assert.equal(idsOf(table), ["d", "e", "f"]);
  table.add("g", { atMs: 6_001, runs: [] });
  assert.equal(idsOf(table), ["f", "g"]);
  for (const id of ["h", "i"]) table.add(id, { atMs: 6_001, runs: [] });
  assert.equal(idsOf(table), ["g", "h", "i"]);
});

test("drops a request that exceeds the size limit on its own", () => {
  const table = new RequestTable({ maxRequests: 3, maxNumbers: 2, retentionMs: 1_000 });
  table.add("a", { atMs: 5_000, runs: [1, 1, 2, 2] });
  assert.is(table.size, 0);
  table.add("b", { atMs: 5_000, runs: [3, 3] });
  assert.equal(idsOf(table), ["b"]);
});

test("a backward clock step doesn't expire requests", () => {
  const table = new RequestTable({ maxRequests: 3, maxNumbers: 6, retentionMs: 1_000 });
  table.add("a", { atMs: 9_000, runs: [1, 1] });
  table.add("b", { atMs: 1_000, runs: [2, 2] });
  assert.equal(table.get("a")?.runs, [1, 1]);
  assert.is(table.size, 2);
});

test.run();
