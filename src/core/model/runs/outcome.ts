/** The final outcome of a run, or of an occurrence that never became one. */
export type RunOutcome = "SUCCEEDED" | "DEAD" | "CANCELLED" | "MISSED" | "SKIPPED_OVERLAP";

/** The outcome of a single attempt. */
export type AttemptOutcome = "SUCCEEDED" | "FAILED" | "TIMED_OUT" | "LOST" | "CANCELLED";

/**
 * How an aborted attempt was forcibly stopped. `abandoned` means that it couldn't be stopped, as with most callbacks,
 * so Kron stopped waiting for it.
 */
export type Termination = "thread-terminated" | "process-terminated" | "process-killed" | "abandoned";

const terminations: ReadonlySet<unknown> = new Set<Termination>([
  "thread-terminated",
  "process-terminated",
  "process-killed",
  "abandoned",
]);

/** Whether a value read from the log is a `Termination`. */
export function isTermination(value: unknown): value is Termination {
  return terminations.has(value);
}

export const runOutcomes: readonly RunOutcome[] = ["SUCCEEDED", "DEAD", "CANCELLED", "MISSED", "SKIPPED_OVERLAP"];

/** Encodes a run outcome as 1 to 5, leaving 0 for "none yet". */
export function outcomeCode(outcome: RunOutcome): number {
  return runOutcomes.indexOf(outcome) + 1;
}

/** The inverse of `outcomeCode`. Returns undefined for 0. */
export function outcomeOf(code: number): RunOutcome | undefined {
  return code === 0 ? undefined : runOutcomes[code - 1];
}

/** An item's stored status. Whether it's orphaned, running, or retrying is derived rather than stored. */
export const Status = {
  ACTIVE: 1,
  PAUSED: 2,
  COMPLETED: 3,
  DEAD: 4,
  CANCELLED: 5,
  MISSED: 6,
  /** A dead or missed job that someone has acknowledged. */
  DISMISSED: 7,
} as const;

/**
 * Whether an item with this status has finished, and so won't run again unless it's triggered, retried, or rescheduled.
 */
export function isFinishedStatus(status: number): boolean {
  return status >= Status.COMPLETED;
}

/** The user-facing states of a finished item. */
export type FinishedState = "completed" | "dead" | "missed" | "dismissed" | "cancelled";

/** Returns the user-facing name of a finished status. */
export function finishedStateOf(status: number): FinishedState {
  if (status === Status.CANCELLED) return "cancelled";
  if (status === Status.DEAD) return "dead";
  if (status === Status.DISMISSED) return "dismissed";
  return status === Status.MISSED ? "missed" : "completed";
}

/** Returns the status of a job whose last run had this outcome. */
export function statusAfter(outcome: RunOutcome): number {
  if (outcome === "SUCCEEDED") return Status.COMPLETED;
  if (outcome === "DEAD") return Status.DEAD;
  return outcome === "CANCELLED" ? Status.CANCELLED : Status.MISSED;
}

export const finishedStates: readonly FinishedState[] = ["completed", "dead", "missed", "dismissed", "cancelled"];
