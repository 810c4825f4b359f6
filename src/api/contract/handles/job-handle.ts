/** The objects behind `kron.jobs` and `kron.timers`, and the same properties of a `Client`, a tenant, and a task. */

import { maxTimerIdBytes } from "../../../core/model/ids.ts";
import { nameOf } from "../../../core/options/job-options.ts";
import { optionError, parseNonEmptyString, validateOptions } from "../../../core/options/option-parser.ts";
import type { InstantInput } from "../../../core/options/timer-options.ts";
import type { TimerState } from "../../../core/views/views.ts";
import type { RawOptions } from "../../../primitives/guards.ts";
import { withCallerStacks } from "../../../system/caller-stack.ts";
import type { JobList, JobState, JobView } from "../job-views.ts";
import { bulkActions, defaultJobsPerPage, filterFields, type InputOf, type OutputOf } from "../operations.ts";
import { formatTimeParam, parseInput } from "../params.ts";
import type { TaskDefinition } from "./define-task.ts";

/** Selects jobs. A job must match every property that you set. */
export interface JobFilter {
  /** Up to 10,000 IDs, or as many as fit in a URL for a `Client`'s reads. An empty array matches nothing. */
  readonly ids?: readonly string[] | undefined;
  /** Matches IDs that start with this prefix. */
  readonly prefix?: string | undefined;
  /** A task's name or definition. */
  readonly task?: string | TaskDefinition | undefined;
  readonly queue?: string | undefined;
  /** Matches any of these states. `failed` is another name for `dead`. */
  readonly state?: JobState | "failed" | readonly (JobState | "failed")[] | undefined;
  readonly group?: string | undefined;
  /** Matches jobs that have all of these tags. */
  readonly tags?: readonly string[] | undefined;
  /** A case-insensitive substring of the latest error's name, message, code, or details. */
  readonly error?: string | undefined;
  /** Case-insensitive substrings. Each must appear in the ID, the task, a tag, the payload, or the latest error. */
  readonly text?: string | readonly string[] | undefined;
  /**
   * Matches jobs that are due, started running, or finished at or after this time, depending on their state: an
   * instant, a date, `"today"`, `"yesterday"`, or an age such as `"24h"`.
   */
  readonly since?: InstantInput | undefined;
  /** The inclusive upper bound. Accepts the same values as `since`. */
  readonly until?: InstantInput | undefined;
  /** More conditions, in `kron search` syntax, such as `"dead group:acme error:timeout"`. */
  readonly query?: string | undefined;
  /** The time zone for dates. Defaults to Kron's `timezone` option, or else UTC. */
  readonly timezone?: string | undefined;
}

/** A filter, and which page of its jobs to return. */
export interface JobListQuery extends JobFilter {
  /** From 1 to 1,000. Default: 50. */
  readonly limit?: number | undefined;
  /** The previous page's `cursor`. Pass the same filter with it. */
  readonly cursor?: string | undefined;
  /**
   * How many jobs to skip, up to 100,000, for a table with numbered pages. An alternative to `cursor`, which is faster
   * for deep pages, and doesn't shift as jobs are added.
   */
  readonly offset?: number | undefined;
}

/**
 * The filter for a bulk change. Without `ids` or a state, it selects unfinished items, except in `retry` and `dismiss`.
 */
export interface BulkFilter<State = JobState> extends Omit<JobFilter, "state"> {
  readonly state?: State | "failed" | readonly (State | "failed")[] | undefined;
  /**
   * Required if there's no other condition, or if one is `undefined`, so that an unset variable can't widen the
   * selection.
   */
  readonly all?: boolean | undefined;
  /**
   * Selects only items that were already in their state at this time, in epoch milliseconds, such as when a user
   * confirmed a count.
   */
  readonly asOf?: number | undefined;
}

/** Options for every bulk change. */
export interface BulkOptions {
  /** Reports what would change without changing anything. */
  readonly dryRun?: boolean | undefined;
}

/** What a bulk change does to each item. */
export type BulkAction =
  "pause" | "resume" | "cancel" | "promote" | "prioritize" | "trigger" | "retry" | "dismiss" | "remove";

/**
 * The result of a bulk change. If Kron had to resend the call after a failover, it covers only the items that were
 * left.
 */
export interface BulkResult {
  readonly action: BulkAction;
  readonly isDryRun: boolean;
  readonly matchedCount: number;
  /** How many were changed, or would be in a dry run. */
  readonly changedCount: number;
  /** How many the action didn't apply to, including any of `ids` that don't exist. */
  readonly skippedCount: number;
  /** One for each of `ids`, in the same order. Without `ids`, up to 100 of the matches, sorted by ID. */
  readonly items: readonly BulkItem[];
}

/** What a bulk change did to one job or timer. */
export interface BulkItem {
  readonly id: string;
  readonly changed: boolean;
  /** The run that a trigger or retry created or moved up. */
  readonly runId?: string | undefined;
  /** Why it wasn't changed. */
  readonly reason?: string | undefined;
  /** The error code, if the change was rejected rather than unnecessary. */
  readonly code?: string | undefined;
}

/**
 * Changes one item if you pass its ID as a string, or everything that matches if you pass a filter. The rules are those
 * of `Kron`'s method of the same name.
 *
 * Changes are written in batches, so a crash can interrupt one, and jobs that are enqueued in the meantime are left
 * alone. Every method rejects with `KRON_OPTION_INVALID` or `KRON_QUEUE_NOT_FOUND` before changing anything.
 */
export interface BulkChanges<State> {
  /** By default, selects what's dead or retrying. */
  retry(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  /** With `abort`, also aborts running attempts. */
  cancel(
    idOrFilter: string | BulkFilter<State>,
    options?: BulkOptions & { readonly abort?: boolean | undefined },
  ): Promise<BulkResult>;
  promote(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  pause(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  /** With `catchUp`, a recurring timer's misfire policy applies to the occurrences that passed while it was paused. */
  resume(
    idOrFilter: string | BulkFilter<State>,
    options?: BulkOptions & { readonly catchUp?: boolean | undefined },
  ): Promise<BulkResult>;
  /** Unlike the other changes, repeating this one adds more runs. */
  trigger(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  /** By default, selects what's dead. */
  dismiss(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  remove(idOrFilter: string | BulkFilter<State>, options?: BulkOptions): Promise<BulkResult>;
  /** Sets the priority of items that run once. Without `priority`, they move to the front of their queues. */
  prioritize(
    idOrFilter: string | BulkFilter<State>,
    options?: BulkOptions & { readonly priority?: number | undefined },
  ): Promise<BulkResult>;
}

/** Changes timers in bulk. It only touches enqueued jobs if you list them in `ids`. */
export type Timers = BulkChanges<TimerState>;

/**
 * Reads and changes tasks' jobs, including the finished ones that are still in the history. It never touches a
 * recurring timer.
 */
export interface Jobs<Payload = unknown, Result = unknown> extends BulkChanges<JobState> {
  /** Returns a job, or undefined if no job has this ID. */
  get(id: string): Promise<JobView<Payload, Result> | undefined>;
  /**
   * Returns a page of jobs: unfinished ones and then finished ones, each newest first. If you ask for a single
   * unfinished state, they're sorted by due or start time instead, and waiting jobs by priority first. A job that
   * changes between two pages may appear in both, or in neither if it moves toward the front, as a dead job does when
   * you retry it.
   *
   * Here and in `count`, a string is a search, as in `{ query }`.
   *
   * @throws `KRON_OPTION_INVALID`, `KRON_QUEUE_NOT_FOUND`
   */
  list(query?: JobListQuery | string): Promise<JobList<Payload, Result>>;
  /** Counts the jobs that `list` would return. It checks every job, so to poll a backlog, use a queue's `counts()`. */
  count(filter?: JobFilter | string): Promise<number>;
}

/** The operations that the handles call. */
export type JobOperationName = "job.get" | "job.list" | "job.count" | "job.change" | "timer.change";

/** Executes an operation for the handle's tenant. */
export type JobCaller = <Name extends JobOperationName>(name: Name, input: InputOf<Name>) => Promise<OutputOf<Name>>;

const optionNames: ReadonlySet<string> = new Set(["dryRun", "abort", "catchUp", "priority"]);

/** Creates a `timers` handle. */
export function createTimersHandle(call: JobCaller): Timers {
  return withCallerStacks(createBulkChanges(call, "timer.change"));
}

/** Creates a `jobs` handle. With `task`, it only covers that task's jobs. */
export function createJobsHandle(call: JobCaller, task?: string): Jobs {
  return withCallerStacks<Jobs>({
    ...createBulkChanges(call, "job.change", task),
    async get(id) {
      const job = await call("job.get", { id: parseNonEmptyString(id, "id", maxTimerIdBytes) });
      return job && (task === undefined || job.task === task) ? job : undefined;
    },
    async list(query = {}) {
      const input = parseInput("job.list", withTask(parseFilter(query, "limit", "cursor", "offset"), task));
      // A query string can't express an empty list, so a server would match every job.
      if (input.ids?.length === 0) return { items: [], cursor: undefined };

      const { limit = defaultJobsPerPage } = input;
      const items: JobView[] = [];
      let { cursor, offset } = input;

      // A response may be short, because the runtime caps its time and size.
      do {
        const page = await call("job.list", { ...input, limit: limit - items.length, cursor, offset });
        items.push(...page.items);
        cursor = page.cursor;
        offset = undefined;
      } while (cursor !== undefined && items.length < limit);
      return { items, cursor };
    },
    async count(filter = {}) {
      const input = parseInput("job.count", withTask(parseFilter(filter), task));
      return input.ids?.length === 0 ? 0 : (await call("job.count", input)).count;
    },
  });
}

function createBulkChanges(call: JobCaller, name: "job.change" | "timer.change", task?: string): Timers {
  const change = async (action: BulkAction, target: unknown = {}, options: unknown = {}): Promise<BulkResult> => {
    // As a search, "ship:4" would also match "ship:42".
    const filter = typeof target === "string" ? { ids: [parseNonEmptyString(target, "id", maxTimerIdBytes)] } : target;
    const fields = parseFilter(filter, "all", "asOf");
    const validOptions = validateOptions(options, `the ${action}() options`, "", optionNames);
    requireCondition(fields);
    if (fields.all !== true) rejectUndefinedConditions(filter as RawOptions);

    return call(name, parseInput(name, { ...withTask(fields, task), ...validOptions, action }));
  };

  const methods = bulkActions.map((action) => [
    action,
    (target: unknown, options: unknown) => change(action, target, options),
  ]);
  return Object.fromEntries(methods);
}

/** Throws `KRON_OPTION_INVALID` if a bulk change's filter would match everything, unless it has `all`. */
export function requireCondition(filter: RawOptions): void {
  // Blank text and empty lists match everything, except that an empty list of IDs matches nothing.
  const isCondition = (name: string): boolean => name !== "timezone" && /[^\s"]/.test(String(filter[name] ?? ""));
  if (filter.all === true || filter.ids !== undefined || Object.keys(filterFields).some(isCondition)) return;

  throw optionError(
    "filter",
    "The filter is empty",
    "Add a condition such as task, queue, or state, or pass all: true",
  );
}

/** Throws `KRON_OPTION_INVALID` for a list that could mean either everything or nothing. */
export function rejectEmptyLists({ state, tags, text }: RawOptions): void {
  for (const [name, list] of Object.entries({ state, tags, text })) {
    if (Array.isArray(list) && list.length === 0)
      throw optionError(name, `Expected ${name} to have at least one item, got an empty array`);
  }
}

/** Otherwise `{ task, group: user.orgId }` would change every group's jobs for a user who has no `orgId`. */
function rejectUndefinedConditions(filter: RawOptions): void {
  for (const name of Object.keys(filterFields)) {
    if (name === "timezone" || !(name in filter) || filter[name] !== undefined) continue;
    const hint = "Leave it out, or pass all: true to ignore undefined conditions";
    throw optionError(name, `Expected ${name} to have a value, got undefined`, hint);
  }
}

function parseFilter(filter: unknown, ...otherNames: readonly string[]): RawOptions {
  if (typeof filter === "string") return { query: filter };
  const fields = validateOptions(filter, "the filter", "", new Set([...Object.keys(filterFields), ...otherNames]));

  // Treating these as omitted would silently widen the selection.
  rejectEmptyLists(fields);
  for (const name of Object.keys(filterFields)) {
    if (fields[name] === null) throw optionError(name, `Expected ${name} to have a value, got null`);
  }

  const { state, text, since, until } = fields as JobFilter;
  return {
    ...fields,
    task: nameOf(fields.task),
    state: typeof state === "string" ? [state] : state,
    text: typeof text === "string" ? [text] : text,
    since: formatTimeParam(since, "since"),
    until: formatTimeParam(until, "until"),
  };
}

function withTask(filter: RawOptions, task: string | undefined): RawOptions {
  if (task === undefined) return filter;
  if ((filter.task ?? task) === task) return { ...filter, task };
  throw optionError("task", `This handle only covers the jobs of task "${task}"`, "Use kron.jobs for other tasks");
}
