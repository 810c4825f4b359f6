/** How an attempt is identified to handlers, listeners, and loggers. */

/** The part of a handler's context that says what's running. `retry.when` gets it too. */
export interface AttemptInfo<Payload = unknown> {
  /** The job's ID. If a recurring timer created the job, it looks like `report@20270101T020000.000Z`. */
  readonly jobId: string;
  /** The ID that was passed to `schedule`. Unless that's a recurring timer, it equals `jobId`. */
  readonly timerId: string;
  /** The task's name, or undefined in a scheduled callback or a module. */
  readonly task: string | undefined;
  /** The name of the task's queue, or undefined if there's no task. */
  readonly queue: string | undefined;
  /** The job's or timer's tenant, or null if it has none. */
  readonly tenant: string | null;
  /** The run's ID (`run_…`), which is the same on every attempt. */
  readonly runId: string;
  /** The attempt number, starting at 1. */
  readonly attempt: number;
  /** The last attempt that the run may make. It grows by one whenever a crash or a shutdown interrupts the run. */
  readonly maxAttempts: number;
  /** How many times this run has thrown a `SnoozeError`, slept, or waited for a signal. */
  readonly snoozeCount: number;
  /** Whether the run was triggered manually, or reopened by `retry`. */
  readonly isManual: boolean;
  /** The job's or timer's priority. Jobs that the handler enqueues don't inherit it, so pass it on if they should. */
  readonly priority: number;
  /** The job's or timer's group, if it has one. Like `priority`, it isn't inherited. */
  readonly group: string | undefined;
  /** This attempt's own copy of the payload, or the schema's output if the task has a schema. */
  readonly payload: Payload;
  /**
   * Unique to this occurrence, and the same on every attempt, even after a crash. Use it to deduplicate side effects.
   */
  readonly idempotencyKey: string;
}

/** The job that an event refers to. */
export interface JobSubject {
  readonly jobId: string;
  /** The timer that created the job. Absent if the job was enqueued. */
  readonly timerId?: string;
  /** The task's name. Absent, like `queue`, for callbacks, modules, commands, and HTTP requests. */
  readonly task?: string | undefined;
  readonly queue?: string | undefined;
  /** The job's group, if it has one. */
  readonly group?: string | undefined;
}

/** The attempt that an event or log line refers to. */
export interface RunSubject extends JobSubject {
  readonly runId: string;
  readonly attempt: number;
}

/** An attempt as the kernel knows it. */
export interface StoredSubject extends RunSubject {
  /** The ID of the timer that created the job, or else the job's own. */
  readonly timerId: string;
  /** Whether a timer created the job. Only set in the leader. */
  readonly hasTimer?: boolean;
}

/** Copies just the `RunSubject` properties, leaving out those that don't apply. */
export function subjectOf(stored: StoredSubject): RunSubject {
  const { timerId, jobId, task, queue, group, runId, attempt } = stored;
  const { hasTimer = task === undefined || timerId !== jobId } = stored;

  return {
    ...(hasTimer && { timerId }),
    jobId,
    ...(task !== undefined && { task, queue }),
    ...(group !== undefined && { group }),
    runId,
    attempt,
  };
}

/** Returns the fields that identify an attempt in a log line. Only a recurring timer's job has a `timerId`. */
export function logFieldsOf({ jobId, timerId = jobId, task, queue, runId, attempt }: RunSubject): object {
  return { ...(timerId !== jobId && { timerId }), jobId, ...(task !== undefined && { task, queue }), runId, attempt };
}
