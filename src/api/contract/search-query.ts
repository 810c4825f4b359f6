/** A search as `Kron`, `Client` and commands make it: its arguments, and the requests that fill one page. */

import type { RunOutcome } from "../../core/model/outcome.ts";
import { optionError, readOptions } from "../../core/options/option-parser.ts";
import type { InstantInput } from "../../core/options/options.ts";
import { type DurationInput, parseDuration } from "../../core/time/duration.ts";
import { lateMsMin, type SearchItem, type SearchPage, type SearchState } from "../../core/views/views.ts";
import { describe } from "../../primitives/describe.ts";
import { type InputOf, searchItemsMax } from "./operations.ts";
import { readInput, timeText } from "./params.ts";

/** What a search looks for. All members that are given must match; of `outcome` and `state` together, one is enough. */
export interface SearchQuery {
  /** The words of `kron search`, such as `"dead mail since:yesterday"`. */
  readonly words?: string | undefined;
  /** The id of a timer or job. */
  readonly id?: string | undefined;
  /** The beginning of the id. */
  readonly prefix?: string | undefined;
  readonly runId?: string | undefined;
  readonly task?: string | undefined;
  /** Only what has all of these tags. */
  readonly tags?: readonly string[] | undefined;
  /** Only runs that finished with one of these outcomes. */
  readonly outcome?: RunOutcome | readonly RunOutcome[] | undefined;
  /** Only items in one of these states. */
  readonly state?: SearchState | readonly SearchState[] | undefined;
  /** Each is a part of the id, the task, a tag, an error, the payload or a log line, in any case of letters. */
  readonly text?: string | readonly string[] | undefined;
  /** A part of the error of any attempt. */
  readonly error?: string | undefined;
  /** Only what has finished, or is due, from then on. Besides instants: `"2026-11-24"`, `"today"`, `"yesterday"`, or `"24h"` ago. */
  readonly since?: InstantInput | undefined;
  /** The same up to and including then. */
  readonly until?: InstantInput | undefined;
  /** Only what began at least this long after its due time, or has waited as long; true is 1 s. */
  readonly late?: boolean | DurationInput | undefined;
  /** The zone in which days begin; default the option `timezone` of the runtime, else UTC. */
  readonly timezone?: string | undefined;
  /** The most items, from 1 to 1,000; default 100. */
  readonly limit?: number | undefined;
  /** The `next` of an earlier answer, to continue after it. */
  readonly cursor?: string | undefined;
}

const names: ReadonlySet<string> = new Set([
  ...["words", "id", "prefix", "runId", "task", "tags", "outcome", "state", "text", "error"],
  ...["since", "until", "late", "timezone", "limit", "cursor"],
]);

/** The input of `search`, from the argument of its method. `timezone` is the default. Throws `KRON_OPTION_INVALID`. */
export function readSearchQuery(query: string | SearchQuery, timezone?: string): InputOf<"search"> {
  const given: SearchQuery = typeof query === "string" ? { words: query } : readOptions(query, "the query", "", names);
  const { outcome, state, text, since, until, late = false, ...others } = given;
  if (typeof text === "number")
    throw optionError("text", `Expected text to be a string, got ${describe(text)}`, `Write "${text}"`);
  return readInput("search", {
    ...others,
    timezone: given.timezone ?? timezone,
    outcome: listOf(outcome),
    state: listOf(state),
    text: listOf(text),
    since: timeText(since, "since"),
    until: timeText(until, "until"),
    late: late === false ? undefined : parseDuration(late === true ? lateMsMin : late, "late", { minMs: 1 }),
  });
}

function listOf(value: unknown): unknown {
  return value === undefined ? undefined : [value].flat();
}

/** Asks until it has `limit` items or nothing is left. One answer may have fewer, as a runtime limits its time and size. */
export async function fillPage(
  ask: (input: InputOf<"search">) => Promise<SearchPage>,
  { limit = 100, ...input }: InputOf<"search">,
): Promise<SearchPage> {
  const items: SearchItem[] = [];
  let reached: Pick<SearchPage, "searchedToMs"> = {};
  for (let { cursor } = input; ; ) {
    const page = await ask({ ...input, limit: Math.min(searchItemsMax, limit - items.length), cursor });
    items.push(...page.items);
    if (page.searchedToMs !== undefined) reached = { searchedToMs: page.searchedToMs };
    if (page.next === undefined || items.length >= limit) return { ...reached, ...page, items };
    cursor = page.next;
  }
}
