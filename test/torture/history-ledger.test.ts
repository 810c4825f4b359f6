import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import type { Fact, FoundRun } from "./facts.ts";
import { HistoryLedger } from "./history-ledger.ts";

const test = suite("torture/history-ledger");
const run: FoundRun = { runId: "r1", outcome: "SUCCEEDED", atMs: 1_000 };

function countProblems(search: Omit<Extract<Fact, { kind: "searched" }>, "kind">, isPruned = true): number {
  const ledger = new HistoryLedger(isPruned);
  ledger.record({ kind: "run", event: { type: "RUN_SUCCEEDED", timerId: "t", runId: "r1", attempt: 1, atMs: 1_000 } });
  ledger.record({ kind: "surveying" });
  ledger.record({ kind: "searched", ...search });
  return ledger.problems.length;
}

test("accepts a run that's found or reported as pruned", () => {
  assert.is(countProblems({ runs: [run] }), 0);
  assert.is(countProblems({ runs: [], prunedUntilMs: 1_000 }), 0);
});

test("detects a missing, duplicated, or changed run", () => {
  assert.is(countProblems({ runs: [] }), 1);
  assert.is(countProblems({ runs: [], prunedUntilMs: 999 }), 1);
  assert.is(countProblems({ runs: [run, run] }), 1);
  assert.is(countProblems({ runs: [{ ...run, outcome: "DEAD" }] }), 1);
});

test("detects false reports of damage and pruning", () => {
  assert.is(countProblems({ runs: [run], isDamaged: true }), 1);
  assert.is(countProblems({ runs: [run], prunedUntilMs: 1 }, false), 1);
});

test.run();
