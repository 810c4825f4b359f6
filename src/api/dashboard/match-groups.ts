/** Implements `group.match`, which finds the group that someone means. */

import type { InputOf } from "../../contract/operations.ts";
import type { GroupMatches } from "../../contract/results/queue-load.ts";
import { decodeTenant } from "../../core/model/ids.ts";
import { nearestWord } from "../../primitives/suggest.ts";
import { JobMatcher } from "../search/job-filter.ts";
import { cachedScan } from "../shared/aggregates.ts";
import type { QueryContext } from "../shared/query-context.ts";

const maxSimilar = 20;
/** Looking for a typo is slow, so only this many groups get that check. */
const maxTypoChecks = 1_000;

export function matchGroups(
  context: QueryContext,
  { queue, tenant, match }: InputOf<"group.match">,
): Promise<GroupMatches> {
  const { engine } = context;
  const text = match.trim().toLowerCase();

  return cachedScan(engine, decodeTenant(tenant), ["groups", queue, tenant, match], async () => {
    const similar = new Set<string>();
    const others = new Set<string>();
    let isKnown = false;

    const matcher = await JobMatcher.create(context, "jobs", { queue, tenant });
    await matcher.scan((itemIndex) => {
      const group = engine.state.items.groups.get(itemIndex);
      if (group === undefined) return;

      isKnown ||= group === match;
      const lowercase = group.toLowerCase();
      if (lowercase === text || (similar.size < maxSimilar && lowercase.includes(text))) similar.add(group);
      else if (others.size < maxTypoChecks) others.add(group);
    });

    const nearest = nearestWord(text, others);
    const sorted = [...similar].sort((a, b) => a.length - b.length || (a < b ? -1 : 1));
    return { isKnown, similar: [...sorted, ...(nearest === undefined ? [] : [nearest])].slice(0, maxSimilar) };
  });
}
