/**
 * Decides whether a request's ID is free, names an earlier job, or belongs to another task. An evicted job only has a
 * tombstone, which usually says enough. If it doesn't, the job has to be restored from the history first.
 */

import { tombstoneOf } from "../../../core/apply/items/apply-eviction.ts";
import { tenantOf } from "../../../core/model/ids.ts";
import type { ItemDefinition } from "../../../core/model/items/item-definition.ts";
import { Status } from "../../../core/model/runs/outcome.ts";
import type { Reservation } from "../../../core/state/items/reservations.ts";
import { taskHashOf } from "../../../primitives/hash.ts";
import type { Engine } from "../../engine.ts";
import {
  checkIdConflict,
  checkTombstoneConflict,
  isConfinedToTask,
  isOffLimits,
  isRerun,
  type Registration,
  takenByDeclarationError,
} from "../registration.ts";

export class JobIds {
  readonly #engine: Engine;
  /** A job whose history has been pruned stays evicted, so each request only tries once. */
  readonly #restoreTried = new WeakSet<Registration>();
  /** The requests whose tombstone doesn't count, because that job has expired or been pruned. */
  readonly #replacingExpired = new WeakSet<Registration>();

  constructor(engine: Engine) {
    this.#engine = engine;
  }

  /** Whether the request names an earlier job. Throws `KRON_ID_TAKEN` if it may not use the ID. */
  isDuplicate(job: Registration, { isGenerated }: { readonly isGenerated: boolean }): boolean {
    const owner = this.#ownerOf(job);
    const conflict = owner && checkIdConflict(owner, job, "enqueue");
    if (conflict !== undefined) throw conflict;
    if (!isGenerated && this.#wouldChangeDeclaration(job)) throw takenByDeclarationError(job.id);

    return this.#definitionOf(job.id) !== undefined || (!isGenerated && this.#hasTombstone(job));
  }

  /** Whether a rejected job's ID is in use. A mere duplicate keeps it, and so is still ignored. */
  needsAlias(job: Registration): boolean {
    const { items, tombstones } = this.#engine.state;
    if (this.#wouldChangeDeclaration(job)) return true;

    const isMerging = job.intent === "coalesce";
    const owner = this.#ownerOf(job) ?? this.#definitionOf(job.id);
    if (owner !== undefined) return isMerging || checkIdConflict(owner, job, "enqueue") !== undefined;

    // A cancelled job's last attempt may still be running.
    const itemIndex = items.indexOf(job.id);
    if (itemIndex !== undefined) return items.liveRuns.get(itemIndex) > 0;

    const tombstone = tombstones.get(job.id) ?? this.#reservationOf(job);
    if (tombstone === undefined || this.#isDroppedDead(job, tombstone)) return false;
    return (isMerging && tombstone.status !== Status.CANCELLED) || checkTombstoneConflict(tombstone, job) !== undefined;
  }

  /** Whether `restore` has to come before `isDuplicate`. */
  needsRestore(jobs: readonly Registration[]): boolean {
    return jobs.some((job) => this.#restoreNeedOf(job) !== undefined);
  }

  /** Restores the evicted jobs that these requests need. */
  restore(jobs: readonly Registration[]): Promise<unknown> {
    const ids = new Set(jobs.map(({ id }) => id));
    return this.#engine.finishedItems.withPinned(ids, () => Promise.all(jobs.map((job) => this.#restoreJob(job))));
  }

  /** Returns the definition that a job has to agree with to use its ID, or undefined if any task may. */
  #ownerOf(job: Registration): ItemDefinition | undefined {
    const { state, mergesInFlight } = this.#engine;
    const merging = mergesInFlight.settingsOf(job.id);
    if (merging !== undefined) return merging.definition;

    const itemIndex = state.items.indexOf(job.id);
    if (itemIndex === undefined) return undefined;

    const definition = state.definitionOf(itemIndex);
    const isReusable = state.isIdFree(itemIndex) || isRerun(job, state.items.status.get(itemIndex));
    return isReusable && !state.isDeclaredJob(itemIndex) && !isOffLimits(definition, job) ? undefined : definition;
  }

  /** Whether a task's handle would merge into a declared timer, or take its ID while it's cancelled or removed. */
  #wouldChangeDeclaration(job: Registration): boolean {
    if (!isConfinedToTask(job) || !this.#engine.declaredTimers.has(job.id)) return false;
    return job.intent === "coalesce" || this.#definitionOf(job.id) === undefined;
  }

  /** Returns the definition of the item with this ID, or undefined if the ID is free. */
  #definitionOf(id: string): ItemDefinition | undefined {
    const { state } = this.#engine;
    const itemIndex = state.items.indexOf(id);
    return itemIndex === undefined || state.isIdFree(itemIndex) ? undefined : state.definitionOf(itemIndex);
  }

  /**
   * Whether this job already ran and has since been evicted or pruned. Throws `KRON_ID_TAKEN` if the tombstone belongs to another
   * task.
   */
  #hasTombstone(job: Registration): boolean {
    const { tombstones, items } = this.#engine.state;
    const evicted = this.#replacingExpired.has(job) ? undefined : tombstones.get(job.id);
    const tombstone = evicted ?? this.#reservationOf(job);
    if (tombstone === undefined || items.indexOf(job.id) !== undefined) return false;
    if (this.#isDroppedDead(job, tombstone)) return false;

    const takenError = checkTombstoneConflict(tombstone, job);
    if (takenError !== undefined) throw takenError;
    return tombstone.status !== Status.CANCELLED;
  }

  #isDroppedDead({ id }: Registration, { status }: Pick<Reservation, "status">): boolean {
    return status === Status.DEAD && this.#engine.finishedItems.pruned.isDroppedDead(id);
  }

  #reservationOf(job: Registration): Reservation | undefined {
    const { finishedItems, taskDefaults, clock, state } = this.#engine;
    if (state.tombstones.reservationCounts.total === 0 && !this.#replacingExpired.has(job)) return undefined;

    const ageMsOf = (): number | undefined => taskDefaults.fill(job, tenantOf(job.id)).definition.history?.ageMs;
    return finishedItems.pruned.reservationOf(job.id, ageMsOf, clock.nowMs());
  }

  async #restoreJob(job: Registration): Promise<void> {
    const { finishedItems, clockMonitor } = this.#engine;
    const need = this.#restoreNeedOf(job);
    if (need === undefined) return;

    this.#restoreTried.add(job);
    if (need === "if-rejected") return finishedItems.restoreIfRejected(job.id);

    // Until the log has a clock step, the job's history may look expired.
    await clockMonitor.shiftProvisional();
    const isRestored = await finishedItems.restore(job.id);
    if (isRestored === false && this.#canExpireEarly(job)) this.#replacingExpired.add(job);
  }

  /**
   * Whether an evicted job's previous run matters: a run at a fixed time needs a key that differs from the last one, a dead
   * job must stop counting as dead, and a throttle counts from the last run. A rejected job's ID is free, but its tombstone
   * looks like any dead job's.
   */
  #restoreNeedOf(job: Registration): "always" | "if-rejected" | undefined {
    const { state, finishedItems } = this.#engine;
    const itemIndex = state.items.indexOf(job.id);
    // An eviction that's in flight will commit before this job's record does.
    if (itemIndex !== undefined && !finishedItems.isEvicting(itemIndex)) return undefined;

    const previous = itemIndex === undefined ? state.tombstones.get(job.id) : tombstoneOf(state, itemIndex);
    if (previous === undefined || this.#restoreTried.has(job)) return undefined;

    const { status } = previous;
    const { throttleMs = 0 } = job.pacing ?? {};
    if (this.#canExpireEarly(job) || throttleMs > 0) return "always";
    // See `isOffLimits`.
    if (job.row !== undefined && previous.taskHash === taskHashOf(undefined)) return "always";

    const getsRun = job.intent === "coalesce" || status === Status.CANCELLED;
    // Two tasks can have the same hash.
    if (getsRun && isConfinedToTask(job)) return "always";
    if (status === Status.DEAD || status === Status.DISMISSED) return getsRun ? "always" : "if-rejected";
    return getsRun && job.atMs !== undefined ? "always" : undefined;
  }

  /** Such a job's tombstone can outlive it by weeks, so only the history knows whether the ID is still taken. */
  #canExpireEarly(job: Registration): boolean {
    const { taskDefaults, finishedItems } = this.#engine;
    return finishedItems.earlyExpiryAgeMsOf(taskDefaults.fill(job, tenantOf(job.id)).definition) !== undefined;
  }
}
