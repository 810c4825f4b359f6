/**
 * Keeps counts of the finished jobs that are only in the history, by state, tenant, and task.
 *
 * A tombstone doesn't know its tenant or task, and a recurring timer's job has none, so a job is counted from its row. The
 * counts are kept in *spans* of rows, with a block or two each. A span is forgotten when one of its jobs may have
 * been evicted, retried, removed, replaced, or pruned, or has expired. A count then only reads the gaps between the spans.
 * After a start, the first spans of completed jobs come from the snapshot.
 */

import { tenantOf } from "../../core/model/ids.ts";
import { type FinishedRun, type HistorySource, retentionMsOf } from "../../core/model/runs/history.ts";
import { type FinishedState, finishedStates } from "../../core/model/runs/outcome.ts";
import { correctedMs } from "../../core/state/clock-corrections.ts";
import { stateOfTombstone, type Tombstone } from "../../core/state/items/tombstones.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock } from "../../ports.ts";
import type { QueryContext } from "../shared/query-context.ts";
import { CountedSpans, type RowSpan, SpanDraft } from "./counted-spans.ts";
import { JobMatcher } from "./job-filter.ts";
import type { AddCount, JobOwner, JobSelection } from "./job-selection.ts";
import { findStoredSpans } from "./stored-spans.ts";

type Selection = Pick<JobSelection, "states" | "covers">;

/** What `count` has left for `countGaps`, newest first. */
type Gaps = ReadonlyMap<FinishedState, readonly RowSpan[]>;

export interface GapOptions {
  readonly signal?: AbortSignal | undefined;
  /** The last rows of the jobs that were counted in memory. They may be evicted before the gaps are read. */
  readonly countedRows?: ReadonlySet<number>;
  /** Asked between batches. What has been read so far is kept for the next call. */
  readonly shouldStop?: ((state: FinishedState) => boolean) | undefined;
}

/** Even a call that's out of time reads this many batches, so that each one makes progress. */
const minBatchCount = 16;

const instances = new WeakMap<State, EvictedCounts>();

/** Returns a state's counts, creating them on the first call. */
export function evictedCountsOf({ engine: { state }, history }: QueryContext): EvictedCounts {
  const known = instances.get(state);
  const counts = known?.history === history ? known : new EvictedCounts(state, history);
  instances.set(state, counts);
  return counts;
}

/** Counts the dead jobs in the history, for a queue's counts. */
export async function countEvictedDead(context: QueryContext): Promise<(JobOwner & { readonly count: number })[]> {
  const counts = evictedCountsOf(context);
  const selection = { states: ["dead"], covers: () => true } as const;
  const found: (JobOwner & { readonly count: number })[] = [];
  const add: AddCount = ({ task, tenant }, _, count) => found.push({ task, tenant, count });

  const gaps = counts.count(selection, context.engine.clock.nowMs(), add);
  await counts.countGaps(context, selection, gaps, add);
  return found;
}

export class EvictedCounts {
  readonly history: HistorySource;
  readonly #state: State;
  readonly #spans = new Map(finishedStates.map((state) => [state, new CountedSpans()]));
  /** What the spans have been checked against. */
  #checked: Pick<HistorySource, "droppedThrough" | "prunedRanges"> &
    Pick<State, "clockCorrections"> & { ageMs: number };
  #hasNewRemovals = false;
  #hasAdopted = false;

  constructor(state: State, history: HistorySource) {
    this.history = history;
    this.#state = state;
    this.#checked = this.#conditions();

    state.tombstones.observer = {
      onJobChanged: (tombstone) => this.#forgetJob(tombstone),
      // A removal doesn't say which rows it hides.
      onRemovalChanged: () => {
        this.#hasNewRemovals = true;
      },
    };
  }

  /** Starts from the stored counts of completed jobs, the first time it's called. */
  async adoptStored(clock: Pick<Clock, "nowMs">): Promise<void> {
    if (this.#hasAdopted) return;
    // This finds out what has been pruned or lost.
    await this.history.gaps();
    if (this.#hasAdopted) return;
    this.#hasAdopted = true;
    this.#forgetOutdated();

    const stored = findStoredSpans(this.#state, this.history.intactSuccesses(), this.history.retention.ageMs);
    const spans = this.#spans.get("completed") as CountedSpans;
    const changes = spans.watch();
    for (const { draft, above } of stored) spans.add(draft, above, changes, clock.nowMs());
    spans.unwatch(changes);
  }

  /** Reports the selected jobs that are in a span. */
  count(selection: Selection, nowMs: number, add: AddCount): Gaps {
    const { historyCount } = this.#state;
    this.#forgetOutdated();

    const byState = new Map<FinishedState, readonly RowSpan[]>();
    for (const [state, spans] of this.#spans) {
      if (!selection.states.includes(state)) continue;

      spans.forgetExpired(nowMs);
      for (const total of spans.totals()) if (selection.covers(total)) add(total, state, total.count);
      const gaps = spans.findGaps(historyCount);
      if (gaps.length > 0) byState.set(state, gaps);
    }
    return byState;
  }

  /** Returns the last rows of the finished jobs in memory that may be in these gaps. */
  findRowsInMemory(gaps: Gaps): ReadonlySet<number> {
    const { items, evictable } = this.#state;
    const lowestRow = Math.min(...Array.from(gaps.values(), (spans) => (spans.at(-1) as RowSpan).above));

    const rows = new Set<number>();
    for (const itemIndex of gaps.size > 0 ? evictable.keys() : []) {
      const row = items.lastRow.get(itemIndex);
      if (row > lowestRow && this.#state.isJob(itemIndex)) rows.add(row);
    }
    return rows;
  }

  /** Reports the selected jobs in the gaps, and fills those in. Resolves to the states that it didn't finish. */
  async countGaps(
    context: QueryContext,
    selection: Selection,
    byState: Gaps,
    add: AddCount,
    { signal, shouldStop, countedRows }: GapOptions = {},
  ): Promise<FinishedState[]> {
    if (byState.size === 0) return [];
    const everything = await JobMatcher.create(context, "jobs", {});

    const countState = async (state: FinishedState, gaps: readonly RowSpan[]): Promise<boolean> => {
      const spans = this.#spans.get(state) as CountedSpans;
      let batchCount = 0;

      for (const { above, through } of gaps) {
        const changes = spans.watch();
        let draft = new SpanDraft(through);
        const finishDraft = (draftAbove: number): void => {
          for (const cell of draft.cells.values())
            if (selection.covers(cell) && cell.count > cell.seenCount) add(cell, state, cell.count - cell.seenCount);
          // A damaged file may only be unreadable for now.
          if (!this.history.isDamaged) spans.add(draft, draftAbove, changes, context.engine.clock.nowMs());
          draft = new SpanDraft(draftAbove);
        };

        try {
          for await (const { jobs, readCount, below } of everything.readEvicted([state], {
            above,
            below: through + 1,
          })) {
            for (const { row } of jobs) this.#addRow(draft, row, countedRows?.has(row.seq) === true);
            draft.readCount += readCount;
            signal?.throwIfAborted();

            const isStopping = ++batchCount >= minBatchCount && below > above + 1 && shouldStop?.(state) === true;
            if (isStopping || draft.isFull) finishDraft(below - 1);
            if (isStopping) return false;
          }
          finishDraft(above);
        } finally {
          spans.unwatch(changes);
        }
      }
      return true;
    };

    const unfinished: FinishedState[] = [];
    for (const [state, gaps] of byState) if (!(await countState(state, gaps))) unfinished.push(state);
    return unfinished;
  }

  #addRow(draft: SpanDraft, row: FinishedRun, wasSeen: boolean): void {
    const { task, isOneShot, finishedAtMs, outcome, ownAgeMs } = row;
    const cell = draft.add({ task, tenant: tenantOf(row.timerId), isRecurring: !isOneShot }, 1);
    cell.seenCount += Number(wasSeen);

    const latestMs = Math.max(finishedAtMs, correctedMs(this.#state.clockCorrections, finishedAtMs));
    const keptMs = retentionMsOf(outcome === "SUCCEEDED", ownAgeMs, this.history.retention.ageMs);
    draft.keptThroughMs = Math.min(draft.keptThroughMs, latestMs + keptMs);
  }

  #forgetJob(tombstone: Tombstone): void {
    this.#spans.get(stateOfTombstone(tombstone))?.forgetRow(tombstone.lastRow);
  }

  #forgetOutdated(): void {
    const before = this.#checked;
    const now = this.#conditions();
    const hasNewAges = now.ageMs !== before.ageMs || now.clockCorrections !== before.clockCorrections;
    // Rows are recorded as pruned before they're deleted, and this is replaced afterward.
    const hasPruned = now.droppedThrough !== before.droppedThrough;

    for (const spans of this.#spans.values()) {
      if (hasNewAges || this.history.isDamaged) spans.forget(() => true);
      if (this.#hasNewRemovals) spans.forget(({ owners }) => owners.some(({ isRecurring }) => isRecurring));
      if (hasPruned && now.prunedRanges !== before.prunedRanges)
        spans.forget((span) => countPruned(now.prunedRanges, span) !== countPruned(before.prunedRanges, span));
    }

    this.#hasNewRemovals = false;
    this.#checked = hasPruned ? now : { ...now, prunedRanges: before.prunedRanges };
  }

  #conditions() {
    const { droppedThrough, prunedRanges, retention } = this.history;
    return { droppedThrough, prunedRanges, ageMs: retention.ageMs, clockCorrections: this.#state.clockCorrections };
  }
}

function countPruned(ranges: HistorySource["prunedRanges"], { above, through }: RowSpan): number {
  const overlaps = ranges.map(({ firstSeq, lastSeq }) => Math.min(lastSeq, through) - Math.max(firstSeq - 1, above));
  return overlaps.reduce((sum, overlap) => sum + Math.max(0, overlap), 0);
}
