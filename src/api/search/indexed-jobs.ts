/**
 * Each job's state, owner, and place in line, in columns beside the item table, at five bytes a job.
 *
 * Whatever the log alone can't place stays *unindexed*: running jobs, which may only be prefetched, and a recurring
 * timer's jobs, unless it has just the one run.
 */

import { type JobState, jobStates } from "../../contract/results/job-views.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import type { Run } from "../../core/model/runs/run.ts";
import { byteColumn, floatColumn, wordColumn } from "../../core/state/column.ts";
import type { State } from "../../core/state/state.ts";
import {
  type ItemStatus,
  isFinishedState,
  isOccurrenceOpen,
  runStatusOf,
  statusOf,
} from "../../core/views/item-status.ts";
import type { TimerState } from "../../core/views/views.ts";
import { stableHash } from "../../primitives/hash.ts";
import { placeMsOf } from "./job-position.ts";
import { type AddCount, type JobOwner, type JobSelection, ownerKeyOf } from "./job-selection.ts";
import type { JobRange } from "./job-zone.ts";

interface Owner extends JobOwner {
  readonly key: string;
  readonly number: number;
  /** Stands for it in a range's `ownerBits`. Several owners may share one. */
  readonly bit: number;
  /** Its indexed jobs, in all and by state. */
  total: number;
  readonly counts: Record<JobState, number>;
}

/** A selection in the index's own terms. */
export interface Sieve {
  /** Whether a range may have a selected job. */
  mayHaveAny(range: JobRange): boolean;
  /** Whether none of a range's jobs has an owner that the selection leaves out. */
  coversAll(range: JobRange): boolean;
  /** Whether an indexed job is selected. */
  has(itemIndex: number): boolean;
}

/** What the column of states holds. An unindexed item has 0. */
const statesByCode = [undefined, ...jobStates];
const stateCodes = Object.fromEntries(jobStates.map((state, at) => [state, at + 1])) as Record<JobState, number>;
const noCounts = Object.fromEntries(jobStates.map((state) => [state, 0])) as Readonly<Record<JobState, number>>;

export class IndexedJobs {
  readonly #state: State;
  readonly #stateCodes = byteColumn();
  readonly #ownerNumbers = wordColumn();
  /** `placeMsOf` minus `nextAtMs`. That's usually 0, which takes no memory. */
  readonly #placeOffsets = floatColumn();
  readonly #owners: (Owner | undefined)[] = [];
  readonly #ownersByKey = new Map<string, Owner>();
  readonly #freeNumbers: number[] = [];

  constructor(state: State) {
    this.#state = state;
  }

  /** Indexes an item's only job, unless it has to stay unindexed. */
  set(itemIndex: number, { task, tenant, isRecurring = false }: JobOwner, status: ItemStatus): void {
    const { items } = this.#state;
    const { state } = status;
    this.delete(itemIndex);
    if (state === "running" || items.liveRuns.get(itemIndex) > 1) return;

    const key = ownerKeyOf({ task, tenant, isRecurring });
    const owner = this.#ownersByKey.get(key) ?? this.#addOwner(key, { task, tenant, isRecurring });
    owner.total += 1;
    owner.counts[state] += 1;

    this.#stateCodes.set(itemIndex, stateCodes[state]);
    this.#ownerNumbers.set(itemIndex, owner.number);
    if (isFinishedState(state)) return;
    this.#placeOffsets.set(itemIndex, placeMsOf(this.#state, itemIndex, status) - items.nextAtMs.get(itemIndex));
  }

  delete(itemIndex: number): void {
    const state = this.stateOf(itemIndex);
    if (state === undefined) return;
    this.#stateCodes.set(itemIndex, 0);

    const owner = this.#ownerOf(itemIndex);
    owner.counts[state] -= 1;
    owner.total -= 1;
    if (owner.total > 0) return;

    this.#ownersByKey.delete(owner.key);
    this.#owners[owner.number] = undefined;
    this.#freeNumbers.push(owner.number);
  }

  /** Indexes a job again if it has changed, or the clock has outdated it. Returns its state, like `stateOf`. */
  refresh(itemIndex: number, nowMs: number): JobState | undefined {
    const known = this.stateOf(itemIndex);
    if (known !== undefined && this.#isStillIn(known, itemIndex, nowMs)) return known;

    const state = this.#state;
    if (!state.items.has(itemIndex)) return undefined;

    // An occurrence that's open becomes a second job without any change to its item.
    const isRecurring = !state.isJob(itemIndex);
    if (isRecurring && (state.items.liveRuns.get(itemIndex) !== 1 || isOccurrenceOpen(state, itemIndex)))
      return undefined;

    const { target, notification } = state.definitionOf(itemIndex);
    const task = target.kind === "task" ? target.task : undefined;
    // Such a notification is only listed by its ID.
    if (!isRecurring && task === undefined && notification !== undefined) return undefined;

    const status = isRecurring
      ? runStatusOf(state.runs.ofItem(itemIndex)[0] as Run, nowMs)
      : statusOf(state, itemIndex, nowMs);
    this.set(itemIndex, { task, tenant: state.items.tenantOf(itemIndex), isRecurring }, status);
    return this.stateOf(itemIndex);
  }

  has(itemIndex: number): boolean {
    return this.stateOf(itemIndex) !== undefined;
  }

  /** Returns undefined for an unindexed item. */
  stateOf(itemIndex: number): JobState | undefined {
    return statesByCode[this.#stateCodes.get(itemIndex)];
  }

  ownerBitOf(itemIndex: number): number {
    return this.#ownerOf(itemIndex).bit;
  }

  placeMsOf(itemIndex: number): number {
    return this.#state.items.nextAtMs.get(itemIndex) + this.#placeOffsets.get(itemIndex);
  }

  rankOf(itemIndex: number): number {
    const { items, runs } = this.#state;
    return this.#ownerOf(itemIndex).isRecurring ? (runs.ofItem(itemIndex)[0] as Run).id : items.rank.get(itemIndex);
  }

  /** Returns the time from which an unindexed item may be a job or have one. */
  hasJobFromMs(itemIndex: number): number {
    const { items } = this.#state;
    if (!items.has(itemIndex)) return Number.POSITIVE_INFINITY;
    if (items.liveRuns.get(itemIndex) > 0 || this.#state.isJob(itemIndex)) return 0;
    if (items.status.get(itemIndex) !== Status.ACTIVE) return Number.POSITIVE_INFINITY;
    return items.nextAtMs.get(itemIndex) || Number.POSITIVE_INFINITY;
  }

  /** Reports the selected jobs, whatever their group. */
  count(selection: JobSelection, add: AddCount): void {
    const states = jobStates.filter((state) => selection.states.includes(state));
    for (const owner of this.#ownersByKey.values()) {
      if (!selection.covers(owner)) continue;
      for (const state of states) if (owner.counts[state] > 0) add(owner, state, owner.counts[state]);
    }
  }

  /** Selects the jobs that are in one of `states` too. */
  createSieve(selection: JobSelection, states: readonly TimerState[]): Sieve {
    const { groups } = this.#state.items;
    const { group } = selection;
    const isWantedByCode = statesByCode.map(
      (state) => state !== undefined && states.includes(state) && selection.states.includes(state),
    );

    const known = [...this.#owners];
    const isCovered = known.map((owner) => owner !== undefined && selection.covers(owner));
    let coveredBits = 0;
    let otherBits = 0;
    for (const { number, bit } of this.#ownersByKey.values()) {
      if (isCovered[number]) coveredBits |= bit;
      else otherBits |= bit;
    }
    if (group !== undefined && !groups.has(group)) coveredBits = 0;

    return {
      mayHaveAny: ({ state, ownerBits }) =>
        isWantedByCode[stateCodes[state]] === true && (ownerBits & coveredBits) !== 0,
      coversAll: ({ ownerBits }) => (ownerBits & otherBits) === 0,
      has: (itemIndex) => {
        if (group !== undefined && groups.get(itemIndex) !== group) return false;
        if (isWantedByCode[this.#stateCodes.get(itemIndex)] !== true) return false;

        // Its number may have gone to another owner since the query began.
        const owner = this.#ownerOf(itemIndex);
        return known[owner.number] === owner ? isCovered[owner.number] === true : selection.covers(owner);
      },
    };
  }

  /** The clock can pass a job's due time in either direction, without any change to its item. */
  #isStillIn(state: JobState, itemIndex: number, nowMs: number): boolean {
    if (state === "waiting") return this.placeMsOf(itemIndex) <= nowMs;
    if (state === "scheduled" || state === "retrying") return this.placeMsOf(itemIndex) > nowMs;
    return true;
  }

  #addOwner(key: string, jobOwner: JobOwner): Owner {
    const number = this.#freeNumbers.pop() ?? this.#owners.length;
    const owner = { ...jobOwner, key, number, bit: 1 << (stableHash(key) % 30), total: 0, counts: { ...noCounts } };
    this.#owners[number] = owner;
    this.#ownersByKey.set(key, owner);
    return owner;
  }

  #ownerOf(itemIndex: number): Owner {
    return this.#owners[this.#ownerNumbers.get(itemIndex)] as Owner;
  }
}
