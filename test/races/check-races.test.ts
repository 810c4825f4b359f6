/** Plants one fault at a time in a small ledger, to show that the checker would notice it. */

import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { checkRaces } from "./check-races.ts";
import { type Fact, limits, type Outcome, type QueueName, type Reply, type Request, type Start } from "./ledger.ts";

const test = suite("race checker");
const id = "contested:1";

function request(operation: Request["operation"], jobId: string, version = `${operation} ${jobId}`): Request {
  return { operation, id: jobId, script: { version, workMs: 0, failureCount: 0, snoozeCount: 0 } };
}

function send(requests: readonly Request[], reply: Reply = {}): Fact[] {
  const callId = JSON.stringify(requests);
  return [
    { kind: "call", callId, requests },
    { kind: "reply", callId, reply },
  ];
}

function call(operation: Request["operation"], jobId = id, reply: Reply = {}): Fact[] {
  return send([request(operation, jobId)], reply);
}

function start(token: number, overrides: Partial<Start> = {}): Fact {
  const version = `enqueue ${overrides.id ?? id}`;
  return { kind: "start", id, queue: "unlimited", runId: "run", key: "key", version, token, ...overrides };
}

function attempt(token: number, overrides: Partial<Start> = {}, outcome: Outcome = "succeeded"): Fact[] {
  return [start(token, overrides), { kind: "end", token, outcome }];
}

function final(result: number, jobId = id, state = "completed", runIds = ["run"]): Fact {
  const history = runIds.map((runId) => ({ runId, outcome: "SUCCEEDED", result }));
  return { kind: "final", id: jobId, queue: "unlimited", state, history };
}

function expired(state: "dead" | "missed", ageMs: number): Fact {
  const history = [{ runId: "run", outcome: state.toUpperCase(), ageMs }];
  return { kind: "final", ...expiring, queue: "unlimited", state, history };
}

function crowd(queue: QueueName, limit: number): Fact[] {
  const starts = Array.from({ length: limit + 1 }, (_, token) => start(token, { queue, group: "group" }));
  return [...starts, { kind: "draining" }];
}

/** Returns the rules that the facts break, if they're `stepMs` apart. */
function brokenRules(facts: readonly (Fact | Fact[])[], stepMs = 1): string[] {
  const { problems } = checkRaces(facts.flat().map((fact, index) => ({ ...fact, atMs: index * stepMs, pid: 1 })));
  return problems.map((problem) => problem.slice(0, problem.indexOf(":")));
}

const enqueue = call("enqueue");
const plain = { id: "plain:1" };
/** Proves that attempts with a token above 1 were assigned after this point. */
const marker = [...call("enqueue", plain.id), ...attempt(1, plain), final(1, plain.id)];
const dependent = { id: "dependent:1" };
const dependentRun = [
  ...send([{ ...request("enqueue", dependent.id), dependsOn: { jobs: [id], on: "completed" } }]),
  ...attempt(3, dependent),
  final(3, dependent.id),
];
const unique = { id: "unique:1" };
/** A second request arrives after attempt 0 has saved a cursor. */
const followedRun = [
  ...call("enqueue", unique.id),
  ...attempt(0, unique, "failed"),
  ...send([request("enqueue", unique.id, "later")]),
  ...marker,
];
const expiring = { id: "expiring:1" };
const enqueueExpiring = call("enqueue", expiring.id);
const first = { id: "plain:first", queue: "ordered", group: "group" } as const;
const second = { ...first, id: "plain:second" };
const reversedRuns = [...attempt(1, second), ...attempt(2, first), final(1, second.id), final(2, first.id)];

const faults: Record<string, readonly (Fact | Fact[])[]> = {
  "unexpected error": [call("enqueue", id, { code: "KRON_INTERNAL" })],
  "partial batch": [send([request("enqueue", id), request("enqueue", plain.id)]), final(2)],
  "token reused": [attempt(2), attempt(2)],
  "token out of order": [attempt(2), marker],
  "job lost": [enqueue],
  "rejected enqueue took effect": [call("enqueue", id, { code: "KRON_UNREACHABLE" }), final(2)],
  "not linearizable": [call("enqueue", "future:1", { isDuplicate: true }), final(0, "future:1")],
  "attempts overlapped": [enqueue, start(2), attempt(3), final(3)],
  "started before a dependency": [enqueue, dependentRun, attempt(4), final(4)],
  "ran after a failed dependency": [enqueue, final(2, id, "dead"), dependentRun],
  "wrong dependency results": [enqueue, final(2), dependentRun, { kind: "dependencies", ...dependent, results: [1] }],
  stuck: [enqueue, final(2, id, "waiting")],
  "dead too soon": [enqueue, attempt(2, {}, "failed"), final(2, id, "dead")],
  "cancelled by nobody": [enqueue, final(2, id, "cancelled")],
  "state and history disagree": [enqueue, call("cancel"), final(2, id, "cancelled")],
  "result without an attempt": [enqueue, attempt(2), final(3)],
  "more runs than requests": [enqueue, final(2, id, "completed", ["run", "other"])],
  "accepted request merged or replaced": [
    call("enqueue", "exclusive:1"),
    send([request("enqueue", "exclusive:1", "later")]),
    final(2, "exclusive:1"),
  ],
  "run not recorded once": [enqueue, attempt(2, { runId: "other" }), final(2)],
  "key changed": [enqueue, attempt(2, { key: "other" }, "failed"), attempt(3), final(3)],
  "cursor lost": [enqueue, attempt(2, {}, "failed"), { kind: "saved", token: 2 }, attempt(3), final(3)],
  "cursor from other work": [enqueue, attempt(3, { cursor: 2 }), final(3)],
  "resumed with another payload": [
    followedRun,
    attempt(2, { ...unique, cursor: 0, version: "later" }),
    final(2, unique.id),
  ],
  "success repeated": [enqueue, attempt(2), attempt(3), final(3)],
  "no run after a unique enqueue": [call("enqueue", "unique:1"), final(2, "unique:1")],
  "call overtook an enqueue": [enqueue, call("cancel", id, { code: "KRON_JOB_NOT_FOUND" }), final(2)],
  "started after cancel": [enqueue, call("cancel"), marker, attempt(2), final(2)],
  "started while paused": [enqueue, call("pause"), marker, attempt(2), final(2)],
  "stale payload": [enqueue, call("update"), marker, attempt(2), final(2)],
  "wrong final state": [call("enqueue", plain.id), final(1, plain.id, "dead")],
  "started early": [send([{ ...request("enqueue", plain.id), delayMs: 500 }]), attempt(1, plain), final(1, plain.id)],
  "retried early": [call("enqueue", plain.id), attempt(1, plain, "failed"), attempt(2, plain), final(2, plain.id)],
  "globalConcurrency exceeded": crowd("global", limits.globalConcurrency),
  "groupConcurrency exceeded": crowd("grouped", 1),
  "concurrency exceeded": crowd("local", limits.concurrency),
  "ordered concurrency exceeded": crowd("ordered", 1),
  "overtaken after it started": [start(1, first), { kind: "killed" }, attempt(2, second), attempt(3, first)],
  "overtaken while it waited": [call("enqueue", first.id), call("enqueue", second.id), reversedRuns],
  "started after its deadline": [
    enqueueExpiring,
    attempt(2, { ...expiring, ageMs: 2 * limits.expireAfterMs }),
    final(2, expiring.id),
  ],
  "missed too soon": [enqueueExpiring, expired("missed", limits.expireAfterMs / 2)],
  "missed after it started": [enqueueExpiring, start(2, expiring), expired("missed", limits.expireAfterMs)],
  "rate exceeded": crowd("rated", limits.rate),
  "groupRate exceeded": crowd("paced", limits.groupRate),
  "started in a paused group": [
    call("pause-group", "group-1"),
    marker,
    attempt(2, { queue: "grouped", group: "group-1" }),
  ],
  "started in a paused queue": [call("pause-queue", "pausable"), marker, attempt(2, { queue: "pausable" })],
  "wrong counts": [{ kind: "counts", queue: "global", dead: 1, unfinished: 0 }],
};
for (const [rule, facts] of Object.entries(faults))
  test(`reports "${rule}"`, () => assert.ok(brokenRules(facts).includes(rule)));

test("reports a job that was overtaken within its batch", () => {
  const batch = send([request("enqueue", first.id), request("enqueue", second.id)]);
  assert.equal(brokenRules([batch, reversedRuns]), ["overtaken while it waited"]);
});

test("reports a delayed job that was overtaken once it was due", () => {
  const delayed = send([{ ...request("enqueue", first.id), delayMs: 5 }]);
  assert.equal(brokenRules([delayed, call("enqueue", second.id), reversedRuns], 500), ["overtaken while it waited"]);
});

test("reports a late start that Kron's clock hides", () => {
  const facts = [enqueueExpiring, marker, attempt(2, expiring), final(2, expiring.id)];
  assert.equal(brokenRules(facts, 2 * limits.expireAfterMs), ["started after its deadline"]);
});

test("reports a job that died long before its deadline", () => {
  assert.equal(brokenRules([enqueueExpiring, attempt(2, expiring, "failed"), expired("dead", 0)]), ["dead too soon"]);
});

const allowed: typeof faults = {
  "overtaking a delayed job": [
    send([{ ...request("enqueue", first.id), delayMs: 5 }]),
    call("enqueue", second.id),
    reversedRuns,
  ],
  "a job that's missed at its deadline": [enqueueExpiring, expired("missed", limits.expireAfterMs)],
  "a death when a snooze would pass the deadline": [
    enqueueExpiring,
    attempt(2, expiring, "snoozed"),
    expired("dead", limits.expireAfterMs - limits.snoozeMs),
  ],
  "an attempt that may have been assigned before a cancel": [enqueue, call("cancel"), attempt(2), final(2)],
  "resuming with the old payload before a follow-up": [
    followedRun,
    attempt(2, { ...unique, cursor: 0 }),
    attempt(3, { ...unique, runId: "next", key: "next", version: "later" }),
    {
      kind: "final",
      ...unique,
      queue: "unlimited",
      state: "completed",
      history: [
        { runId: "next", outcome: "SUCCEEDED", result: 3 },
        { runId: "run", outcome: "SUCCEEDED", result: 2 },
      ],
    },
  ],
  "an attempt after a resume": [enqueue, call("pause"), marker, call("resume"), attempt(2), final(2)],
  "a repeat after a lost lease": [enqueue, attempt(2), { kind: "cut-off" }, attempt(3), final(3)],
  "a job that the database rolled back": [{ kind: "rollback-start" }, enqueue, { kind: "rollback-end" }],
  "a missing job whose outcome was unknown": [call("enqueue", id, { code: "KRON_OUTCOME_UNKNOWN" })],
};
for (const [name, facts] of Object.entries(allowed)) test(`allows ${name}`, () => assert.equal(brokenRules(facts), []));

test.run();
