import * as assert from "uvu/assert";
import type { HistoryDetail } from "../../../src/core/history.ts";
import { History } from "../../../src/core/state/history.ts";
import { emptyRow, HistoryWorkers } from "../../../src/core/state/history-rows.ts";
import { suite } from "../../support/suite.ts";

const test = suite("history-workers");

test("get() gives the worker and the token that a row was given", () => {
  const workers = new HistoryWorkers();
  workers.set(7, "mail", 2 ** 40);
  workers.set(8, "mail", 3);
  workers.set(70_000, "bills", 4);
  assert.equal(
    [7, 8, 70_000].map((at) => workers.get(at)),
    [
      { worker: "mail", token: 2 ** 40 },
      { worker: "mail", token: 3 },
      { worker: "bills", token: 4 },
    ],
  );
  assert.is(workers.size, 2);
});

test("delete() releases an id with its last row, and others can use its place", () => {
  const workers = new HistoryWorkers();
  for (let life = 0; life < 1_000; life++) {
    workers.set(1, `worker-${life}`, life);
    workers.set(2, `worker-${life}`, life);
    workers.delete(1);
    assert.is(workers.size, 1);
    assert.equal(workers.get(2), { worker: `worker-${life}`, token: life });
    workers.delete(2);
    // A row without a worker may be released too.
    workers.delete(2);
    assert.is(workers.size, 0);
  }
});

test("a row of history keeps its worker together with all other fields", () => {
  const work = { worker: "mail", token: 5 };
  const error = ["Error", "down", null, null] as const;
  const failure = {
    attempt: 1,
    outcome: "FAILED",
    endedAtMs: 1,
    tookUs: 2,
    error,
    worker: "mail",
    token: 7,
    ending: null,
  } as const;
  const details: readonly HistoryDetail[] = [
    work,
    { ...work, failures: [failure] },
    { ...work, result: 1 },
    { ...work, resultNote: "too long" },
    { ...work, reason: "asked to" },
    { ...work, ending: "given-up" },
    { result: 2 },
  ];
  const history = new History({ perTimerMax: details.length, rowsMax: details.length });
  // The second time rows are used that had something else.
  for (const all of [details, details.toReversed()]) {
    for (const detail of all) history.add(0, { ...emptyRow(), detail });
    const found: unknown[] = [];
    history.visit(0, (row) => found.push(row.detail) > 0);
    assert.equal(found, all.toReversed());
  }
});

test.run();
