/** The measurements that the health rules evaluate. `src/api/health` collects them. Times are in epoch milliseconds. */

import type { Tenant } from "../model/ids.ts";
import { asSeenBy } from "../policy/queue.ts";
import type { Streak } from "../state/state.ts";
import type {
  BacklogUsage,
  HealthCheckName,
  HealthSeverity,
  IssueDetails,
  IssueFilter,
  IssueSubject,
} from "./health.ts";
import type { OutboxFacts } from "./outbox-rule.ts";

/** Everything that the rules need, for all tenants or for one. */
export interface HealthFacts {
  readonly nowMs: number;
  readonly runtime: RuntimeFacts;
  readonly pauses: readonly PauseFacts[];
  /** Undefined until the first scan of the timers has finished. */
  readonly workloads: readonly Workload[] | undefined;
  /** Whether the history has been searched for dead runs. Until then, `Workload.lastDeathMs` may be missing. */
  readonly areDeathsKnown: boolean;
  readonly tenants: readonly TenantFacts[];
  /** The queues that processes have declared or have handlers for, with or without jobs. */
  readonly queues: readonly { readonly tenant: Tenant; readonly name: string }[];
}

/** The state of Kron itself. */
export interface RuntimeFacts {
  /**
   * `leading` means that the facts come from the engine that's scheduling. With `no-leader`, they come from a node that
   * may be out of date. With `unknown`, Kron is shutting down, or they're stored data and Kron may be running.
   */
  readonly role: "leading" | "no-leader" | "stopped" | "unknown";
  /** When the leader took over, or when Kron stopped. */
  readonly sinceMs: number;
  readonly isDiskFull: boolean;
  /** Whether the leader distrusts its clock. */
  readonly isClockBehind?: boolean;
  /** Set if the disk is nearly full. */
  readonly lowFreeBytes?: number | undefined;
  /** The resource that the backlog is closest to using up. */
  readonly backlog?: BacklogUsage | undefined;
  readonly outbox?: OutboxFacts | undefined;
  readonly downNodes: readonly { readonly name: string; readonly sinceMs: number }[];
  readonly unresponsive: readonly UnresponsiveProcess[];
  readonly failingRules: readonly { readonly rule: number; readonly sinceMs: number }[];
  readonly droppedDeadJobs?: { readonly count: number; readonly lastAtMs: number } | undefined;
}

/** A process or worker that has stopped responding. */
export interface UnresponsiveProcess {
  readonly tenant: Tenant;
  readonly name: string;
  readonly tasks: readonly string[];
  readonly sinceMs: number;
}

/** A queue's or a group's pause or, without `queue`, a `pauseAll`. A null tenant covers every tenant. */
export interface PauseFacts {
  readonly tenant: Tenant;
  readonly queue?: string | undefined;
  readonly group?: string | undefined;
  readonly sinceMs: number;
  readonly untilMs?: number | undefined;
  readonly reason?: string | undefined;
  readonly by?: string | undefined;
}

/** A tenant's timers, other than a task's jobs. */
export interface TenantFacts {
  readonly tenant: Tenant;
  timerCount: number;
  /** Timers that fail a check, but got no `Workload` because the tenant has too many. */
  readonly omitted: Map<HealthCheckName, number>;
  /** The checks for which one of those timers is critical. */
  readonly criticalOmissions: Set<HealthCheckName>;
}

/**
 * One tenant's jobs for a task or, if `timerId` is set, a timer that looks unhealthy. A recurring timer with a task is
 * part of the task's workload while it's waiting or retrying, as it is in the queue's counts.
 */
export interface Workload extends IssueSubject {
  /** Whether a queue's pause or `pauseAll` covers it. */
  isPaused: boolean;
  /** Whether a responsive process can run it. */
  hasProcess: boolean;
  /** When an attempt last started or finished, and when a run last succeeded or died. 0 if that's unknown. */
  lastActiveMs: number;
  lastSuccessMs: number;
  lastDeathMs: number;
  /**
   * Its `severity` option. If a task's jobs disagree, the one that reports the most wins, and null stands for the
   * default.
   */
  severity?: HealthSeverity | null;
  /** `isPending` means that the work that the streak is about hasn't finished. `error` is its latest one. */
  streak?: Streak & { readonly isPending: boolean; readonly error?: string | undefined };
  runningCount?: number;
  snoozedCount?: number;
  /** When the first occurrence or request came due that's held back by an unfinished run of the same timer or job. */
  heldBackSinceMs?: number;
  /** Set if its attempts hold slots that due work needs, and none of those slots has changed hands for a while. */
  blocks?: "itself" | "others" | "deadlock";
  /** The run that's in a crash loop, or the one with the most crashes if there are several. */
  crashLoop?: { readonly crashCount: number; readonly jobId: string; readonly runId: string; readonly sinceMs: number };
  /** For a timer with a dead run, whether its next run follows within `thresholds.nextChanceMs`. */
  hasNextChance?: boolean;
  dead?: DeadFacts;
  waiting?: WaitingFacts;
  retrying?: RetryingFacts;
  /** The attempts that have been running long enough to be hung under some rule. */
  longAttempts?: LongAttempt[];
  missed?: { count: number; sinceMs: number; reason: "late" | "orphaned" };
  late?: { readonly sinceMs: number; readonly limitMs: number | undefined };
  /** Only read if `needsRecentRuns` is true, and undefined until the read has finished. */
  recent?: RecentRuns | undefined;
}

/** Dead jobs, or a timer's dead run, that nobody has retried or dismissed. */
export interface DeadFacts {
  count: number;
  sinceMs: number;
  error?: string | undefined;
  errorCount: number;
  /** Whether one of them has `severity: "critical"`. */
  isCritical?: boolean;
}

/** Work that's due but hasn't started. */
export interface WaitingFacts {
  count: number;
  /** The oldest job's due time, its `expect.within`, and what's blocking it. */
  sinceMs: number;
  expectMs?: number | undefined;
  reason?: string | undefined;
  /** If no process has the task, suggests a similar one. */
  hint?: string | undefined;
  /** The queue's rate limit in jobs per millisecond, if that's what they're waiting for. */
  ratePerMs?: number | undefined;
  /** The workload whose attempts hold their slots, as in `Workload.blocks`. */
  blockedBy?: IssueSubject;
  /** Whether they've been seen waiting for a while, with no running attempt, pause, or rate limit to account for it. */
  isUnexplained?: boolean;
  /** Waiting jobs that came due within the trend window, and running ones that were already waiting before it. */
  arrivedCount: number;
  drainedCount: number;
}

/** Unfinished runs with a failed attempt. */
export interface RetryingFacts {
  /** Those that are backing off. */
  count: number;
  /** Also counts those whose retry is due or running, so that an issue doesn't clear during each retry. */
  unfinishedCount: number;
  /** The earliest first failure. */
  sinceMs: number;
  /** The latest first failure that's at least `thresholds.stuckRetryMs` old, or 0 if there's none. */
  stuckSinceMs: number;
  /** When each of them first failed. Has at least the newest `thresholds.maxSample`, in any order. */
  failedAtMs: number[];
  /** Set if they're all in the same group. */
  group?: string | undefined;
  error?: string | undefined;
}

/** A running attempt. `timeoutMs` is 0 if it has no timeout. */
export interface LongAttempt {
  readonly jobId: string;
  readonly runId: string;
  readonly startedAtMs: number;
  /** When it started, or last reported progress. */
  readonly activeAtMs: number;
  readonly expectMs: number | undefined;
  readonly timeoutMs: number;
  readonly graceMs: number;
  readonly process: string | undefined;
}

/** A workload's latest succeeded and dead runs. */
export interface RecentRuns {
  /** Newest first, up to `thresholds.maxSample`. */
  readonly runs: readonly RecentRun[];
  /** The longest successful run seen, or undefined if there was none. */
  readonly longestMs: number | undefined;
  /** The most common error among the newest dead runs. */
  readonly error: string | undefined;
}

/** A succeeded or dead run. */
export interface RecentRun {
  readonly isDead: boolean;
  readonly isJob: boolean;
  readonly hasSnoozed?: boolean;
  readonly scheduledAtMs: number;
  readonly startedAtMs: number;
  readonly finishedAtMs: number;
  readonly failedAtMs: readonly number[];
}

/**
 * Narrows the facts to one tenant, or to the timers without a tenant (null). A tenant sees the pauses that affect it
 * and whether Kron is working, but nothing else about the server.
 */
export function factsOfTenant(facts: HealthFacts, tenant: Tenant): HealthFacts {
  const isOwn = (item: { readonly tenant: Tenant }): boolean => item.tenant === tenant;
  const isShared = (item: { readonly tenant: Tenant }): boolean => item.tenant === null || isOwn(item);
  // A group's name may identify another customer.
  const isVisible = (pause: PauseFacts): boolean => (pause.group === undefined ? isShared(pause) : isOwn(pause));
  const { role, sinceMs, isDiskFull, unresponsive } = facts.runtime;
  const runtime = tenant === null ? facts.runtime : { role, sinceMs, isDiskFull, downNodes: [], failingRules: [] };
  return {
    ...facts,
    runtime: { ...runtime, unresponsive: unresponsive.filter(isOwn) },
    pauses: facts.pauses.filter(isVisible).map((pause) => asSeenBy(tenant, pause.tenant, pause)),
    workloads: facts.workloads?.filter(isOwn),
    tenants: facts.tenants.filter(isOwn),
    queues: facts.queues.filter(isShared),
  };
}

/** A condition that a rule has found. */
export type Finding = IssueSubject &
  IssueDetails & {
    readonly severity: HealthSeverity;
    readonly sinceMs: number;
    readonly filter?: IssueFilter | undefined;
    /**
     * Set if the condition is expected, like a backlog during a pause. It isn't an issue, but it doesn't resolve one
     * either.
     */
    readonly isSuppressed?: boolean;
  };

/** The facts, and a way to look up open issues. */
export interface RuleInput extends Omit<HealthFacts, "workloads"> {
  readonly workloads: readonly Workload[];
  /** Returns the open issue that a finding of this kind would continue, if there is one. */
  openIssue(kind: Finding["kind"], subject: IssueSubject): Pick<Finding, "kind" | "severity" | "sinceMs"> | undefined;
}
