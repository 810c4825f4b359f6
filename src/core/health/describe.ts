/**
 * Human-readable text for health checks and issues. The CLI, the terminal UI, and the dashboard share it, so that they
 * agree.
 */

import { unreachable } from "../../primitives/assert.ts";
import { formatBytes, formatCount, pluralize } from "../../text/format.ts";
import { formatDurationLabel, formatList, formatRoughDuration } from "../../text/prose.ts";
import { untrustedClockHint } from "../state/clock-history.ts";
import { backlogAdvice, describeBacklog } from "./describe-backlog.ts";
import type { Health, HealthCheck, HealthCheckName, IssueDetails, IssueSubject, ResolvedIssue } from "./health.ts";

/** An issue's display text. It includes user data, such as task names, so escape it for display. */
export interface IssueText {
  /** A few words for a queue's status, such as `Retry storm` or `37 min behind`. */
  readonly label: string;
  /** A headline without a period, such as `23 dead invoice jobs`. */
  readonly title: string;
  /** One or more sentences. If there's an `error`, this ends with a colon, and the error follows it. */
  readonly cause: string;
  readonly error?: string | undefined;
  /** What to do about it, as a sentence. */
  readonly nextStep: string;
}

/** The parts of an issue that its description depends on. */
export type DescribedIssue = IssueSubject &
  IssueDetails & { readonly check: HealthCheckName; readonly sinceMs: number };

/** Describes an open issue. Pass `Health.asOfMs` as `nowMs`. */
export function describeIssue(issue: DescribedIssue, nowMs: number): IssueText {
  const name = nameOf(issue);
  const age = formatDurationLabel(nowMs - issue.sinceMs);
  switch (issue.kind) {
    case "stalled":
      return describeStall(issue, name, age);
    case "crash-loop":
      return {
        label: "Crash loop",
        title: `${name} keeps crashing its process`,
        cause: `The process has died ${formatCount(issue.crashCount)} times while running ${issue.jobId}.`,
        nextStep: "Cancel the run, and check the process's output and memory limit.",
      };
    case "dead-jobs": {
      const { count, error, errorCount } = issue;
      const share = errorCount === count ? "All have" : `${pluralize(errorCount, "has", "have")}`;
      const example = count > 1 && errorCount === 1 ? "Each has a different error, such as" : "Failed permanently";
      const lead = errorCount < 2 ? example : `${share} the same error`;
      return {
        label: "Dead jobs",
        title: pluralize(count, `dead ${name} job`),
        ...withError(lead, error),
        nextStep: `Fix the cause and retry ${count === 1 ? "it, or dismiss it" : "them, or dismiss them"}.`,
      };
    }
    case "dead-jobs-dropped":
      return {
        label: "Dead jobs dropped",
        title: `${pluralize(issue.count, "dead job was", "dead jobs were")} dropped`,
        cause: `The history reached its age or size limit before anyone retried or dismissed ${issue.count === 1 ? "it" : "them"}.`,
        nextStep: "Handle dead jobs sooner, or raise history.age or history.size.",
      };
    case "dead-timer":
      return {
        label: "Failed",
        title: `${name} failed`,
        ...withError("Its latest run is dead", issue.error),
        nextStep: "Fix the cause and retry it, or dismiss the failure.",
      };
    case "failure-rate": {
      const { count, rate, sampleCount, error } = issue;
      const dead = count === 0 ? "" : `, and ${pluralize(count, "is", "are")} still dead`;
      return {
        label: "Failing",
        title: `${name} jobs are dying`,
        ...withError(`${formatPercent(rate)} of the last ${pluralize(sampleCount, "job")} died${dead}`, error),
        nextStep: "Fix the cause, then retry the dead jobs.",
      };
    }
    case "retry-storm": {
      const { count, rate, group, error, timerId } = issue;
      if (timerId !== undefined || count === 1) {
        return {
          label: "Retrying",
          title: `${timerId ?? `1 ${name} job`} has been retrying for ${age}`,
          ...withError("Its attempts keep failing", error),
          nextStep: "Fix the cause before it runs out of attempts.",
        };
      }
      const jobs = `${pluralize(count, "job is", "jobs are")} retrying${group === undefined ? "" : `, all in group ${group}`}`;
      return {
        label: "Retry storm",
        title: `Retry storm in ${name}`,
        ...withError(`${formatPercent(rate)} of recent jobs are failing and ${jobs}`, error),
        nextStep: "Fix the cause, or pause the queue so that the jobs don't use up their attempts.",
      };
    }
    case "hung": {
      const { count, limit, limitMs, process, timerId } = issue;
      const limitText = formatDurationLabel(limitMs);
      const expectation = {
        expect: `but expected to finish within ${limitText}`,
        timeout: `although its timeout is ${limitText}`,
        longest: `but its longest successful run took ${limitText}`,
        none: "and it has no recent successful runs",
      }[limit];
      const subject =
        timerId === undefined ? pluralize(count, `${name} job appears`, `${name} jobs appear`) : `${name} appears`;
      const lead = count === 1 ? "Running" : "The oldest has been running";
      const where = process === undefined ? "" : ` on ${process}`;
      return {
        label: "Hung",
        title: `${subject} to be hung`,
        cause: `${lead} for ${age}${where}, ${expectation}.`,
        nextStep: "Cancel the run, or set expect.within if it's meant to take this long.",
      };
    }
    case "backlog": {
      const { count, drainsInMs } = issue;
      const reason = issue.reason === "concurrency" ? "concurrency limit" : issue.reason;
      const trend =
        drainsInMs === undefined
          ? "The backlog isn't shrinking."
          : `Drains in about ${formatRoughDuration(drainsInMs)}.`;
      return {
        label: `${age} behind`,
        title: `${name} is ${age} behind`,
        cause: `${formatWaiting(count)}${reason === undefined ? "" : ` (${reason})`}. ${trend}`,
        nextStep: "Raise the queue's limits, or add processes.",
      };
    }
    case "paused": {
      const { count, reason, by, queue } = issue;
      const lead = `Paused${by === undefined ? "" : ` by ${by}`} with no end time`;
      const why = reason === undefined ? "" : ` (${reason})`;
      const waiting = count === 0 ? "" : ` ${formatWaiting(count)}.`;
      return {
        label: "Paused",
        title: `${queue ?? "Everything"} has been paused for ${age}`,
        cause: `${lead}${why}.${waiting}`,
        nextStep: "Resume it if the pause is no longer needed.",
      };
    }
    case "groups-paused": {
      const { count, names } = issue;
      const rest = count > names.length ? `, and ${formatCount(count - names.length)} more` : "";
      return {
        label: "Paused groups",
        title: `${name} has ${pluralize(count, "paused group")}`,
        cause: `Paused with no end time: ${names.join(", ")}${rest}.`,
        nextStep: `Resume ${count === 1 ? "it" : "them"} if the pause is no longer needed.`,
      };
    }
    case "no-process": {
      const { count, names, task } = issue;
      const holders = names.length === 1 ? "the only process that registers" : "the processes that register";
      const hint = issue.hint === undefined ? "" : ` ${issue.hint}`;
      const why =
        names.length === 0
          ? `No running process has a handler for it.${hint}`
          : `${formatList(names)}, ${holders} this task, stopped responding.`;
      return {
        label: "No process",
        title: `No process can run ${name}`,
        cause: task === undefined ? why : `${why} ${formatWaiting(count)}.`,
        nextStep:
          task === undefined
            ? "Start the app that schedules it, or cancel the timer."
            : "Start a process that registers this task.",
      };
    }
    case "late":
      return {
        label: "Late",
        title: `${name} is late`,
        cause:
          issue.limitMs === undefined
            ? `It came due ${age} ago and didn't start on time.`
            : `It was expected to succeed within ${formatDurationLabel(issue.limitMs)} of its due time.`,
        nextStep: "Find out what's holding it up, or dismiss this.",
      };
    case "missed": {
      const { count, reason, timerId } = issue;
      const them = count === 1 ? "it" : "them";
      const runs = count === 1 ? "a run" : pluralize(count, "run");
      const why = reason === "late" ? `Kron couldn't start ${them} in time` : `No process could run ${them}`;
      return {
        label: "Missed",
        title:
          timerId === undefined
            ? `${pluralize(count, `${name} job was`, `${name} jobs were`)} missed`
            : `${name} missed ${runs}`,
        cause: `${why}, and no run has succeeded since.`,
        nextStep: "Run it now, or dismiss this.",
      };
    }
    case "more-timers":
      return {
        label: checkTexts[issue.check].title,
        title: `${pluralize(issue.count, "more timer is", "more timers are")} failing the ${checkTexts[issue.check].title} check`,
        cause: "There are too many issues of this kind to list individually.",
        nextStep: "Look for a common cause.",
      };
    case "tenant-issues":
      return {
        label: "Tenant issues",
        title: `Tenant ${issue.tenant} has ${pluralize(issue.count, "issue")}`,
        cause: `The most urgent one comes from the ${checkTexts[issue.check].title} check.`,
        nextStep: "Switch to that tenant for details.",
      };
    case "stopped":
      return {
        label: "Stopped",
        title: "Kron isn't running",
        cause: "No timers or jobs will start until it does.",
        nextStep: "Start your app or server.",
      };
    case "no-leader":
      return {
        label: "No leader",
        title: "Kron has no leader",
        cause: "This process can't reach a leader, so it can't start runs or save changes.",
        nextStep: "Check that a majority of the nodes, or the database, can be reached.",
      };
    case "disk-full":
      return {
        label: "Disk full",
        title: "The disk is full",
        cause: "Kron can't start runs or save changes.",
        nextStep: "Free up space, and Kron will resume automatically.",
      };
    case "clock-behind":
      return {
        label: "Clock behind",
        title: "The clock looks wrong",
        cause: "It shows a time that has already passed, so scheduled work is waiting.",
        nextStep: `${untrustedClockHint}.`,
      };
    case "disk-low":
      return {
        label: "Disk nearly full",
        title: "The disk is nearly full",
        cause: `Only ${formatBytes(issue.freeBytes)} is free, which may not be enough for the next checkpoint.`,
        nextStep: "Free up space.",
      };
    case "backlog-limit":
      return {
        label: "Backlog limit",
        title: `The backlog is at ${Math.round((100 * issue.usedBytes) / issue.limitBytes)}% of its limit`,
        cause: `${describeBacklog(issue)}. At the limit, new jobs are rejected.`,
        nextStep: `${backlogAdvice(issue)}.`,
      };
    case "node-down":
      return {
        label: "Node down",
        title: `Node ${formatList(issue.names)} is down`,
        cause: "The cluster is still working, but it can tolerate fewer failures.",
        nextStep: "Restart the node, or replace it.",
      };
    case "process-unresponsive":
      return {
        label: "Unresponsive",
        title: `${formatList(issue.names)} isn't responding`,
        cause: `It stopped responding ${age} ago, so it gets no new runs.`,
        nextStep: "Restart it, or check what's blocking its event loop.",
      };
    case "outbox-rejected":
      return {
        label: "Jobs rejected",
        title: `${pluralize(issue.count, "rejected job")} in the outbox table`,
        cause: "Rejected jobs never run. The latest error:",
        error: issue.error,
        nextStep: "Delete the rows that have an `error`, or fix them and set `error` to null.",
      };
    case "outbox-behind":
      return {
        label: "Outbox behind",
        title: `${pluralize(issue.count, "job")} waiting in the outbox table`,
        cause: `The oldest was written ${formatDurationLabel(issue.oldestWaitingMs)} ago.`,
        nextStep: "Check whether the backlog is full, or a transaction has locked the rows.",
      };
    case "notifications-failing":
      return {
        label: "Notifications failing",
        title: "Notifications aren't being delivered",
        cause: `Deliveries for notify rule ${issue.rule} have been failing for ${age}.`,
        nextStep: "Run `kron notify test` to see the error.",
      };
    default:
      return unreachable(issue);
  }
}

function describeStall(issue: Extract<DescribedIssue, { kind: "stalled" }>, name: string, age: string): IssueText {
  const { cause, count, reason, error } = issue;
  const title = `${name} has made no progress for ${age}`;
  switch (cause) {
    case "failing":
      return {
        label: "Failing",
        title,
        ...withError("Its attempts keep failing", error),
        nextStep: "Fix the cause. This clears with the next success.",
      };
    case "snoozing":
      return {
        label: "Snoozing",
        title,
        cause: "Its attempts keep snoozing, and none has succeeded.",
        nextStep: "Check what the handler is waiting for.",
      };
    case "hanging":
      return {
        label: "Hung",
        title,
        cause: "Its attempts are taking much longer than usual, and none has succeeded.",
        nextStep: "Check what the handler is waiting for, or set expect.within if it's meant to take this long.",
      };
    case "slots":
      return {
        label: "Holding slots",
        title: `${name} is keeping other work from starting`,
        cause: `All slots are busy, and ${pluralize(count, "attempt has", "attempts have")} been running for up to ${age}.`,
        nextStep: "Cancel the runs if they're hung, and give them a timeout or a concurrency limit of their own.",
      };
    case "deadlock":
      return {
        label: "Deadlocked",
        title: `${name} is deadlocked`,
        cause: "Its running jobs are waiting in finished() for jobs that need their slots.",
        nextStep: "Move the jobs that they wait for to another queue.",
      };
    case "waiting":
      return {
        label: "Stalled",
        title,
        cause: `${formatWaiting(count)}${reason === undefined ? "" : ` (${reason})`}, and none is starting.`,
        nextStep: "Check that its processes are taking work, and restart any that are stuck.",
      };
    default:
      return unreachable(cause);
  }
}

/** Joins an issue's title, cause, and error into `HealthIssue.message`. */
export function formatIssue(issue: DescribedIssue, nowMs: number): string {
  const { title, cause, error } = describeIssue(issue, nowMs);
  return `${title}. ${cause}${error === undefined ? "" : ` ${error}`}`;
}

/** Describes a recovery, as in `Retry storm in webhooks ended after 24 min`. */
export function describeResolved(issue: ResolvedIssue): string {
  const name = nameOf(issue);
  const texts: Readonly<Record<ResolvedIssue["kind"], string>> = {
    stalled: `${name} stopped stalling`,
    "crash-loop": `${name} stopped crashing`,
    "dead-jobs": `Dead ${name} jobs were cleared`,
    "dead-jobs-dropped": "Dropped dead jobs were cleared",
    "dead-timer": `${name}'s failure was cleared`,
    "failure-rate": `${name} jobs stopped dying`,
    "retry-storm": `Retry storm in ${name} ended`,
    hung: `Hung ${name} run ended`,
    backlog: `${name} caught up`,
    paused: `${issue.queue === undefined ? "The" : `${name}'s`} open-ended pause ended`,
    "groups-paused": `${name}'s open-ended group pauses ended`,
    "no-process": `${name} stopped waiting for a process`,
    late: `${name} was back on schedule`,
    missed: `Missed ${name} runs were cleared`,
    "more-timers": "Timers recovered",
    "tenant-issues": "A tenant recovered",
    stopped: "Kron started",
    "no-leader": "Kron found a leader",
    "disk-full": "Writes resumed",
    "clock-behind": "The clock was trusted again",
    "disk-low": "Disk space was freed",
    "backlog-limit": "The backlog had room again",
    "node-down": "A node outage ended",
    "process-unresponsive": "A process outage ended",
    "outbox-rejected": "Rejected jobs cleared",
    "outbox-behind": "The outbox caught up",
    "notifications-failing": "Notifications recovered",
  };
  return `${texts[issue.kind]} after ${formatDurationLabel(issue.resolvedAtMs - issue.sinceMs)}`;
}

/** Returns the one-line verdict, and a second sentence that may be empty. */
export function describeHealth(health: Health): { readonly verdict: string; readonly detail: string } {
  const { status, checks, issueCount, queueCount, unhealthyQueueCount, timerCount, unhealthyTimerCount } = health;
  const pendingCount = checks.filter((check) => check.status === "pending").length;
  if (status === "unknown")
    return {
      verdict: "Checking…",
      detail: `${checks.length - pendingCount} of ${checks.length} checks passed so far.`,
    };
  if (status === "ok") return { verdict: "No issues.", detail: `All ${checks.length} checks passed.` };

  const verdict = `${pluralize(issueCount, "issue needs", "issues need")} attention.`;
  // Nothing can be called healthy while a check is pending.
  if (pendingCount > 0) return { verdict, detail: `${pluralize(pendingCount, "check hasn't", "checks haven't")} run.` };

  const share = (total: number, unhealthy: number, noun: string): string[] =>
    total === 0 ? [] : [`${formatCount(total - unhealthy)} of ${pluralize(total, noun)}`];
  const shares = [
    ...share(queueCount, unhealthyQueueCount, "queue"),
    ...share(timerCount, unhealthyTimerCount, "timer"),
  ];
  const verb = queueCount + timerCount === 1 ? "is" : "are";
  return { verdict, detail: shares.length === 0 ? "" : `${formatList(shares)} ${verb} healthy.` };
}

/** Returns a check's title, its measured value, and its rule. */
export function describeCheck({ name, value }: HealthCheck): {
  readonly title: string;
  readonly value: string;
  readonly rule: string;
} {
  const { title, rule, format } = checkTexts[name];
  return { title, value: value === undefined ? "Not measured" : format(value), rule };
}

const countOrNone = (count: number): string => (count === 0 ? "None" : formatCount(count));

const checkTexts: Readonly<
  Record<HealthCheckName, { readonly title: string; readonly rule: string; format(value: number): string }>
> = {
  progress: {
    title: "Progress",
    rule: "Flagged when due work stops succeeding",
    format: (count) => (count === 0 ? "Normal" : `${formatCount(count)} stalled`),
  },
  "dead-jobs": { title: "Dead jobs", rule: "Flagged until retried or dismissed", format: countOrNone },
  "failure-rate": {
    title: "Failure rate",
    rule: "Flagged when 10% of a task's jobs die (at least 3)",
    format: formatPercent,
  },
  "retry-storms": {
    title: "Retry storms",
    rule: "Flagged when 10 jobs retry and 25% of recent jobs fail",
    format: formatPercent,
  },
  "hung-runs": { title: "Hung runs", rule: "Flagged when a run overruns its expected time", format: countOrNone },
  "backlog-age": {
    title: "Backlog age",
    rule: "Flagged when a job has waited 15 min",
    format: (ms) => (ms === 0 ? "None" : formatDurationLabel(ms)),
  },
  pauses: { title: "Pauses", rule: "Flagged after 1 h with no end time", format: countOrNone },
  "task-coverage": {
    title: "Task coverage",
    rule: "Flagged when no process can run a task",
    format: (count) => (count === 0 ? "Complete" : `${formatCount(count)} missing`),
  },
  "missed-runs": { title: "Missed runs", rule: "Flagged when a timer is late or missed", format: countOrNone },
  runtime: {
    title: "Runtime",
    rule: "Flagged on a full disk or a lost node",
    format: (ms) => (ms === 0 ? "Down" : `Up ${formatRoughDuration(ms)}`),
  },
};

function nameOf({ timerId, task, queue }: IssueSubject): string {
  return timerId ?? task ?? queue ?? "";
}

function withError(lead: string, error: string | undefined): Pick<IssueText, "cause" | "error"> {
  return error === undefined ? { cause: `${lead}.` } : { cause: `${lead}:`, error };
}

function formatWaiting(count: number): string {
  return `${pluralize(count, "job is", "jobs are")} waiting`;
}

/** Formats a share from 0 to 1. Never rounds to 0% or 100% unless that's exact. */
export function formatPercent(rate: number): string {
  if (rate > 0 && rate < 0.005) return "<1%";
  return `${rate < 1 ? Math.min(99, Math.round(rate * 100)) : 100}%`;
}
