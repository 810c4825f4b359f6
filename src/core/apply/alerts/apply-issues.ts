/** The part of `apply` that tracks which health issues are open, and sends notifications about them. */

import type { IssueSubject } from "../../health/health.ts";
import { addResolved, type IssueReport, isNewlyAbandoned, issueChangeOf, issueOf } from "../../health/issue-report.ts";
import { lookupId } from "../../model/ids.ts";
import { fieldsOf, type IssueChanged, Kind, type RulesDeclared } from "../../model/record.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import type { State } from "../../state/state.ts";
import { type Accepted, type Rejection, rejected } from "../applied.ts";
import {
  type AlertEvent,
  type ApplyContext,
  closeIncidents,
  closeStaleIncidents,
  forgetEndedGroups,
  markRecovering,
  reportIssue,
} from "./apply-notifications.ts";

/** Applies one issue record. A stale one is rejected, so each change is reported once, whichever leaders notice it. */
export function applyIssue(context: ApplyContext, record: IssueChanged): Accepted | Rejection {
  const { state } = context;
  const { alerts, recordCount } = state;
  const [change] = record;
  const issue = issueOf(record);
  const before = alerts.issues.get(issue.key);
  const after = change === Kind.ISSUE_CLEARED ? undefined : issue;
  const isNoNews = isNewlyAbandoned(before, after) && hasOldRule(state, "abandonedIsNoNews");
  if (change !== issueChangeOf(before, after) || (isNoNews && before?.severity === issue.severity))
    return rejected("KRON_CONFLICT", "the issue's status has already been recorded");

  // The record has the timer's ID.
  if (isAboutRemovedTimer(state, issue)) state.staleness.onRemoved(context.atMs);

  if (after === undefined) alerts.issues.delete(issue.key);
  else alerts.issues.set(issue.key, issue);
  if (after === undefined) alerts.resolved = addResolved(alerts.resolved, [issue], context.atMs);

  if (isNewlyAbandoned(before, after) && !isNoNews) {
    // Other instances are serving, so any outage is over. If there wasn't one, the report cancels this recovery.
    if (issue.severity === "warning") markRecovering(context, subjectOf(issue), recordCount);
    reportIssue(context, { ...alertOf(issue), isUpdate: true });
  } else if (change === Kind.ISSUE_OPENED || change === Kind.ISSUE_ESCALATED) reportIssue(context, alertOf(issue));
  else markRecovering(context, subjectOf(issue), recordCount);
  return { kind: "accepted" };
}

/** Replaces a source's rules, and tells the new ones about the issues that are already open. */
export function applyRules(context: ApplyContext, record: RulesDeclared): void {
  const { source, rules } = fieldsOf(record);
  const { alerts } = context.state;
  const knownKeys = new Set(alerts.rules.map(({ ruleKey }) => ruleKey));
  alerts.declare(source, rules);

  const added = alerts.rules.filter(({ ruleKey }) => !knownKeys.has(ruleKey));
  if (!hasOldRule(context.state, "keepsStaleIncidents")) closeStaleIncidents(context, added);
  for (const issue of alerts.issues.values()) reportIssue(context, alertOf(issue), added);
}

/** The part of `ERASURE_STARTED` that takes the IDs of removed jobs and timers out of the alert state. */
export function forgetRemovedSubjects(context: ApplyContext): void {
  const { state } = context;
  const { issues, incidents } = state.alerts;
  for (const issue of issues.values()) {
    if (!isAboutRemovedTimer(state, issue)) continue;
    issues.delete(issue.key);
    closeIncidents(context, subjectOf(issue).timer);
  }

  state.alerts.resolved = state.alerts.resolved.filter((issue) => !isAboutRemovedTimer(state, issue));
  for (const [key, { recovery }] of incidents) {
    const issue = recovery?.timer.issue;
    if (issue !== undefined && isAboutRemovedTimer(state, issue)) incidents.delete(key);
  }
  forgetEndedGroups(context);
}

function isAboutRemovedTimer({ items }: State, { tenant, timerId }: IssueSubject): boolean {
  return timerId !== undefined && items.indexOf(lookupId(tenant, timerId) ?? timerId) === undefined;
}

function alertOf(issue: IssueReport): AlertEvent {
  return { event: issue.severity, ...subjectOf(issue) };
}

function subjectOf(issue: IssueReport): Pick<AlertEvent, "timer" | "isOneOff"> {
  const { tenant, queue, task, timerId = task ?? queue ?? issue.kind, sinceMs } = issue;
  return { timer: { timerId, ...(tenant && { tenant }), ...(task && { task }), sinceMs, issue }, isOneOff: false };
}
