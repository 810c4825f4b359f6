/** Tests the checker itself, by showing it each kind of violation that it's supposed to catch. */

import { equal, match } from "uvu/assert";
import { suite } from "../support/suite.ts";
import { type Change, ReplicaChecker, type ReplicaFact } from "./replica-checker.ts";

const test = suite("torture/replica-checker");

const job = (status: "requested" | "acknowledged" | "rolled-back"): ReplicaFact => ({ kind: "job", mark: "j", status });
const started = (run: string, attempt = 1, token = 7): ReplicaFact => ({
  kind: "started",
  run,
  attempt,
  token,
  mark: "j",
});
const row = (run: string | undefined, firstMs = 0): ReplicaFact => ({
  kind: "row",
  timer: "null/tick",
  run,
  outcome: "SUCCEEDED",
  token: 7,
  firstMs,
  lastMs: firstMs,
});
const change = (status: "requested" | "acknowledged" | "unchanged" | "rejected", action: Change): ReplicaFact => ({
  kind: "change",
  id: "t",
  action,
  status,
});
const timer = (state: "scheduled" | "paused", mark = "m1"): ReplicaFact => ({ kind: "timer", id: "t", state, mark });
const created = [change("requested", { mark: "m1" }), change("acknowledged", { mark: "m1" })];

function findProblems(...facts: readonly ReplicaFact[]): string {
  const checker = new ReplicaChecker();
  for (const fact of facts) checker.record(fact);
  checker.finish();
  return checker.problems.join("; ");
}

test("finds no problems in a consistent trace", () => {
  equal(
    findProblems(
      job("requested"),
      job("acknowledged"),
      started("r"),
      { kind: "result", mark: "j", token: 7 },
      row("r"),
    ),
    "",
  );
  equal(findProblems(job("rolled-back")), "");
  equal(findProblems(...created, change("requested", "paused"), change("unchanged", "paused"), timer("paused")), "");
  equal(findProblems(...created, change("requested", "paused"), change("acknowledged", "paused"), timer("paused")), "");
});

test("a timer that nobody cancelled may only be cancelled if it ended with a run that was replaced", () => {
  const cancelled = { kind: "timer", id: "t", state: "cancelled", mark: "m1" } as const;
  match(findProblems(...created, cancelled), "is cancelled with definition m1, but should be active");
  equal(findProblems(...created, { ...cancelled, wasReplaced: true }), "");
});

test("detects a reused key, run ID, or fencing token, and a token that goes backward", () => {
  const first = { kind: "identifiers", key: "k", runId: "r", token: 7, requestMark: "a", atMs: 1 } as const;
  const second = { ...first, key: "l", runId: "s", token: 8, requestMark: "b", atMs: 3 } as const;
  const enqueuing = { kind: "enqueuing", mark: "b", atMs: 2 } as const;
  equal(findProblems(first, enqueuing, second), "");
  match(findProblems(first, { ...second, key: "k" }), "Key k was used for both a and b");
  match(findProblems(first, { ...second, runId: "r" }), "Run r was used");
  match(findProblems(first, { ...second, token: 7 }), "Token 7 was used");
  match(findProblems(first, enqueuing, { ...second, token: 6 }), "got token 6 after 7");
});

test("reports a lost job unless the database may have rolled it back", () => {
  const checker = new ReplicaChecker();
  checker.record(job("acknowledged"));
  checker.mayLoseWrites = true;
  checker.record({ kind: "job", mark: "lost", status: "acknowledged" });
  checker.finish();
  equal(checker.problems, ["Job j was acknowledged but never started"]);
});

test("allows either result for an unacknowledged change", () => {
  for (const state of ["scheduled", "paused"] as const) {
    equal(findProblems(...created, change("requested", "paused"), timer(state)), "");
  }
});

test("detects finished work that runs again, unless its process was killed", () => {
  const facts = [started("r"), { kind: "finished", by: "p", run: "r", attempt: 1 }, started("r", 2), row("r")] as const;
  match(findProblems(...facts), "started again after p finished it");
  const checker = new ReplicaChecker();
  checker.allowRepeats("p");
  for (const fact of facts) checker.record(fact);
  checker.finish();
  equal(checker.problems, []);
});

test("detects a job that was lost, ran twice, or ran despite a rollback", () => {
  match(findProblems(job("requested"), job("acknowledged")), "never started");
  match(findProblems(job("acknowledged"), started("r")), "has no outcome");
  match(findProblems(job("acknowledged"), started("r"), started("s"), row("r"), row("s")), "has two runs: r and s");
  match(
    findProblems(job("acknowledged"), started("r"), started("r", 1, 8), row("r")),
    "started twice, with tokens 7 and 8",
  );
  match(findProblems(job("rolled-back"), started("r"), row("r")), "was rolled back");
  const onceJob = { mark: "once j", kind: "job" } as const;
  const onceStarted = { ...started("r"), mark: "once j" } as ReplicaFact;
  const dead = { ...row("r"), outcome: "DEAD" } as ReplicaFact;
  match(findProblems({ ...onceJob, status: "rolled-back" }, onceStarted, dead), "was rolled back");
  match(
    findProblems(job("acknowledged"), started("r"), { kind: "result", mark: "j", token: 6 }, row("r")),
    "finished with token 6",
  );
});

test("detects a repeated job with retry: false, and a rate limit violation", () => {
  const once = (mark: string, startedMs: number): ReplicaFact[] => [
    { kind: "started", run: mark, attempt: 1, token: 7, mark: `once ${mark}` },
    { ...(row(mark) as Extract<ReplicaFact, { kind: "row" }>), timer: "null/once:x", startedMs },
  ];
  const marks = Array.from({ length: 11 }, (_, n) => `j${n}`);
  equal(findProblems(...marks.flatMap((mark, at) => once(mark, at * 100))), "");
  match(findProblems(...marks.flatMap((mark, at) => once(mark, at * 99))), "More than 10 runs started");
  match(findProblems(...once("j", 0), { ...started("j", 2), mark: "once j" } as ReplicaFact), "started 2 times");
  const acknowledged: ReplicaFact = { kind: "job", mark: "once j", status: "acknowledged", timer: "null/once:x" };
  const dead = { ...once("j", 0)[1], outcome: "DEAD" } as ReplicaFact;
  equal(findProblems(acknowledged, dead), "", "killed before the handler was called");
  match(findProblems(acknowledged), "never started");
  match(
    findProblems({ ...acknowledged, timer: "null/once:y" }, dead),
    "never started",
    "the run belongs to another job",
  );
});

test("detects a missing timer, and one that differs from its acknowledged state", () => {
  match(findProblems(...created), "is missing");
  match(findProblems(...created, timer("paused")), "should be active with definition m1");
  match(findProblems(...created, timer("scheduled", "m0")), "should be active with definition m1");
  match(
    findProblems(...created, change("requested", "paused"), change("rejected", "paused"), timer("paused")),
    "should be active",
  );
});

test("detects an occurrence with no outcome or with two", () => {
  equal(findProblems(row(undefined, 1_000), row(undefined, 2_000)), "");
  match(findProblems(row(undefined, 1_000), row(undefined, 3_000)), "3000 follows 1000");
  match(findProblems(row(undefined, 1_000), row(undefined, 1_000)), "1000 follows 1000");
});

test("lets a job vanish only if it was enqueued while the database could lose it", () => {
  for (const mayLoseWrites of [false, true]) {
    const checker = new ReplicaChecker();
    checker.mayLoseWrites = mayLoseWrites;
    checker.record({ kind: "job", mark: "a", status: "acknowledged", timer: "t" });
    checker.mayLoseWrites = false;
    checker.record({ kind: "not-found", mark: "a" });
    equal(checker.problems, mayLoseWrites ? [] : ["Job a was created but no longer exists"]);
  }
});

test("only a job's pause can outlast its cancellation", () => {
  const check = (isJob: boolean, ...actions: readonly Change[]): string => {
    const changes = actions.flatMap((action) =>
      (["requested", "acknowledged"] as const).map((status) => ({ ...change(status, action), isJob })),
    );
    return findProblems(...created, ...changes, timer("paused", "m2"));
  };

  equal(check(true, "paused", "cancelled", { mark: "m2" }), "");
  match(check(false, "paused", "cancelled", { mark: "m2" }), "should be active");
  match(check(true, "cancelled", { mark: "m2" }), "should be active");
  match(check(true, "paused", "cancelled", "active", { mark: "m2" }), "should be active");
});

test.run();
