/**
 * Decides which finished jobs an export has. With the history, that's all of them. Without it, it's those that someone
 * may still retry, and those whose outcomes the other jobs will read.
 */

import type { FinishedRun, HistorySource } from "../../core/model/runs/history.ts";
import { Status } from "../../core/model/runs/outcome.ts";
import { type RowReferrer, referencesOf } from "../../core/model/runs/row-references.ts";
import { encodeMetadata } from "../../core/model/runs/stored-metadata.ts";
import { jobIdOfRow } from "../../core/model/runs/timer-job-id.ts";
import type { State } from "../../core/state/state.ts";
import { jobStatusOf } from "./history-line.ts";

const failedStatuses: readonly (number | undefined)[] = [Status.DEAD, Status.MISSED, Status.DISMISSED];

export class Selection {
  /** The rows that the selected jobs may yet read, some of which belong to jobs that were removed. */
  readonly inputRows = new Set<number>();
  readonly #state: State;
  readonly #hasHistory: boolean;
  /** The selected jobs that may have rows, and the items of selected jobs. */
  readonly #ids = new Set<string>();
  /** The evicted jobs of which a scan has only seen superseded runs so far. */
  readonly #superseded = new Set<string>();

  private constructor(state: State, hasHistory: boolean) {
    this.#state = state;
    this.#hasHistory = hasHistory;
  }

  /** Rejects like `HistorySource.read`. */
  static async of(state: State, history: HistorySource, hasHistory: boolean): Promise<Selection> {
    const selection = new Selection(state, hasHistory);
    selection.#addResident();

    // A job that's found late may have rows that the scan has passed.
    for (let size = -1; selection.#hasEvictedFailures && size < selection.#ids.size;) {
      size = selection.#ids.size;
      for await (const { rows } of history.read({ outcomes: ["DEAD", "MISSED", "CANCELLED"] }))
        for (const row of rows) selection.#addEvicted(row);
    }
    return selection;
  }

  /** Whether the export needs anything from the history. */
  get hasRows(): boolean {
    return this.#hasHistory || this.#ids.size + this.inputRows.size > 0 || this.#hasEvictedFailures;
  }

  /** Whether an item in the state is exported whole. Any other has finished, and only gets a line for people to read. */
  hasItem(itemIndex: number): boolean {
    const { evictable, items } = this.#state;
    return this.#hasHistory || !evictable.has(itemIndex) || this.#ids.has(items.ids.read(itemIndex));
  }

  hasRow(row: FinishedRun): boolean {
    return this.#hasHistory || this.#ids.has(jobIdOfRow(row));
  }

  get #hasEvictedFailures(): boolean {
    const { counts, timerJobCounts } = this.#state.tombstones;
    const hasCancelled = counts.cancelled > 0 && (this.#hasHistory || this.#ids.size > 0);
    return (
      hasCancelled ||
      counts.dead + counts.missed + counts.dismissed + timerJobCounts.dead + timerJobCounts.dismissed > 0
    );
  }

  #addResident(): void {
    const state = this.#state;
    const { items, evictable, tombstones } = state;
    for (let itemIndex = 0; itemIndex < items.indexCount; itemIndex++) {
      const id = items.idOf(itemIndex);
      if (id === undefined || state.definitionOf(itemIndex).notification !== undefined) continue;

      if (!evictable.has(itemIndex)) {
        const hasRows = items.historyCount.get(itemIndex) > 0 || tombstones.get(id) !== undefined;
        if (hasRows && state.isJob(itemIndex)) this.#ids.add(id);
        this.#add(this.#readReferences(this.#referrersOf(itemIndex)));
      } else if (
        this.#hasHistory ||
        failedStatuses.includes(items.status.get(itemIndex)) ||
        state.mustRetain(itemIndex)
      )
        this.#add([id]);
    }
  }

  #addEvicted(row: FinishedRun): void {
    const { items, tombstones } = this.#state;
    if (row.definition?.notification !== undefined) return;

    if (!row.isOneShot) {
      if (row.outcome !== "DEAD" || jobStatusOf(this.#state, row) === undefined) return;
      this.#add([jobIdOfRow(row), row.timerId, ...this.#readReferences([{ ...row.detail }])]);
      return;
    }

    const tombstone = items.indexOf(row.timerId) === undefined ? tombstones.get(row.timerId) : undefined;
    if (tombstone === undefined || tombstone.status === Status.COMPLETED) return;
    if (!this.hasRow(row) && !failedStatuses.includes(tombstone.status)) return;

    // A retry uses the first row from the end that wasn't superseded. Any before that may be a removed job's.
    const isCurrent = row.seq === tombstone.lastRow || this.#superseded.has(row.timerId);
    if (!isCurrent) return;

    if (row.hasOwnPayload) this.#superseded.add(row.timerId);
    else this.#superseded.delete(row.timerId);
    this.#add([row.timerId, ...this.#readReferences([{ ...row.detail }])]);
  }

  /** Selects jobs, along with the ones that they refer to. */
  #add(ids: readonly string[]): void {
    const { items, evictable } = this.#state;
    const remaining = [...ids];
    for (let id = remaining.pop(); id !== undefined; id = remaining.pop()) {
      const itemIndex = items.indexOf(id);
      // An unfinished job is selected anyway.
      if (this.#ids.has(id) || (itemIndex !== undefined && !evictable.has(itemIndex))) continue;

      this.#ids.add(id);
      if (itemIndex === undefined || items.status.get(itemIndex) === Status.COMPLETED) continue;
      for (const other of this.#readReferences(this.#referrersOf(itemIndex))) remaining.push(other);
    }
  }

  #referrersOf(itemIndex: number): RowReferrer[] {
    const { items, dependencies, runs } = this.#state;
    const ledger = items.reopenLedgers.get(itemIndex);
    const dependent = dependencies.stored(itemIndex);
    const own = { ...(ledger && { ledger }), ...(dependent && { dependencies: dependent }) };
    return [own, ...runs.ofItem(itemIndex).map(({ metadata }) => encodeMetadata(metadata ?? {}))];
  }

  /** Notes the rows that they refer to, and returns those jobs' IDs. */
  #readReferences(referrers: readonly RowReferrer[]): string[] {
    const references = referrers.flatMap(referencesOf);
    for (const { row } of references) if (row !== 0) this.inputRows.add(row);
    return references.map(({ id }) => id);
  }
}
