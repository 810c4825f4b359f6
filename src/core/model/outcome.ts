/** How a run, or an occurrence that never became one, ended. */
export type RunOutcome = "SUCCEEDED" | "DEAD" | "CANCELLED" | "MISSED" | "SKIPPED_OVERLAP";

/** How one attempt ended. */
export type AttemptOutcome = "SUCCEEDED" | "FAILED" | "TIMED_OUT" | "LOST" | "CANCELLED";

/** How an attempt was ended that did not stop when asked. `given-up`: it could not be ended, as most callbacks, and was abandoned. */
export type Ending = "thread-terminated" | "process-terminated" | "process-killed" | "given-up";

const endings: ReadonlySet<unknown> = new Set<Ending>([
  "thread-terminated",
  "process-terminated",
  "process-killed",
  "given-up",
]);

/** Whether a value of the log is an ending. */
export function isEnding(value: unknown): value is Ending {
  return endings.has(value);
}

const attemptOutcomes: readonly AttemptOutcome[] = ["SUCCEEDED", "FAILED", "TIMED_OUT", "LOST", "CANCELLED"];

/** Every `RunOutcome`. */
export const runOutcomes: readonly RunOutcome[] = ["SUCCEEDED", "DEAD", "CANCELLED", "MISSED", "SKIPPED_OVERLAP"];

/** 1 to 5 for a run outcome; 0 is left to mean "none yet". */
export function outcomeCode(outcome: RunOutcome): number {
  return runOutcomes.indexOf(outcome) + 1;
}

/** The run outcome of a code from `outcomeCode`, undefined for 0. */
export function outcomeOf(code: number): RunOutcome | undefined {
  return runOutcomes[code - 1];
}

/** 1 to 5 for the outcome of an attempt. */
export function attemptOutcomeCode(outcome: AttemptOutcome): number {
  return attemptOutcomes.indexOf(outcome) + 1;
}

/** The outcome of a code from `attemptOutcomeCode`, undefined for any other number. */
export function attemptOutcomeOf(code: number): AttemptOutcome | undefined {
  return attemptOutcomes[code - 1];
}

/**
 * The status of a timer in the log. Whether it is orphaned, running or retrying follows from other data. `RUN_CANCELLED`: a one-shot whose
 * run was cancelled. Unlike a cancelled timer it keeps its id, so a declaration does not run it again.
 */
export const Status = {
  ACTIVE: 1,
  PAUSED: 2,
  COMPLETED: 3,
  DEAD: 4,
  CANCELLED: 5,
  MISSED: 6,
  RUN_CANCELLED: 7,
} as const;

/** Whether a timer of this status will never run again by itself. */
export function isDone(status: number): boolean {
  return status >= Status.COMPLETED;
}

/** The states of a timer that has ended, as users see them. */
export type EndState = "completed" | "dead" | "missed" | "cancelled";

/** The state of a timer that has ended with this status and `outcomeCode`. It is `completed` if a later run by hand has succeeded. */
export function endStateOf(status: number, lastOutcome: number): EndState {
  const outcome = outcomeOf(lastOutcome);
  if (status === Status.CANCELLED) return "cancelled";
  if (outcome === "SUCCEEDED") return "completed";
  if (status === Status.DEAD) return "dead";
  if (status === Status.RUN_CANCELLED) return "cancelled";
  return status === Status.MISSED || outcome === "MISSED" ? "missed" : "completed";
}

/** All of `EndState`. */
export const endStates: readonly EndState[] = ["completed", "dead", "missed", "cancelled"];
