/**
 * The engine's lifecycle as a pure, exhaustive phase × event table. Each cell holds the next phase, followed by the
 * actions that `Engine.step` performs in order.
 *
 * ```
 *          open               lead             drain              stop
 *   new ────────▶ following ────────▶ running ───────▶ draining ───────▶ stopped
 *                  ▲     │                 ▲
 *            yield │     │ leadPaused      │ resume
 *                  │     │                 │
 *     any leading phase  └─────────▶ paused
 * ```
 *
 * `stop` and `fail` can occur in any phase.
 */

export type EnginePhase =
  /** Not opened yet. Used for replaying entries, and for offline changes. */
  | "new"
  /** Applies and reports the entries that another engine writes, without making decisions. */
  | "following"
  /** Leading, but not starting runs yet, while the application makes its initial changes. */
  | "paused"
  /** Leading and starting runs. */
  | "running"
  /** Leading, but starting runs only in attached apps and workers. */
  | "retiring"
  /** Shutting down. Starts no runs, but still accepts changes. */
  | "draining"
  /** Has written its last record. */
  | "stopped"
  /** The log can no longer commit anything. */
  | "failed";

export type EngineEvent =
  /** The engine was given its log. */
  | "open"
  /** The engine is now the log's only writer, and has applied every entry. */
  | "lead"
  /** Like `lead`, but no run starts until `resume`. */
  | "leadPaused"
  /** Another engine is the leader, so the log no longer accepts proposals. */
  | "yield"
  | "resume"
  | "retire"
  | "drain"
  /** The log may be closed after this. */
  | "stop"
  | "fail";

/** The side effects of a phase transition. */
export type EngineAction =
  /**
   * Writes the first record, rebuilds the queues from the state, and records the attempts that died with the previous
   * leader as lost.
   */
  | "becomeLeader"
  | "openScheduler"
  /** Also releases prefetched jobs. */
  | "closeScheduler"
  /** Stops starting attempts, even for runs that the state shows as running. */
  | "closeDispatcher"
  /** Disconnects attached apps. Their attempts continue under the next leader. */
  | "closeApps"
  /** Suspends orphaning and rechecks the items without a task, now that this process's runners take no new work. */
  | "stopLocalWork"
  /** Ends the term, redirects workers to the next leader, and hands attempts to `EngineOptions.adoptAttempts`. */
  | "handOff"
  | "abortAttempts"
  | "recordStop"
  | "closeLogWriter"
  | "cancelWakeUp";

/** The next phase, and the actions to perform on entering it. */
export type EngineStep = readonly [phase: EnginePhase, ...actions: EngineAction[]];

type Row = Readonly<Record<EngineEvent, EngineStep>>;

/** The dispatcher closes first, so that it doesn't propose releases for prefetched jobs. */
const follow: EngineStep = ["following", "closeDispatcher", "closeScheduler", "closeApps", "handOff", "abortAttempts"];
const retire: EngineStep = ["retiring", "stopLocalWork"];
const drain: EngineStep = ["draining", "closeScheduler"];
const stop: EngineStep = ["stopped", "recordStop", "closeDispatcher", "closeApps", "closeLogWriter", "cancelWakeUp"];
/** Only a leader may write a record. */
const stopWithoutRecord: EngineStep = ["stopped", "closeDispatcher", "closeApps", "closeLogWriter", "cancelWakeUp"];
const fail: EngineStep = ["failed", "closeScheduler", "cancelWakeUp", "abortAttempts"];

/** The transition for every phase and event. */
export const engineTable: Readonly<Record<EnginePhase, Row>> = {
  new: {
    open: ["following"],
    lead: ["new"],
    leadPaused: ["new"],
    yield: ["new"],
    resume: ["new"],
    retire: ["new"],
    drain: ["new"],
    stop: stopWithoutRecord,
    fail,
  },
  following: {
    open: ["following"],
    lead: ["running", "becomeLeader", "openScheduler"],
    leadPaused: ["paused", "becomeLeader"],
    yield: ["following"],
    resume: ["following"],
    retire: ["following"],
    drain: ["following"],
    stop: stopWithoutRecord,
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
    retire: ["draining", "stopLocalWork"],
    drain: ["draining"],
    stop,
    fail,
  },
  stopped: {
    open: ["stopped"],
    // A node takes part in elections until its log closes, which happens after the engine stops.
    lead: ["stopped"],
    leadPaused: ["stopped"],
    yield: ["stopped"],
    resume: ["stopped"],
    retire: ["stopped"],
    drain: ["stopped"],
    stop: ["stopped"],
    // The final entries can still fail, in which case no snapshot may be written.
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
    stop: ["failed", "closeDispatcher", "closeApps", "closeLogWriter"],
    fail: ["failed"],
  },
};

/** Whether an engine in this phase is leading and hasn't started draining. */
export function isInService(phase: EnginePhase): boolean {
  return phase === "running" || phase === "paused" || phase === "retiring";
}
