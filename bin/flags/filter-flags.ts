/** Converts the flags that select jobs or timers to the API's filter. */

import type { InputOf } from "../../src/contract/operations.ts";
import type { JobState } from "../../src/contract/results/job-views.ts";
import type { TimerCondition } from "../../src/core/views/views.ts";
import type { CommandContext, Options } from "../context.ts";
import { CommandError, ExitCode } from "../exit-codes.ts";
import { displayZone, parseTimeOption } from "../format/times.ts";

/** The flags from `addFilterOptions` in `group.ts`. */
export type FilterFlags = Options<
  "timer" | "task" | "queue" | "group" | "prefix" | "error" | "since" | "until" | "query" | "tenant",
  "allTenants" | "held"
> & {
  readonly state?: readonly JobState[];
  readonly condition?: readonly TimerCondition[];
  readonly tag?: readonly string[];
  readonly text?: readonly string[];
};

/**
 * Returns the filter, and whether it has any condition besides the tenant. Throws if a time is invalid or the flags
 * conflict.
 */
export function parseFilterFlags(
  context: CommandContext,
  flags: FilterFlags,
): { readonly filter: InputOf<"job.count"> & Pick<FilterFlags, "condition">; readonly hasCondition: boolean } {
  const { timer, task, queue, state, held, group, prefix, error, text, query, tenant, allTenants } = flags;
  if (tenant !== undefined && allTenants)
    throw new CommandError(ExitCode.USAGE, "--tenant can't be combined with --all-tenants");

  // Times are resolved here, so that an age such as 1h doesn't move between two pages, or during a confirmation.
  const toIso = (ms: number): string => new Date(ms).toISOString();
  const since = flags.since === undefined ? undefined : toIso(parseTimeOption(flags.since, "--since", context));
  const until =
    flags.until === undefined
      ? undefined
      : toIso(parseTimeOption(flags.until, "--until", context, { isAfter: true }) - 1);
  const tags = flags.tag?.flatMap((list) => list.split(","));
  const shared = { timer, task, queue, state, group, tags, prefix, error, text, since, until, query };
  // An operation rejects a field that it doesn't have, even if it's undefined.
  const conditions = { ...shared, ...(held && { held }), ...(flags.condition && { condition: flags.condition }) };

  const timezone = query === undefined ? undefined : displayZone(context).name;
  return {
    filter: { ...conditions, timezone, tenant, allTenants },
    hasCondition: Object.values(conditions).some((value) => value !== undefined),
  };
}
