/**
 * Notification types. `apply-notifications.ts` creates the notifications, and `render-notification.ts` writes their
 * text.
 *
 * A notification is a job whose payload holds the facts. The text is rendered when an attempt starts, so the wording
 * can change without a new log format.
 */

import type { IssueReport } from "../health/issue-report.ts";
import type { Zone } from "../time/zone.ts";
import type { ErrorInfo } from "../views/views.ts";
import type { Tenant } from "./ids.ts";
import type { MissReason } from "./record.ts";

/** An event that a notification rule can subscribe to. */
export type NotifyEvent =
  "critical" | "warning" | "dead" | "missed" | "late" | "slow" | "node-lost" | "quorum-lost" | "recovered";

export const notifyEvents: readonly NotifyEvent[] = [
  "critical",
  "warning",
  "dead",
  "missed",
  "late",
  "slow",
  "node-lost",
  "quorum-lost",
  "recovered",
];

/**
 * The events of a rule without `on`. It leaves out the ones about single runs, so that an outage isn't reported twice.
 */
export const defaultNotifyEvents: readonly NotifyEvent[] = ["critical", "node-lost", "quorum-lost", "recovered"];

/**
 * Where rules were declared: in `new Kron()`, or in the configuration of a runtime, supervisor, or server. Each source
 * replaces only its own rules.
 */
export type RuleSource = "application" | "configuration";

/** The ID prefix for notification jobs. */
export const notificationPrefix = "kron:notify:";

/** A job, task, timer, health issue, or cluster node mentioned in a notification. Times are in epoch milliseconds. */
export interface NotificationSubject {
  /** A task's jobs share one `job` entry, with a `count`. When they stop failing, it's the `task` that recovers. */
  readonly kind: "job" | "task" | "timer" | "issue" | "node";
  /**
   * The ID of the timer or the first job, or the name of the task or node. For an issue, it's its timer, task, or queue,
   * or else its kind.
   */
  readonly id: string;
  readonly tenant?: string;
  readonly task?: string;
  /** Set for `dead` and `slow`. */
  readonly runId?: string;
  /**
   * The due time for `dead`, `missed`, and `late`, the attempt's start for `slow`, and otherwise the start of the
   * problem.
   */
  readonly sinceMs: number;
  /** The time zone of the timer's cron schedule, unless it's UTC. `text` shows the timer's times in this zone. */
  readonly timezone?: string;
  /** For `late`, the subject's `expect.within`. */
  readonly withinMs?: number;
  /** For `slow`, the duration of the longest successful run. */
  readonly longestMs?: number;
  /** Set if `kind` is `issue`. */
  readonly issue?: IssueReport;
  /** How many times it happened, if more than once. */
  readonly count?: number;
  /** For `dead`, this entry's first error, if it differs from the notification's. */
  readonly error?: ErrorInfo;
}

/** The payload that a notification delivers to a command, a task, or a webhook with the `json` format. */
export interface Notification {
  readonly event: NotifyEvent | "test";
  /** A human-readable, multiline summary. It ends with `retryCommands` and `url`. */
  readonly text: string;
  /** A link to the relevant page of the dashboard, if the rule has a `dashboardUrl`. */
  readonly url?: string;
  /** For `dead`, the shell commands that retry the runs. */
  readonly retryCommands?: readonly string[];
  /** The rule's `name`. */
  readonly name?: string;
  /** How many times the event happened. */
  readonly count: number;
  /** When it first happened. */
  readonly firstAtMs: number;
  /** When it last happened. */
  readonly lastAtMs: number;
  /** One entry per timer, task, issue, or node, up to 20. */
  readonly subjects: readonly NotificationSubject[];
  /** Set if `subjects` was truncated. */
  readonly hasMoreSubjects?: true;
  /** For `dead`, the first error, without its stack or details. */
  readonly error?: ErrorInfo;
  /** Identifies `error`. Search for `fingerprint:<value>` to find the jobs and runs that failed the same way. */
  readonly fingerprint?: string;
  /**
   * Set if there were too many distinct errors to report separately, so the other runs may have failed for different
   * reasons.
   */
  readonly hasOtherErrors?: true;
  /** For `missed`, either `"late"` or `"orphaned"`. */
  readonly reason?: MissReason;
}

/** A notification's payload as stored in the state. */
export interface NotificationFacts
  extends Omit<Notification, "text" | "url" | "retryCommands" | "subjects" | "hasMoreSubjects"> {
  readonly timers: readonly NotifiedTimer[];
  readonly hasMoreTimers?: true;
  readonly dashboardUrl?: string;
}

/** A `NotificationSubject` as stored in the state. */
export interface NotifiedTimer extends Omit<NotificationSubject, "kind" | "id"> {
  readonly timerId: string;
  /** Set if this entry represents the jobs of `task` as a group. `timerId` is then the first job's ID. */
  readonly isTask?: true;
  /** Set if this entry is about a cluster node. `timerId` is then the node's name. */
  readonly isNode?: true;
}

/** Lookups that depend on the process, so `apply` can't do them. They're done when a notification is sent. */
export interface NotificationContext {
  /** Returns undefined for a zone that this process doesn't know. */
  readonly zoneOf: (name: string) => Zone | undefined;
  /** Returns the name of the queue that a task is in. */
  readonly queueOf: (task: string, tenant: Tenant) => string;
  /** Returns an issue's full message, if this process has it. The stored one quotes no job. */
  readonly messageOf?: (issue: IssueReport) => string | undefined;
  /** Whether a timer has this ID. Without it, an entry that could be a job or a timer counts as a timer. */
  readonly hasTimer?: (id: string, tenant: Tenant) => boolean;
}

/** The payload passed to an `onDead` task. */
export interface DeadJob<Payload = unknown> {
  /**
   * The job, which you can pass to `jobs.retry` unless it's a timer's missed occurrence. The `onDead` job belongs to the
   * same tenant and group.
   */
  readonly jobId: string;
  /** The timer that created the job. Absent if the job was enqueued. */
  readonly timerId?: string;
  readonly task?: string;
  /** May be absent if the job expired before it started. */
  readonly runId?: string;
  /** When the dead run was scheduled. */
  readonly scheduledAtMs: number;
  /** How many attempts the run used. */
  readonly attempts: number;
  /** Why the job ended, without the error's stack or details. */
  readonly error: ErrorInfo;
  readonly payload?: Payload;
  /** Set instead of `payload` if the original is too large or too deeply nested to embed. */
  readonly payloadOmitted?: true;
}

/** The upper limit for a rule's `batchWindow` and `repeat`. */
export const maxRuleIntervalMs = 86_400_000;
