import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import type { State } from "../../core/state/state.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";

/** With more timers than this, we skip the "did you mean" search, which would block the scheduler. */
const maxTimersForSuggestions = 1_000;

/** Returns the timer's index. Throws `KRON_TIMER_NOT_FOUND`, with a suggestion if there's a similar ID. */
export function findTimer(state: State, id: string): number {
  const timerIndex = state.timers.indexOf(id);
  if (timerIndex !== undefined) return timerIndex;

  if (state.tombstones.get(id) !== undefined) {
    throw new KronError(
      "KRON_TIMER_NOT_FOUND",
      `Job ${quote(id)} has finished, and its history is no longer available`,
      {
        hint: "The ID can be reused once the history file that holds it is pruned (see the history option)",
      },
    );
  }

  const ids = state.timers.size <= maxTimersForSuggestions ? [...idsOf(state, tenantOf(id))] : [];
  // Crontab timers have IDs like `cron:backup.sh`, but people type `backup.sh`.
  const prefixed = ids.find((known) => known.endsWith(`:${id}`));
  throw new KronError("KRON_TIMER_NOT_FOUND", `Job or timer ${quote(id)} not found`, {
    hint: didYouMean(prefixed ?? id, ids, quote) ?? "Run `kron job list` or `kron timer list` to see their IDs",
  });
}

/**
 * Whether `id` belongs to a finished one-time timer that was evicted from memory and now exists only in the history.
 */
export function isEvicted({ timers, tombstones }: State, id: string): boolean {
  return timers.indexOf(id) === undefined && tombstones.get(id) !== undefined;
}

function* idsOf({ timers }: State, tenant: Tenant): Generator<string> {
  for (let timerIndex = 0; timerIndex < timers.indexCount; timerIndex++) {
    const id = timers.idOf(timerIndex);
    if (id !== undefined && tenantOf(id) === tenant) yield id;
  }
}
