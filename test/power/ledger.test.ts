import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { checkLedger, type Fact } from "./ledger.ts";

const test = suite("the power cut ledger");

const id = "due-1";
const started = (token: number): Fact => ({ id, kind: "started", token });
const missing: Fact = { id, kind: "missing" };
const completed: Fact = { id, kind: "completed" };
const brokenRules = (facts: readonly Fact[], isPruning = false): string[] =>
  checkLedger([{ id, kind: "enqueued" }, ...facts], isPruning).map(({ rule }) => rule);

test("an interrupted attempt may run again, with a higher token", () => {
  assert.equal(brokenRules([started(1), started(2), completed, { id, kind: "found", state: "completed" }]), []);
  assert.equal(brokenRules([started(1), started(1)]), ["token reused"]);
});

test("a job may only disappear if it could have been pruned", () => {
  assert.equal(brokenRules([started(1), missing]), ["lost"]);
  assert.equal(brokenRules([missing], true), ["lost"]);
  assert.equal(brokenRules([started(1), missing], true), []);
});

test("an acknowledged outcome is final", () => {
  assert.equal(brokenRules([completed, started(2)]), ["ran after finishing"]);
  assert.equal(brokenRules([completed, { id, kind: "found", state: "waiting" }]), ["outcome changed"]);
});

test("a wrong payload or result is reported", () => {
  assert.equal(brokenRules([{ id, kind: "corrupt" }]), ["corrupt"]);
});

test.run();
