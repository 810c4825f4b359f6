/** Turns the counts that snapshots carry (see `success-counts.ts`) into spans of completed jobs, where that's exact. */

import { retentionMsOf } from "../../core/model/runs/history.ts";
import type { OwnerSuccesses, SuccessRange } from "../../core/model/runs/success-range.ts";
import type { State } from "../../core/state/state.ts";
import { isFullyEvicted } from "../../core/state/success-counts.ts";
import { SpanDraft } from "./counted-spans.ts";

export interface StoredSpan {
  readonly draft: SpanDraft;
  readonly above: number;
}

/** Returns a span for each range in which every success is an evicted job. `ageMs` is the scheduler's `history.age`. */
export function findStoredSpans(state: State, ranges: readonly SuccessRange[], ageMs: number): StoredSpan[] {
  const isExact = (range: SuccessRange): boolean =>
    isFullyEvicted(state, range) && (state.tombstones.lastRemovalRow <= range.above || !range.owners.some(isRecurring));

  return ranges.filter(isExact).map(({ above, through, oldestMs, ownKeptThroughMs, owners }) => {
    const draft = new SpanDraft(through);
    draft.keptThroughMs = Math.min(ownKeptThroughMs, oldestMs + retentionMsOf(true, undefined, ageMs));
    draft.readCount = through - above;
    for (const owner of owners) draft.add({ ...owner, isRecurring: isRecurring(owner) }, owner.count);
    return { draft, above };
  });
}

function isRecurring({ series }: OwnerSuccesses): boolean {
  return series !== "jobs";
}
