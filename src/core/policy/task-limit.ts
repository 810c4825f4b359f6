/** Task limits. `concurrency` applies to the runs in one process, and `rate` to the starts across all processes. */

import { describe } from "../../primitives/describe.ts";
import { tenantOf, tenantSeparator } from "../model/ids.ts";
import { isNonNegativeInteger, optionError, parseInteger, type RawOptions } from "../options/option-parser.ts";
import { formatDuration, parseDuration } from "../time/duration.ts";

/** The limits that one process declared for a task, where 0 means no limit. At most `count` runs may start in any `withinMs` window. */
export type TaskLimit = readonly [task: string, concurrency: number, count: number, withinMs: number];

/** The upper limit for `concurrency`, and for the count in a `rate`. */
export const maxTaskLimit = 10_000;

/** Parses a task's limits, or returns undefined if it has none. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function parseTaskLimit(task: string, { concurrency, rate }: RawOptions): TaskLimit | undefined {
  if (concurrency === undefined && rate === undefined) return undefined;
  const runs = concurrency === undefined ? 0 : parseInteger(concurrency, "concurrency", 1, maxTaskLimit);
  return [task, runs, ...(rate === undefined ? ([0, 0] as const) : parseRate(rate))];
}

function parseRate(rate: unknown): readonly [count: number, withinMs: number] {
  const [, count, within] = (typeof rate === "string" && /^\s*(\d{1,9})\s*\/(.+)$/.exec(rate)) || [];
  // Reject "10/60", since hardly anyone would mean 60 ms.
  if (count === undefined || within === undefined || /^[\s\d]+$/.test(within)) {
    throw optionError("rate", `Expected rate to be a string such as "10/1m", got ${describe(rate)}`);
  }
  // A bare unit means one of that unit, as in "10/m".
  const span = /^\s*(?:ms|[smhdw])\s*$/.test(within) ? `1${within.trim()}` : within;
  return [parseInteger(Number(count), "the count in rate", 1, maxTaskLimit), parseDuration(span, "rate", { minMs: 1 })];
}

/** Whether a value from disk or from another process is a valid `TaskLimit`. */
export function isTaskLimit(value: unknown): value is TaskLimit {
  if (!Array.isArray(value) || value.length !== 4) return false;
  const [task, ...numbers] = value as unknown[];
  return typeof task === "string" && numbers.every(isNonNegativeInteger);
}

/** Formats a rate the way users write it, such as `10/1m`. */
export function formatRate(count: number, withinMs: number): string {
  return `${count}/${formatDuration(withinMs).replaceAll(" ", "")}`;
}

/**
 * Returns the key under which a start counts toward a rate limit. Each tenant has its own count. `worker` is undefined for the runtime
 * itself.
 */
export function rateLimitKey(task: string, worker: { readonly id: string } | undefined): string {
  const tenant = worker === undefined ? null : tenantOf(worker.id);
  // An app's ID has an empty tenant.
  return tenant === null || tenant === "" ? task : `${tenant}${tenantSeparator}${task}`;
}
