/**
 * The life of an engine: states × events with every cell filled, as pure values. A cell has the next state, and then the actions that
 * `Engine.step` takes in their order.
 *
 * ```
 *          open               lead             drain              stop
 *   new ────────▶ following ────────▶ running ───────▶ draining ───────▶ stopped
 *                  ▲     │                 ▲
 *            yield │     │ leadPaused      │ resume
 *                  │     │                 │
 *    each state that leads └─────────▶ paused
 * ```
 *
 * `stop` and `fail` can come in each state.
 */

/** The states of an engine. */
export type EngineState =
  /** It was not opened: it replays entries, or changes files while no runtime runs. */
  | "new"
  /** It applies and reports the entries that another engine writes, and decides nothing. */
  | "following"
  /** It leads, but no run begins: the application makes its first changes. */
  | "paused"
  /** It leads, and runs begin. */
  | "running"
  /** It leads, and runs begin only in applications and workers. */
  | "retiring"
  /** It shuts down: no run begins, and changes are still made. */
  | "draining"
  /** It has written its last record. */
  | "stopped"
  /** Its log can confirm nothing any more. */
  | "failed";

/** What can happen to an engine. */
export type EngineEvent =
  /** It has received its log. */
  | "open"
  /** It is the only writer of the log now, and has applied all entries. */
  | "lead"
  /** As `lead`, but no run begins before `resume`. */
  | "leadPaused"
  /** The log accepts no more proposals, as another engine leads. */
  | "yield"
  | "resume"
  | "retire"
  | "drain"
  /** The log may be closed after this. */
  | "stop"
  | "fail";

/** What an engine does when its state changes. */
export type EngineAction =
  /** Writes the first record, builds the queues from the state, and records the attempts of the previous engine as lost. */
  | "takeOver"
  | "openScheduler"
  /** Also gives back the jobs that were started ahead. */
  | "closeScheduler"
  /** No attempt begins, even if the state says that its run is running. */
  | "closeDispatcher"
  /** Disconnects applications. Their attempts continue under the next engine. */
  | "closeApps"
  /** Treats all timers as if this process could not execute them. */
  | "dropOwnWork"
  /** Workers ask the next engine, and `EngineOptions.heir` gets the attempts of functions. */
  | "leaveToNext"
  | "abortAttempts"
  | "recordStop"
  | "closeLedger"
  | "cancelWakeUp";

/** The next state, and the actions on the way to it. */
export type EngineStep = readonly [state: EngineState, ...actions: EngineAction[]];

type Row = Readonly<Record<EngineEvent, EngineStep>>;

/** The dispatcher closes first, so that it proposes nothing for the jobs that were started ahead. */
const follow: EngineStep = [
  "following",
  "closeDispatcher",
  "closeScheduler",
  "closeApps",
  "leaveToNext",
  "abortAttempts",
];
const retire: EngineStep = ["retiring", "dropOwnWork"];
const drain: EngineStep = ["draining", "closeScheduler"];
const stop: EngineStep = ["stopped", "recordStop", "closeDispatcher", "closeApps", "closeLedger", "cancelWakeUp"];
/** Only an engine that leads may write a record. */
const stopSilently: EngineStep = ["stopped", "closeDispatcher", "closeApps", "closeLedger", "cancelWakeUp"];
const fail: EngineStep = ["failed", "closeScheduler", "cancelWakeUp", "abortAttempts"];

/** What each event does in each state. */
export const engineTable: Readonly<Record<EngineState, Row>> = {
  new: {
    open: ["following"],
    lead: ["new"],
    leadPaused: ["new"],
    yield: ["new"],
    resume: ["new"],
    retire: ["new"],
    drain: ["new"],
    stop: stopSilently,
    fail,
  },
  following: {
    open: ["following"],
    lead: ["running", "takeOver", "openScheduler"],
    leadPaused: ["paused", "takeOver"],
    yield: ["following"],
    resume: ["following"],
    retire: ["following"],
    drain: ["following"],
    stop: stopSilently,
    fail,
  },
  paused: {
    open: ["paused"],
    lead: ["paused"],
    leadPaused: ["paused"],
    yield: follow,
    resume: ["running", "openScheduler"],
    retire,
    drain,
    stop,
    fail,
  },
  running: {
    open: ["running"],
    lead: ["running"],
    leadPaused: ["running"],
    yield: follow,
    resume: ["running"],
    retire,
    drain,
    stop,
    fail,
  },
  retiring: {
    open: ["retiring"],
    lead: ["retiring"],
    leadPaused: ["retiring"],
    yield: follow,
    resume: ["retiring", "openScheduler"],
    retire,
    drain,
    stop,
    fail,
  },
  draining: {
    open: ["draining"],
    lead: ["draining"],
    leadPaused: ["draining"],
    yield: follow,
    resume: ["draining"],
    retire: ["draining", "dropOwnWork"],
    drain: ["draining"],
    stop,
    fail,
  },
  stopped: {
    open: ["stopped"],
    // A node takes part in elections until its log is closed, which comes after the engine.
    lead: ["stopped"],
    leadPaused: ["stopped"],
    yield: ["stopped"],
    resume: ["stopped"],
    retire: ["stopped"],
    drain: ["stopped"],
    stop: ["stopped"],
    // The last entries can still fail. Then no snapshot may be written.
    fail,
  },
  failed: {
    open: ["failed"],
    lead: ["failed"],
    leadPaused: ["failed"],
    yield: ["failed"],
    resume: ["failed"],
    retire: ["failed"],
    drain: ["failed"],
    stop: ["failed", "closeDispatcher", "closeApps", "closeLedger"],
    fail: ["failed"],
  },
};

/** Whether an engine in this state leads, and does not drain yet. */
export function isInService(state: EngineState): boolean {
  return state === "running" || state === "paused" || state === "retiring";
}
