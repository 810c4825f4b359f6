import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { WorkflowChecker, type WorkflowEvent } from "./workflow-checker.ts";

const test = suite("workflow checker");

const correct: readonly WorkflowEvent[] = [
  { type: "passed", point: "pay", token: 3, value: "2" },
  { type: "ran", point: "pay", token: 1 },
  { type: "ran", point: "pay", token: 2 },
  { type: "passed", point: "pay", token: 2, value: "2" },
  { type: "passed", point: "approval", token: 3, value: "ada" },
  { type: "signaled", value: "ada" },
  { type: "passed", point: "end", token: 3, value: "true" },
];

function countProblems(events: readonly WorkflowEvent[], mayBeLost = false): number {
  const checker = new WorkflowChecker();
  for (const event of events) checker.record({ kind: "workflow", id: "job", ...event }, mayBeLost);
  return checker.finish().length;
}

test("accepts a step that runs again before it's saved", () => assert.is(countProblems(correct), 0));

for (const [fault, events] of Object.entries<readonly WorkflowEvent[]>({
  "a saved step that runs again": [...correct, { type: "ran", point: "pay", token: 3 }],
  "a different path": [...correct, { type: "passed", point: "approval", token: 4, value: "undefined" }],
  "a lost signal": [...correct, { type: "signaled", value: "grace" }],
  "a lost job": [{ type: "enqueued" }],
})) {
  test(`finds ${fault}, except in a rollback`, () => {
    assert.equal([countProblems(events), countProblems(events, true)], [1, 0]);
  });
}

test.run();
