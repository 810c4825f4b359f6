/**
 * The state table that keeps one child process alive: states × events with every cell filled, as pure values.
 *
 * A child is an instance of the app. It has at most two processes:
 * the current one, and during a reload the next one, which replaces it when it is ready. `stepChild` returns
 * the actions that follow from an event. `child-driver.ts` executes them and reports the results as
 * events. The table ignores a process once it was replaced (`retire`).
 *
 * ```
 *            startAsked            ready             reloadAsked, memoryHigh
 *   idle ───────────────▶ starting ─────▶ ready ────────────────────────────▶ reloading
 *                          ▲  │             │ ◀─────────────────────────────────┘
 *               restartDue │  │ exited      │ exited         nextReady, nextExited, readyTimeout
 *                          │  ▼             ▼
 *                         backoff ◀──── by policy ────▶ stopped, failed
 * ```
 *
 * Each state with a process changes to `stopping` first, until the process has exited.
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

/** The new state and the actions that follow from `event` at `nowMs` on the monotonic clock. */
export function stepChild(child: Child, event: ChildEvent, policy: ChildPolicy, nowMs: number): ChildStep {
  // The cell is chosen by the event's kind, so it accepts the event.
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

/** No effect: the state is already reached, or the event concerns a process that no longer exists. */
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

/** Without a process and a timer, none of these events can happen. */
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
  // The process started with the old code; a reload asks for the current one.
  reloadAsked: replaceSlowly,
  restartAsked: replaceSlowly,
  memoryHigh: stay,
  ready: becomeReady,
  exited: judge,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: (scene) => {
    const { readyTimeoutMs, waitReady } = scene.policy;
    // A running process counts as ready, unless it has to report it.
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
  // The next process already has outdated code.
  reloadAsked: (scene) => reloading(scene, [discard]),
  restartAsked: (scene) => stopping(scene, "start", [discard, finish]),
  memoryHigh: stay,
  ready: stay,
  // The next process becomes the current one and counts as starting. Its timer continues.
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
  // It was asked to end before it became ready.
  ready: stay,
  exited: ended,
  nextReady: stay,
  nextExited: stay,
  readyTimeout: stay,
  // Armed again, so that a process that even SIGKILL does not end (one that waits for a failed disk) is tried again.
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
  // The cause may be fixed: a reload is often asked for because of that.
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

/** Without its earlier failures, as this start was requested. */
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
  // Its current work may take as long as its end.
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
  // It was ended because of a failure, so an exit with code 0 is one too.
  return judged(scene, { ...exit, isFailure: true });
}

/** The current process ended by itself. The policy decides whether it is restarted, now or later, or given up. */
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
