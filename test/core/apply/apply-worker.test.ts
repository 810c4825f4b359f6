import * as assert from "uvu/assert";
import { apply } from "../../../src/core/apply/apply.ts";
import { checkState } from "../../../src/core/checks/invariants.ts";
import { encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { type Entry, Kind } from "../../../src/core/model/record.ts";
import { defaultWorkerLimits } from "../../../src/core/state/worker-table.ts";
import { boom, definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("applying worker and request records");
const task = definitionOf({ target: { kind: "task", task: "mail" } });
const commandTarget = { kind: "command", command: ["true"], cwd: undefined, env: {}, shell: false } as const;

/** Creates a state with a due task timer and a registered worker, `w`. */
function labWithWorker(overrides: Parameters<typeof definitionOf>[0] = {}): {
  lab: StateLab;
  timer: number;
  worker: number;
} {
  const lab = new StateLab();
  const timer = lab.create("a", { ...task, ...overrides }, 10_000);
  assert.is(lab.do([Kind.WORKER_REGISTERED, "w", ["mail"], 30_000]).kind, "accepted");
  return { lab, timer, worker: lab.state.workers.withId("w")?.number ?? 0 };
}

test("RUN_CLAIMED starts the run created by the previous record, using its sequence number as the fencing token", () => {
  const { lab, timer, worker } = labWithWorker();
  const { outcomes } = lab.entry([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 0], [Kind.RUN_CLAIMED, 0, 1, worker]);
  const [run] = outcomes;
  assert.ok(run?.kind === "run" && outcomes[1] === run);
  assert.equal([run.state, run.attempt, run.id, run.token, run.worker], ["running", 1, 3, 4, worker]);
  assert.is(lab.state.leasedCount, 1);
  assert.is(lab.state.items.lastToken.get(run.itemIndex), 4);
  lab.succeed(run);
  assert.is(lab.state.leasedCount, 0);
  assert.equal(lab.history("a")[0]?.detail, { worker: "w", token: 4 });
});

test("RUN_CLAIMED by worker 0 starts a local attempt with no lease", () => {
  const { lab, timer } = labWithWorker();
  const { outcomes } = lab.entry([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 0], [Kind.RUN_CLAIMED, 0, 1, 0]);
  const [run] = outcomes;
  assert.ok(run?.kind === "run" && outcomes[1] === run);
  assert.equal([run.state, run.attempt, run.token, run.worker], ["running", 1, 4, 0]);
  assert.equal([lab.state.runningCount, lab.state.leasedCount], [1, 0]);
  lab.succeed(run);
  assert.is(lab.history("a")[0]?.detail, undefined);
});

test("RUN_DUE with start 2 starts only tasks, either locally or under a lease", () => {
  const { lab, timer, worker } = labWithWorker();
  const local = lab.create("b", definitionOf(), 10_000);
  assert.match(lab.rejected([Kind.RUN_DUE, local, 10_000, 11_000, 0, 2], "KRON_CONFLICT"), /this kind of target/);
  assert.match(lab.rejected([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 1], "KRON_CONFLICT"), /this kind of target/);
  const run = lab.run([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 2]);
  assert.equal([run.state, run.attempt, run.token, run.worker], ["running", 1, run.id, 0]);
  assert.equal([lab.state.runningCount, lab.state.leasedCount], [1, 0]);
  lab.succeed(run);
  const leased = lab.run([Kind.RUN_DUE, timer, 11_000, 12_000, 0, 2, worker]);
  assert.equal([leased.worker, lab.state.leasedCount, lab.state.workers.runningCount], [worker, 1, 1]);
});

test("an attached app can run callbacks, isn't counted as a worker, and is removed if lost while idle", () => {
  const { lab, worker } = labWithWorker();
  const { workers } = lab.state;
  const local = lab.create("b", definitionOf(), 10_000);
  const command = lab.create("c", definitionOf({ target: commandTarget }), 10_000);
  for (const id of ["␟one", "␟other"]) lab.do([Kind.WORKER_REGISTERED, id, [], 10_000]);
  const [firstApp = 0, other = 0] = ["␟one", "␟other"].map((id) => workers.withId(id)?.number);
  assert.match(lab.rejected([Kind.RUN_TRIGGERED, local, 1, null, worker], "KRON_CONFLICT"), /workers can't execute/);
  assert.match(
    lab.rejected([Kind.RUN_TRIGGERED, command, 1, null, firstApp], "KRON_CONFLICT"),
    /workers can't execute/,
  );
  const run = lab.run([Kind.RUN_TRIGGERED, local, 1, null, firstApp]);
  assert.equal([run.worker, workers.aliveCount, workers.runningCount], [firstApp, 1, 0]);
  for (const number of [firstApp, other]) lab.do([Kind.WORKER_LOST, number]);
  assert.equal([workers.get(firstApp)?.isLost, workers.get(other), workers.aliveCount], [true, undefined, 1]);
  const idle = lab.create("d", definitionOf(), 10_000);
  for (const lostApp of [firstApp, other])
    assert.match(lab.rejected([Kind.RUN_TRIGGERED, idle, 1, null, lostApp], "KRON_CONFLICT"), /unknown or was lost/);
  lab.succeed(run);
  assert.is(lab.history("b")[0]?.detail, undefined);
});

for (const [runtimeId, hasStopped, isReassigned] of [
  ["␟app", false, true],
  ["␟app", true, false],
  ["other", false, false],
  [`␟${"x".repeat(1_024)}`, false, false],
] as const) {
  const previousRuntime = `${runtimeId.slice(0, 6)} ${hasStopped ? "after" : "without"} a clean stop`;
  test(`RUNTIME_STARTED ${isReassigned ? "assigns" : "assigns no"} running attempts to previous runtime ${previousRuntime}`, () => {
    const lab = new StateLab();
    lab.do([Kind.RUNTIME_STARTED, runtimeId]);
    const targets = [{}, { target: commandTarget }];
    const runs = targets.map((overrides, at) =>
      lab.due(lab.create(`t${at}`, definitionOf(overrides), 10_000), 10_000, 11_000),
    );
    if (hasStopped) lab.do([Kind.RUNTIME_STOPPED]);
    lab.do([Kind.RUNTIME_STARTED, "next"]);
    const holders = runs.map(({ worker }) => lab.state.workers.get(worker)?.id);
    assert.equal([holders, checkState(lab.state)], [runs.map(() => (isReassigned ? runtimeId : undefined)), []]);
  });
}

test("WORKER_REGISTERED is rejected at the worker limit", () => {
  const { lab } = labWithWorker();
  for (let n = 1; n < defaultWorkerLimits.maxAlive; n++) lab.state.workers.register(workerOf(n));
  assert.match(lab.rejected([Kind.WORKER_REGISTERED, "late", [], 1_000], "KRON_WORKERS_FULL"), /worker limit/);
});

function workerOf(n: number) {
  return { number: 1_000 + n, id: `worker-${n}`, tasks: [], leaseMs: 1_000, registeredAtMs: 0, seenAtMs: 0 };
}

test("RUN_CLAIMED is rejected for non-task runs, unknown workers, and the wrong attempt", () => {
  const { lab, timer, worker } = labWithWorker();
  const local = lab.create("b", definitionOf(), 10_000);
  const waiting = lab.due(timer, 10_000, 11_000, 0);
  const other = lab.due(local, 10_000, 11_000, 0);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, waiting.id, 1, 1], "KRON_CONFLICT"), /unknown/);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, other.id, 1, worker], "KRON_CONFLICT"), /workers can't execute/);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, 0, 1, worker], "KRON_CONFLICT"), /finished/);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, waiting.id, 2, worker], "KRON_CONFLICT"), /already started/);
  assert.match(lab.rejected([Kind.RUN_STARTED, waiting.id, 1], "KRON_CONFLICT"), /this kind of target/);
  lab.run([Kind.RUN_CLAIMED, waiting.id, 1, worker]);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, waiting.id, 2, worker], "KRON_CONFLICT"), /already started/);
  lab.do([Kind.WORKER_LOST, worker]);
  assert.match(lab.rejected([Kind.RUN_CLAIMED, waiting.id, 2, worker], "KRON_CONFLICT"), /unknown/);
  assert.match(lab.rejected([Kind.WORKER_LOST, worker], "KRON_CONFLICT"), /unknown/);
  assert.match(lab.rejected([Kind.WORKER_HEARTBEAT, worker], "KRON_CONFLICT"), /unknown/);
});

test("RUN_LEASE_EXPIRED counts as a failure and records the attempt's worker", () => {
  const { lab, timer, worker } = labWithWorker();
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]);
  const stale = run.token;
  lab.run([Kind.RUN_LEASE_EXPIRED, run.id, run.token, 5, 12_000, 0, boom]);
  assert.equal([run.state, run.retryAtMs], ["retrying", 12_000]);
  assert.equal(
    run.failures?.list().map(({ outcome, worker: workerId }) => [outcome, workerId]),
    [["LOST", "w"]],
  );
  lab.run([Kind.RUN_CLAIMED, run.id, 2, worker]);
  assert.ok(run.token > stale);
  lab.rejected([Kind.RUN_SUCCEEDED, run.id, stale, 5, 0, null, null], "KRON_CONFLICT");
  lab.run([Kind.RUN_CANCELLED, run.id, "requested", 0]);
  assert.is(lab.history("a")[0]?.detail?.worker, "w");
});

test("a duplicate request to advance a retry is rejected with the original run's ID", () => {
  const { lab, timer, worker } = labWithWorker();
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.fail(lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]), 50_000);
  const request = () => lab.entry([Kind.REQUEST_RECORDED, "again", 1], [Kind.RUN_RETRY_ADVANCED, run.id]).outcomes[1];
  assert.is(request()?.kind, "run");
  const repeated = request();
  assert.is(repeated?.kind === "rejected" && repeated.originalRuns?.[0], run.id);
});

test("RUN_RELEASED rolls back an attempt that never executed, given its current token", () => {
  const { lab, timer, worker } = labWithWorker();
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.rejected([Kind.RUN_RELEASED, run.id, 0], "KRON_CONFLICT");
  lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]);
  lab.rejected([Kind.RUN_RELEASED, run.id, run.token - 1], "KRON_CONFLICT");
  const first = run.token;
  lab.run([Kind.RUN_RELEASED, run.id, first]);
  assert.equal([run.state, run.attempt, run.token, run.worker], ["waiting", 0, 0, 0]);
  assert.is(lab.state.leasedCount, 0);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]);
  lab.fail(run, 12_000);
  lab.run([Kind.RUN_CLAIMED, run.id, 2, worker]);
  lab.atMs = 13_000;
  lab.run([Kind.RUN_RELEASED, run.id, run.token]);
  assert.equal([run.state, run.attempt, run.retryAtMs], ["retrying", 1, 13_000]);
  lab.run([Kind.RUN_CLAIMED, run.id, 2, worker]);
  lab.atMs = 0;
  lab.run([Kind.RUN_RELEASED, run.id, run.token]);
  assert.is(run.retryAtMs, 1, "the retry is still scheduled when the clock reads 0, as on a board with no RTC battery");
  const local = lab.create("b", definitionOf(), 10_000);
  const running = lab.due(local, 10_000, 11_000);
  lab.run([Kind.RUN_RELEASED, running.id, running.token]);
  assert.equal([running.state, lab.state.runningCount], ["waiting", 0], "a local attempt can be released too");
});

test("advancing a retry moves it earlier, never later", () => {
  const { lab, timer, worker } = labWithWorker();
  const run = lab.due(timer, 10_000, 11_000, 0);
  assert.match(lab.rejected([Kind.RUN_RETRY_ADVANCED, run.id], "KRON_CONFLICT"), /isn't waiting/);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]);
  lab.fail(run, 12_000);
  lab.atMs = 11_000;
  assert.is(lab.run([Kind.RUN_RETRY_ADVANCED, run.id]).retryAtMs, 11_000);
  lab.atMs = 14_000;
  assert.is(lab.run([Kind.RUN_RETRY_ADVANCED, run.id]).retryAtMs, 11_000);
});

test("a run retries locally once its timer no longer targets a task", () => {
  const { lab, timer, worker } = labWithWorker();
  const run = lab.due(timer, 10_000, 11_000, 0);
  lab.run([Kind.RUN_CLAIMED, run.id, 1, worker]);
  lab.fail(run, 12_000);
  lab.do([Kind.TIMER_UPDATED, timer, encodeDefinition(definitionOf()), 0, -1, null]);
  lab.run([Kind.RUN_STARTED, run.id, 2]);
  assert.equal([run.worker, lab.state.leasedCount], [0, 0]);
  lab.succeed(run);
  assert.is(lab.history("a")[0]?.detail?.worker, undefined);
});

test("WORKER_REGISTERED validates the ID, and a lost worker re-registers with the same number", () => {
  const { lab, worker } = labWithWorker();
  lab.rejected([Kind.WORKER_REGISTERED, "", [], 1_000], "KRON_ID_INVALID");
  lab.atMs = 20_000;
  lab.do([Kind.WORKER_HEARTBEAT, worker]);
  assert.is(lab.state.workers.get(worker)?.seenAtMs, 20_000);
  lab.do([Kind.WORKER_LOST, worker]);
  assert.is(lab.state.workers.aliveCount, 0);
  lab.do([Kind.WORKER_REGISTERED, "w", ["print"], 5_000]);
  const { number, tasks, leaseMs, isLost, registeredAtMs } = lab.state.workers.withId("w") ?? {};
  assert.equal([number, tasks, leaseMs, isLost, registeredAtMs], [worker, ["print"], 5_000, false, 10_000]);
});

test("a duplicate request is rejected with its original result and changes nothing", () => {
  const { lab, timer, worker } = labWithWorker();
  const claimed = lab.entry(
    [Kind.REQUEST_RECORDED, "r", 2],
    [Kind.RUN_DUE, timer, 10_000, 11_000, 0, 0],
    [Kind.RUN_CLAIMED, 0, 1, worker],
    [Kind.TIMER_PAUSED, timer],
  );
  assert.equal(
    claimed.outcomes.map(({ kind }) => kind),
    ["accepted", "run", "run", "item"],
  );
  const again = lab.entry(
    [Kind.REQUEST_RECORDED, "r", 1],
    [Kind.RUN_TRIGGERED, timer, 0, null],
    [Kind.TIMER_RESUMED, timer],
  );
  const [, rejection, after] = again.outcomes;
  assert.ok(rejection?.kind === "rejected");
  // One run ID and token pair, even though two records referred to that run.
  assert.equal(rejection.originalRuns, [4, 5]);
  assert.is(after?.kind, "item");
  assert.is(lab.state.runs.size, 1);
});

test("a request ID is stored only if the request changed a run, and is scoped to its own entry", () => {
  const { lab, timer } = labWithWorker();
  lab.entry([Kind.REQUEST_RECORDED, "r", 9], [Kind.TIMER_RESUMED, timer], [Kind.REQUEST_RECORDED, "s", 1]);
  lab.entry([Kind.TIMER_PAUSED, timer]);
  assert.is(lab.state.requests.size, 0);
  lab.entry([Kind.REQUEST_RECORDED, "r", 1], [Kind.RUN_TRIGGERED, timer, 0, null]);
  assert.equal(lab.state.requests.get("r")?.runs, [lab.state.recordCount, 0]);
  lab.entry([Kind.REQUEST_RECORDED, "s", 1], [Kind.TIMER_RESUMED, timer]);
  assert.is(lab.state.requests.get("s"), undefined);
});

test("CLAIM_RECORDED adds the attempt before it to a request, and is rejected if none started", () => {
  const { lab, timer, worker } = labWithWorker();
  const [run] = lab.entry([Kind.RUN_DUE, timer, 10_000, 11_000, 0, 0]).outcomes;
  assert.ok(run?.kind === "run");

  const attempts: number[] = [];
  for (let claims = 0; claims < 2; claims++) {
    lab.entry([Kind.RUN_CLAIMED, run.id, 1, worker], [Kind.CLAIM_RECORDED, "r"]);
    attempts.push(run.id, run.token);
    assert.equal(lab.state.requests.get("r")?.runs, attempts);
    lab.entry([Kind.RUN_RELEASED, run.id, run.token]);
  }

  assert.is(lab.entry([Kind.CLAIM_RECORDED, "s"]).outcomes[0]?.kind, "rejected");
  assert.is(lab.entry([Kind.TIMER_PAUSED, timer], [Kind.CLAIM_RECORDED, "s"]).outcomes[1]?.kind, "rejected");
  assert.is(lab.state.requests.size, 1);
});

test("apply() reports each record to its observer in order, including request markers", () => {
  const { lab, timer } = labWithWorker();
  const observed: string[] = [];
  const { state } = lab;
  const entry: Entry = [
    lab.atMs,
    [Kind.REQUEST_RECORDED, "r", 1],
    [Kind.TIMER_PAUSED, timer],
    [Kind.TIMER_PAUSED, timer],
  ];
  apply(state, state.appliedIndex + 1, state.appliedTerm, entry, ([kind], outcome) => {
    observed.push(`${kind} ${outcome.kind} ${state.items.status.get(lab.itemIndex("a"))}`);
  });
  assert.equal(observed, ["50 accepted 1", "12 item 2", "12 rejected 2"]);
});

test.run();
