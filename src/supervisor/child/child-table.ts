/**
 * The state machine that keeps one child process alive, as a pure table with a cell for every state and event.
 *
 * A child is one instance of the app. It has at most two processes: the current one and, during a reload, the next one,
 * which replaces it once it's ready. `stepChild` returns the actions for an event, and `child-driver.ts` executes them
 * and feeds the results back as events. The table no longer tracks a process once it has been replaced.
 *
 *            startRequested          ready           reloadRequested, memoryHigh
 *     idle ───────────────▶ starting ─────▶ ready ────────────────────────────▶ reloading
 *                            ▲  │             │ ◀─────────────────────────────────┘
 *                 restartDue │  │ exited      │ exited         nextReady, nextExited, readyTimeout
 *                            │  ▼             ▼
 *                           backoff ◀──── by policy ────▶ stopped, failed
 *
 * To stop or restart from a state that has a process, the child first moves to `stopping` until that process exits.
 */

import {
  type Child,
  type ChildAction,
  type ChildEvent,
  type ChildPolicy,
  type ChildReport,
  type ChildState,
  type ChildStep,
  type ExitInfo,
  type ReloadFailure,
  recordRestart,
  restartVerdict,
} from "./child.ts";

/** Returns the new state and the actions for `event`. `nowMs` is on the monotonic clock. */
export function stepChild(child: Child, event: ChildEvent, policy: ChildPolicy, nowMs: number): ChildStep {
  // The cell is selected by the event's kind, so the cast is safe.
  const cell = table[child.state.kind][event.kind] as (context: StepContext, event: ChildEvent) => ChildStep;
  return cell({ child, policy, nowMs }, event);
}

interface StepContext {
  readonly child: Child;
  readonly policy: ChildPolicy;
  readonly nowMs: number;
}

type Row = { readonly [Kind in ChildEvent["kind"]]: (context: StepContext, event: never) => ChildStep };
type Exited = Extract<ChildEvent, { readonly exit: ExitInfo }>;

const term: ChildAction = { kind: "signal", signal: "term" };
const kill: ChildAction = { kind: "signal", signal: "kill" };
const finish: ChildAction = { kind: "finish" };
const discard: ChildAction = { kind: "discard" };
const killReplaced: ChildAction = { kind: "killReplaced" };
const disarm: ChildAction = { kind: "disarm" };
const notRunningReport = report({ kind: "reload-failed", reason: { kind: "not-running" } });

/** A no-op: we're already in the target state, or the event is about a process that no longer exists. */
const ignore = ({ child }: StepContext): ChildStep => ({ child, actions: [] });
const rejectReload = ({ child }: StepContext): ChildStep => ({ child, actions: [notRunningReport] });
const startFresh = (context: StepContext): ChildStep => started(resetFailures(context), [disarm]);
const stopNow = ({ child }: StepContext): ChildStep => stopped(child, [disarm]);
const forceStopNow = ({ child }: StepContext): ChildStep => stopped(child, [disarm, killReplaced]);
const requestStop = (context: StepContext): ChildStep => stopping(context, "stop", [term]);
const force = (context: StepContext): ChildStep => stopping(context, "stop", [kill, killReplaced]);
const becomeReady = ({ child, nowMs }: StepContext): ChildStep => ({
  child: { ...child, state: { kind: "ready" }, readyAtMs: nowMs },
  actions: [disarm, report({ kind: "ready" })],
});
const stopThenStart = (context: StepContext): ChildStep => stopping(context, "start", [term]);
const drainThenStart = (context: StepContext): ChildStep => stopping(context, "start", [finish]);
const onExited = (context: StepContext, { exit }: Exited): ChildStep => applyRestartPolicy(context, exit);

/** None of these events can happen when there's no process or timer. */
const noProcess = {
  memoryHigh: ignore,
  ready: ignore,
  exited: ignore,
  drained: ignore,
  nextReady: ignore,
  nextExited: ignore,
  readyTimeout: ignore,
  stopTimeout: ignore,
  restartDue: ignore,
};

const idle: Row = {
  startRequested: (context) => started(context, []),
  stopRequested: stopNow,
  forceRequested: forceStopNow,
  reloadRequested: rejectReload,
  restartRequested: rejectReload,
  ...noProcess,
};

const starting: Row = {
  startRequested: ignore,
  stopRequested: requestStop,
  forceRequested: force,
  // The process is starting with old code, and a reload should pick up the latest.
  reloadRequested: stopThenStart,
  restartRequested: stopThenStart,
  memoryHigh: ignore,
  ready: becomeReady,
  exited: onExited,
  drained: ignore,
  nextReady: ignore,
  nextExited: ignore,
  readyTimeout: (context) => {
    const { readyTimeoutMs, waitReady } = context.policy;
    // A running process counts as ready unless it's required to say so.
    if (!waitReady) return becomeReady(context);
    return stopping(context, "fail", [report({ kind: "not-ready", timeoutMs: readyTimeoutMs }), term]);
  },
  stopTimeout: ignore,
  restartDue: ignore,
};

const ready: Row = {
  startRequested: ignore,
  stopRequested: requestStop,
  forceRequested: force,
  reloadRequested: (context) => reloading(context, []),
  restartRequested: drainThenStart,
  memoryHigh: (context, { bytes }: Extract<ChildEvent, { kind: "memoryHigh" }>) =>
    reloading(context, [report({ kind: "memory-high", bytes })]),
  ready: ignore,
  exited: onExited,
  drained: ignore,
  nextReady: ignore,
  nextExited: ignore,
  readyTimeout: ignore,
  stopTimeout: ignore,
  restartDue: ignore,
};

const reloadingRow: Row = {
  startRequested: ignore,
  stopRequested: (context) => stopping(context, "stop", [discard, term]),
  forceRequested: (context) => stopping(context, "stop", [discard, kill, killReplaced]),
  // The next process is already running outdated code.
  reloadRequested: (context) => reloading(context, [discard]),
  restartRequested: (context) => stopping(context, "start", [discard, finish]),
  memoryHigh: ignore,
  ready: ignore,
  // The next process is promoted while it's still starting, and its ready timeout keeps running.
  exited: ({ child }, { exit }: Exited) => ({
    child: { ...child, state: { kind: "starting" }, readyAtMs: undefined },
    actions: [report({ kind: "exited", exit }), { kind: "promote" }],
  }),
  drained: ignore,
  nextReady: ({ child, nowMs }) => ({
    child: { ...child, state: { kind: "ready" }, readyAtMs: nowMs },
    actions: [disarm, { kind: "promote" }, report({ kind: "reloaded" })],
  }),
  nextExited: (context, { exit }: Exited) => reloadFailed(context, { kind: "exited", exit }, []),
  // Unlike at startup, outlasting the timeout never counts as ready, because a hung process must not replace a working
  // one.
  readyTimeout: (context) =>
    reloadFailed(context, { kind: "not-ready", timeoutMs: context.policy.readyTimeoutMs }, [discard]),
  stopTimeout: ignore,
  restartDue: ignore,
};

const stoppingRow: Row = {
  startRequested: (context) => withGoal(context, "start"),
  stopRequested: (context) => withGoal(context, "stop"),
  forceRequested: force,
  reloadRequested: (context) => (isShuttingDown(context.child) ? rejectReload(context) : withGoal(context, "start")),
  restartRequested: (context) => (isShuttingDown(context.child) ? rejectReload(context) : withGoal(context, "start")),
  memoryHigh: ignore,
  // It was asked to exit before it became ready.
  ready: ignore,
  exited: onStopped,
  drained: ({ child, policy }) => ({ child, actions: [term, armStop(policy)] }),
  nextReady: ignore,
  nextExited: ignore,
  readyTimeout: ignore,
  // Re-arm, so that we try again if even SIGKILL doesn't work, as with a process stuck on a failed disk.
  stopTimeout: ({ child, policy }) => ({
    child,
    actions: [report({ kind: "killed" }), kill, armStop(policy)],
  }),
  restartDue: ignore,
};

const backoff: Row = {
  startRequested: startFresh,
  stopRequested: stopNow,
  forceRequested: forceStopNow,
  reloadRequested: startFresh,
  restartRequested: startFresh,
  ...noProcess,
  restartDue: (context) => started(context, []),
};

const failed: Row = {
  startRequested: startFresh,
  stopRequested: stopNow,
  forceRequested: forceStopNow,
  // The cause may have been fixed, which is often why a reload is requested.
  reloadRequested: startFresh,
  restartRequested: startFresh,
  ...noProcess,
};

const stoppedRow: Row = {
  startRequested: startFresh,
  stopRequested: ignore,
  forceRequested: ({ child }) => ({ child, actions: [killReplaced] }),
  reloadRequested: rejectReload,
  restartRequested: rejectReload,
  ...noProcess,
};

const table: { readonly [Kind in ChildState["kind"]]: Row } = {
  idle,
  starting,
  ready,
  reloading: reloadingRow,
  stopping: stoppingRow,
  backoff,
  failed,
  stopped: stoppedRow,
};

function report(event: ChildReport): ChildAction {
  return { kind: "report", report: event };
}

/** Clears the failure history, because this start was explicitly requested. */
function resetFailures(context: StepContext): StepContext {
  return { ...context, child: { ...context.child, restartsAtMs: [], failures: 0 } };
}

function started({ child, policy }: StepContext, initialActions: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "starting" }, readyAtMs: undefined },
    actions: [...initialActions, { kind: "spawn", role: "current" }, armReady(policy)],
  };
}

function reloading({ child, policy }: StepContext, initialActions: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "reloading" } },
    actions: [...initialActions, { kind: "spawn", role: "next" }, armReady(policy)],
  };
}

function armReady(policy: ChildPolicy): ChildAction {
  return { kind: "arm", timer: "readyTimeout", delayMs: policy.readyTimeoutMs };
}

function armStop(policy: ChildPolicy): ChildAction {
  return { kind: "arm", timer: "stopTimeout", delayMs: policy.stopTimeoutMs };
}

function reloadFailed(
  { child }: StepContext,
  reason: ReloadFailure,
  initialActions: readonly ChildAction[],
): ChildStep {
  return {
    child: { ...child, state: { kind: "ready" } },
    actions: [disarm, ...initialActions, report({ kind: "reload-failed", reason })],
  };
}

function stopping(
  { child, policy }: StepContext,
  goal: "stop" | "start" | "fail",
  actions: readonly ChildAction[],
): ChildStep {
  return {
    child: { ...child, state: { kind: "stopping", goal }, readyAtMs: undefined },
    // The time to exit only starts once the process has drained.
    actions: [...actions, actions.includes(finish) ? disarm : armStop(policy)],
  };
}

function withGoal({ child }: StepContext, goal: "stop" | "start"): ChildStep {
  return { child: { ...child, state: { kind: "stopping", goal } }, actions: [] };
}

function isShuttingDown({ state }: Child): boolean {
  return state.kind === "stopping" && state.goal === "stop";
}

function stopped(child: Child, initialActions: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "stopped" }, readyAtMs: undefined },
    actions: [...initialActions, report({ kind: "stopped" })],
  };
}

function onStopped(context: StepContext, { exit }: Exited): ChildStep {
  const { state } = context.child;
  const exitReport = report({ kind: "exited", exit });
  if (state.kind !== "stopping" || state.goal === "stop") return stopped(context.child, [disarm, exitReport]);
  if (state.goal === "start") return started(context, [disarm, exitReport]);
  // We stopped it because of a failure, so even exit code 0 counts as one.
  return applyRestartPolicy(context, { ...exit, isFailure: true });
}

/** Handles an unrequested exit. The policy decides whether to restart now, restart later or give up. */
function applyRestartPolicy({ child, policy, nowMs }: StepContext, exit: ExitInfo): ChildStep {
  const actions = [disarm, report({ kind: "exited", exit })];
  const verdict = restartVerdict(child, exit, policy, nowMs);

  switch (verdict.kind) {
    case "stop":
      return stopped(child, actions);
    case "fail":
      return {
        child: { ...child, state: { kind: "failed" }, readyAtMs: undefined },
        actions: [...actions, report({ kind: "failed", reason: verdict.reason })],
      };
    default: {
      const { delayMs, failures } = verdict;
      return {
        child: { ...recordRestart(child, policy, nowMs), failures, state: { kind: "backoff" }, readyAtMs: undefined },
        actions: [
          ...actions,
          report({ kind: "restarting", delayMs, failures }),
          { kind: "arm", timer: "restartDue", delayMs },
        ],
      };
    }
  }
}
