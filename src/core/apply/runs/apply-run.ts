/** The part of `apply` that routes each run record to the function that applies it. */

import { unreachable } from "../../../primitives/assert.ts";
import {
  Kind,
  type RunCancelled,
  type RunDependencyFailed,
  type RunDiscarded,
  type RunDue,
  type RunExpired,
  type RunFailed,
  type RunImported,
  type RunRejected,
  type RunReleased,
  type RunReopened,
  type RunSnoozed,
  type RunStarted,
  type RunSucceeded,
  type RunTriggered,
} from "../../model/record.ts";
import type { Run } from "../../model/runs/run.ts";
import type { State } from "../../state/state.ts";
import type { Applied, Rejection } from "../applied.ts";
import { createDueRun } from "./create-run.ts";
import { cancelRun, failAttempt, releaseAttempt, snoozeAttempt, succeedAttempt } from "./end-attempt.ts";
import { discardRun, expireRun, failDependent, rejectJob } from "./end-pending-run.ts";
import { createImportedRun } from "./import-run.ts";
import { startRun } from "./start-attempt.ts";
import { createTriggeredRun, reopenRun } from "./trigger-run.ts";

export type RunRecord =
  | RunDue
  | RunImported
  | RunTriggered
  | RunReopened
  | RunDependencyFailed
  | RunRejected
  | RunExpired
  | RunDiscarded
  | RunStarted
  | RunSucceeded
  | RunFailed
  | RunSnoozed
  | RunReleased
  | RunCancelled;

/** Applies one run record. A rejected record leaves the state unchanged. */
export function applyRun(state: State, atMs: number, record: RunRecord, applied: Applied): Run | Rejection {
  switch (record[0]) {
    case Kind.RUN_DUE:
      return createDueRun(state, atMs, record, applied);
    case Kind.RUN_IMPORTED:
      return createImportedRun(state, atMs, record, applied);
    case Kind.RUN_TRIGGERED:
      return createTriggeredRun(state, atMs, record, applied);
    case Kind.RUN_REOPENED:
      return reopenRun(state, atMs, record, applied);
    case Kind.RUN_DEPENDENCY_FAILED:
      return failDependent(state, atMs, record, applied);
    case Kind.RUN_REJECTED:
      return rejectJob(state, atMs, record, applied);
    case Kind.RUN_EXPIRED:
      return expireRun(state, atMs, record, applied);
    case Kind.RUN_DISCARDED:
      return discardRun(state, atMs, record, applied);
    case Kind.RUN_STARTED:
      return startRun(state, atMs, record);
    case Kind.RUN_SUCCEEDED:
      return succeedAttempt(state, atMs, record, applied);
    case Kind.RUN_FAILED:
    case Kind.RUN_TIMED_OUT:
    case Kind.RUN_LOST:
    case Kind.RUN_LEASE_EXPIRED:
      return failAttempt(state, atMs, record, applied);
    case Kind.RUN_SNOOZED:
      return snoozeAttempt(state, atMs, record, applied);
    case Kind.RUN_RELEASED:
      return releaseAttempt(state, atMs, record, applied);
    case Kind.RUN_CANCELLED:
      return cancelRun(state, atMs, record, applied);
    default:
      return unreachable(record);
  }
}
