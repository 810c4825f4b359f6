/**
 * Notifications: the rules that ask for them, what they say, and their text. `apply-notifications.ts` creates them.
 *
 * A notification is a job whose payload has the facts. The text is added when an attempt begins, so its words can change without a new format.
 */

import { durationText, groupedNumber } from "../../text/format.ts";
import { cutText } from "../apply/error-pattern.ts";
import { formatInstant } from "../time/instant.ts";
import { redactErrorText } from "../views/redact-text.ts";
import type { ErrorInfo } from "../views/views.ts";
import type { TimerDefinition } from "./definition.ts";
import { type MissReason, missReasons } from "./record.ts";

/** What a rule can ask to be told. */
export type NotifyEvent = "dead" | "missed" | "late" | "slow" | "recovered";

/** Every `NotifyEvent`. */
export const notifyEvents: readonly NotifyEvent[] = ["dead", "missed", "late", "slow", "recovered"];

/** Who has declared rules: `new Kron()`, or the configuration of a runtime, supervisor or server. Each replaces only its own. */
export type RuleSource = "application" | "configuration";

/** The ids of the jobs of notifications begin with this. */
export const notificationPrefix = "kron:notify:";

/** A timer or job that a notification names. Times are epoch milliseconds. */
export interface NotifiedTimer {
  readonly timerId: string;
  readonly tenant?: string;
  readonly task?: string;
  /** With `dead` and `slow`. */
  readonly runId?: string;
  /** With `dead`, `missed` and `late`: when it was due. With `slow`: when the attempt began. With `recovered`: when the trouble began. */
  readonly sinceMs: number;
  /** With `late`: its `expect.within`. */
  readonly withinMs?: number;
  /** With `slow`: how long its longest success took. */
  readonly longestMs?: number;
  /** Set if this entry stands for the jobs of `task`. `timerId` is then the first of them. */
  readonly isTask?: true;
  /** How many times it happened, if more than once. */
  readonly count?: number;
  /** With `dead`: its first error, if that differs from the notification's. */
  readonly error?: ErrorInfo;
}

/** What a web hook with the format `json`, a command and a task get. */
export interface Notification {
  readonly event: NotifyEvent | "test";
  /** All of it for people, in several lines. */
  readonly text: string;
  /** The `name` of the rule. */
  readonly name?: string;
  /** How often it has happened. */
  readonly count: number;
  /** When it first happened. */
  readonly firstAtMs: number;
  /** When it last happened. */
  readonly lastAtMs: number;
  /** One entry per timer or task, up to 20. */
  readonly timers: readonly NotifiedTimer[];
  /** Set if there are more than these. */
  readonly hasMoreTimers?: true;
  /** With `dead`: the error of the first, without stack and details. */
  readonly error?: ErrorInfo;
  /** Set if the others may have other errors, as there were too many causes at a time. */
  readonly hasOtherErrors?: true;
  /** With `missed`: `"late"` or `"orphaned"`. */
  readonly reason?: MissReason;
}

/** The payload of a notification in the state. */
export type NotificationFacts = Omit<Notification, "text">;

/** The payload that a timer gives to its attempts: that of a notification has its text, and no secrets in its error. */
export function payloadToSend({ notification }: TimerDefinition, payload: unknown): unknown {
  if (notification === undefined) return payload;
  const facts = payload as NotificationFacts;
  const shown = { ...redactError(facts), timers: facts.timers.map(redactError) };
  return { ...shown, text: textOf(shown) };
}

function redactError<Holder extends { readonly error?: ErrorInfo }>(holder: Holder): Holder {
  const { error } = holder;
  return error === undefined ? holder : { ...holder, error: { ...error, message: redactErrorText(error.message) } };
}

/** The headline for one timer, and the ones that follow a count of jobs or of anything else. */
const headlines: Readonly<Record<NotifyEvent, readonly [one: string, jobs: string, many: string]>> = {
  dead: ["has failed", "have failed", "runs have failed"],
  missed: ["did not run", "did not run", "runs were missed"],
  late: ["is late", "are late", "runs are late"],
  slow: [
    "is taking much longer than usual",
    "are taking much longer than usual",
    "runs are taking much longer than usual",
  ],
  recovered: ["has recovered", "have recovered", "timers and tasks have recovered"],
};
/** Where an error that follows a timer's name is truncated. */
const maxInlineErrorChars = 160;

function textOf(facts: NotificationFacts): string {
  const { event, name = "Kron", count, timers, error, reason } = facts;
  if (event === "test") return `${name}: this is a test. Notifications arrive here.`;
  const [headline, ...details] =
    timers.length > 1 ? listLines(event, count, timers) : singleLines(event, count, timers[0] as NotifiedTimer);
  const lines = [`${name}: ${headline}`];
  if (error !== undefined)
    lines.push(`${facts.hasOtherErrors && count > 1 ? "First of several errors: " : ""}${errorText(error)}`);
  lines.push(...details);
  if (facts.hasMoreTimers) lines.push("and more");
  if (reason !== undefined) lines.push(`Reason: ${missReasons[reason]}`);
  if (reason === "orphaned")
    lines.push("If you removed the timer from your code, stop these alerts with: kron timer cancel <id>");
  return lines.join("\n");
}

/** The headline names the timer or task, because a phone may show nothing else. */
function singleLines(event: NotifyEvent, count: number, timer: NotifiedTimer): string[] {
  const [one, jobs] = headlines[event];
  const detail = detailOf(event, timer);
  if (count === 1) return [`${labelOf(event, timer)} ${one}`, detail];
  if (!timer.isTask) return [`${labelOf(event, timer)} ${one} ${groupedNumber(count)} times`, `first: ${detail}`];
  return [`${jobsLabel(timer, count)} ${jobs}`, `first: ${timer.timerId}, ${detail}`];
}

function listLines(event: NotifyEvent, count: number, timers: readonly NotifiedTimer[]): string[] {
  const [, , many] = headlines[event];
  const lineOf = (timer: NotifiedTimer): string => {
    const { count: own = 1, isTask, error } = timer;
    const ownError =
      error === undefined ? "" : `, ${cutText(errorText(error).replace(/\s+/g, " "), maxInlineErrorChars)}`;
    const detail = `${detailOf(event, timer)}${ownError}`;
    if (own === 1) return `${labelOf(event, timer)}: ${detail}`;
    if (isTask) return `${jobsLabel(timer, own)}, first: ${timer.timerId}, ${detail}`;
    return `${labelOf(event, timer)}, ${groupedNumber(own)} times, first: ${detail}`;
  };
  return [`${groupedNumber(count)} ${many}`, ...timers.map(lineOf)];
}

function errorText({ name, message }: ErrorInfo): string {
  return `${name}: ${message}`;
}

function labelOf(event: NotifyEvent, { timerId, tenant, task, isTask }: NotifiedTimer): string {
  if (isTask && event === "recovered") return `task ${task}${tenantSuffix(tenant)}`;
  if (task === undefined) return `${timerId}${tenantSuffix(tenant)}`;
  return `${timerId} (task ${task}${tenant === undefined ? "" : `, tenant ${tenant}`})`;
}

function jobsLabel({ task, tenant }: NotifiedTimer, count: number): string {
  return `${groupedNumber(count)} ${task} jobs${tenantSuffix(tenant)}`;
}

function tenantSuffix(tenant: string | undefined): string {
  return tenant === undefined ? "" : ` (tenant ${tenant})`;
}

function detailOf(event: NotifyEvent, { runId, sinceMs, withinMs, longestMs = 0 }: NotifiedTimer): string {
  const since = `${formatInstant(sinceMs).slice(0, 19).replace("T", " ")} UTC`;
  const expected = withinMs === undefined ? "did not start on time" : `no success within ${durationText(withinMs)}`;
  return {
    dead: `due ${since}, ${runId}`,
    missed: `due ${since}`,
    late: `due ${since}, ${expected}`,
    slow: `started ${since}, ${runId}; the longest success took ${durationText(Math.max(1_000, longestMs))}`,
    recovered: `the problem started ${since}`,
  }[event];
}

/** What the task of `onDead` gets as its payload. */
export interface DeadJob<Payload = unknown> {
  /** The timer or job whose run is dead. The job of `onDead` has the same tenant. */
  readonly timerId: string;
  readonly task?: string;
  readonly runId: string;
  /** When the dead run was scheduled. */
  readonly scheduledAtMs: number;
  /** How many attempts the run used. */
  readonly attempts: number;
  /** The error of the last attempt, without stack and details. */
  readonly error: ErrorInfo;
  readonly payload?: Payload;
  /** Set in place of a payload that is too large, or too deep, to be part of another. */
  readonly payloadOmitted?: true;
}
