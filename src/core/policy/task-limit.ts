/** Limits of a task: `concurrency` counts the runs in one process, `rate` the starts in all processes together. */

import { describe } from "../../primitives/describe.ts";
import { tenantOf, tenantSeparator } from "../model/ids.ts";
import { isWhole, optionError, type RawOptions, readCount } from "../options/option-parser.ts";
import { formatDuration, parseDuration } from "../time/duration.ts";

/** The limits that one process has declared for a task. 0 stands for no limit. `count` runs may begin in any `withinMs`. */
export type TaskLimit = readonly [task: string, concurrency: number, count: number, withinMs: number];

/** The largest `concurrency`, and the most starts of a `rate`. */
export const taskLimitMax = 10_000;

/** Reads the limits of a task; undefined if there are none. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function readTaskLimit(task: string, { concurrency, rate }: RawOptions): TaskLimit | undefined {
  if (concurrency === undefined && rate === undefined) return undefined;
  const runs = concurrency === undefined ? 0 : readCount(concurrency, "concurrency", 1, taskLimitMax);
  return [task, runs, ...(rate === undefined ? ([0, 0] as const) : parseRate(rate))];
}

function parseRate(rate: unknown): readonly [count: number, withinMs: number] {
  const [, count, within] = (typeof rate === "string" && /^\s*(\d{1,9})\s*\/(.+)$/.exec(rate)) || [];
  // "10/60" is refused, as few would mean 60 ms.
  if (count === undefined || within === undefined || /^[\s\d]+$/.test(within)) {
    throw optionError("rate", `Expected rate to be a string such as "10/1m", got ${describe(rate)}`);
  }
  // A unit alone is one of it: "10/m".
  const span = /^\s*(?:ms|[smhdw])\s*$/.test(within) ? `1${within.trim()}` : within;
  return [readCount(Number(count), "the runs of rate", 1, taskLimitMax), parseDuration(span, "rate", { minMs: 1 })];
}

/** Whether a value from a file or another process is the limit of a task. */
export function isTaskLimit(value: unknown): value is TaskLimit {
  if (!Array.isArray(value) || value.length !== 4) return false;
  const [task, ...numbers] = value as unknown[];
  return typeof task === "string" && numbers.every(isWhole);
}

/** A rate as people write it: `10/1m`. */
export function formatRate(count: number, withinMs: number): string {
  return `${count}/${formatDuration(withinMs).replaceAll(" ", "")}`;
}

/** Under which name starts are counted that a worker, or this runtime (undefined), makes. Workers of a tenant count for themselves. */
export function countedAs(task: string, worker: { readonly id: string } | undefined): string {
  const tenant = worker === undefined ? null : tenantOf(worker.id);
  // The id of an application has an empty tenant.
  return tenant === null || tenant === "" ? task : `${tenant}${tenantSeparator}${task}`;
}
