/**
 * The state machine that keeps one child process alive, as a pure table with a cell for every state and event.
 *
 * A child is one instance of the app. It has at most two processes: the current one and, during a reload, the next one, which replaces it
 * once it's ready. `stepChild` returns the actions for an event, and `child-driver.ts` executes them and feeds the results back as events.
 * The table no longer tracks a process once it has been replaced.
 *
 *              startAsked            ready             reloadAsked, memoryHigh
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
  noteRestart,
  type ReloadFailure,
  restartVerdict,
} from "./child.ts";

/** Returns the new state and the actions for `event`. `nowMs` is on the monotonic clock. */
export function stepChild(child: Child, event: ChildEvent, policy: ChildPolicy, nowMs: number): ChildStep {
  // The cell is selected by the event's kind, so the cast is safe.
  const cell = table[child.state.kind][event.kind] as (scene: Scene, event: ChildEvent) => ChildStep;
  return cell({ child, policy, nowMs }, event);
}

interface Scene {
  readonly child: Child;
  readonly policy: ChildPolicy;
  readonly nowMs: number;
}

type Row = { readonly [Kind in ChildEvent["kind"]]: (scene: Scene, event: never) => ChildStep };
type Exited = Extract<ChildEvent, { readonly exit: ExitInfo }>;

const term: ChildAction = { do: "signal", how: "term" };
const kill: ChildAction = { do: "signal", how: "kill" };
const finish: ChildAction = { do: "finish" };
const discard: ChildAction = { do: "discard" };
const killRetired: ChildAction = { do: "killRetired" };
const disarm: ChildAction = { do: "disarm" };
const refusal = report({ what: "reload-failed", reason: { kind: "not-running" } });

/** A no-op: we're already in the target state, or the event is about a process that no longer exists. */
const stay = ({ child }: Scene): ChildStep => ({ child, actions: [] });
const refuse = ({ child }: Scene): ChildStep => ({ child, actions: [refusal] });
const begin = (scene: Scene): ChildStep => started(fresh(scene), [disarm]);
const end = ({ child }: Scene): ChildStep => stopped(child, [disarm]);
const endAll = ({ child }: Scene): ChildStep => stopped(child, [disarm, killRetired]);
const askToStop = (scene: Scene): ChildStep => stopping(scene, "stop", [term]);
const force = (scene: Scene): ChildStep => stopping(scene, "stop", [kill, killRetired]);
const becomeReady = ({ child, nowMs }: Scene): ChildStep => ({
  child: { ...child, state: { kind: "ready" }, readyAtMs: nowMs },
  actions: [disarm, report({ what: "ready" })],
});
const replaceSlowly = (scene: Scene): ChildStep => stopping(scene, "start", [term]);
const finishAndReplace = (scene: Scene): ChildStep => stopping(scene, "start", [finish]);
const judge = (scene: Scene, { exit }: Exited): ChildStep => judged(scene, exit);

/** None of these events can happen when there's no process or timer. */
const noProcess = {
  memoryHigh: stay,
  ready: stay,
  exited: stay,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: stay,
  stopTimeout: stay,
  restartDue: stay,
};

const idle: Row = {
  startAsked: (scene) => started(scene, []),
  stopAsked: end,
  forceAsked: endAll,
  reloadAsked: refuse,
  restartAsked: refuse,
  ...noProcess,
};

const starting: Row = {
  startAsked: stay,
  stopAsked: askToStop,
  forceAsked: force,
  // The process is starting with old code, and a reload should pick up the latest.
  reloadAsked: replaceSlowly,
  restartAsked: replaceSlowly,
  memoryHigh: stay,
  ready: becomeReady,
  exited: judge,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: (scene) => {
    const { readyTimeoutMs, waitReady } = scene.policy;
    // A running process counts as ready unless it's required to say so.
    if (!waitReady) return becomeReady(scene);
    return stopping(scene, "judge", [report({ what: "not-ready", timeoutMs: readyTimeoutMs }), term]);
  },
  stopTimeout: stay,
  restartDue: stay,
};

const ready: Row = {
  startAsked: stay,
  stopAsked: askToStop,
  forceAsked: force,
  reloadAsked: (scene) => reloading(scene, []),
  restartAsked: finishAndReplace,
  memoryHigh: (scene, { bytes }: Extract<ChildEvent, { kind: "memoryHigh" }>) =>
    reloading(scene, [report({ what: "memory-high", bytes })]),
  ready: stay,
  exited: judge,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: stay,
  stopTimeout: stay,
  restartDue: stay,
};

const reloadingRow: Row = {
  startAsked: stay,
  stopAsked: (scene) => stopping(scene, "stop", [discard, term]),
  forceAsked: (scene) => stopping(scene, "stop", [discard, kill, killRetired]),
  // The next process is already running outdated code.
  reloadAsked: (scene) => reloading(scene, [discard]),
  restartAsked: (scene) => stopping(scene, "start", [discard, finish]),
  memoryHigh: stay,
  ready: stay,
  // The next process is promoted while it's still starting, and its ready timeout keeps running.
  exited: ({ child }, { exit }: Exited) => ({
    child: { ...child, state: { kind: "starting" }, readyAtMs: undefined },
    actions: [report({ what: "exited", exit }), { do: "promote" }],
  }),
  nextReady: ({ child, nowMs }) => ({
    child: { ...child, state: { kind: "ready" }, readyAtMs: nowMs },
    actions: [disarm, { do: "promote" }, report({ what: "reloaded" })],
  }),
  nextExited: (scene, { exit }: Exited) => reloadFailed(scene, { kind: "exited", exit }, []),
  readyTimeout: (scene) =>
    reloadFailed(scene, { kind: "not-ready", timeoutMs: scene.policy.readyTimeoutMs }, [discard]),
  stopTimeout: stay,
  restartDue: stay,
};

const stoppingRow: Row = {
  startAsked: (scene) => redirected(scene, "start"),
  stopAsked: (scene) => redirected(scene, "stop"),
  forceAsked: force,
  reloadAsked: (scene) => (isEnding(scene.child) ? refuse(scene) : redirected(scene, "start")),
  restartAsked: (scene) => (isEnding(scene.child) ? refuse(scene) : redirected(scene, "start")),
  memoryHigh: stay,
  // It was asked to exit before it became ready.
  ready: stay,
  exited: ended,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: stay,
  // Re-arm, so that we try again if even SIGKILL doesn't work, as with a process stuck on a failed disk.
  stopTimeout: ({ child, policy }) => ({
    child,
    actions: [report({ what: "killed" }), kill, { do: "arm", timer: "stopTimeout", delayMs: policy.stopTimeoutMs }],
  }),
  restartDue: stay,
};

const backoff: Row = {
  startAsked: begin,
  stopAsked: end,
  forceAsked: endAll,
  reloadAsked: begin,
  restartAsked: begin,
  ...noProcess,
  restartDue: (scene) => started(scene, []),
};

const failed: Row = {
  startAsked: begin,
  stopAsked: end,
  forceAsked: endAll,
  // The cause may have been fixed, which is often why a reload is requested.
  reloadAsked: begin,
  restartAsked: begin,
  ...noProcess,
};

const stoppedRow: Row = {
  startAsked: begin,
  stopAsked: stay,
  forceAsked: ({ child }) => ({ child, actions: [killRetired] }),
  reloadAsked: refuse,
  restartAsked: refuse,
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
  return { do: "report", report: event };
}

/** Clears the failure history, because this start was explicitly requested. */
function fresh(scene: Scene): Scene {
  return { ...scene, child: { ...scene.child, restartsAtMs: [], failures: 0 } };
}

function started({ child, policy }: Scene, before: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "starting" }, readyAtMs: undefined },
    actions: [...before, { do: "spawn", role: "current" }, armReady(policy)],
  };
}

function reloading({ child, policy }: Scene, before: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "reloading" } },
    actions: [...before, { do: "spawn", role: "next" }, armReady(policy)],
  };
}

function armReady(policy: ChildPolicy): ChildAction {
  return { do: "arm", timer: "readyTimeout", delayMs: policy.readyTimeoutMs };
}

function reloadFailed({ child }: Scene, reason: ReloadFailure, before: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "ready" } },
    actions: [disarm, ...before, report({ what: "reload-failed", reason })],
  };
}

function stopping({ child, policy }: Scene, goal: "stop" | "start" | "judge", how: readonly ChildAction[]): ChildStep {
  // Draining and exiting each get a full stop timeout.
  const delayMs = how.includes(finish) ? 2 * policy.stopTimeoutMs : policy.stopTimeoutMs;
  return {
    child: { ...child, state: { kind: "stopping", goal }, readyAtMs: undefined },
    actions: [...how, { do: "arm", timer: "stopTimeout", delayMs }],
  };
}

function redirected({ child }: Scene, goal: "stop" | "start"): ChildStep {
  return { child: { ...child, state: { kind: "stopping", goal } }, actions: [] };
}

function isEnding({ state }: Child): boolean {
  return state.kind === "stopping" && state.goal === "stop";
}

function stopped(child: Child, before: readonly ChildAction[]): ChildStep {
  return {
    child: { ...child, state: { kind: "stopped" }, readyAtMs: undefined },
    actions: [...before, report({ what: "stopped" })],
  };
}

function ended(scene: Scene, { exit }: Exited): ChildStep {
  const { state } = scene.child;
  const reports = report({ what: "exited", exit });
  if (state.kind !== "stopping" || state.goal === "stop") return stopped(scene.child, [disarm, reports]);
  if (state.goal === "start") return started(scene, [disarm, reports]);
  // We stopped it because of a failure, so even exit code 0 counts as one.
  return judged(scene, { ...exit, isFailure: true });
}

/** Handles an unrequested exit. The policy decides whether to restart now, restart later or give up. */
function judged({ child, policy, nowMs }: Scene, exit: ExitInfo): ChildStep {
  const reports = [disarm, report({ what: "exited", exit })];
  const verdict = restartVerdict(child, exit, policy, nowMs);
  switch (verdict.kind) {
    case "stop":
      return stopped(child, reports);
    case "fail":
      return {
        child: { ...child, state: { kind: "failed" }, readyAtMs: undefined },
        actions: [...reports, report({ what: "failed", reason: verdict.reason })],
      };
    default: {
      const { delayMs, failures } = verdict;
      return {
        child: { ...noteRestart(child, policy, nowMs), failures, state: { kind: "backoff" }, readyAtMs: undefined },
        actions: [
          ...reports,
          report({ what: "restarting", delayMs, failures }),
          { do: "arm", timer: "restartDue", delayMs },
        ],
      };
    }
  }
}
