import { type Tenant, tenantOf } from "../../core/model/ids.ts";
import type { State } from "../../core/state/state.ts";
import { quote } from "../../primitives/describe.ts";
import { KronError } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";

/** With more timers, no similar name is searched, as that would delay timers. */
const comparedMax = 1_000;

/** The slot of the timer. Throws `KRON_TIMER_NOT_FOUND`, which suggests the most similar id. */
export function findTimer(state: State, id: string): number {
  const slot = state.timers.slotOf(id);
  if (slot !== undefined) return slot;
  if (state.endedIds.get(id) !== undefined) {
    throw new KronError("KRON_TIMER_NOT_FOUND", `Timer ${quote(id)} has ended, and its history is no longer kept`, {
      hint: "Its id is free for a new job when the file with this history is removed, see the option history",
    });
  }
  const ids = state.timers.size <= comparedMax ? [...idsOf(state, tenantOf(id))] : [];
  // Timers of a crontab have ids such as `cron:backup.sh`, and people type `backup.sh`.
  const prefixed = ids.find((known) => known.endsWith(`:${id}`));
  throw new KronError("KRON_TIMER_NOT_FOUND", `Timer ${quote(id)} is not known`, {
    hint: didYouMean(prefixed ?? id, ids, quote) ?? "`kron timer list` shows the ids of all timers",
  });
}

/** Whether the id is that of a one-shot that has ended, and is only in history. */
export function isForgotten({ timers, endedIds }: State, id: string): boolean {
  return timers.slotOf(id) === undefined && endedIds.get(id) !== undefined;
}

function* idsOf({ timers }: State, tenant: Tenant): Generator<string> {
  for (let slot = 0; slot < timers.slotCount; slot++) {
    const id = timers.idOf(slot);
    if (id !== undefined && tenantOf(id) === tenant) yield id;
  }
}
