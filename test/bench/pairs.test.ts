import { equal, is } from "uvu/assert";
import { compare } from "../../bench/report/figures.ts";
import { formatMultiple, pairedMultiple } from "../../bench/report/pairs.ts";
import { workload as longRunning } from "../../bench/workloads/long-running.ts";
import { suite } from "../support/suite.ts";

const test = suite("paired benchmark rounds");

const rate = ["value", { title: "Drain", unit: "/s" }] as const;
const time = ["value", { title: "Startup", unit: "ms" }] as const;
const rowOf = (...values: number[]) => ({ samples: values.map((value) => ({ value })) });

test("a machine that slows down between rounds doesn't move the multiple", () => {
  equal(pairedMultiple(rowOf(200, 100, 60), rowOf(100, 50, 30), rate), { median: 2, min: 2, max: 2, count: 3 });
});

test("it's the median of the rounds' ratios, and a shorter time is better", () => {
  const [own, rival] = [rowOf(10, 40, 90), rowOf(40, 20, 45)];
  equal(pairedMultiple(own, rival, rate), { median: 2, min: 0.25, max: 2, count: 3 });
  equal(pairedMultiple(own, rival, time), { median: 0.5, min: 0.5, max: 4, count: 3 });
});

test("a round that either row lacks is left out, and so is a row that failed", () => {
  is(pairedMultiple({ samples: [{}, { value: 6 }, { value: 1 }] }, rowOf(1, 2), rate)?.median, 3);
  is(pairedMultiple(rowOf(1), { ...rowOf(1), error: "Timed out" }, rate), undefined);
});

test("only a range that excludes 1 claims a win or a loss", () => {
  is(formatMultiple({ median: 1.6, min: 0.9, max: 2, count: 9 }), "Level, 1.6× (0.9–2)");
  is(formatMultiple({ median: 1.6, min: 1.01, max: 2, count: 9 }), "Level, 1.6× (1–2)");
  is(formatMultiple({ median: 1.6, min: 1.1, max: 2, count: 9 }), "1.6× (1.1–2)");
  is(formatMultiple({ median: 0.7, min: 0.6, max: 0.9, count: 9 }), "**0.7×** (0.6–0.9)");
});

test("a round with a zero still counts", () => {
  equal(pairedMultiple(rowOf(0, 0, 4), rowOf(2, 0, 2), rate), { median: 1, min: 0, max: 2, count: 3 });
});

test("a single round claims nothing", () => {
  is(formatMultiple({ median: 0.7, min: 0.7, max: 0.7, count: 1 }), "0.7× †");
});

test("a peer's figure comes from the rounds that Kron's row had", () => {
  const workload = { ...longRunning, columns: { value: rate[1] }, rows: { kron: "Kron", bullmq: "BullMQ" } };
  const rows = { kron: rowOf(2, 2), bullmq: rowOf(1, 1, 9, 9, 9) };
  const machine = { description: "", servers: "", syncMs: 0 };
  const results = { workloads: { [workload.name]: { date: "", commit: "", machine, rows } } };

  const figure = { title: "Drain", workload: workload.name, column: "value", row: "kron" };
  equal(compare(figure, [workload], results)?.peer, { median: 1, min: 1, max: 1, count: 2 });
});

test.run();
