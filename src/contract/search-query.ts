/** Fills a page of search results, for the CLI and the terminal UI. */

import type { SearchItem, SearchPage } from "../core/views/views.ts";
import { maxSearchItems } from "./operations/job-operations.ts";
import type { InputOf } from "./operations.ts";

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
  for (let { cursor } = input; ;) {
    const page = await fetchPage({ ...input, limit: Math.min(maxSearchItems, limit - items.length), cursor });
    items.push(...page.items);
    if (page.searchedToMs !== undefined) reached = { searchedToMs: page.searchedToMs };
    if (page.next === undefined || items.length >= limit) return { ...reached, ...page, items };
    cursor = page.next;
  }
}
