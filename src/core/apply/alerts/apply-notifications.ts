/**
 * Turns the problems that `apply-alerts.ts` detects into notification jobs, and reports their recovery.
 *
 * A *subject* is what gets a line in a message: a timer, all of a tenant's jobs for one task, a health issue, or a
 * cluster node. A *group* is a series of notifications about up to `maxSubjects` subjects that share a rule, an event,
 * and a cause. Its first notification waits for the rule's `batchWindow`, and later ones are `repeat` apart. Until the
 * limit on groups is reached, a new subject starts another group rather than waiting for a repeat.
 *
 * Invariants:
 * - Rules don't share groups or incidents, so one rule can't delay another.
 * - A group has at most one live job, and the number of groups is capped, so neither an alert storm nor a broken
 *   channel piles up jobs.
 * - Nothing is added to a notification after its first attempt, so receivers can deduplicate retries by idempotency
 *   key.
 * - "Recovered" waits for any pending notification of the problem, and is withdrawn if the problem returns first.
 */

import type { IssueReport } from "../../health/issue-report.ts";
import { lookupId } from "../../model/ids.ts";
import {
  maxRuleIntervalMs,
  type NotificationFacts,
  type NotifiedTimer,
  type NotifyEvent,
  notificationPrefix,
} from "../../model/notification.ts";
import { Kind, type LogRecord, type NotifyRule, ruleFields } from "../../model/record.ts";
import { timerEdited } from "../../model/record-builders.ts";
import { Status } from "../../model/runs/outcome.ts";
import type { Run } from "../../model/runs/run.ts";
import { hasOldRule } from "../../older-formats/rules.ts";
import {
  type ChannelRule,
  type Incident,
  type NotificationGroup,
  type Outage,
  outageFields,
} from "../../state/alerts.ts";
import type { State } from "../../state/state.ts";
import { encodeTrusted } from "../../values/encoded-value.ts";
import type { ItemChange } from "../applied.ts";
import { applyItem } from "../items/apply-item.ts";

/** A task has recovered once no attempt has failed for this long after a success. */
const recoveryMs = 60_000;
/** Critical issues that begin within this time are one outage, and an issue has recovered once it's been over this long. */
const outageWindowMs = 15 * 60_000;
/** The longest interval between checks for whether a problem has been delivered, so that its recovery can follow. */
const maxDeliveryCheckMs = 300_000;
/** Per group, which keeps a message readable. */
const maxSubjects = 20;
/** Per rule, event, and cause. Further subjects share one overflow group, which may only count them. */
const maxGroups = 25;
/** One-off subjects have unbounded IDs, so they can use only this many of those groups. */
const maxOneOffGroups = 3;
/** Per rule. Further errors are treated as one cause. */
const maxCauses = 10;

/** The state, timestamp, and accumulated effects of the entry being applied. */
export type ApplyContext = Omit<ItemChange, "itemIndex">;

/** Something to report about one subject. */
export interface AlertEvent extends Pick<NotificationFacts, "error" | "fingerprint" | "reason"> {
  readonly event: NotifyEvent;
  readonly timer: NotifiedTimer;
  /** Whether the subject is a single one-time timer, as opposed to a recurring timer or a task. */
  readonly isOneOff: boolean;
  readonly count?: number;
  /** Whether this supersedes what has been said about an issue, so that it's sent even if the issue already was. */
  readonly isUpdate?: boolean;
}

/** Reports a problem to the rules that subscribe to it, and tracks it for those that also subscribe to recoveries. */
export function report(context: ApplyContext, alert: AlertEvent, rules = context.state.alerts.rules): void {
  const { state, atMs } = context;
  const { alerts } = state;
  // A late or slow job shares its task's line in a message, but recovers by finishing.
  const isFailure = alert.event === "dead" || alert.event === "missed";
  const subject = isFailure ? subjectOf(alert.timer) : timerSubjectOf(alert.timer);

  for (const { entry, sends, tracks } of selectRules(rules, alert)) {
    const { rule, ruleKey } = entry;
    const incidentKey = `${ruleKey} ${subject}`;
    const previous = alerts.incidents.get(incidentKey);

    const isNewIncident = tracks && previous === undefined;
    const hasReplaced =
      isNewIncident && withdrawRecovery(context, ruleKey, subject, sends ? factsOf(context, rule, alert) : undefined);
    const isAfterRecovery = isNewIncident && subject === subjectOf(alert.timer);

    const { dueMs, isRelapse } =
      sends && !hasReplaced
        ? addToNotification(context, entry, alert, { isAfterRecovery })
        : { dueMs: 0, isRelapse: hasReplaced };
    if (!tracks) continue;

    const { repeatMs } = ruleFields(rule);
    alerts.recordIncident(incidentKey, {
      sinceMs: previous?.sinceMs ?? atMs,
      notifiedAtMs: Math.max(previous?.notifiedAtMs ?? 0, dueMs),
      afterToken: isFailure ? state.recordCount : (previous?.afterToken ?? 0),
      holdMs: previous?.holdMs ?? (isRelapse ? repeatMs : 0),
    });
  }
}

/**
 * Like `report`, for a health issue that has opened or escalated. Each issue is reported once. Those that join an outage
 * after its alert are gathered into a follow-up.
 */
export function reportIssue(context: ApplyContext, alert: AlertEvent, rules = context.state.alerts.rules): void {
  const { state, atMs } = context;
  const { alerts } = state;
  const { severity, tenant, sinceMs } = alert.timer.issue as IssueReport;
  const subject = subjectOf(alert.timer);

  for (const { entry } of selectRules(rules, alert)) {
    const { rule, ruleKey } = entry;
    const key = `${ruleKey} ${subject}`;
    const previous = alerts.incidents.get(key);

    // An issue that returns before it has recovered is still the same problem.
    if (!alert.isUpdate && previous?.severity === severity && (previous.recovery?.atMs ?? atMs) >= atMs) {
      const { recovery, ...incident } = previous;
      alerts.recordIncident(key, incident);
      continue;
    }

    // Tenants don't share outages, or one of them could silence the others' alerts.
    const own: Outage = [`${ruleKey} ${tenant ?? ""}`, sinceMs];
    const joined = severity === "critical" ? findIncidentNear(state, own) : undefined;
    const hasReplaced = withdrawRecovery(context, ruleKey, subject, factsOf(context, rule, alert));

    let notifiedAtMs = joined?.notifiedAtMs ?? 0;
    const canFollowUp = !hasOldRule(state, "noFollowUpAlerts");
    if (!hasReplaced && (canFollowUp || joined === undefined || notifiedAtMs > atMs)) {
      const notBeforeMs = canFollowUp && joined?.outage ? nextMessageAtMs(context, rule, joined.outage) : 0;
      notifiedAtMs = addToNotification(context, entry, alert, { isAfterRecovery: true, notBeforeMs }).dueMs;
    }
    // The outage's recovery is still to be reported.
    if (severity === "warning" && previous?.severity === "critical") continue;

    const outage = severity === "critical" && { outage: joined?.outage ?? own };
    alerts.recordIncident(key, { sinceMs, notifiedAtMs, afterToken: 0, holdMs: 0, severity, ...outage });
  }
}

function findIncidentNear({ alerts }: State, own: Outage): Incident | undefined {
  const { scope, sinceMs } = outageFields(own);
  for (const incident of alerts.incidents.values()) {
    const { outage } = incident;
    const other = outage && outageFields(outage);
    if (other?.scope === scope && Math.abs(other.sinceMs - sinceMs) <= outageWindowMs) return incident;
  }
  return undefined;
}

/** Returns when an outage's pending message is due or, if they've all been sent, when the next may follow. */
function nextMessageAtMs({ state, atMs }: ApplyContext, rule: NotifyRule, own: Outage): number {
  const { scope, sinceMs } = outageFields(own);
  let latestMs = 0;
  for (const { outage, notifiedAtMs } of state.alerts.incidents.values()) {
    const other = outage && outageFields(outage);
    if (other?.scope === scope && other.sinceMs === sinceMs) latestMs = Math.max(latestMs, notifiedAtMs);
  }

  const intervalMs = Math.min(ruleFields(rule).repeatMs, outageWindowMs);
  // The pending message may have been scheduled by a clock that was ahead.
  return latestMs > atMs ? Math.min(latestMs, atMs + intervalMs) : latestMs + intervalMs;
}

interface SelectedRule {
  readonly entry: ChannelRule;
  /** Whether the rule subscribes to this event (`sends`) and to its recovery (`tracks`). */
  readonly sends: boolean;
  readonly tracks: boolean;
}

/** Skips a rule if an earlier one already sends the same events to the same channel, at least as soon. */
function selectRules(rules: readonly ChannelRule[], { event, timer }: AlertEvent): SelectedRule[] {
  const selected: SelectedRule[] = [];
  for (const entry of rules) {
    const { on, batchWindowMs, repeatMs, match } = ruleFields(entry.rule);
    const sends = on.includes(event);
    const tracks = on.includes("recovered") && (sends || (on.length === 1 && timer.issue === undefined));
    if (!(sends || tracks) || !matchesRule(match, timer)) continue;

    const isRedundant = selected.some((earlier) => {
      const earlierRule = ruleFields(earlier.entry.rule);
      const isAsSoon = earlierRule.batchWindowMs <= batchWindowMs && earlierRule.repeatMs <= repeatMs;
      return (
        earlier.entry.channel === entry.channel && isAsSoon && (earlier.sends || !sends) && (earlier.tracks || !tracks)
      );
    });
    if (!isRedundant) selected.push({ entry, sends, tracks });
  }
  return selected;
}

/** Whether a rule's `match` patterns cover a timer, task or node. */
export function matchesRule(
  patterns: readonly string[],
  { timerId, task = timerId }: Pick<NotifiedTimer, "timerId" | "task">,
): boolean {
  const matchesPattern = (pattern: string, name: string): boolean =>
    pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
  return (
    patterns.length === 0 ||
    patterns.some((pattern) => matchesPattern(pattern, timerId) || matchesPattern(pattern, task))
  );
}

function subjectOf(timer: NotifiedTimer): string {
  return timer.isTask ? `task ${lookupId(timer.tenant ?? null, "")}${timer.task}` : timerSubjectOf(timer);
}

function timerSubjectOf({ tenant, timerId, isNode, issue }: NotifiedTimer): string {
  if (issue !== undefined) return `issue ${issue.key}`;
  return isNode ? `node ${timerId}` : `timer ${lookupId(tenant ?? null, timerId)}`;
}

// Recovery.

/**
 * Starts the countdown to "recovered" for the subject of `alert`, whose attempt with fencing token `token` has
 * succeeded.
 */
export function markRecovering(
  context: ApplyContext,
  alert: Pick<AlertEvent, "timer" | "isOneOff">,
  token: number,
): void {
  const { state, atMs } = context;
  for (const [key, incident] of incidentsOf(state, alert.timer)) {
    const { isTask, issue } = alert.timer;
    // An issue that was downgraded and then cleared keeps its countdown, but has a new message.
    if ((incident.recovery !== undefined && issue === undefined) || token <= incident.afterToken) continue;

    const quietMs = issue === undefined ? Math.max(incident.holdMs, isTask ? recoveryMs : 0) : outageWindowMs;
    const recoveredAtMs =
      incident.recovery?.atMs ??
      Math.max(atMs + quietMs, Math.min(incident.notifiedAtMs + 1_000, atMs + maxRuleIntervalMs));
    const timer = { ...alert.timer, sinceMs: incident.sinceMs };
    state.alerts.recordIncident(key, { ...incident, recovery: { ...alert, timer, atMs: recoveredAtMs } });
  }
}

/** Stops the countdown to "recovered" after a failed attempt. */
export function cancelRecovering({ state }: ApplyContext, timer: NotifiedTimer): void {
  for (const [key, { recovery, ...incident }] of incidentsOf(state, timer)) {
    if (recovery !== undefined) state.alerts.recordIncident(key, incident);
  }
}

/** Stops waiting for the recovery of a subject that no longer exists. */
export function closeIncidents({ state }: ApplyContext, timer: NotifiedTimer): void {
  for (const [key] of incidentsOf(state, timer)) state.alerts.incidents.delete(key);
}

/** A restored rule may have missed the end of an issue, and would take its return for the same problem. */
export function closeStaleIncidents({ state: { alerts } }: ApplyContext, added: readonly ChannelRule[]): void {
  for (const { ruleKey } of added) {
    const prefix = `${ruleKey} issue `;
    for (const [key, { severity, sinceMs, recovery }] of alerts.incidents) {
      if (!key.startsWith(prefix) || recovery !== undefined) continue;

      const issue = alerts.issues.get(key.slice(prefix.length));
      if (issue?.sinceMs === sinceMs && issue.severity === severity) continue;

      alerts.incidents.delete(key);
      // The rest of its outage may have been waiting for it.
      alerts.nextRecoveryMs = 0;
    }
  }
}

function* incidentsOf({ alerts }: State, timer: NotifiedTimer): Generator<[key: string, incident: Incident]> {
  const subject = subjectOf(timer);
  for (const { rule, ruleKey } of alerts.rules) {
    const key = `${ruleKey} ${subject}`;
    const incident = alerts.incidents.get(key);
    if (incident !== undefined && matchesRule(ruleFields(rule).match, timer)) yield [key, incident];
  }
}

/** Reports the recoveries whose countdown has expired. An outage's issues wait for the last of them. */
export function reportRecoveries(context: ApplyContext): void {
  const { state, atMs } = context;
  const { alerts } = state;
  const undelivered = undeliveredSubjects(state);

  const ongoing = new Set<string>();
  for (const [key, { outage, recovery }] of alerts.incidents) {
    const isOver = recovery !== undefined && recovery.atMs <= atMs && !undelivered.has(key);
    if (outage !== undefined && !isOver) ongoing.add(String(outage));
  }

  alerts.nextRecoveryMs = Number.POSITIVE_INFINITY;
  for (const [key, incident] of alerts.incidents) {
    const { recovery, notifiedAtMs } = incident;
    if (recovery === undefined) continue;
    if (recovery.atMs > atMs) alerts.nextRecoveryMs = Math.min(alerts.nextRecoveryMs, recovery.atMs);
    else if (isUndelivered(undelivered, key, recovery, notifiedAtMs)) {
      const checkAtMs = atMs + Math.min(Math.max(1_000, atMs - notifiedAtMs), maxDeliveryCheckMs);
      alerts.incidents.set(key, { ...incident, recovery: { ...recovery, atMs: checkAtMs } });
      alerts.nextRecoveryMs = Math.min(alerts.nextRecoveryMs, checkAtMs);
    } else if (!ongoing.has(String(incident.outage))) {
      alerts.incidents.delete(key);
      const entry = alerts.rules.find(({ ruleKey }) => key.startsWith(`${ruleKey} `));
      if (entry !== undefined && sendsRecoveries(entry))
        addToNotification(context, entry, { event: "recovered", ...recovery });
    }
  }
}

function sendsRecoveries({ rule }: ChannelRule): boolean {
  const { on } = ruleFields(rule);
  return on.includes("recovered");
}

/**
 * For each rule and subject with undelivered notifications, returns the time of their earliest event. Keyed like
 * incidents.
 */
function undeliveredSubjects(state: State): Map<string, number> {
  const earliestMs = new Map<string, number>();
  for (const group of state.alerts.groups.values()) {
    const itemIndex = liveItemIndexOf(state, group);
    if (itemIndex === undefined) continue;

    const unsent = group.unsent === undefined ? [] : [group.unsent.facts];
    for (const { timers, firstAtMs } of [pendingFacts(state, itemIndex), ...unsent]) {
      for (const timer of timers) {
        const key = `${group.ruleKey} ${subjectOf(timer)}`;
        earliestMs.set(key, Math.min(firstAtMs, earliestMs.get(key) ?? firstAtMs));
      }
    }
  }
  return earliestMs;
}

/**
 * A late or slow job is listed under its task, so it waits for the task's notifications that are old enough to include
 * it.
 */
function isUndelivered(
  undelivered: ReadonlyMap<string, number>,
  key: string,
  { timer, isOneOff }: Pick<AlertEvent, "timer" | "isOneOff">,
  notifiedAtMs: number,
): boolean {
  if (undelivered.has(key)) return true;
  if (!isOneOff || timer.task === undefined) return false;
  const rulePrefix = key.slice(0, -subjectOf(timer).length);
  const earliestMs = undelivered.get(`${rulePrefix}${subjectOf({ ...timer, isTask: true })}`);
  return earliestMs !== undefined && earliestMs <= Math.max(timer.sinceMs, notifiedAtMs);
}

/**
 * Removes a subject that's failing again from any "recovered" notification that hasn't been delivered. `apply` can't
 * cancel a job without a record, so one that would be left empty carries `problem` instead. Returns true if that's
 * enough to report the problem. After an attempt it isn't, because the receiver may already have seen the job's
 * idempotency key.
 */
function withdrawRecovery(
  context: ApplyContext,
  ruleKey: string,
  subject: string,
  problem: NotificationFacts | undefined,
): boolean {
  const { state } = context;
  const { groups } = state.alerts;
  for (const key of groupKeys(`${ruleKey} recovered `, maxGroups + 1)) {
    const existing = groups.get(key);
    const itemIndex = existing && liveItemIndexOf(state, existing);
    if (existing === undefined || itemIndex === undefined) continue;

    const { unsent, ...group } = existing;
    const stillUnsent = unsent && withoutRecovery(unsent.facts, subject);
    groups.set(key, { ...group, ...(stillUnsent && { unsent: { ...unsent, facts: stillUnsent } }) });

    const pending = pendingFacts(state, itemIndex);
    const remaining = withoutRecovery(pending, subject);
    if (remaining === pending) continue;

    setFacts(context, itemIndex, remaining ?? problem ?? pending);
    if (remaining !== undefined || problem === undefined || hasBeenAttempted(state, itemIndex)) continue;
    groups.delete(key);
    return true;
  }
  return false;
}

/** Returns `facts` itself if it doesn't report the subject's recovery, and undefined if it reports nothing else. */
function withoutRecovery(facts: NotificationFacts, subject: string): NotificationFacts | undefined {
  const removed = facts.timers.find((timer) => subjectOf(timer) === subject);
  if (facts.event !== "recovered" || removed === undefined) return facts;
  const timers = facts.timers.filter((timer) => timer !== removed);
  return timers.length === 0 ? undefined : { ...facts, timers, count: facts.count - (removed.count ?? 1) };
}

// Grouping.

/**
 * Adds the event to a notification, creating one if necessary, and returns when that's due. If `isAfterRecovery`, a
 * subject that fails within `repeat` of its last report has relapsed. It's treated as new, because the channel's last
 * word on it was "recovered".
 */
function addToNotification(
  context: ApplyContext,
  { rule, ruleKey }: ChannelRule,
  alert: AlertEvent,
  { isAfterRecovery = false, notBeforeMs = 0 } = {},
) {
  const { state, atMs } = context;
  const { groups } = state.alerts;
  const { definition, batchWindowMs, repeatMs } = ruleFields(rule);
  const sendAtMs = Math.max(atMs + batchWindowMs, notBeforeMs);
  const cause = causeOf(context, ruleKey, alert);
  const { key, isRelapse, isOverflow } = chooseGroup(context, `${ruleKey} ${alert.event} ${cause}`, rule, alert, {
    isAfterRecovery,
    sendAtMs,
  });

  const last = activeGroup(context, key, rule);
  const knownSubjects = last?.subjects ?? [];
  const subject = subjectOf(alert.timer);
  const subjects = isOverflow || knownSubjects.includes(subject) ? knownSubjects : [...knownSubjects, subject];
  const facts: NotificationFacts = {
    ...factsOf(context, rule, alert),
    ...(alert.error && cause === "" && { hasOtherErrors: true }),
  };

  const dueMs = Math.max(sendAtMs, last === undefined ? 0 : last.dueMs + last.repeatMs);
  const itemIndex = last && liveItemIndexOf(state, last);
  if (last === undefined || itemIndex === undefined) {
    // A recovery has already waited for the notification of its problem.
    const next = { ruleKey, subjects, dueMs, repeatMs: alert.event === "recovered" ? 0 : repeatMs };
    createNotification(context, key, { ...next, ...(alert.error && { cause }) }, definition, facts);
    return { dueMs, isRelapse };
  }

  if (!hasBeenAttempted(state, itemIndex)) {
    setFacts(context, itemIndex, merge(pendingFacts(state, itemIndex), facts, alert));
    groups.set(key, { ...last, subjects });
    return { dueMs: last.dueMs, isRelapse };
  }

  const unsent =
    last.unsent === undefined ? { dueMs, facts } : { ...last.unsent, facts: merge(last.unsent.facts, facts, alert) };
  groups.set(key, { ...last, subjects, unsent });
  return { dueMs: unsent.dueMs, isRelapse };
}

/**
 * Prefers the group that already has the subject, then one that's due by `sendAtMs`, then a new one, then any with room.
 */
function chooseGroup(
  context: ApplyContext,
  prefix: string,
  rule: NotifyRule,
  alert: AlertEvent,
  { isAfterRecovery, sendAtMs }: { readonly isAfterRecovery: boolean; readonly sendAtMs: number },
) {
  const { state } = context;
  const subject = subjectOf(alert.timer);

  const candidates: [key: string, group: NotificationGroup | undefined][] = [];
  let isRelapse = false;
  for (const key of groupKeys(prefix, alert.isOneOff ? maxOneOffGroups : maxGroups)) {
    let group = activeGroup(context, key, rule);
    if (group?.subjects.includes(subject)) {
      if (!isAfterRecovery) return { key, isRelapse, isOverflow: false };
      isRelapse = true;
      group = { ...group, subjects: group.subjects.filter((other) => other !== subject) };
      state.alerts.groups.set(key, group);
    }
    if (group === undefined || group.subjects.length < maxSubjects) candidates.push([key, group]);
  }

  const isAboutToBeSent = (group: NotificationGroup): boolean => {
    const itemIndex = liveItemIndexOf(state, group);
    return itemIndex !== undefined && !hasBeenAttempted(state, itemIndex) && group.dueMs <= sendAtMs;
  };
  const chosen =
    candidates.find(([, group]) => group !== undefined && isAboutToBeSent(group)) ??
    candidates.find(([, group]) => group === undefined) ??
    candidates[0];
  return { key: chosen?.[0] ?? `${prefix} ${maxGroups}`, isRelapse, isOverflow: chosen === undefined };
}

/** The key numbered `maxGroups` belongs to the overflow group. */
function* groupKeys(prefix: string, count: number): Generator<string> {
  for (let n = 0; n < count; n++) yield `${prefix} ${n}`;
}

function activeGroup(context: ApplyContext, key: string, rule: NotifyRule): NotificationGroup | undefined {
  const { batchWindowMs, repeatMs } = ruleFields(rule);
  const group = context.state.alerts.groups.get(key);
  // A due time that's too far out must have come from a clock that was ahead.
  const isPlausible = group !== undefined && group.dueMs <= context.atMs + Math.max(batchWindowMs, repeatMs);
  return isPlausible && !isExpired(context, group) ? group : undefined;
}

function isExpired({ state, atMs }: ApplyContext, group: NotificationGroup): boolean {
  return group.dueMs + group.repeatMs <= atMs && liveItemIndexOf(state, group) === undefined;
}

/** Drops the groups that have expired, or whose latest notification has been removed. They list their subjects' IDs. */
export function forgetEndedGroups(context: ApplyContext): void {
  const { alerts, items, tombstones } = context.state;
  for (const [key, group] of alerts.groups) {
    const isRemoved = items.indexOf(group.id) === undefined && tombstones.get(group.id) === undefined;
    if (isRemoved || isExpired(context, group)) alerts.groups.delete(key);
  }
}

/** Returns "" for an error beyond the rule's limit on causes. Also evicts the expired groups it comes across. */
function causeOf(context: ApplyContext, ruleKey: string, { fingerprint: cause, reason }: AlertEvent): string {
  if (cause === undefined) return reason ?? "";

  const { groups } = context.state.alerts;
  const causes = new Set<string>();
  for (const [key, group] of groups) {
    if (isExpired(context, group)) groups.delete(key);
    else if (group.ruleKey !== ruleKey) continue;
    else if (group.cause === cause) return cause;
    else if (group.cause) causes.add(group.cause);
  }
  return causes.size < maxCauses ? cause : "";
}

function factsOf({ atMs }: ApplyContext, rule: NotifyRule, alert: AlertEvent): NotificationFacts {
  const { name, dashboardUrl } = ruleFields(rule);
  const { event, timer, count = 1, error, fingerprint, reason } = alert;
  return {
    event,
    ...(name !== "" && { name }),
    ...(dashboardUrl && { dashboardUrl }),
    count,
    firstAtMs: atMs,
    lastAtMs: atMs,
    timers: [count === 1 ? timer : { ...timer, count }],
    ...(error && { error }),
    ...(fingerprint && { fingerprint }),
    ...(reason && { reason }),
  };
}

/** `added` is about a single subject. */
function merge(facts: NotificationFacts, added: NotificationFacts, { isUpdate }: AlertEvent): NotificationFacts {
  const [timer] = added.timers as [NotifiedTimer];
  const merged = { ...facts, count: facts.count + added.count, lastAtMs: added.lastAtMs };

  const subject = subjectOf(timer);
  const listed = facts.timers.find((other) => subjectOf(other) === subject);
  if (listed !== undefined) {
    if (isUpdate) return { ...facts, timers: facts.timers.map((other) => (other === listed ? timer : other)) };

    const counted = { ...listed, count: (listed.count ?? 1) + added.count };
    return { ...merged, timers: facts.timers.map((other) => (other === listed ? counted : other)) };
  }

  if (facts.timers.length >= maxSubjects) return { ...merged, hasMoreTimers: true };
  const { error } = added;
  const hasOwnError = error !== undefined && JSON.stringify(error) !== JSON.stringify(facts.error);
  return { ...merged, timers: [...facts.timers, hasOwnError ? { ...timer, error } : timer] };
}

// Notification jobs.

/** Returns the item indexes of the unfinished notifications about this kind of issue. */
export function pendingNotificationsOf(state: State, kind: IssueReport["kind"]): number[] {
  return [...state.alerts.groups.values()]
    .flatMap((group) => liveItemIndexOf(state, group) ?? [])
    .filter((itemIndex) => pendingFacts(state, itemIndex).timers.some(({ issue }) => issue?.kind === kind));
}

/** Returns the facts of every notification that's still to be sent. */
export function unsentNotificationsOf(state: State): NotificationFacts[] {
  return [...state.alerts.groups.values()].flatMap((group) => {
    const itemIndex = liveItemIndexOf(state, group);
    if (itemIndex === undefined) return [];
    return [pendingFacts(state, itemIndex), ...(group.unsent === undefined ? [] : [group.unsent.facts])];
  });
}

/**
 * Call when a delivery attempt finishes. Once the job is finished, any events that arrived in the meantime become the
 * next notification.
 */
export function onDeliveryAttempt(
  context: ApplyContext,
  [kind]: LogRecord,
  { itemIndex, state: phase, startedAtMs, cancellation }: Run,
): void {
  const { state, atMs } = context;
  const { items, alerts } = state;
  if (kind === Kind.RUN_SUCCEEDED) alerts.markChannelHealthy(state.definitionOf(itemIndex));
  if (kind === Kind.RUN_FAILED || kind === Kind.RUN_TIMED_OUT)
    alerts.markChannelFailing(state.definitionOf(itemIndex), atMs);

  const id = items.idOf(itemIndex);
  for (const [key, group] of alerts.groups) {
    if (group.id !== id) continue;

    const { unsent, ...last } = group;
    const dueMs = Math.max(last.dueMs, startedAtMs);
    if (unsent === undefined || phase !== "finished") alerts.groups.set(key, { ...group, dueMs });
    else if (cancellation !== undefined && !alerts.rules.some(({ ruleKey }) => ruleKey === last.ruleKey)) {
      // A copied data directory cancels the notifications it inherits. Drop the unsent events too, or they'd go to the
      // original's channel.
      alerts.groups.delete(key);
    } else {
      const next = { ...last, dueMs: Math.max(unsent.dueMs, dueMs + last.repeatMs) };
      createNotification(context, key, next, items.definition.get(itemIndex), unsent.facts);
    }
  }
}

function createNotification(
  context: ApplyContext,
  key: string,
  group: Omit<NotificationGroup, "id">,
  definition: unknown,
  facts: NotificationFacts,
): void {
  const id = `${notificationPrefix}${context.state.recordCount.toString(36)}-${context.applied.createdJobs?.length ?? 0}`;
  createJob(context, { id, definition, dueMs: group.dueMs, payload: facts });
  context.state.alerts.groups.set(key, { ...group, id });
}

/** Returns the item index of the group's notification, or undefined unless it's still to be sent. */
function liveItemIndexOf(state: State, { id }: NotificationGroup): number | undefined {
  const itemIndex = state.items.indexOf(id);
  if (itemIndex === undefined || state.items.status.get(itemIndex) !== Status.ACTIVE) return undefined;
  // The API reserves the ID, but `apply` can't rely on that: a record may have given it to another item.
  return state.definitionOf(itemIndex).notification === undefined ? undefined : itemIndex;
}

function hasBeenAttempted({ runs }: State, itemIndex: number): boolean {
  return runs.ofItem(itemIndex).some(({ attempt }) => attempt > 0);
}

function pendingFacts({ items }: State, itemIndex: number): NotificationFacts {
  return items.payload(itemIndex) as NotificationFacts;
}

function setFacts({ state, atMs, applied }: ApplyContext, itemIndex: number, facts: NotificationFacts): void {
  const { items } = state;
  const definition = items.definition.get(itemIndex);
  const record = timerEdited({ item: items.reference(itemIndex), definition, payload: encodeTrusted(facts) });
  applyItem(state, atMs, record, applied);
}

interface AlertJob {
  readonly id: string;
  readonly definition: unknown;
  readonly dueMs: number;
  readonly payload: object;
  readonly group?: string | undefined;
}

/**
 * Creates a one-time item as if by a `TIMER_CREATED` record. Does nothing if the ID is taken or the item table is
 * full.
 */
export function createJob(
  { state, atMs, applied }: ApplyContext,
  { id, definition, dueMs, payload, group = "" }: AlertJob,
): void {
  const record = [Kind.TIMER_CREATED, id, definition, dueMs, dueMs, encodeTrusted(payload), [], group] as const;
  const created = applyItem(state, atMs, record, applied);
  if (created.kind === "rejected") return;
  applied.itemIndexes.push(created.itemIndex);
  applied.createdJobs = applied.createdJobs ?? [];
  applied.createdJobs.push(created.itemIndex);
}
