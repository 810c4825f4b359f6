import * as assert from "uvu/assert";
import {
  type Child,
  type ChildAction,
  type ChildEvent,
  type ChildPolicy,
  type ChildState,
  defaultChildPolicy,
  type ExitInfo,
  initialChild,
} from "../../../src/supervisor/child/child.ts";
import { stepChild } from "../../../src/supervisor/child/child-table.ts";
import { suite } from "../../support/suite.ts";

const test = suite("child table");

const policy: ChildPolicy = { ...defaultChildPolicy, maxRestarts: 3, windowMs: 100_000 };
const crash: ExitInfo = { code: 7, signal: undefined, isFailure: true };
const clean: ExitInfo = { code: 0, signal: undefined, isFailure: false };

const states: Readonly<Record<string, ChildState>> = {
  idle: { kind: "idle" },
  starting: { kind: "starting" },
  ready: { kind: "ready" },
  reloading: { kind: "reloading" },
  "stopping/stop": { kind: "stopping", goal: "stop" },
  "stopping/start": { kind: "stopping", goal: "start" },
  "stopping/fail": { kind: "stopping", goal: "fail" },
  backoff: { kind: "backoff" },
  failed: { kind: "failed" },
  stopped: { kind: "stopped" },
};

const events: readonly ChildEvent[] = [
  { kind: "startRequested" },
  { kind: "stopRequested" },
  { kind: "forceRequested" },
  { kind: "reloadRequested" },
  { kind: "restartRequested" },
  { kind: "memoryHigh", bytes: 9 },
  { kind: "ready" },
  { kind: "drained" },
  { kind: "exited", exit: crash },
  { kind: "nextReady" },
  { kind: "nextExited", exit: crash },
  { kind: "readyTimeout" },
  { kind: "stopTimeout" },
  { kind: "restartDue" },
];

/** Events that aren't listed leave the state unchanged and produce no actions. */
const expected: Readonly<Record<string, Readonly<Partial<Record<ChildEvent["kind"], string>>>>> = {
  idle: {
    startRequested: "starting: spawn current, arm readyTimeout",
    stopRequested: "stopped: disarm, report stopped",
    forceRequested: "stopped: disarm, killReplaced, report stopped",
    reloadRequested: "idle: report reload-failed",
    restartRequested: "idle: report reload-failed",
  },
  starting: {
    stopRequested: "stopping/stop: term, arm stopTimeout",
    forceRequested: "stopping/stop: kill, killReplaced, arm stopTimeout",
    reloadRequested: "stopping/start: term, arm stopTimeout",
    restartRequested: "stopping/start: term, arm stopTimeout",
    ready: "ready: disarm, report ready",
    exited: "backoff: disarm, report exited, report restarting, arm restartDue",
    readyTimeout: "stopping/fail: report not-ready, term, arm stopTimeout",
  },
  ready: {
    stopRequested: "stopping/stop: term, arm stopTimeout",
    forceRequested: "stopping/stop: kill, killReplaced, arm stopTimeout",
    reloadRequested: "reloading: spawn next, arm readyTimeout",
    restartRequested: "stopping/start: finish, disarm",
    memoryHigh: "reloading: report memory-high, spawn next, arm readyTimeout",
    exited: "backoff: disarm, report exited, report restarting, arm restartDue",
  },
  reloading: {
    stopRequested: "stopping/stop: discard, term, arm stopTimeout",
    forceRequested: "stopping/stop: discard, kill, killReplaced, arm stopTimeout",
    reloadRequested: "reloading: discard, spawn next, arm readyTimeout",
    restartRequested: "stopping/start: discard, finish, disarm",
    exited: "starting: report exited, promote",
    nextReady: "ready: disarm, promote, report reloaded",
    nextExited: "ready: disarm, report reload-failed",
    readyTimeout: "ready: disarm, discard, report reload-failed",
  },
  "stopping/stop": {
    startRequested: "stopping/start",
    forceRequested: "stopping/stop: kill, killReplaced, arm stopTimeout",
    reloadRequested: "stopping/stop: report reload-failed",
    restartRequested: "stopping/stop: report reload-failed",
    exited: "stopped: disarm, report exited, report stopped",
    drained: "stopping/stop: term, arm stopTimeout",
    stopTimeout: "stopping/stop: report killed, kill, arm stopTimeout",
  },
  "stopping/start": {
    stopRequested: "stopping/stop",
    forceRequested: "stopping/stop: kill, killReplaced, arm stopTimeout",
    exited: "starting: disarm, report exited, spawn current, arm readyTimeout",
    drained: "stopping/start: term, arm stopTimeout",
    stopTimeout: "stopping/start: report killed, kill, arm stopTimeout",
  },
  "stopping/fail": {
    startRequested: "stopping/start",
    stopRequested: "stopping/stop",
    forceRequested: "stopping/stop: kill, killReplaced, arm stopTimeout",
    reloadRequested: "stopping/start",
    restartRequested: "stopping/start",
    exited: "backoff: disarm, report exited, report restarting, arm restartDue",
    drained: "stopping/fail: term, arm stopTimeout",
    stopTimeout: "stopping/fail: report killed, kill, arm stopTimeout",
  },
  backoff: {
    startRequested: "starting: disarm, spawn current, arm readyTimeout",
    stopRequested: "stopped: disarm, report stopped",
    forceRequested: "stopped: disarm, killReplaced, report stopped",
    reloadRequested: "starting: disarm, spawn current, arm readyTimeout",
    restartRequested: "starting: disarm, spawn current, arm readyTimeout",
    restartDue: "starting: spawn current, arm readyTimeout",
  },
  failed: {
    startRequested: "starting: disarm, spawn current, arm readyTimeout",
    stopRequested: "stopped: disarm, report stopped",
    forceRequested: "stopped: disarm, killReplaced, report stopped",
    reloadRequested: "starting: disarm, spawn current, arm readyTimeout",
    restartRequested: "starting: disarm, spawn current, arm readyTimeout",
  },
  stopped: {
    startRequested: "starting: disarm, spawn current, arm readyTimeout",
    forceRequested: "stopped: killReplaced",
    reloadRequested: "stopped: report reload-failed",
    restartRequested: "stopped: report reload-failed",
  },
};

for (const [name, state] of Object.entries(states)) {
  test(`handles every event in the ${name} state`, () => {
    const cells = expected[name] ?? {};
    for (const event of events) {
      assert.is(formatStep({ ...initialChild, state }, event), cells[event.kind] ?? name, `${name} × ${event.kind}`);
    }
  });
}

test("restarts, stops or fails depending on the policy and the exit code", () => {
  const child: Child = { ...initialChild, state: { kind: "ready" }, readyAtMs: 0 };
  const after = (restart: ChildPolicy["restart"], exit: ExitInfo): string => {
    const step = stepChild(child, { kind: "exited", exit }, { ...policy, restart }, 1);
    return step.child.state.kind;
  };
  assert.is(after("always", clean), "backoff");
  assert.is(after("always", crash), "backoff");
  assert.is(after("on-failure", clean), "stopped");
  assert.is(after("on-failure", crash), "backoff");
  assert.is(after("never", clean), "stopped");
  assert.is(after("never", crash), "failed");
});

test("without waitReady, a process that's still running at the ready timeout counts as ready", () => {
  const child: Child = { ...initialChild, state: { kind: "starting" } };
  const step = stepChild(child, { kind: "readyTimeout" }, { ...policy, waitReady: false }, 7);
  assert.equal([step.child.state.kind, step.child.readyAtMs], ["ready", 7]);
});

test("a process that missed its ready timeout counts as failed, whatever its exit code", () => {
  const child: Child = { ...initialChild, state: { kind: "stopping", goal: "fail" } };
  const step = stepChild(child, { kind: "exited", exit: clean }, policy, 1);
  assert.is(step.child.state.kind, "backoff");
  const never = stepChild(child, { kind: "exited", exit: clean }, { ...policy, restart: "never" }, 1);
  assert.is(never.child.state.kind, "failed");
});

test("restart delays grow exponentially, and reset after a stable run", () => {
  const long: ChildPolicy = { ...policy, maxRestarts: 100 };
  const delays: number[] = [];
  let child: Child = { ...initialChild, state: { kind: "starting" } };
  for (let i = 0; i < 9; i++) {
    const step = stepChild(child, { kind: "exited", exit: crash }, long, i);
    delays.push(delayOf(step.actions));
    child = { ...step.child, state: { kind: "starting" } };
  }
  assert.equal(delays, [0, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000]);
  const delayAfterUptime = (ms: number): number =>
    delayOf(
      stepChild({ ...child, state: { kind: "ready" }, readyAtMs: 100 }, { kind: "exited", exit: crash }, long, 100 + ms)
        .actions,
    );
  assert.is(delayAfterUptime(9_999), 60_000);
  assert.is(delayAfterUptime(10_000), 0);
});

test("gives up when a child exceeds the restart limit within the window", () => {
  const exits = (gapMs: number): string => {
    let child: Child = { ...initialChild, state: { kind: "starting" } };
    const kinds: string[] = [];
    for (let i = 0; i < 4; i++) {
      child = { ...stepChild(child, { kind: "exited", exit: crash }, policy, i * gapMs).child };
      kinds.push(child.state.kind);
      if (child.state.kind === "backoff") child = { ...child, state: { kind: "starting" } };
    }
    return kinds.join(" ");
  };
  // In the second case, the first restart has left the window by the fourth exit.
  assert.is(exits(33_333), "backoff backoff backoff failed");
  assert.is(exits(33_334), "backoff backoff backoff backoff");
});

test("starting a failed child resets its failure count", () => {
  const child: Child = { state: { kind: "failed" }, restartsAtMs: [1, 2, 3], failures: 3, readyAtMs: undefined };
  const { child: after } = stepChild(child, { kind: "startRequested" }, policy, 5);
  assert.equal([after.restartsAtMs, after.failures], [[], 0]);
});

test.run();

function delayOf(actions: readonly ChildAction[]): number {
  const arm = actions.find((action) => action.kind === "arm");
  return arm?.kind === "arm" ? arm.delayMs : -1;
}

function formatStep(child: Child, event: ChildEvent): string {
  const step = stepChild(child, event, policy, 50);
  const { state } = step.child;
  const name = state.kind === "stopping" ? `${state.kind}/${state.goal}` : state.kind;
  return step.actions.length === 0 ? name : `${name}: ${step.actions.map(formatAction).join(", ")}`;
}

function formatAction(action: ChildAction): string {
  switch (action.kind) {
    case "spawn":
      return `spawn ${action.role}`;
    case "signal":
      return action.signal;
    case "arm":
      return `arm ${action.timer}`;
    case "report":
      return `report ${action.report.kind}`;
    default:
      return action.kind;
  }
}
