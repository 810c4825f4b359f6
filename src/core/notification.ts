/**
 * Notifications: the rules that ask for them, what they say, and their text. `apply-alerts.ts` makes them.
 *
 * A notification is a job whose payload has the facts. The text is added when an attempt begins, so its words can change without a new format.
 */

import type { TimerDefinition } from "./definition.ts";
import { durationText, groupedNumber } from "./figures.ts";
import { type MissReason, missReasons } from "./record.ts";
import { redactErrorText } from "./redact-text.ts";
import { formatInstant } from "./time/instant.ts";
import type { ErrorInfo } from "./views.ts";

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
  /** With `recovered`: set if the task is well again. Then `timerId` is the job that has succeeded. */
  readonly isTask?: true;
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
  /** When it has happened first and last. */
  readonly firstAtMs: number;
  readonly lastAtMs: number;
  /** The first ten. */
  readonly timers: readonly NotifiedTimer[];
  /** Set if there are more than these. */
  readonly hasMoreTimers?: true;
  /** With `dead`: the error of the first, without stack and details. */
  readonly error?: ErrorInfo;
  /** Set if the others may have other errors, as there were too many causes at a time. */
  readonly hasOtherErrors?: true;
  /** With `missed`. */
  readonly reason?: MissReason;
}

/** The payload of a notification in the state. */
export type NotificationFacts = Omit<Notification, "text">;

/** The payload that a timer gives to its attempts: that of a notification has its text, and no secrets in its error. */
export function payloadToSend({ notification }: TimerDefinition, payload: unknown): unknown {
  if (notification === undefined) return payload;
  const { error, ...facts } = payload as NotificationFacts;
  const shown = { ...facts, ...(error && { error: { ...error, message: redactErrorText(error.message) } }) };
  return { ...shown, text: textOf(shown) };
}

/** What has happened to one timer, and to a number of them. */
const headlines: Readonly<Record<NotifyEvent, readonly [one: string, many: string]>> = {
  dead: ["has failed", "runs have failed"],
  missed: ["did not run", "runs were missed"],
  late: ["is late", "timers are late"],
  slow: ["runs much longer than ever before", "runs take much longer than ever before"],
  recovered: ["is well again", "timers and tasks are well again"],
};

function textOf(facts: NotificationFacts): string {
  const { event, name = "Kron", count, timers, error, reason } = facts;
  if (event === "test") return `${name}: this is a test. Notifications arrive here.`;
  const lines = linesOf(event, name, count, timers);
  if (facts.hasMoreTimers) lines.push("and more");
  if (reason !== undefined) lines.push(`Reason: ${missReasons[reason]}`);
  if (error !== undefined) {
    const errorLine = `${error.name}: ${error.message}`;
    // The error comes before the list, as a long text may be cut.
    lines.splice(1, 0, facts.hasOtherErrors && count > 1 ? `Several errors, the first is ${errorLine}` : errorLine);
  }
  return lines.join("\n");
}

/** The first line names the timer if there is only one, as a phone may show no more than that line. */
function linesOf(event: NotifyEvent, name: string, count: number, timers: readonly NotifiedTimer[]): string[] {
  const [one, many] = headlines[event];
  if (timers.length > 1) {
    const details = timers.map((each) => `${labelOf(each)}: ${detailOf(event, each)}`);
    return [`${name}: ${groupedNumber(count)} ${many}`, ...details];
  }
  const [timer] = timers as [NotifiedTimer];
  const [headline, detail] = [`${name}: ${labelOf(timer)} ${one}`, detailOf(event, timer)];
  return count === 1 ? [headline, detail] : [`${headline}, ${groupedNumber(count)} times`, `first: ${detail}`];
}

function labelOf({ timerId, tenant, task, isTask }: NotifiedTimer): string {
  if (isTask) return `task ${task}`;
  const more = [...(task === undefined ? [] : [`task ${task}`]), ...(tenant === undefined ? [] : [`tenant ${tenant}`])];
  return more.length === 0 ? timerId : `${timerId} (${more.join(", ")})`;
}

function detailOf(event: NotifyEvent, { runId, sinceMs, withinMs, longestMs = 0 }: NotifiedTimer): string {
  const since = `${formatInstant(sinceMs).slice(0, 19).replace("T", " ")} UTC`;
  const expected = withinMs === undefined ? "did not begin in time" : `no success within ${durationText(withinMs)}`;
  return {
    dead: `due ${since}, ${runId}`,
    missed: `due ${since}`,
    late: `due ${since}, ${expected}`,
    slow: `began ${since}, ${runId}; the longest success took ${durationText(Math.max(1_000, longestMs))}`,
    recovered: `the trouble began ${since}`,
  }[event];
}

/** What the task of `onDead` gets as its payload. */
export interface DeadJob<Payload = unknown> {
  /** The timer or job whose run is dead. The job of `onDead` has the same tenant. */
  readonly timerId: string;
  readonly task?: string;
  readonly runId: string;
  readonly scheduledAtMs: number;
  readonly attempts: number;
  /** The error of the last attempt, without stack and details. */
  readonly error: ErrorInfo;
  readonly payload?: Payload;
  /** Set in place of a payload that is too large, or too deep, to be part of another. */
  readonly payloadOmitted?: true;
}
