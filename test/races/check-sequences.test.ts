/** Tests the checker itself, by showing it each kind of violation that it's supposed to catch. */

import { is, match } from "uvu/assert";
import { suite } from "../support/suite.ts";
import { checkSequences } from "./check-sequences.ts";
import type { Fact } from "./ledger.ts";

const test = suite("races/check-sequences");

const enqueued = (step: number, calledAtMs = 0): Fact => ({
  kind: "step-enqueued",
  group: "g",
  step,
  route: "producer",
  calledAtMs,
});
const started = (step: number): Fact => ({ kind: "step-started", group: "g", step });

/** Each fact's time is its index. */
function findProblems(...facts: readonly Fact[]): string {
  return checkSequences(facts.map((fact, atMs) => ({ ...fact, atMs, pid: 1 }))).problems.join("; ");
}

test("accepts steps that start in order, even if one is repeated", () => {
  is(findProblems(enqueued(0), started(0), started(1), enqueued(1), started(0)), "");
});

test("finds a step that was overtaken or lost, and a cancel that missed", () => {
  match(findProblems(enqueued(0), enqueued(1), started(1), started(0)), /step 1 .* overtook step 0/);
  match(findProblems(enqueued(0)), /never ran/);
  match(findProblems({ kind: "cancel-missed", id: "j", route: "transaction", calledAtMs: 0 }), /overtook job j/);
});

test("a rollback only excuses the calls that overlap it", () => {
  const [start, end] = [{ kind: "rollback-start" }, { kind: "rollback-end" }] as const;
  is(findProblems(start, enqueued(0), end, enqueued(1, 1)), "");
  match(findProblems(enqueued(0), start, end), /never ran/);
  match(findProblems(start, end, enqueued(0, 2)), /never ran/);
});

test.run();
