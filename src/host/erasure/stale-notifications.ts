/** A notification is a job whose payload has other jobs' IDs and errors, so it has to go when one of them has. */

import { unsentNotificationsOf } from "../../core/apply/alerts/apply-notifications.ts";
import { lookupId } from "../../core/model/ids.ts";
import { type NotificationFacts, type NotifiedTimer, notificationPrefix } from "../../core/model/notification.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import { parseRunId } from "../../core/model/runs/run.ts";
import { timerJobIdOf } from "../../core/model/runs/timer-job-id.ts";
import type { State } from "../../core/state/state.ts";
import { decodeValue } from "../../core/values/encoded-value.ts";

/** Whether the row is a notification's, and mentions a job or timer that no longer exists. */
export function mentionsRemovedJob(state: State, row: FinishedRun): boolean {
  if (!row.timerId.startsWith(notificationPrefix) || row.payload === undefined) return false;
  return hasRemovedSubject(state, decodeValue(row.payload) as NotificationFacts);
}

/** Counts such notifications that are still to be sent. An alert is never withheld for this. */
export function countUnsentMentions(state: State): number {
  return unsentNotificationsOf(state).filter((facts) => hasRemovedSubject(state, facts)).length;
}

function hasRemovedSubject(state: State, { event, timers, lastAtMs }: NotificationFacts): boolean {
  return event !== "test" && timers.some((subject) => isRemoved(state, subject, lastAtMs));
}

function isRemoved({ items, tombstones }: State, subject: NotifiedTimer, notifiedAtMs: number): boolean {
  const { tenant = null, issue, isNode, runId, sinceMs } = subject;
  const name = issue === undefined ? subject.timerId : issue.timerId;
  const id = name === undefined || isNode ? undefined : lookupId(tenant, name);
  if (id === undefined) return false;

  const itemIndex = items.indexOf(id);
  if (itemIndex === undefined) return tombstones.get(id) === undefined;
  // Another job has taken its ID.
  if (items.createdAtMs.get(itemIndex) > notifiedAtMs && tombstones.get(id) === undefined) return true;

  // A timer's job is named after its due time or, if it was triggered, its run.
  const keyRuns = runId === undefined ? [] : [0, parseRunId(runId) ?? 0];
  return keyRuns.some((keyRun) =>
    tombstones.isRemoved(timerJobIdOf({ timerId: id, keyRun, scheduledAtMs: sinceMs }), 0),
  );
}
