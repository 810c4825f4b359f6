import { splitScopedId, type Tenant, tenantOf, timerIdOfJob } from "../../core/model/ids.ts";
import { isEnqueued } from "../../core/model/items/item-definition.ts";
import type { FinishedRun } from "../../core/model/runs/history.ts";
import type { State } from "../../core/state/state.ts";
import { quote } from "../../primitives/describe.ts";
import { isKronError, KronError, type KronErrorCode } from "../../primitives/errors.ts";
import { didYouMean } from "../../primitives/suggest.ts";

type StoredDefinition = Pick<FinishedRun, "definition">;

/** With more items than this, we skip the "did you mean" search, which would block the scheduler. */
const maxItemsForSuggestions = 1_000;

/** Returns the item's index. Throws `KRON_TIMER_NOT_FOUND`, with a suggestion if there's a similar ID. */
export function findItem(state: State, id: string): number {
  const itemIndex = state.items.indexOf(id);
  if (itemIndex !== undefined) return itemIndex;

  if (state.tombstones.get(id) !== undefined) {
    throw new KronError(
      "KRON_TIMER_NOT_FOUND",
      `Job ${quote(id)} has finished, and its history is no longer available`,
      {
        hint: "Its ID stays reserved for history.age, unless you remove the job",
      },
    );
  }

  const owner = timerIdOfJob(id);
  const hint = owner === undefined ? suggestId(state, id) : `That's one of the jobs of timer ${quote(owner)}`;
  throw new KronError("KRON_TIMER_NOT_FOUND", `Timer ${quote(id)} not found`, {
    hint: hint ?? "Run `kron timer list` to see their IDs",
  });
}

/** Throws `KRON_TIMER_NOT_FOUND` if `id` belongs to an enqueued job. Pass `lastRow` if it has been evicted. */
export function rejectEnqueuedJob(state: State, id: string, lastRow?: StoredDefinition): void {
  if (!isEnqueuedJob(state, id, lastRow)) return;
  throw new KronError("KRON_TIMER_NOT_FOUND", `${quote(splitScopedId(id).name)} is an enqueued job, not a timer`, {
    hint: "Use kron.jobs or `kron job` instead",
  });
}

/** Whether `id` belongs to an enqueued job, rather than a timer. */
export function isEnqueuedJob(state: State, id: string, lastRow?: StoredDefinition): boolean {
  const itemIndex = state.items.indexOf(id);
  if (itemIndex !== undefined) return state.isEnqueued(itemIndex);
  return lastRow?.definition !== undefined && isEnqueued(lastRow.definition);
}

/** Creates the `KRON_JOB_NOT_FOUND` error for an ID, which may be a recurring timer's. */
export function jobNotFoundError(state: State, id: string): KronError {
  const { name } = splitScopedId(id);
  const itemIndex = state.items.indexOf(id);
  const hint =
    itemIndex === undefined || state.isJob(itemIndex)
      ? (suggestId(state, id) ?? "It may have been removed or have expired, or its transaction may not have committed")
      : `That's a recurring timer. To select its jobs, filter by timer: ${quote(name)}`;
  return new KronError("KRON_JOB_NOT_FOUND", `Job ${quote(name)} not found`, { hint });
}

/** Throws `KRON_JOB_NOT_FOUND` unless `id` belongs to a one-time job, which may have been evicted. */
export function requireJob(state: State, id: string): void {
  const itemIndex = state.items.indexOf(id);
  if (itemIndex === undefined ? !isEvicted(state, id) : !state.isJob(itemIndex)) throw jobNotFoundError(state, id);
}

/** Jobs and timers share their plans, but a call about a job has its own error codes. */
export function toJobCode(code: KronErrorCode): KronErrorCode {
  if (code === "KRON_TIMER_NOT_FOUND") return "KRON_JOB_NOT_FOUND";
  return code === "KRON_TIMER_STATE" ? "KRON_JOB_STATE" : code;
}

/** Throws the error with its `toJobCode`. */
export function rethrowForJob(error: unknown): never {
  if (!isKronError(error) || toJobCode(error.code) === error.code) throw error;
  throw new KronError(toJobCode(error.code), error.message, { hint: error.hint, details: error.details });
}

function suggestId(state: State, id: string): string | undefined {
  const ids = state.items.size <= maxItemsForSuggestions ? [...idsOf(state, tenantOf(id))] : [];
  // Crontab timers have IDs like `cron:backup.sh`, but people type `backup.sh`.
  const prefixed = ids.find((known) => known.endsWith(`:${id}`));
  return didYouMean(prefixed ?? id, ids, quote);
}

/**
 * Whether `id` belongs to a finished one-time item that was evicted from memory and now exists only in the history.
 */
export function isEvicted({ items, tombstones }: State, id: string): boolean {
  return items.indexOf(id) === undefined && tombstones.get(id) !== undefined;
}

/** Whether all that's left of a job is the reservation of its ID. Removing the job is then the only change. */
export function isPruned({ items, tombstones }: State, id: string): boolean {
  return items.indexOf(id) === undefined && tombstones.reservationOf(id) !== undefined;
}

function* idsOf({ items }: State, tenant: Tenant): Generator<string> {
  for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
    const id = items.idOf(itemIndex);
    if (id !== undefined && tenantOf(id) === tenant) yield id;
  }
}
