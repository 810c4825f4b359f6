/** Turns a notification's stored facts into the payload that's sent. */

import { escapeCharacter, unsafeOnTerminal } from "../../primitives/describe.ts";
import { formatCount, formatShortDuration } from "../../text/format.ts";
import { truncateWithEllipsis } from "../../text/prose.ts";
import type { IssueReport } from "../health/issue-report.ts";
import { formatInstant } from "../time/instant.ts";
import { decodeValue, type EncodedValue } from "../values/encoded-value.ts";
import { redactErrorText, redactText } from "../views/redact-text.ts";
import type { ErrorInfo } from "../views/views.ts";
import type { ItemDefinition } from "./items/item-definition.ts";
import { dashboardRoute, retryCommands } from "./next-steps.ts";
import type {
  Notification,
  NotificationContext,
  NotificationFacts,
  NotificationSubject,
  NotifiedTimer,
  NotifyEvent,
} from "./notification.ts";
import { encodePayload } from "./payload.ts";
import { missReasons } from "./record.ts";
import { summarizeMessage } from "./runs/error-fingerprint.ts";
import type { Run } from "./runs/run.ts";

/** Returns what to pass to an attempt, given its `payloadOfRun`. */
export function payloadToSend(
  { definition, run }: { readonly definition: ItemDefinition; readonly run: Run },
  payload: EncodedValue | undefined,
  context: NotificationContext,
): EncodedValue | undefined {
  if (definition.notification === undefined || run.payload !== null) return payload;
  return encodePayload(renderNotification(decodeValue(payload) as NotificationFacts, context));
}

/** Adds the text to a notification, and redacts secrets from its errors. */
export function renderNotification(
  { dashboardUrl, ...stored }: NotificationFacts,
  { zoneOf, queueOf, hasTimer, messageOf }: NotificationContext,
): Notification {
  const withFullMessage = (timer: NotifiedTimer): NotifiedTimer => {
    const { issue } = timer;
    if (issue === undefined || stored.event === "recovered") return timer;
    return { ...timer, issue: { ...issue, message: messageOf?.(issue) ?? issue.message } };
  };

  const facts = { ...redactError(stored), timers: stored.timers.map(redactError).map(withFullMessage) };
  const { timers, hasMoreTimers, ...shared } = facts;
  const subjects = timers.map((timer) => toSubject(facts.event, timer, hasTimer));

  const commands = facts.event === "dead" ? retryCommands(facts) : [];
  const url = dashboardUrl && `${dashboardUrl}${dashboardRoute(facts, subjects, queueOf)}`;
  const summary = formatNotification(facts, zoneOf).map(sanitizeLine);
  const lines = [summary, commands.map((command) => `Retry: ${command}`), url ?? []];

  return {
    ...shared,
    subjects,
    ...(hasMoreTimers && { hasMoreSubjects: true }),
    text: lines.flat().join("\n"),
    ...(url && { url }),
    ...(commands.length > 0 && { retryCommands: commands }),
  };
}

function toSubject(
  event: Notification["event"],
  { timerId: id, isTask, isNode, ...details }: NotifiedTimer,
  hasTimer: NotificationContext["hasTimer"],
): NotificationSubject {
  const { issue, task, tenant = null } = details;
  if (issue !== undefined) return { kind: "issue", id, ...details };
  if (isNode) return { kind: "node", id, ...details };
  if (event !== "recovered" || task === undefined) return { kind: isTask ? "job" : "timer", id, ...details };
  if (isTask) return { kind: "task", id: task, ...details };

  // A late or slow job recovers on its own, and is then stored just like an item.
  return { kind: hasTimer?.(id, tenant) === false ? "job" : "timer", id, ...details };
}

function redactError<Facts extends { readonly error?: ErrorInfo }>(facts: Facts): Facts {
  const { error } = facts;
  if (error === undefined) return facts;

  const { name, message, code, step } = error;
  const redacted = {
    name: redactErrorText(name),
    message: redactErrorText(message),
    ...(code && { code: redactErrorText(code) }),
    ...(step && { step: redactErrorText(step) }),
  };
  return { ...facts, error: { ...error, ...redacted } };
}

/**
 * A line can contain anyone's text, and can start with an ID or an error's name. It must stay one line, and not pass for
 * a command that the reader should paste.
 */
function sanitizeLine(line: string): string {
  const escaped = line.replace(unsafeOnTerminal, escapeCharacter);
  return /^\W*retry\W*:/i.test(escaped) ? `"${escaped}"` : escaped;
}

/** Headline endings for a single timer, for several jobs of one task, and for a mixed list. */
const headlines: Readonly<Record<NotifyEvent, Readonly<Record<"single" | "jobs" | "many", string>>>> = {
  critical: { single: "", jobs: "", many: "critical issues" },
  warning: { single: "", jobs: "", many: "warnings" },
  dead: { single: "has failed", jobs: "have failed", many: "runs have failed" },
  missed: { single: "did not run", jobs: "did not run", many: "runs were missed" },
  late: { single: "is late", jobs: "are late", many: "runs are late" },
  slow: {
    single: "is taking much longer than usual",
    jobs: "are taking much longer than usual",
    many: "runs are taking much longer than usual",
  },
  "node-lost": { single: "is unreachable", jobs: "", many: "cluster nodes are unreachable" },
  "quorum-lost": { single: "has no quorum, so it's running no jobs", jobs: "", many: "" },
  recovered: { single: "has recovered", jobs: "have recovered", many: "problems have cleared" },
};

const maxErrorChars = 500;

/** Errors shown next to a timer's name are truncated to this length. */
const maxInlineErrorChars = 160;

type ZoneOf = NotificationContext["zoneOf"];

function formatNotification(facts: NotificationFacts, zoneOf: ZoneOf): string[] {
  const { event, name = "Kron", count, timers, error, reason } = facts;
  if (event === "test") return [`${name}: this is a test. Notifications are working.`];

  const [headline, ...details] =
    timers.length > 1
      ? listLines(event, count, timers, zoneOf)
      : singleLines(event, count, timers[0] as NotifiedTimer, zoneOf);
  const lines = [`${name}: ${headline}`];
  if (error !== undefined)
    lines.push(`${facts.hasOtherErrors && count > 1 ? "First of several errors: " : ""}${formatError(error)}`);
  lines.push(...details);
  if (facts.hasMoreTimers) lines.push("and more");

  if (reason !== undefined) lines.push(`Reason: ${missReasons[reason]}`);
  if (reason === "orphaned" && timers.some(({ isTask }) => !isTask))
    lines.push("If you removed the timer from your code, stop these alerts with: kron timer cancel <id>");
  return lines;
}

/** The headline names the timer or task, because a phone may show nothing else. */
function singleLines(event: NotifyEvent, count: number, timer: NotifiedTimer, zoneOf: ZoneOf): string[] {
  const { single, jobs } = headlines[event];
  const detail = detailOf(event, timer, zoneOf);
  if (timer.issue !== undefined) return [issueLine(event, timer.issue), timer.issue.nextStep ?? [], detail].flat();
  if (count === 1) return [`${labelOf(event, timer)} ${single}`, detail];
  if (!timer.isTask) return [`${labelOf(event, timer)} ${single} ${formatCount(count)} times`, `first: ${detail}`];
  return [`${jobsLabel(timer, count)} ${jobs}`, `first: ${timer.timerId}, ${detail}`];
}

function listLines(event: NotifyEvent, count: number, timers: readonly NotifiedTimer[], zoneOf: ZoneOf): string[] {
  const isNodeRecovery = event === "recovered" && timers.every(({ isNode }) => isNode);
  const many = isNodeRecovery ? "cluster nodes have recovered" : headlines[event].many;
  const lineOf = (timer: NotifiedTimer): string => {
    if (timer.issue !== undefined) return issueLine(event, timer.issue);

    const { count: timerCount = 1, isTask, error } = timer;
    const ownError =
      error === undefined
        ? ""
        : `, ${truncateWithEllipsis(formatError(error).replace(/\s+/g, " "), maxInlineErrorChars)}`;
    const detail = `${detailOf(event, timer, zoneOf)}${ownError}`;

    if (timerCount === 1) return `${labelOf(event, timer)}: ${detail}`;
    if (isTask) return `${jobsLabel(timer, timerCount)}, first: ${timer.timerId}, ${detail}`;
    return `${labelOf(event, timer)}, ${formatCount(timerCount)} times, first: ${detail}`;
  };
  return [`${formatCount(count)} ${many}`, ...timers.map(lineOf)];
}

function issueLine(event: NotifyEvent, { message, nextStep, tenant }: IssueReport): string {
  const isDowngrade = event === "recovered" && nextStep !== undefined;
  return `[${isDowngrade ? "no longer critical" : event}]${tenantSuffix(tenant ?? undefined)} ${message}`;
}

/** Redacts the result too, because joining an error's lines can put a secret next to the word that gives it away. */
function formatError({ name, message, step }: ErrorInfo): string {
  const where = step === undefined ? "" : `Step "${step}": `;
  return redactText(`${where}${name}: ${summarizeMessage(message, maxErrorChars)}`);
}

function labelOf(event: NotifyEvent, { timerId, tenant, task, isTask, isNode }: NotifiedTimer): string {
  if (isNode) return `node ${timerId}`;
  if (isTask && event === "recovered") return `task ${task}${tenantSuffix(tenant)}`;
  if (task === undefined) return `${timerId}${tenantSuffix(tenant)}`;
  return `${timerId} (task ${task}${tenant === undefined ? "" : `, tenant ${tenant}`})`;
}

function jobsLabel({ task, tenant }: NotifiedTimer, count: number): string {
  return `${formatCount(count)} ${task} jobs${tenantSuffix(tenant)}`;
}

function tenantSuffix(tenant: string | undefined): string {
  return tenant === undefined ? "" : ` (tenant ${tenant})`;
}

function detailOf(event: NotifyEvent, timer: NotifiedTimer, zoneOf: ZoneOf): string {
  const { runId, sinceMs, timezone, withinMs, longestMs = 0 } = timer;
  const zone = timezone === undefined ? undefined : zoneOf(timezone);
  const localTime = formatInstant(sinceMs + (zone?.offsetMs(sinceMs) ?? 0));
  const since = `${localTime.slice(0, 19).replace("T", " ")} ${zone?.name ?? "UTC"}`;
  const expected =
    withinMs === undefined ? "did not start on time" : `no success within ${formatShortDuration(withinMs)}`;
  return {
    critical: `since ${since}`,
    warning: `since ${since}`,
    dead: `due ${since}, ${runId}`,
    missed: `due ${since}`,
    late: `due ${since}, ${expected}`,
    slow: `started ${since}, ${runId}; the longest successful run took ${formatShortDuration(Math.max(1_000, longestMs))}`,
    "node-lost": `since ${since}`,
    "quorum-lost": `since ${since}`,
    recovered: `the problem started ${since}`,
  }[event];
}
