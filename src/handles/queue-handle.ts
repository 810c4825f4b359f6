/** The object that `kron.queue()` and `client.queue()` return. */

import type { InputOf, MethodName, OutputOf } from "../contract/operations.ts";
import { type PauseAllOptions, parseInput } from "../contract/params.ts";
import type {
  clearableStates,
  QueueChangeResult,
  QueueClearResult,
  QueueCounts,
  QueueView,
} from "../contract/schemas/queue-schemas.ts";
import { parseGroup } from "../core/model/group.ts";
import { missingRetryAfterMs, parseRetryDelay } from "../core/model/items/retry.ts";
import { optionError, rejectUndefined, validateOptions } from "../core/options/option-parser.ts";
import { parseQueueChanges, type QueueChanges } from "../core/options/queue-options.ts";
import { parseTaskName } from "../core/options/target-options.ts";
import { type DurationInput, formatDuration } from "../core/time/duration.ts";
import { parseInstant } from "../core/time/instant.ts";
import { withCallerStacks } from "../system/caller-stack.ts";

/** Options for a queue's `pause()`. Without `for` or `until`, the pause lasts until `resume()`. */
export interface QueuePauseOptions extends Omit<PauseAllOptions, "for" | "dryRun"> {
  /**
   * How long the pause lasts: a duration, or the value of a `Retry-After` header, so `"120"` means 120 seconds. A header
   * is capped at a day. Null, as for a missing one, means 30 seconds. Zero or a past date changes nothing. An explicit
   * `undefined` is rejected unless there's an `until`, so a missing header can't pause the queue for good.
   */
  readonly for?: DurationInput | null | undefined;
  /**
   * Pauses only this group's jobs, including its future ones. An explicit `undefined` is rejected, so it can't pause
   * the whole queue.
   */
  readonly group?: string | number | undefined;
  /**
   * Like `group`, for one of the queue's tasks, given its name or handle. The pause follows the task if a deploy moves it
   * to another queue.
   */
  readonly task?: string | { readonly name: string } | undefined;
}

/** Options for a queue's `clear()`. */
export interface QueueClearOptions {
  /**
   * Only clears jobs in this state. By default, it clears every pending or paused job, and no dead ones. An explicit
   * `undefined` is rejected.
   */
  readonly state?: (typeof clearableStates)[number] | undefined;
  /** Also clears tenants' jobs. Otherwise it covers the same ones as `jobs` does. A tenant can only clear its own. */
  readonly allTenants?: boolean | undefined;
  /** Counts the jobs without changing anything. */
  readonly dryRun?: boolean | undefined;
}

/**
 * Inspects and operates one queue, across all processes. It works before the queue's first job or worker. Every method
 * rejects with `KRON_QUEUE_NOT_FOUND` if the name is that of a task in another queue. See
 * [Queues and priorities](docs/guide/queues.md).
 */
export interface Queue {
  readonly name: string;
  /** Returns how many jobs are in each state. It's cheap enough to poll, however long the queue is. */
  counts(): Promise<QueueCounts>;
  /**
   * Returns the counts along with the queue's tasks, limits, and pause. With `group`, `groupLimits` has only that
   * group's own limits, if it has any. The counts still cover every group.
   */
  status(options?: { readonly group?: string | number }): Promise<QueueView>;
  /**
   * Stops the queue from starting attempts, even after a restart. Running attempts continue, while retries and new jobs
   * wait. Calling it again can extend the pause, but never shortens it. With `group` or `task`, the rest of the queue
   * keeps running.
   *
   * @throws `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, or `KRON_LIMIT_REACHED` if 10,000 groups are already paused.
   */
  pause(options?: QueuePauseOptions): Promise<QueueChangeResult>;
  /** Ends the queue's pause or, with `group` or `task`, that one's. Each is independent of the others. */
  resume(options?: Pick<QueuePauseOptions, "group" | "task">): Promise<QueueChangeResult>;
  /**
   * Overrides limits. An override survives restarts and deploys until you set it to null. Lowering a limit doesn't stop
   * running attempts.
   *
   * With `group`, it sets that group's own `groupConcurrency` or `groupRate`, and takes no other limits. Each replaces the
   * queue's, whether it's higher or lower, for pending jobs too.
   *
   * @example
   * ```ts
   * await kron.queue("ask").update({ group: "acme", groupConcurrency: 8, groupRate: "600/1m" });
   * ```
   * @throws `KRON_OPTION_INVALID`, `KRON_DURATION_INVALID`, `KRON_LIMIT_REACHED` if 10,000 groups already have their own
   *   limits, or `KRON_FORBIDDEN` if a tenant tries to change a shared queue.
   */
  update(limits: QueueChanges & { readonly group?: string | number }): Promise<QueueChangeResult>;
  /**
   * Cancels every pending or paused job, recording each in the history. With `state: "dead"`, it removes the dead jobs
   * instead, which frees their IDs. Running jobs and timers' schedules aren't affected. It works in batches, so pause
   * the queue first if no job may start in the meantime, and await this call before you resume.
   */
  clear(options?: QueueClearOptions): Promise<QueueClearResult>;
}

export type QueueOperationName = Exclude<MethodName & `queue.${string}`, "queue.list" | "queue.details">;

export type QueueCaller = <Name extends QueueOperationName>(
  name: Name,
  input: InputOf<Name>,
) => Promise<OutputOf<Name>>;

const clearOptionNames: ReadonlySet<string> = new Set(["state", "allTenants", "dryRun"]);
const pauseOptionNames: ReadonlySet<string> = new Set(["group", "task", "for", "until", "reason"]);
const resumeOptionNames: ReadonlySet<string> = new Set(["group", "task"]);
const groupOptionNames: ReadonlySet<string> = new Set(["group"]);

/** Creates the handle for a queue whose name has been validated. */
export function createQueueHandle(queue: string, call: QueueCaller): Queue {
  return withCallerStacks<Queue>({
    name: queue,
    async counts() {
      const view = await call("queue.get", { queue });
      const { waiting, scheduled, held, blocked, running, retrying, dead, oldestWaitingMs, isPaused } = view;
      return { waiting, scheduled, ...(held && { held }), blocked, running, retrying, dead, oldestWaitingMs, isPaused };
    },
    async status(options = {}) {
      validateOptions(options, "the status() options", "", groupOptionNames);
      return call("queue.get", { queue, ...groupOf(options) });
    },
    async pause(options = {}) {
      validateOptions(options, "the pause() options", "", pauseOptionNames);
      const { until, reason } = options;
      const times = {
        for: lengthOf(options),
        until: until === undefined ? undefined : parseInstant(until, "until"),
      };
      return call("queue.pause", parseInput("queue.pause", { queue, reason, ...partOf(options), ...times }));
    },
    async resume(options = {}) {
      validateOptions(options, "the resume() options", "", resumeOptionNames);
      return call("queue.resume", { queue, ...partOf(options) });
    },
    async clear(options = {}) {
      const { state, ...flags } = validateOptions(options, "the clear() options", "", clearOptionNames);
      rejectUndefined(options, "state", "Leave it out to clear every pending or paused job");
      return call(
        "queue.clear",
        parseInput("queue.clear", { queue, ...flags, state: state === undefined ? state : [state] }),
      );
    },
    async update(changes) {
      const { group, ...limits } = { ...changes };
      parseQueueChanges(limits);
      return call("queue.update", { queue, limits, ...groupOf(changes) });
    },
  });
}

function partOf(options: QueuePauseOptions): { readonly group?: string; readonly task?: string } {
  if (!("task" in options)) return groupOf(options);

  const { task } = options;
  return { ...groupOf(options), task: parseTaskName(typeof task === "object" ? task?.name : task, "task") };
}

function groupOf(options: QueuePauseOptions): { readonly group?: string } {
  return "group" in options ? { group: parseGroup(options.group) } : {};
}

/** A header's date is passed along, since only the engine's clock can turn it into a length. */
function lengthOf(options: QueuePauseOptions): DurationInput | undefined {
  const { for: length, until } = options;
  if (length === null) return missingRetryAfterMs;
  if (length !== undefined) {
    const { retryAfterMs } = parseRetryDelay(length, "for", "until");
    return retryAfterMs === undefined ? length : formatDuration(retryAfterMs);
  }
  if (!("for" in options) || until !== undefined) return undefined;

  const hint = "Leave it out to pause until resume(). For a header that may be missing, pass header ?? null";
  throw optionError("for", "Expected for to be a duration or a Retry-After header, got undefined", hint);
}
