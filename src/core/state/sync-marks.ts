/** Tracks which config file or crontab declared each timer, so that a sync only prunes its own. See `core/plan/sync-plan.ts`. */

/**
 * One timer's mark, as stored in the log and in snapshots. `settled` is the fingerprint of the timer that `source` last wrote, and `pending`
 * is that of the one it's about to write. An empty string means none.
 */
export type LoggedMark = readonly [id: string, source: string, settled: string, pending: string];

/** The marks, by timer ID, so a timer has at most one source. Only `apply` modifies this. */
export class SyncMarks {
  readonly #byId = new Map<string, LoggedMark>();

  get all(): readonly LoggedMark[] {
    return [...this.#byId.values()];
  }

  /** Sets a timer's mark. A mark with neither fingerprint removes the existing one, unless another source has adopted the timer. */
  set(mark: LoggedMark): void {
    const [id, source, settled, pending] = mark;
    if (settled !== "" || pending !== "") this.#byId.set(id, mark);
    else if (this.#byId.get(id)?.[1] === source) this.#byId.delete(id);
  }
}
