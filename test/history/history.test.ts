import * as assert from "uvu/assert";
import { apply } from "../../src/core/apply/apply.ts";
import { Kind } from "../../src/core/model/record.ts";
import { newestRun, unlimitedRetention } from "../../src/core/model/runs/history.ts";
import { decodeValue } from "../../src/core/values/encoded-value.ts";
import { History } from "../../src/history/history.ts";
import { importedRowOf } from "../support/imported-rows.ts";
import { boom, onceOf } from "../support/state-lab.ts";
import { suite } from "../support/suite.ts";
import { HistoryLab, readAll, toExpectedRows } from "./history-lab.ts";

const test = suite("reading history");

function start(): readonly [HistoryLab, History] {
  const lab = new HistoryLab();
  return [lab, new History({ state: lab.state, retention: unlimitedRetention, clock: lab.clock })];
}

test.slow("read() merges the series in sequence order across many blocks", async () => {
  const [lab, history] = start();
  for (let i = 0; i < 1_500; i++) {
    lab.job(`job-${i}`, { task: "mail", tags: [`customer:${i % 7}`], payload: { i }, isDead: i % 50 === 0 });
    lab.tick("busy", 1_000);
    if (i % 400 === 0) lab.tick("nightly", 86_400_000);
  }
  assert.equal(toExpectedRows(await readAll(history)), lab.rows);
  const tagged = lab.rows.filter(({ tags }) => tags.includes("customer:3"));
  assert.equal(toExpectedRows(await readAll(history, { tags: ["customer:3"] })), tagged);
});

test("hasError finds a success that failed before, whatever its count of attempts says", async () => {
  for (const format of [7, 8]) {
    const [lab, history] = start();
    lab.state.format = format;
    const failures = [
      {
        attempt: 1,
        outcome: "FAILED",
        endedAtMs: 1_600,
        durationUs: 0,
        error: boom,
        worker: null,
        token: 0,
        termination: null,
      },
    ] as const;
    const rows = [importedRowOf({ attempts: 1, detail: { failures } })];
    apply(lab.state, 1, 0, [lab.atMs, [Kind.HISTORY_IMPORTED, 0, rows]]);
    assert.is((await readAll(history, { hasError: true })).length, 1);
  }
});

test("a row retains an evicted job's payload and definition", async () => {
  const [lab, history] = start();
  const long = Array.from({ length: 20 }, (_, at) => at);
  const payloads = [
    { to: "ü@example.org", nested: { list: [1, -3, 2.5, null, true], none: {} }, long },
    Object.fromEntries(long.map((at) => [`m${at}`, at])),
    { large: "x".repeat(40_000), bytes: Buffer.of(1) },
    "text",
  ];
  for (const [at, payload] of payloads.entries()) lab.job(`job-${at}`, { payload, isDead: at === 0 });
  const rows = (await readAll(history)).reverse();
  assert.equal(
    rows.map(({ payload }) => decodeValue(payload)),
    payloads,
  );
  assert.equal(rows[0]?.definition, onceOf());
  assert.equal(rows[0]?.detail?.failures?.[0]?.error, boom);
});

test("the byte prefilter sees IDs and payloads, and skips blocks without a match", async () => {
  const [lab, history] = start();
  lab.job("one", { payload: "needle" });
  const find = (text: string) => newestRun(history, { mayContain: (bytes) => Buffer.from(bytes).includes(text) });
  assert.is((await find("needle"))?.timerId, "one");
  assert.is((await find("one"))?.timerId, "one");
  assert.is(await find("other"), undefined);
});

test.run();
