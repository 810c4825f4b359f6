/** Tests the checker itself, by showing it each kind of violation that it's supposed to catch. */

import { equal, match } from "uvu/assert";
import { suite } from "../support/suite.ts";
import { ReplicaBook, type ReplicaFact } from "./replica-book.ts";

const test = suite("torture/replica-checker");

const job = (fate: "asked" | "made" | "undone"): ReplicaFact => ({ kind: "job", mark: "j", fate });
const began = (run: string, attempt = 1, token = 7): ReplicaFact => ({ kind: "began", run, attempt, token, mark: "j" });
const row = (run: string | undefined, firstMs = 0): ReplicaFact => ({
  kind: "row",
  timer: "null/tick",
  run,
  outcome: "SUCCEEDED",
  token: 7,
  firstMs,
  lastMs: firstMs,
});
const change = (fate: "asked" | "made" | "unchanged" | "refused", what: "paused" | { mark: string }): ReplicaFact => ({
  kind: "change",
  id: "t",
  what,
  fate,
});
const timer = (state: "scheduled" | "paused", mark = "m1"): ReplicaFact => ({ kind: "timer", id: "t", state, mark });
const created = [change("asked", { mark: "m1" }), change("made", { mark: "m1" })];

function judge(...facts: readonly ReplicaFact[]): string {
  const book = new ReplicaBook();
  for (const fact of facts) book.take(fact);
  book.finish();
  return book.problems.join("; ");
}

test("finds no problems in a consistent trace", () => {
  equal(judge(job("asked"), job("made"), began("r"), { kind: "heard", mark: "j", token: 7 }, row("r")), "");
  equal(judge(job("undone")), "");
  equal(judge(...created, change("asked", "paused"), change("unchanged", "paused"), timer("paused")), "");
  equal(judge(...created, change("asked", "paused"), change("made", "paused"), timer("paused")), "");
});

test("detects a reused key, run ID, or fencing token, and a token that goes backward", () => {
  const first = { kind: "numbered", key: "k", runId: "r", token: 7, order: "a", atMs: 1 } as const;
  const second = { ...first, key: "l", runId: "s", token: 8, order: "b", atMs: 3 } as const;
  const ordered = { kind: "ordered", mark: "b", atMs: 2 } as const;
  equal(judge(first, ordered, second), "");
  match(judge(first, { ...second, key: "k" }), "Key k was used for a, and for b");
  match(judge(first, { ...second, runId: "r" }), "Run r was used");
  match(judge(first, { ...second, token: 7 }), "Token 7 was used");
  match(judge(first, ordered, { ...second, token: 6 }), "got the token 6 after 7");
});

test("reports a lost job unless the database may have rolled it back", () => {
  const book = new ReplicaBook();
  book.take(job("made"));
  book.isDoubtful = true;
  book.take({ kind: "job", mark: "lost", fate: "made" });
  book.finish();
  equal(book.problems, ["Job j was acknowledged, and never began"]);
});

test("allows either result for an unacknowledged change", () => {
  for (const state of ["scheduled", "paused"] as const) {
    equal(judge(...created, change("asked", "paused"), timer(state)), "");
  }
});

test("detects finished work that runs again, unless its process was killed", () => {
  const facts = [began("r"), { kind: "finished", by: "p", run: "r", attempt: 1 }, began("r", 2), row("r")] as const;
  match(judge(...facts), "was finished by p, and began again");
  const book = new ReplicaBook();
  book.excuse("p");
  for (const fact of facts) book.take(fact);
  book.finish();
  equal(book.problems, []);
});

test("detects a job that was lost, ran twice, or ran despite a rollback", () => {
  match(judge(job("asked"), job("made")), "never began");
  match(judge(job("made"), began("r")), "has no outcome");
  match(judge(job("made"), began("r"), began("s"), row("r"), row("s")), "became the runs r and s");
  match(judge(job("made"), began("r"), began("r", 1, 8), row("r")), "began twice, as 7 and 8");
  match(judge(job("undone"), began("r"), row("r")), "was rolled back");
  const onceJob = { mark: "once j", kind: "job" } as const;
  const onceBegan = { ...began("r"), mark: "once j" } as ReplicaFact;
  const dead = { ...row("r"), outcome: "DEAD" } as ReplicaFact;
  match(judge({ ...onceJob, fate: "undone" }, onceBegan, dead), "was rolled back");
  match(judge(job("made"), began("r"), { kind: "heard", mark: "j", token: 6 }, row("r")), "had ended in attempt 6");
});

test("detects a repeated job with retry: false, and a rate limit violation", () => {
  const once = (mark: string, startedMs: number): ReplicaFact[] => [
    { kind: "began", run: mark, attempt: 1, token: 7, mark: `once ${mark}` },
    { ...(row(mark) as Extract<ReplicaFact, { kind: "row" }>), timer: "null/once:x", startedMs },
  ];
  const marks = Array.from({ length: 11 }, (_, n) => `j${n}`);
  equal(judge(...marks.flatMap((mark, at) => once(mark, at * 100))), "");
  match(judge(...marks.flatMap((mark, at) => once(mark, at * 99))), "More than 10 runs began");
  match(judge(...once("j", 0), { ...began("j", 2), mark: "once j" } as ReplicaFact), "began 2 times");
  const made: ReplicaFact = { kind: "job", mark: "once j", fate: "made", timer: "null/once:x" };
  const dead = { ...once("j", 0)[1], outcome: "DEAD" } as ReplicaFact;
  equal(judge(made, dead), "", "killed before the handler was called");
  match(judge(made), "never began");
  match(judge({ ...made, timer: "null/once:y" }, dead), "never began", "the run belongs to another job");
});

test("detects a missing timer, and one that differs from its acknowledged state", () => {
  match(judge(...created), "is not there");
  match(judge(...created, timer("paused")), "was active as m1");
  match(judge(...created, timer("scheduled", "m0")), "was active as m1");
  match(judge(...created, change("asked", "paused"), change("refused", "paused"), timer("paused")), "was active");
});

test("detects an occurrence with no outcome or with two", () => {
  equal(judge(row(undefined, 1_000), row(undefined, 2_000)), "");
  match(judge(row(undefined, 1_000), row(undefined, 3_000)), "3000 follows 1000");
  match(judge(row(undefined, 1_000), row(undefined, 1_000)), "1000 follows 1000");
});

test("lets a job vanish only if it was enqueued while the database could lose it", () => {
  for (const isDoubtful of [false, true]) {
    const book = new ReplicaBook();
    book.isDoubtful = isDoubtful;
    book.take({ kind: "job", mark: "a", fate: "made", timer: "t" });
    book.isDoubtful = false;
    book.take({ kind: "vanished", mark: "a" });
    equal(book.problems, isDoubtful ? [] : ["Job a was made, and is not known any more"]);
  }
});

test.run();
