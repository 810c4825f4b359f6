/** The `health` operation's response. `rules.ts` decides what's an issue, and `describe.ts` has the display text. */

import type { Tenant } from "../model/ids.ts";

/** The checks, in display order. docs/operations/health.md has their rules. */
export const healthCheckNames = [
  "progress",
  "dead-jobs",
  "failure-rate",
  "retry-storms",
  "hung-runs",
  "backlog-age",
  "pauses",
  "task-coverage",
  "missed-runs",
  "runtime",
] as const;

/** The name of a health check. */
export type HealthCheckName = (typeof healthCheckNames)[number];

/** The result of the health checks. Times are in epoch milliseconds. */
export interface Health {
  /** When the checks ran. With many jobs, a result is reused for up to ten seconds. */
  readonly asOfMs: number;
  /** The worst issue's severity. With no issues, it's `ok` if every check passed, and `unknown` if any is pending. */
  readonly status: "ok" | "unknown" | HealthSeverity;
  readonly checks: readonly HealthCheck[];
  /** The first 100 of `issueCount` open issues, most urgent first. */
  readonly issues: readonly HealthIssue[];
  readonly issueCount: number;
  /** The issues that cleared in the last 24 hours, newest first. Up to 100. */
  readonly resolved: readonly ResolvedIssue[];
  /** Queues with a handler, jobs, or a pause, and how many of them have an issue. */
  readonly queueCount: number;
  readonly unhealthyQueueCount: number;
  /** Timers other than a task's jobs, and how many of them have an issue. */
  readonly timerCount: number;
  readonly unhealthyTimerCount: number;
}

/** One check's result. */
export interface HealthCheck {
  readonly name: HealthCheckName;
  /**
   * `pending` means that the check couldn't be measured, because Kron is stopped, has no leader, or is still reading
   * its history.
   */
  readonly status: "passed" | "failed" | "pending";
  /**
   * What was measured, or undefined if the check is pending:
   *
   * - `progress`: how many tasks and timers have due work that isn't getting done.
   * - `dead-jobs`, `hung-runs`, `pauses`: how many there are. Every pause counts, even one that isn't an issue.
   * - `failure-rate`, `retry-storms`: the worst task's share of recent jobs that are dead, or that are dead or
   *   retrying, from 0 to 1.
   * - `backlog-age`: how long the oldest waiting job has been due, in milliseconds.
   * - `task-coverage`: how many tasks and timers are due but have no process.
   * - `missed-runs`: how many tasks and timers are late or have missed runs.
   * - `runtime`: the uptime in milliseconds.
   */
  readonly value?: number | undefined;
}

/** `critical` means that someone should act now. A `warning` needs a look, but not immediately. */
export type HealthSeverity = "critical" | "warning";

/** Selects exactly the jobs that an issue is about. */
export interface IssueFilter {
  readonly queue: string;
  readonly state: "waiting" | "running" | "retrying" | "dead" | "missed";
  readonly task?: string | undefined;
  /** For hung runs, which of the running jobs they are. Up to 100, oldest first. */
  readonly ids?: readonly string[] | undefined;
}

/** What an issue is about. An issue with the runtime has only `tenant`. */
export interface IssueSubject {
  readonly tenant: Tenant;
  readonly queue?: string | undefined;
  readonly task?: string | undefined;
  /** A timer's ID, without its tenant. */
  readonly timerId?: string | undefined;
}

/**
 * What went wrong. For an issue about jobs, `count` is how many are involved, and `error` is their most common error
 * message. For `failure-rate`, only the latest deaths count.
 */
export type IssueDetails =
  /** Due work isn't getting done, and no other kind says why. `reason` lists the limits that it's waiting for. */
  | {
      readonly kind: "stalled";
      readonly cause: StallCause;
      readonly count: number;
      readonly reason?: string;
      readonly error?: string;
    }
  /** The process has crashed `crashCount` times during one run of the job `jobId`. */
  | { readonly kind: "crash-loop"; readonly crashCount: number; readonly jobId: string; readonly runId: string }
  /** A task's dead jobs, `errorCount` of which have `error`. That's 0 if there are too many to compare. */
  | { readonly kind: "dead-jobs"; readonly count: number; readonly error?: string; readonly errorCount: number }
  /** Dead jobs that history retention deleted before anyone retried or dismissed them. */
  | { readonly kind: "dead-jobs-dropped"; readonly count: number }
  | { readonly kind: "dead-timer"; readonly error?: string }
  /** `rate` is the share of the last `sampleCount` finished jobs that died. `count` jobs are still dead. */
  | {
      readonly kind: "failure-rate";
      readonly count: number;
      readonly rate: number;
      readonly sampleCount: number;
      readonly error?: string;
    }
  /**
   * `rate` is the share of recent jobs that are retrying or dead. `group` is set if all the retrying jobs are in it.
   */
  | {
      readonly kind: "retry-storm";
      readonly count: number;
      readonly rate: number;
      readonly group?: string;
      readonly error?: string;
    }
  /** The oldest of `count` hung attempts started at `sinceMs`, and belongs to the job `jobId`. */
  | {
      readonly kind: "hung";
      readonly count: number;
      readonly jobId: string;
      readonly runId: string;
      /**
       * What it overran: `expect.within`, `timeout`, or the longest recent success. `none` means that no recent run
       * succeeded.
       */
      readonly limit: "expect" | "timeout" | "longest" | "none";
      readonly limitMs: number;
      readonly process?: string;
    }
  /**
   * The oldest waiting job came due at `sinceMs`, and `reason` says why it hasn't started. `drainsInMs` is set if the
   * backlog is shrinking.
   */
  | { readonly kind: "backlog"; readonly count: number; readonly reason?: string; readonly drainsInMs?: number }
  /** A queue is paused or, without `queue`, everything is. */
  | { readonly kind: "paused"; readonly count: number; readonly reason?: string; readonly by?: string }
  /** `count` of a queue's groups are paused with no end time. `names` lists the first few. */
  | { readonly kind: "groups-paused"; readonly count: number; readonly names: readonly string[] }
  /**
   * No process can run the task or timer. `names` lists the unresponsive processes that have the task. `hint` suggests
   * a similar name.
   */
  | { readonly kind: "no-process"; readonly count: number; readonly names: readonly string[]; readonly hint?: string }
  /** A timer hasn't succeeded within `limitMs` of its due time or, without `expect`, hasn't started. */
  | { readonly kind: "late"; readonly limitMs?: number }
  /** A timer's latest `count` occurrences, or `count` of a task's jobs, were missed. */
  | { readonly kind: "missed"; readonly count: number; readonly reason: "late" | "orphaned" }
  /** Summarizes `count` more timers that fail the same check. */
  | { readonly kind: "more-timers"; readonly count: number }
  /**
   * Summarizes one tenant's issues in a view that leaves tenants out. Its check and severity are those of the most
   * urgent one.
   */
  | { readonly kind: "tenant-issues"; readonly count: number }
  | { readonly kind: "stopped" | "no-leader" | "disk-full" | "clock-behind" }
  | { readonly kind: "disk-low"; readonly freeBytes: number }
  /**
   * Unfinished jobs use over half of what Kron allows them. The issue is critical from 95%, and at the limit, new jobs
   * are rejected.
   */
  | ({ readonly kind: "backlog-limit" } & BacklogUsage)
  | { readonly kind: "node-down" | "process-unresponsive"; readonly names: readonly string[] }
  /** Rows in the outbox table were rejected, the newest with `error`. */
  | { readonly kind: "outbox-rejected"; readonly count: number; readonly error?: string }
  /** Rows are waiting in the outbox table, the oldest for over a minute. */
  | { readonly kind: "outbox-behind"; readonly count: number; readonly oldestWaitingMs: number }
  /** Deliveries are failing for the `notify` rule at this 1-based position. */
  | { readonly kind: "notifications-failing"; readonly rule: number };

/**
 * What a stalled task or timer is doing instead of succeeding:
 *
 * - `failing`, `snoozing`: every attempt ends that way.
 * - `hanging`: its attempts are taking much longer than usual.
 * - `slots`: its attempts hold the slots that other work needs.
 * - `deadlock`: its attempts are waiting in `finished()` for jobs that need their slots.
 * - `waiting`: its attempts don't start.
 */
export type StallCause = "failing" | "snoozing" | "hanging" | "slots" | "deadlock" | "waiting";

/**
 * What limits the backlog: the `maxBacklog` option (`payloads`), Node's heap, the machine's or container's memory, or
 * the disk.
 */
export type BacklogResource = "payloads" | "heap" | "memory" | "disk";

/** How much of a resource the unfinished jobs and timers need, and how much they may have. */
export interface BacklogUsage {
  readonly resource: BacklogResource;
  readonly usedBytes: number;
  readonly limitBytes: number;
}

/** Something that needs attention. */
export type HealthIssue = IssueSubject &
  IssueDetails & {
    /** Identifies the issue for as long as it's open. An outage keeps its key when its `kind` or `severity` changes. */
    readonly key: string;
    readonly check: HealthCheckName;
    readonly severity: HealthSeverity;
    /** When the problem began. */
    readonly sinceMs: number;
    /** A human-readable description of the problem and its cause. The wording may change between versions. */
    readonly message: string;
    /** Lists the issue's jobs. Only set if it's about one queue's jobs. */
    readonly filter?: IssueFilter | undefined;
  };

/** An issue that has cleared. */
export interface ResolvedIssue extends IssueSubject {
  readonly key: string;
  readonly check: HealthCheckName;
  readonly kind: HealthIssue["kind"];
  readonly severity: HealthSeverity;
  readonly sinceMs: number;
  readonly resolvedAtMs: number;
}
