/** The object behind `kron.timers`, and the same property of a `Client` and a tenant. */

import { withActiveTrace } from "../attempts/tracing.ts";
import { requireAllowedOptions } from "../contract/allowed-options.ts";
import { timerActionNames } from "../contract/operations/fields.ts";
import { defaultJobsPerPage } from "../contract/operations/job-operations.ts";
import { timerChanges } from "../contract/operations.ts";
import {
  type HistoryQuery,
  parseInput,
  parseTimerChange,
  type TimerChanges,
  withJobsHint,
} from "../contract/params.ts";
import { scopedId } from "../core/model/ids.ts";
import { copyPayload } from "../core/model/payload.ts";
import { parseInteger, parseTriggerOptions } from "../core/options/option-parser.ts";
import type { Storable } from "../core/options/storable.ts";
import type { HistoryEntry, TimerCondition, TimerState, TimerView } from "../core/views/views.ts";
import type { Received } from "../handler/received.ts";
import type { ToDate } from "../ports.ts";
import { withCallerStacks } from "../system/caller-stack.ts";
import { toDate } from "../system/system.ts";
import { type EnqueuedJob, toEnqueuedJob } from "./finished.ts";
import {
  type BulkChange,
  type BulkFilter,
  type Change,
  changeMatches,
  type HandleBackend,
  type JobListQuery,
  type Jobs,
  parseId,
  parseReadFilter,
  parseSingleChange,
} from "./job-handle.ts";

/** Selects timers for a bulk change. */
export interface TimerBulkFilter extends Omit<BulkFilter<TimerState>, "timer"> {
  /** Matches timers in any of these conditions. */
  readonly condition?: readonly TimerCondition[] | undefined;
}

/** Selects timers as a bulk change does, and says which page of them to return. */
export interface TimerListQuery extends Omit<TimerBulkFilter, "all" | "asOf">, Pick<JobListQuery, "limit" | "cursor"> {}

/** A page of timers. */
export interface TimerList {
  readonly items: readonly TimerView[];
  /** Pass this to get the next page. Undefined on the last one. */
  readonly cursor?: string | undefined;
}

/** Options for `timers.trigger`. */
export interface TriggerOptions<Payload = unknown> {
  /** The payload for this job only. Defaults to the timer's. A task's timer with a `group` or `cost` rejects it. */
  readonly payload?: (Payload & Storable<Payload>) | undefined;
  /** Who asked for it, which is recorded as `startedBy` in the history. */
  readonly by?: string | undefined;
}

/**
 * Reads and changes the timers that `schedule` created. To act on what they've started, use `jobs`. A call with an ID
 * rejects with `KRON_TIMER_NOT_FOUND`, or with `KRON_TIMER_STATE` if the change doesn't apply. An enqueued job isn't
 * a timer, so it's never found.
 */
export interface Timers<Query = TimerListQuery> {
  /** Returns a timer, or undefined if no timer has this ID. For an enqueued job, use `jobs.get`. */
  get(id: string): Promise<TimerView | undefined>;
  /**
   * Returns a page of timers, sorted by ID. A string is a search, as in `{ query }`. Without a filter, it leaves out
   * one-time timers that finished long ago, unless they're dead.
   *
   * @throws `KRON_OPTION_INVALID`, `KRON_QUEUE_NOT_FOUND`
   */
  list(query?: Query | string): Promise<TimerList>;
  /** Returns a timer's occurrences, newest first, including the missed and skipped ones, which aren't jobs. */
  history(id: string, query?: HistoryQuery): Promise<HistoryEntry[]>;
  /** Returns a timer's next `count` due times (default 10, maximum 10,000). A fixed-delay timer has at most one. */
  nextRuns(id: string, count?: number): Promise<ReturnType<ToDate>[]>;
  /**
   * Changes the given options and leaves the rest, including secrets, as they are. Pass null to remove an option.
   * It rejects a target, `onDead`, and `heartbeat`, so that your users' input can't choose code or a URL. To change
   * those, call `schedule` again.
   *
   * @throws The same errors as `schedule`.
   * @example
   * ```ts
   * await kron.timers.update("daily-report", { cron: "0 9 * * *", timeout: null });
   * ```
   */
  update<Payload = unknown>(id: string, options: TimerChanges<Payload>): Promise<TimerView>;
  /**
   * Creates a job now, without affecting the schedule, and resolves once it's durable. A one-time timer runs again if it
   * has finished, and is otherwise promoted, with `isDuplicate: true`.
   *
   * If a recurring timer's `overlap` has no room for another job, you get the unfinished one, also with `isDuplicate`, so
   * it's safe to call at every startup. If you passed a `payload`, the call rejects instead of dropping it.
   *
   * @throws `KRON_BACKLOG_FULL`, `KRON_LIMIT_REACHED`, `KRON_PAYLOAD_INVALID`
   * @example
   * ```ts
   * const job = await kron.timers.trigger("daily-report", { by: "ada" });
   * const { state } = await job.finished();
   * ```
   */
  trigger<Payload = unknown, Result = unknown>(
    id: string,
    options?: TriggerOptions<Payload>,
  ): Promise<EnqueuedJob<Received<Result>>>;
  /** Triggers the timers that match. */
  readonly triggerMany: BulkChange<TimerBulkFilter>;
  /** Stops a timer from creating jobs until you resume it. The ones that have started continue. */
  readonly pause: Change;
  /** Pauses the timers that match. */
  readonly pauseMany: BulkChange<TimerBulkFilter>;
  /**
   * The occurrences during the pause are recorded as missed or, with `catchUp`, left to the misfire policy. That's the
   * default if Kron paused the timer because [the data is a copy](docs/operations/backup.md#webhooks-and-heartbeats-in-a-copy).
   */
  readonly resume: Change<{ readonly catchUp?: boolean | undefined }>;
  /** Resumes the paused timers that match. */
  readonly resumeMany: BulkChange<TimerBulkFilter, { readonly catchUp?: boolean | undefined }>;
  /** Ends a timer and its unfinished jobs, and keeps its history. A running attempt may finish, unless you `abort`. */
  readonly cancel: Change<{ readonly abort?: boolean | undefined }>;
  /** Cancels the timers that match. */
  readonly cancelMany: BulkChange<TimerBulkFilter, { readonly abort?: boolean | undefined }>;
  /** Acknowledges a timer's dead, missed, or late occurrence, so that it isn't a health issue until the next one. */
  readonly dismiss: Change;
  /** Dismisses the timers that match. */
  readonly dismissMany: BulkChange<TimerBulkFilter>;
  /** Deletes a timer that isn't running, and frees its ID. Its finished jobs stay until you remove them too. */
  readonly remove: Change;
  /** Removes the timers that match, including those that have ended. */
  readonly removeMany: BulkChange<TimerBulkFilter>;
}

/** Creates a `timers` handle. The jobs that it triggers use `jobs`. */
export function createTimersHandle(backend: HandleBackend, jobs: Jobs): Timers {
  const changes = timerChanges.map(({ name, verb }) => [
    verb,
    async (id: unknown, options: object = {}) =>
      backend.call(name, parseTimerChange(name, parseSingleChange(verb, id, options), options)),
  ]);
  const bulkChanges = timerActionNames.map((action) => [
    `${action}Many`,
    (filter: unknown, options?: object) => changeMatches(backend, "timer.change", action, filter, options),
  ]);

  const trigger = async (target: unknown, options: object = {}) => {
    const id = parseSingleChange("trigger", target, options);

    // Copy the payload now. During startup the call waits, and the caller might change it in the meantime.
    const { payload, by } = parseTriggerOptions(options);
    const input = { id, by, ...(payload !== undefined && { payload: copyPayload(payload) }) };
    const { jobId, action } = await backend.call("timer.trigger", withActiveTrace(input));
    return toEnqueuedJob({ id: jobId, isDuplicate: action !== undefined }, jobs);
  };

  return withCallerStacks<Timers>({
    ...Object.fromEntries([...changes, ...bulkChanges]),
    trigger,
    get: async (id: string) => backend.getTimer(withJobsHint("get(id)", () => parseId(id))),
    list: (query = {}) => listPage(backend, query),
    history: async (id: string, query = {}) => backend.history(parseId(id), query),
    nextRuns: async (id: string, count = 10) =>
      (await backend.call("timer.next", { id: parseId(id), count: parseInteger(count, "count", 0, 10_000) })).map(
        toDate,
      ),
    update: async (id: string, options: TimerChanges) => {
      requireAllowedOptions("update", options);
      return backend.updateTimer(parseId(id), options);
    },
  });
}

async function listPage(backend: HandleBackend, query: unknown): Promise<TimerList> {
  const { allTenants, ...fields } = parseReadFilter(query, "condition", "limit", "cursor", "allTenants");
  const limit = parseInteger(fields.limit ?? defaultJobsPerPage, "limit", 1, 1_000);
  const given = Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));

  // The extra timer shows whether there's another page.
  const input = parseInput("timer.list", { ...given, limit: limit + 1 });
  // A query string can't express an empty list, so a server would match every timer.
  const timers = input.ids?.length === 0 ? [] : await backend.listTimers(input, allTenants);

  const last = timers.length > limit ? timers[limit - 1] : undefined;
  return { items: timers.slice(0, limit), cursor: last && scopedId(last.tenant ?? null, last.id) };
}
