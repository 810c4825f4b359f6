/** The client side of search, shared by `Kron`, `Client` and the CLI: argument parsing, and fetching a full page. */

import type { RunOutcome } from "../../core/model/runs/outcome.ts";
import { optionError, validateOptions } from "../../core/options/option-parser.ts";
import type { InstantInput } from "../../core/options/timer-options.ts";
import { type DurationInput, parseDuration } from "../../core/time/duration.ts";
import {
  minLateMs,
  type outcomeStates,
  type SearchItem,
  type SearchPage,
  type SearchState,
} from "../../core/views/views.ts";
import { describe } from "../../primitives/describe.ts";
import { type InputOf, maxSearchItems } from "./operations.ts";
import { formatTimeParam, parseInput } from "./params.ts";

/** A search query. Every property you set must match, except that `outcome` and `state` are combined with OR. */
export interface SearchQuery {
  /** A query in `kron search` syntax, such as `"dead mail since:yesterday"`. */
  readonly query?: string | undefined;
  /** A timer or job ID. */
  readonly id?: string | undefined;
  /** Matches IDs that start with this prefix. */
  readonly prefix?: string | undefined;
  readonly runId?: string | undefined;
  readonly task?: string | undefined;
  /** Matches items that have all of these tags. */
  readonly tags?: readonly string[] | undefined;
  /** Only runs that finished with one of these outcomes. */
  readonly outcome?: RunOutcome | readonly RunOutcome[] | undefined;
  /**
   * Only items in one of these states. `completed`, `dead`, `cancelled`, and `missed` match the runs that ended that
   * way.
   */
  readonly state?: QueryState | readonly QueryState[] | undefined;
  /**
   * Case-insensitive substrings. Each must appear in the ID, the task, a tag, an error, the payload or a log line.
   * Numeric payload values only match in full.
   */
  readonly text?: string | readonly string[] | undefined;
  /** A substring of any attempt's error. */
  readonly error?: string | undefined;
  /**
   * Matches items that finished or are due at or after this time: an instant, a date such as `"2026-11-24"`, `"today"`,
   * `"yesterday"`, or an age such as `"24h"`.
   */
  readonly since?: InstantInput | undefined;
  /** The inclusive upper bound. Accepts the same values as `since`. */
  readonly until?: InstantInput | undefined;
  /**
   * Matches runs that started, or are still waiting, at least this long after their due time. `true` means 1 second.
   */
  readonly late?: boolean | DurationInput | undefined;
  /** The time zone for dates, `"today"` and `"yesterday"`. Defaults to Kron's `timezone` option, or else UTC. */
  readonly timezone?: string | undefined;
  /** The maximum number of items, from 1 to 1,000. Default: 100. */
  readonly limit?: number | undefined;
  /** The previous page's `next` value. */
  readonly cursor?: string | undefined;
}

type QueryState = SearchState | (typeof outcomeStates)[number];

const names: ReadonlySet<string> = new Set([
  ...["query", "id", "prefix", "runId", "task", "tags", "outcome", "state", "text", "error"],
  ...["since", "until", "late", "timezone", "limit", "cursor"],
]);

/**
 * Builds the `search` input from the method's argument. `timezone` is the fallback time zone. Throws on invalid input.
 */
export function parseSearchQuery(query: string | SearchQuery, timezone?: string): InputOf<"search"> {
  const fields: SearchQuery = typeof query === "string" ? { query } : validateOptions(query, "the query", "", names);
  const { outcome, state, text, since, until, late = false, ...rest } = fields;
  if (typeof text === "number")
    throw optionError("text", `Expected text to be a string, got ${describe(text)}`, `Write "${text}"`);

  return parseInput("search", {
    ...rest,
    timezone: fields.timezone ?? timezone,
    outcome: toArray(outcome),
    state: toArray(state),
    text: toArray(text),
    since: formatTimeParam(since, "since"),
    until: formatTimeParam(until, "until"),
    late: parseLateMs(late),
  });
}

function parseLateMs(late: boolean | DurationInput): number | undefined {
  if (late === false) return undefined;
  return parseDuration(late === true ? minLateMs : late, "late", { minMs: 1 });
}

function toArray(value: unknown): unknown {
  return value === undefined ? undefined : [value].flat();
}

/**
 * Fetches until it has `limit` items or the results run out. A single response may be short, because the runtime caps
 * its time and size.
 */
export async function fillPage(
  fetchPage: (input: InputOf<"search">) => Promise<SearchPage>,
  { limit = 100, ...input }: InputOf<"search">,
): Promise<SearchPage> {
  // These match nothing, but a query string can't express an empty list.
  if (input.state?.length === 0 || input.outcome?.length === 0) return { items: [] };

  const items: SearchItem[] = [];
  let reached: Pick<SearchPage, "searchedToMs"> = {};
  for (let { cursor } = input; ; ) {
    const page = await fetchPage({ ...input, limit: Math.min(maxSearchItems, limit - items.length), cursor });
    items.push(...page.items);
    if (page.searchedToMs !== undefined) reached = { searchedToMs: page.searchedToMs };
    if (page.next === undefined || items.length >= limit) return { ...reached, ...page, items };
    cursor = page.next;
  }
}
