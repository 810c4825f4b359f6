/**
 * The facts that a process under test reports to its parent, one per line. Each is written to the pipe synchronously,
 * so a change that was reported before a kill was also acknowledged before it.
 */

import type { AttemptOutcome, MissedEvent, RunEvent, RunOutcome, TimerEvent, TimerState } from "../../src/index.ts";
import type { WorkflowFact } from "./workflow-checker.ts";

/** The checker's model of a timer's schedule. */
export type Rule =
  /**
   * Due every `stepMs`. If `isAligned`, due times are multiples of it, as with cron. Otherwise they count from the
   * timer's creation.
   */
  | { readonly kind: "grid"; readonly key: string; readonly stepMs: number; readonly isAligned: boolean }
  /** Due some time after each run finishes, or at each startup, so the due times can't be predicted. */
  | { readonly kind: "free"; readonly key: string; readonly isReboot: boolean }
  /** Recurs until its `ends`. Only `kron doctor` checks the due times. */
  | { readonly kind: "bounded"; readonly key: string }
  | { readonly kind: "once"; readonly key: string };

/** The kinds of request that a process makes. */
export type RequestKind = "schedule" | "pause" | "resume" | "cancel" | "trigger" | "checkpoint";

/**
 * Every timer's payload. `mark` is a unique ID for the definition, and the rest lets a later process register the same
 * one again.
 */
export interface Mark {
  readonly mark: string;
  readonly rule: Rule;
  /** The timer's options, except for the payload. */
  readonly options: object;
  readonly fill: string;
}

/** A history row: a finished run, or occurrences that didn't run. */
export interface SurveyedRow {
  readonly outcome: RunOutcome;
  readonly runId: string | undefined;
  readonly isManual: boolean;
  readonly firstMs: number;
  readonly lastMs: number;
  readonly count: number;
  readonly dueMs: number;
  /** When the last attempt started, if there was one. */
  readonly startedMs?: number | undefined;
  readonly attempts: number;
  readonly failures: readonly (readonly [attempt: number, outcome: AttemptOutcome])[];
  /** The fencing token that the handler returned, if the history retained the result. */
  readonly token: number | undefined;
}

/** A timer as seen through the public API. */
export interface SurveyedTimer {
  readonly id: string;
  readonly state: TimerState;
  readonly mark: string;
  readonly rule: Rule;
  readonly nextMs: number | undefined;
  /** The most that jitter can have added to `nextMs`. */
  readonly jitterMs: number;
  /** The number of running and waiting runs, not counting those waiting to retry. */
  readonly live: number;
  /** Oldest first. */
  readonly rows: readonly SurveyedRow[];
}

export interface FoundRun {
  readonly runId: string;
  readonly outcome: RunOutcome;
  readonly atMs: number;
}

/** One line of the report. */
export type Fact =
  | WorkflowFact
  | { readonly kind: "loaded" | "open" | "settled" | "checkpointing" | "erased" | "churned" | "closing" | "closed" }
  /** `syncsBeforeAck` is true if writes are synced before they're acknowledged. */
  | { readonly kind: "options"; readonly syncsBeforeAck: boolean }
  /** Kron failed to start, or failed later. */
  | { readonly kind: "failed"; readonly code: string; readonly message: string }
  /** Marks the moment that the next survey describes. */
  | { readonly kind: "surveying" }
  /**
   * An occurrence whose run was unfinished at a survey. The process that created it may have died before reporting it.
   */
  | {
      readonly kind: "unfinished";
      readonly timerId: string;
      readonly runId: string;
      readonly scheduledMs: number;
      readonly dueMs: number;
    }
  /** The same for a manual run. */
  | { readonly kind: "triggered"; readonly runId: string }
  | { readonly kind: "survey"; readonly timers: readonly SurveyedTimer[] }
  | {
      readonly kind: "run";
      readonly event: Required<Pick<RunEvent, "type" | "timerId" | "runId" | "attempt">> &
        Partial<Pick<RunEvent, "atMs" | "scheduledAtMs">>;
    }
  /** Every finished run that a search found after the survey. */
  | {
      readonly kind: "searched";
      readonly runs: readonly FoundRun[];
      readonly prunedUntilMs?: number;
      readonly isDamaged?: true;
    }
  | { readonly kind: "missed"; readonly event: MissedEvent & { readonly timerId: string } }
  | { readonly kind: "timer"; readonly event: TimerEvent }
  /** A handler was called. */
  | {
      readonly kind: "started";
      readonly timerId: string;
      readonly runId: string;
      readonly attempt: number;
      readonly token: number;
      readonly isManual: boolean;
      readonly scheduledMs: number;
      readonly dueMs: number;
    }
  | {
      readonly kind: "requested";
      readonly requestNumber: number;
      readonly action: RequestKind;
      readonly id: string;
      readonly mark?: string;
      readonly rule?: Rule;
    }
  /** A request succeeded. `changed` is false if it was a no-op. */
  | { readonly kind: "done"; readonly requestNumber: number; readonly changed: boolean; readonly runId?: string }
  /** A request was rejected without changing anything. */
  | { readonly kind: "rejected"; readonly requestNumber: number; readonly code: string }
  /** The disk injected a fault: `full` for rejected writes, or `sync` for a failed sync. */
  | { readonly kind: "disk"; readonly fault: "full" | "sync" }
  /** Something that must never happen. */
  | { readonly kind: "unexpected-error"; readonly message: string };
