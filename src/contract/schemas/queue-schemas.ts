/** The public views of a queue, and their schemas. */

import type { Tenant } from "../../core/model/ids.ts";
import type { QueueLimitOptions } from "../../core/options/queue-options.ts";
import { maxQueueLimit, type QueuePause } from "../../core/policy/queue.ts";
import type { Pause } from "../../core/state/queues/pauses.ts";
import type { Delay } from "../../core/views/delay.ts";
import { delays } from "./delay-schemas.ts";
import { array, boolean, instant, integer, nullable, object, optional, schemaOf, string } from "./schema.ts";

/**
 * How much work a queue has. A recurring timer counts as one job, and a job that's paused individually isn't counted.
 */
export interface QueueCounts {
  /** Jobs that are due but haven't started, including retries whose delay has passed. */
  readonly waiting: number;
  /** Jobs that aren't due yet. */
  readonly scheduled: number;
  /** How many of those are [held](docs/guide/steps.md#release-a-held-job). Absent if none are. */
  readonly held?: number;
  /** Jobs that are waiting for their dependencies. */
  readonly blocked: number;
  /** Attempts in progress. */
  readonly running: number;
  /** Jobs that have failed, and whose next attempt isn't due yet. */
  readonly retrying: number;
  /** Jobs that have failed permanently and haven't been dismissed. */
  readonly dead: number;
  /** How long ago the oldest waiting job came due, or 0 if none is waiting. */
  readonly oldestWaitingMs: number;
  readonly isPaused: boolean;
}

/** A queue. `Kron`, `Client`, HTTP, and `--json` all return these fields. */
export interface QueueView extends QueueCounts {
  readonly name: string;
  /** The tenant whose jobs are counted, or null for all jobs. */
  readonly tenant: Tenant;
  /** Sorted by name. */
  readonly tasks: readonly string[];
  /** The limits in effect: `declared`, with `override` applied. */
  readonly limits: QueueLimitOptions;
  /**
   * The limits in code. If processes disagree, these are the strictest, though each process uses its own `concurrency`.
   */
  readonly declared: QueueLimitOptions;
  /** The limits set with `update`, and when and by whom they were last changed. */
  readonly override?: { readonly limits: QueueLimitOptions; readonly atMs: number; readonly by?: string | undefined };
  readonly pause?: QueuePause;
  /** The pause from `pauseAll` that holds its jobs, whatever `isPaused` says. */
  readonly pauseAll?: Pause;
  /** Up to 100 of its paused groups, and how many there are in all. Both are absent if there are none. */
  readonly pausedGroups?: readonly GroupPause[];
  readonly pausedGroupCount?: number;
  /** Its paused tasks. Absent if there are none. */
  readonly pausedTasks?: readonly TaskPause[];
  /**
   * Up to 100 of the groups that have limits of their own or, if the call named a group, only that one. Absent if
   * there are none. A tenant doesn't see those of a shared queue.
   */
  readonly groupLimits?: readonly GroupLimits[];
  /** How many groups have limits of their own. Absent if none does. */
  readonly groupLimitCount?: number;
  /** Live processes and workers that handle at least one of its tasks. */
  readonly processCount: number;
  /** Set in a tenant's view of a queue that every tenant shares, whose limits it can't change. */
  readonly isShared?: boolean;
  /** The most attempts that its limits allow across those processes. Absent if they set no maximum. */
  readonly slots?: number;
  /**
   * How many slots a process has for all of its queues, if this one uses them. That's the `concurrency` of `new Kron()`,
   * or the highest if the processes differ.
   */
  readonly sharedSlots?: number;
  /** What's holding up the waiting jobs of its tasks, apart from the pauses and limits of single groups. At most 10. */
  readonly delays?: readonly Delay[];
}

/** The limits that were set for one group with `update`. */
export interface GroupLimits {
  readonly group: string;
  /** Each replaces the queue's. Where one is absent, the queue's applies. */
  readonly limits: Pick<QueueLimitOptions, "groupConcurrency" | "groupRate">;
}

/** The pause of one group in a queue. */
export interface GroupPause extends QueuePause {
  readonly group: string;
  /** The tenant that it was made for, or null if it covers every tenant's group of that name. */
  readonly tenant: Tenant;
}

/** The pause of one task in a queue. */
export interface TaskPause extends QueuePause {
  readonly task: string;
  /** The tenant that it was made for, or null if it covers every tenant's jobs. */
  readonly tenant: Tenant;
}

/** The result of pausing, resuming, or updating a queue. */
export interface QueueChangeResult {
  /** False if the queue was already in that state. */
  readonly changed: boolean;
  readonly queue: QueueView;
  /** If the call named a group: the pause that now covers it, if any. */
  readonly groupPause?: QueuePause | undefined;
  /** Likewise, if it named a task. */
  readonly taskPause?: QueuePause | undefined;
}

/** The result of clearing a queue. */
export interface QueueClearResult {
  /** How many jobs were cancelled or removed. */
  readonly changedCount: number;
  /** In a dry run, how many tenants own any of those jobs. */
  readonly tenantCount?: number | undefined;
  readonly isDryRun: boolean;
}

export const clearableStates = ["waiting", "scheduled", "retrying", "blocked", "paused", "dead"] as const;

const limit = (description: string) => optional(integer(description, 1, maxQueueLimit));

/** A queue's limits. */
export const queueLimits = object({
  concurrency: limit("The most concurrent attempts in each process"),
  globalConcurrency: limit("The most concurrent attempts across all processes"),
  groupConcurrency: limit("The most concurrent attempts for each group, across all processes"),
  rate: optional(string("The most starts in any window, across all processes, such as `10/1m`", { max: 100 })),
  groupRate: optional(string("Like `rate`, but for each group", { max: 100 })),
  ordered: optional(boolean("Whether each group's jobs run one at a time, in order")),
});

const { concurrency, globalConcurrency, groupConcurrency, rate, groupRate } = queueLimits.fields;

export const queueChanges = object({
  concurrency: optional(nullable(concurrency)),
  globalConcurrency: optional(nullable(globalConcurrency)),
  groupConcurrency: optional(nullable(groupConcurrency)),
  rate: optional(nullable(rate)),
  groupRate: optional(nullable(groupRate)),
});

export const pauseOfAll = schemaOf<Pause>()(
  object({
    tenant: nullable(string("Null if all tenants are paused")),
    sinceMs: instant(),
    untilMs: optional(instant("When the pause expires")),
    reason: optional(string()),
  }),
);

const queuePause = object({
  sinceMs: instant(),
  untilMs: optional(instant("When the pause expires")),
  reason: optional(string()),
  by: optional(string()),
});

const groupPause = object({ group: string(), tenant: nullable(string()), ...queuePause.fields });
const taskPause = object({ task: string(), tenant: nullable(string()), ...queuePause.fields });
const groupLimits = object({ group: string(), limits: object({ groupConcurrency, groupRate }) });

export const queueView = schemaOf<QueueView>()(
  object({
    name: string(),
    tenant: nullable(string("The tenant whose jobs are counted, or null for all jobs")),
    tasks: array(string()),
    waiting: integer("Jobs that are due but haven't started"),
    scheduled: integer("Jobs that aren't due yet"),
    held: optional(integer("How many of those are held. Omitted if none are")),
    blocked: integer("Jobs that are waiting for their dependencies"),
    running: integer("Attempts in progress"),
    retrying: integer("Jobs whose next attempt isn't due yet"),
    dead: integer(),
    oldestWaitingMs: integer("How long ago the oldest waiting job came due, or 0 if none is waiting"),
    isPaused: boolean(),
    limits: queueLimits,
    declared: queueLimits,
    override: optional(object({ limits: queueLimits, atMs: instant(), by: optional(string()) })),
    pause: optional(queuePause),
    pauseAll: optional(pauseOfAll),
    pausedGroups: optional(array(groupPause, "Up to 100 of its paused groups")),
    pausedGroupCount: optional(integer()),
    pausedTasks: optional(array(taskPause)),
    groupLimits: optional(array(groupLimits, "Up to 100 groups' own limits, or only those of the requested group")),
    groupLimitCount: optional(integer("How many groups have limits of their own")),
    isShared: optional(boolean("Set for a tenant if the queue is shared, so that it can't change the limits")),
    processCount: integer("Live processes and workers that handle at least one of its tasks"),
    slots: optional(integer("The most attempts that its limits allow across those processes")),
    sharedSlots: optional(integer("How many slots a process has for all of its queues, if this one uses them")),
    delays,
  }),
);

export const queueChangeResult = schemaOf<QueueChangeResult>()(
  object({
    changed: boolean("False if the request was a no-op"),
    queue: queueView,
    groupPause: optional(queuePause),
    taskPause: optional(queuePause),
  }),
);
