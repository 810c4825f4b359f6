import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { expectedCause, type TreeEvent } from "./tree-checker.ts";
import { WorkflowChecker, type WorkflowEvent } from "./workflow-checker.ts";

const test = suite("workflow checker");

const correct: readonly WorkflowEvent[] = [
  { type: "passed", point: "pay", token: 3, value: "2" },
  { type: "ran", point: "pay", token: 1, key: "pay" },
  { type: "ran", point: "pay", token: 2, key: "pay" },
  { type: "passed", point: "pay", token: 2, value: "2" },
  { type: "passed", point: "approval", token: 3, value: "ada" },
  { type: "signaled", value: "ada" },
  { type: "passed", point: "end", token: 3, value: "true" },
];

const restart = "approval";
const restarting: readonly WorkflowEvent[] = [...correct.slice(0, -1), { type: "restarting" }];

/** Returns a job that's restarted from its approval, and then has this signal and key. */
function restarted({ signal = "grace", key = "pay~1" } = {}): WorkflowEvent[] {
  return [
    ...restarting,
    { type: "signaled", value: signal },
    { type: "passed", point: "approval", token: 5, restart, value: signal },
    { type: "ran", point: "pay", token: 5, restart, key },
    { type: "passed", point: "pay", token: 5, restart, value: "5" },
    { type: "passed", point: "end", token: 5, restart, value: "true" },
  ];
}

/** Returns a job that's restarted before its handler has seen any of `signals`. */
function restartedEarly(...signals: readonly string[]): WorkflowEvent[] {
  return [
    ...signals.map((value) => ({ type: "signaled", value }) as const),
    ...restarted().filter((event) => !("value" in event && event.value === "ada")),
  ];
}

/** A tree whose leaf dies once. */
const repaired: readonly TreeEvent[] = [
  { type: "planted", node: "" },
  { type: "began", node: "a1", jobId: "leaf", token: 2 },
  { type: "died", node: "a1", runId: "run_2" },
  { type: "died", node: "", runId: "run_1" },
  { type: "retrying", node: "", cause: expectedCause },
  { type: "began", node: "a1", jobId: "leaf", token: 5 },
  { type: "returned", node: "a1", token: 5 },
  { type: "received", node: "a1", result: 5 },
  { type: "returned", node: "", token: 6 },
];

function countProblems(events: readonly (WorkflowEvent | TreeEvent)[], mayBeLost = false): number {
  const checker = new WorkflowChecker();
  for (const event of events) checker.record({ kind: "workflow", id: "job", ...event }, mayBeLost);
  return checker.finish().length;
}

test("accepts a step that runs again before it's saved", () => assert.is(countProblems(correct), 0));

test("accepts a restart that takes effect once, or that has no answer and no effect", () => {
  for (const events of [restarted(), restartedEarly("ada"), [...correct, { type: "restarting" } as const]])
    assert.is(countProblems(events), 0);
});

test("accepts a tree that one retry repairs", () => assert.is(countProblems(repaired), 0));

for (const [fault, events] of Object.entries<readonly (WorkflowEvent | TreeEvent)[]>({
  "a saved step that runs again": [...correct, { type: "ran", point: "pay", token: 3, key: "pay" }],
  "a different path": [...correct, { type: "passed", point: "approval", token: 4, value: "undefined" }],
  "a lost signal": [...correct, { type: "signaled", value: "grace" }],
  "a lost job": [{ type: "enqueued" }],
  "a key that changes": [...correct, { type: "ran", point: "pay", token: 2, key: "pay~1" }],
  "a result after a timeout": [...correct, { type: "timedOut", point: "pay", token: 2 }],
  "a lost restart": [...correct, { type: "restarting" }, { type: "restarted" }],
  "a refused restart that takes effect": [...restarted(), { type: "refused" }],
  "a restart that's undone": [...restarted(), { type: "passed", point: "pay", token: 6, value: "2" }],
  "a restart that repeats": [...restarted(), { type: "ran", point: "pay", token: 6, restart, key: "pay~1" }],
  "a restart that keeps a key": restarted({ key: "pay" }),
  "a restart that keeps a signal": restarted({ signal: "ada" }),
  "a restart that forgets two signals": restartedEarly("ada", "edsger"),
  "a restart that forgets an earlier step": [
    ...restarted(),
    { type: "passed", point: "air", token: 1, value: "1" },
    { type: "passed", point: "air", token: 5, restart, value: "5" },
  ],
  "a lost tree": repaired.slice(0, -1),
  "a child that's created twice": [...repaired, { type: "began", node: "a1", jobId: "twin", token: 3 }],
  "a completed child that runs again": [...repaired, { type: "began", node: "a1", jobId: "leaf", token: 7 }],
  "another child's result": [...repaired, { type: "received", node: "a1", result: 4 }],
  "a retry that repairs nothing": [...repaired, { type: "died", node: "", runId: "run_3" }],
  "a parent that Kron kills": [...repaired, { type: "retrying", node: "", cause: "A result has been pruned" }],
})) {
  test(`finds ${fault}, except in a rollback`, () => {
    assert.equal([countProblems(events), countProblems(events, true)], [1, 0]);
  });
}

test.run();
