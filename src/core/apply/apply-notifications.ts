/**
 * Turns the problems that `apply-alerts.ts` detects into notification jobs, and reports their recovery.
 *
 * A *subject* is what gets a line in a message: a timer, or all of a tenant's jobs for one task. A *group* is a series of notifications
 * about up to `maxSubjects` subjects that share a rule, an event, and a cause. Its first notification waits for the rule's `gather`, and
 * later ones are `repeat` apart. A new subject starts another group rather than waiting for a repeat, so it's neither hidden nor delayed.
 *
 * Invariants:
 * - Rules don't share groups or incidents, so one rule can't delay another.
 * - A group has at most one live job, and the number of groups is capped, so neither an alert storm nor a broken channel piles up jobs.
 * - A notification gains no facts after its first attempt, so receivers can deduplicate retries by idempotency key.
 * - "Recovered" is sent only after the problem was delivered, and is withdrawn if the problem returns first.
 */

import { lookupId } from "../model/ids.ts";
import {
  type NotificationFacts,
  type NotifiedTimer,
  type NotifyEvent,
  notificationPrefix,
} from "../model/notification.ts";
import { Status } from "../model/outcome.ts";
import { Kind, type LogRecord, type NotifyRule } from "../model/record.ts";
import type { Run } from "../model/run.ts";
import type { ChannelRule, Gathering, Trouble } from "../state/alerts.ts";
import type { State } from "../state/state.ts";
import type { Applied } from "./applied.ts";
import { applyTimer } from "./apply-timer.ts";
import { errorPattern } from "./error-pattern.ts";

/** The upper limit for a rule's `gather` and `repeat`. */
export const quietMsMax = 86_400_000;
/** A task has recovered once no attempt has failed for this long after a success. */
const taskRecoveryMs = 60_000;
/** The longest interval between checks for whether a problem has been delivered, so that its recovery can follow. */
const maxDeliveryCheckMs = 300_000;
/** Per group, which keeps a message readable. */
const maxSubjects = 20;
/** Per rule, event, and cause. Further subjects share one overflow group, which may only count them. */
const maxGatherings = 25;
/** One-off subjects have unbounded IDs, so they can use only this many of those groups. */
const maxOneOffGatherings = 3;
/** Per rule. Further errors are treated as one cause. */
const maxCauses = 10;

/** The state, timestamp, and accumulated effects of the entry being applied. */
export interface Step {
  readonly state: State;
  readonly atMs: number;
  readonly applied: Applied;
}

/** Something to report about one subject. */
export interface News extends Pick<NotificationFacts, "error" | "reason"> {
  readonly event: NotifyEvent;
  readonly timer: NotifiedTimer;
  /** Whether the subject is a single one-time timer, as opposed to a recurring timer or a task. */
  readonly isOneOff: boolean;
  readonly count?: number;
}

/** Reports a problem to the rules that subscribe to it, and tracks it for those that also subscribe to recoveries. */
export function report(step: Step, news: News): void {
  const { state, atMs } = step;
  const { alerts } = state;
  // A late or slow job shares its task's line in a message, but recovers by finishing.
  const isFailure = news.event === "dead" || news.event === "missed";
  const subject = isFailure ? subjectOf(news.timer) : timerSubjectOf(news.timer);
  for (const { entry, sends, tracks } of selectRules(state, news)) {
    const [, rule, ruleKey] = entry;
    const troubleKey = `${ruleKey} ${subject}`;
    const before = alerts.troubles.get(troubleKey);
    const isFresh = tracks && before === undefined;
    const hasReplaced =
      isFresh && withdrawRecovery(step, ruleKey, subject, sends ? factsOf(step, rule, news) : undefined);
    const isAfterRecovery = isFresh && subject === subjectOf(news.timer);
    const { dueMs, isRelapse } =
      sends && !hasReplaced ? gather(step, entry, news, isAfterRecovery) : { dueMs: 0, isRelapse: hasReplaced };
    if (!tracks) continue;
    const { 3: repeatMs } = rule;
    alerts.noteTrouble(troubleKey, {
      sinceMs: before?.sinceMs ?? atMs,
      toldAtMs: Math.max(before?.toldAtMs ?? 0, dueMs),
      afterToken: isFailure ? state.recordCount : (before?.afterToken ?? 0),
      holdMs: before?.holdMs ?? (isRelapse ? repeatMs : 0),
    });
  }
}

interface SelectedRule {
  readonly entry: ChannelRule;
  /** Whether the rule subscribes to this event (`sends`) and to its recovery (`tracks`). */
  readonly sends: boolean;
  readonly tracks: boolean;
}

/** Skips a rule if an earlier one already sends the same events to the same channel, at least as soon. */
function selectRules({ alerts }: State, { event, timer }: News): SelectedRule[] {
  const selected: SelectedRule[] = [];
  for (const entry of alerts.rules) {
    const [channel, [, on, gatherMs, repeatMs, match]] = entry;
    const sends = on.includes(event);
    const tracks = on.includes("recovered") && (sends || on.length === 1);
    if (!(sends || tracks) || !matches(match, timer)) continue;
    const isRedundant = selected.some((earlier) => {
      const [earlierChannel, [, , earlierGatherMs, earlierRepeatMs]] = earlier.entry;
      const isAsSoon = earlierGatherMs <= gatherMs && earlierRepeatMs <= repeatMs;
      return earlierChannel === channel && isAsSoon && (earlier.sends || !sends) && (earlier.tracks || !tracks);
    });
    if (!isRedundant) selected.push({ entry, sends, tracks });
  }
  return selected;
}

function matches(patterns: readonly string[], { timerId, task = timerId }: NotifiedTimer): boolean {
  const fits = (pattern: string, name: string): boolean =>
    pattern.endsWith("*") ? name.startsWith(pattern.slice(0, -1)) : name === pattern;
  return patterns.length === 0 || patterns.some((pattern) => fits(pattern, timerId) || fits(pattern, task));
}

function subjectOf(timer: NotifiedTimer): string {
  return timer.isTask ? `task ${lookupId(timer.tenant ?? null, "")}${timer.task}` : timerSubjectOf(timer);
}

function timerSubjectOf({ tenant, timerId }: NotifiedTimer): string {
  return `timer ${lookupId(tenant ?? null, timerId)}`;
}

// Recovery.

/** Starts the countdown to "recovered" for the subject of `news`, whose attempt with fencing token `token` has succeeded. */
export function markRecovering(step: Step, news: Pick<News, "timer" | "isOneOff">, token: number): void {
  const { state, atMs } = step;
  for (const [key, trouble] of troublesOf(state, news.timer)) {
    if (trouble.well !== undefined || token <= trouble.afterToken) continue;
    const quietMs = Math.max(trouble.holdMs, news.timer.isTask ? taskRecoveryMs : 0);
    const wellMs = Math.max(atMs + quietMs, Math.min(trouble.toldAtMs + 1_000, atMs + quietMsMax));
    const timer = { ...news.timer, sinceMs: trouble.sinceMs };
    state.alerts.noteTrouble(key, { ...trouble, well: { ...news, timer, atMs: wellMs } });
  }
}

/** Stops the countdown to "recovered" after a failed attempt. */
export function cancelRecovering({ state }: Step, timer: NotifiedTimer): void {
  for (const [key, { well, ...trouble }] of troublesOf(state, timer)) {
    if (well !== undefined) state.alerts.noteTrouble(key, trouble);
  }
}

function* troublesOf({ alerts }: State, timer: NotifiedTimer): Generator<[key: string, trouble: Trouble]> {
  const subject = subjectOf(timer);
  for (const [, { 4: match }, ruleKey] of alerts.rules) {
    const key = `${ruleKey} ${subject}`;
    const trouble = alerts.troubles.get(key);
    if (trouble !== undefined && matches(match, timer)) yield [key, trouble];
  }
}

/** Reports the recoveries whose countdown has expired. */
export function reportRecoveries(step: Step): void {
  const { state, atMs } = step;
  const { alerts } = state;
  const undelivered = undeliveredTroubles(state);
  alerts.nextWellMs = Number.POSITIVE_INFINITY;
  for (const [key, trouble] of alerts.troubles) {
    const { well, toldAtMs } = trouble;
    if (well === undefined) continue;
    if (well.atMs > atMs) alerts.nextWellMs = Math.min(alerts.nextWellMs, well.atMs);
    else if (undelivered.has(key)) {
      const checkAtMs = atMs + Math.min(Math.max(1_000, atMs - toldAtMs), maxDeliveryCheckMs);
      alerts.troubles.set(key, { ...trouble, well: { ...well, atMs: checkAtMs } });
      alerts.nextWellMs = Math.min(alerts.nextWellMs, checkAtMs);
    } else {
      alerts.troubles.delete(key);
      const entry = alerts.rules.find(([, , ruleKey]) => key.startsWith(`${ruleKey} `));
      if (entry !== undefined) gather(step, entry, { event: "recovered", ...well }, false);
    }
  }
}

/** Returns the keys of incidents whose notification hasn't been delivered yet. */
function undeliveredTroubles(state: State): Set<string> {
  const keys = new Set<string>();
  for (const gathering of state.alerts.gatherings.values()) {
    const slot = liveSlotOf(state, gathering);
    if (slot === undefined) continue;
    for (const timer of [...pendingFacts(state, slot).timers, ...(gathering.unsent?.facts.timers ?? [])]) {
      keys.add(`${gathering.ruleKey} ${subjectOf(timer)}`);
    }
  }
  return keys;
}

/**
 * Removes a subject that's failing again from any "recovered" notification that hasn't been delivered. `apply` can't cancel a job without a
 * record, so one that would be left empty carries `problem` instead. Returns true if that's enough to report the problem. After an attempt
 * it isn't, because the receiver may already have seen the job's idempotency key.
 */
function withdrawRecovery(
  step: Step,
  ruleKey: string,
  subject: string,
  problem: NotificationFacts | undefined,
): boolean {
  const { state } = step;
  const { gatherings } = state.alerts;
  for (const key of gatheringKeys(`${ruleKey} recovered `, maxGatherings + 1)) {
    const found = gatherings.get(key);
    const slot = found && liveSlotOf(state, found);
    if (found === undefined || slot === undefined) continue;
    const { unsent, ...gathering } = found;
    const stillUnsent = unsent && without(unsent.facts, subject);
    gatherings.set(key, { ...gathering, ...(stillUnsent && { unsent: { ...unsent, facts: stillUnsent } }) });
    const pending = pendingFacts(state, slot);
    const remaining = without(pending, subject);
    if (remaining === pending) continue;
    setFacts(step, slot, remaining ?? problem ?? pending);
    if (remaining !== undefined || problem === undefined || hasBeenAttempted(state, slot)) continue;
    gatherings.delete(key);
    return true;
  }
  return false;
}

/** Returns `facts` itself if it doesn't report the subject's recovery, and undefined if it reports nothing else. */
function without(facts: NotificationFacts, subject: string): NotificationFacts | undefined {
  const removed = facts.timers.find((timer) => subjectOf(timer) === subject);
  if (facts.event !== "recovered" || removed === undefined) return facts;
  const timers = facts.timers.filter((timer) => timer !== removed);
  return timers.length === 0 ? undefined : { ...facts, timers, count: facts.count - (removed.count ?? 1) };
}

// Grouping.

/**
 * Adds the event to a notification, creating one if necessary, and returns when that's due. If `isAfterRecovery`, a subject that fails
 * within `repeat` of its last report has relapsed. It's treated as new, because the channel's last word on it was "recovered".
 */
function gather(step: Step, [, rule, ruleKey]: ChannelRule, news: News, isAfterRecovery: boolean) {
  const { state, atMs } = step;
  const { gatherings } = state.alerts;
  const [definition, , gatherMs, repeatMs] = rule;
  const cause = causeOf(step, ruleKey, news);
  const { key, isRelapse, isOverflow } = chooseGathering(
    step,
    `${ruleKey} ${news.event} ${cause}`,
    rule,
    news,
    isAfterRecovery,
  );
  const last = activeGathering(step, key, rule);
  const known = last?.subjects ?? [];
  const subject = subjectOf(news.timer);
  const subjects = isOverflow || known.includes(subject) ? known : [...known, subject];
  const facts: NotificationFacts = {
    ...factsOf(step, rule, news),
    ...(news.error && cause === "" && { hasOtherErrors: true }),
  };
  const dueMs = Math.max(atMs + gatherMs, last === undefined ? 0 : last.dueMs + last.repeatMs);
  const slot = last && liveSlotOf(state, last);
  if (last === undefined || slot === undefined) {
    // A recovery has already waited for the notification of its problem.
    const next = { ruleKey, subjects, dueMs, repeatMs: news.event === "recovered" ? 0 : repeatMs };
    createNotification(step, key, { ...next, ...(news.error && { cause }) }, definition, facts);
    return { dueMs, isRelapse };
  }
  if (!hasBeenAttempted(state, slot)) {
    setFacts(step, slot, merge(pendingFacts(state, slot), facts));
    gatherings.set(key, { ...last, subjects });
    return { dueMs: last.dueMs, isRelapse };
  }
  const unsent =
    last.unsent === undefined ? { dueMs, facts } : { ...last.unsent, facts: merge(last.unsent.facts, facts) };
  gatherings.set(key, { ...last, subjects, unsent });
  return { dueMs: unsent.dueMs, isRelapse };
}

/** Prefers the group that already has the subject, then one that's about to be sent, then a new one, then any with room. */
function chooseGathering(step: Step, prefix: string, rule: NotifyRule, news: News, isAfterRecovery: boolean) {
  const { state, atMs } = step;
  const { 2: gatherMs } = rule;
  const subject = subjectOf(news.timer);
  const candidates: [key: string, gathering: Gathering | undefined][] = [];
  let isRelapse = false;
  for (const key of gatheringKeys(prefix, news.isOneOff ? maxOneOffGatherings : maxGatherings)) {
    let gathering = activeGathering(step, key, rule);
    if (gathering?.subjects.includes(subject)) {
      if (!isAfterRecovery) return { key, isRelapse, isOverflow: false };
      isRelapse = true;
      gathering = { ...gathering, subjects: gathering.subjects.filter((other) => other !== subject) };
      state.alerts.gatherings.set(key, gathering);
    }
    if (gathering === undefined || gathering.subjects.length < maxSubjects) candidates.push([key, gathering]);
  }
  const isAboutToBeSent = (gathering: Gathering): boolean => {
    const slot = liveSlotOf(state, gathering);
    return slot !== undefined && !hasBeenAttempted(state, slot) && gathering.dueMs <= atMs + gatherMs;
  };
  const chosen =
    candidates.find(([, gathering]) => gathering !== undefined && isAboutToBeSent(gathering)) ??
    candidates.find(([, gathering]) => gathering === undefined) ??
    candidates[0];
  return { key: chosen?.[0] ?? `${prefix} ${maxGatherings}`, isRelapse, isOverflow: chosen === undefined };
}

/** The key numbered `maxGatherings` belongs to the overflow group. */
function* gatheringKeys(prefix: string, count: number): Generator<string> {
  for (let n = 0; n < count; n++) yield `${prefix} ${n}`;
}

function activeGathering(step: Step, key: string, [, , gatherMs, repeatMs]: NotifyRule): Gathering | undefined {
  const gathering = step.state.alerts.gatherings.get(key);
  // A due time beyond that must have come from a clock that was ahead.
  const isPlausible = gathering !== undefined && gathering.dueMs <= step.atMs + Math.max(gatherMs, repeatMs);
  return isPlausible && !isOver(step, gathering) ? gathering : undefined;
}

function isOver({ state, atMs }: Step, gathering: Gathering): boolean {
  return gathering.dueMs + gathering.repeatMs <= atMs && liveSlotOf(state, gathering) === undefined;
}

/** Returns "" for an error beyond the rule's limit on causes. Also evicts the expired groups it comes across. */
function causeOf(step: Step, ruleKey: string, { error, reason }: News): string {
  if (error === undefined) return reason ?? "";
  const { gatherings } = step.state.alerts;
  const cause = `${error.name} ${error.code} ${errorPattern(error.message)}`;
  const causes = new Set<string>();
  for (const [key, gathering] of gatherings) {
    if (isOver(step, gathering)) gatherings.delete(key);
    else if (gathering.ruleKey !== ruleKey) continue;
    else if (gathering.cause === cause) return cause;
    else if (gathering.cause) causes.add(gathering.cause);
  }
  return causes.size < maxCauses ? cause : "";
}

function factsOf({ atMs }: Step, { 5: name }: NotifyRule, news: News): NotificationFacts {
  const { event, timer, count = 1, error, reason } = news;
  return {
    event,
    ...(name !== "" && { name }),
    count,
    firstAtMs: atMs,
    lastAtMs: atMs,
    timers: [count === 1 ? timer : { ...timer, count }],
    ...(error && { error }),
    ...(reason && { reason }),
  };
}

/** `added` is about a single subject. */
function merge(facts: NotificationFacts, added: NotificationFacts): NotificationFacts {
  const [timer] = added.timers as [NotifiedTimer];
  const merged = { ...facts, count: facts.count + added.count, lastAtMs: added.lastAtMs };
  const subject = subjectOf(timer);
  const listed = facts.timers.find((other) => subjectOf(other) === subject);
  if (listed !== undefined) {
    const counted = { ...listed, count: (listed.count ?? 1) + added.count };
    return { ...merged, timers: facts.timers.map((other) => (other === listed ? counted : other)) };
  }
  if (facts.timers.length >= maxSubjects) return { ...merged, hasMoreTimers: true };
  const { error } = added;
  const hasOwnError = error !== undefined && JSON.stringify(error) !== JSON.stringify(facts.error);
  return { ...merged, timers: [...facts.timers, hasOwnError ? { ...timer, error } : timer] };
}

// Notification jobs.

/**
 * Call when a delivery attempt finishes. Once the job is finished, any events that arrived in the meantime become the next notification.
 */
export function onDeliveryAttempt(step: Step, [kind]: LogRecord, { slot, state: phase, startedAtMs }: Run): void {
  const { state, atMs } = step;
  const { timers, alerts } = state;
  if (kind === Kind.RUN_SUCCEEDED) alerts.markChannelHealthy(state.definitionOf(slot));
  if (kind === Kind.RUN_FAILED || kind === Kind.RUN_TIMED_OUT)
    alerts.markChannelFailing(state.definitionOf(slot), atMs);
  const id = timers.idOf(slot);
  for (const [key, gathering] of alerts.gatherings) {
    if (gathering.id !== id) continue;
    const { unsent, ...last } = gathering;
    const dueMs = Math.max(last.dueMs, startedAtMs);
    if (unsent === undefined || phase !== "finished") alerts.gatherings.set(key, { ...gathering, dueMs });
    else if (kind === Kind.RUN_CANCELLED && !alerts.rules.some(([, , ruleKey]) => ruleKey === last.ruleKey)) {
      // This is how a copy of the data drops inherited notifications. A follow-up would go to the original's channel.
      alerts.gatherings.delete(key);
    } else {
      const next = { ...last, dueMs: Math.max(unsent.dueMs, dueMs + last.repeatMs) };
      createNotification(step, key, next, timers.definition.get(slot), unsent.facts);
    }
  }
}

function createNotification(
  step: Step,
  key: string,
  gathering: Omit<Gathering, "id">,
  definition: unknown,
  facts: NotificationFacts,
): void {
  const id = `${notificationPrefix}${step.state.recordCount.toString(36)}-${step.applied.made?.length ?? 0}`;
  createJob(step, id, definition, gathering.dueMs, facts);
  step.state.alerts.gatherings.set(key, { ...gathering, id });
}

/** Returns the timer index of the group's notification, or undefined unless it's still to be sent. */
function liveSlotOf(state: State, { id }: Gathering): number | undefined {
  const slot = state.timers.slotOf(id);
  if (slot === undefined || state.timers.status.get(slot) !== Status.ACTIVE) return undefined;
  // The API reserves the ID, but `apply` can't rely on that: a record may have given it to another timer.
  return state.definitionOf(slot).notification === undefined ? undefined : slot;
}

function hasBeenAttempted({ runs }: State, slot: number): boolean {
  return runs.ofSlot(slot).some(({ attempt }) => attempt > 0);
}

function pendingFacts({ timers }: State, slot: number): NotificationFacts {
  return timers.payload(slot) as NotificationFacts;
}

function setFacts({ state, atMs, applied }: Step, slot: number, facts: NotificationFacts): void {
  const { timers } = state;
  const definition = timers.definition.get(slot);
  applyTimer(state, atMs, [Kind.TIMER_UPDATED, timers.reference(slot), definition, 0, -1, facts], applied);
}

/** Creates a one-time timer as if by a `TIMER_CREATED` record. Does nothing if the ID is taken or the timer table is full. */
export function createJob(
  { state, atMs, applied }: Step,
  id: string,
  definition: unknown,
  dueMs: number,
  payload: object,
): void {
  const made = applyTimer(state, atMs, [Kind.TIMER_CREATED, id, definition, dueMs, dueMs, payload], applied);
  if (made.kind === "refused") return;
  applied.slots.push(made.slot);
  applied.made = applied.made ?? [];
  applied.made.push(made.slot);
}
