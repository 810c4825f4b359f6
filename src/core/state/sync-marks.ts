/**
 * Tracks which config file or crontab declared each timer, so that a sync only prunes its own. See
 * `core/plan/sync-plan.ts`.
 */

import { utf8Length } from "../../primitives/bytes.ts";

/**
 * One timer's mark, as stored in the log and in snapshots. `settled` is the fingerprint of the timer that `source` last
 * wrote, and `pending` is the fingerprint of the timer it's about to write. An empty string means none.
 */
export type LoggedMark = readonly [id: string, source: string, settled: string, pending: string];

/** Returns a mark's fields by name. */
export function markFields([id, source, settled, pending]: LoggedMark) {
  return { id, source, settled, pending };
}

/** All marks share one snapshot value, whose size is limited. This is enough for about 80,000 timers. */
export const maxMarkBytes = 8 * 1024 * 1024;

/** The marks, by timer ID, so a timer has at most one source. Only `apply` modifies this. */
export class SyncMarks {
  readonly #byId = new Map<string, LoggedMark>();
  #bytes = 0;

  get all(): readonly LoggedMark[] {
    return [...this.#byId.values()];
  }

  has(id: string): boolean {
    return this.#byId.has(id);
  }

  sourceOf(id: string): string | undefined {
    const mark = this.#byId.get(id);
    return mark && markFields(mark).source;
  }

  /** Whether setting these marks would stay within `maxMarkBytes`. */
  hasRoomFor(marks: readonly LoggedMark[]): boolean {
    const growth = marks.reduce(
      (sum, mark) => sum + Math.max(0, bytesOf(mark) - bytesOf(this.#byId.get(markFields(mark).id))),
      0,
    );
    return this.#bytes + growth <= maxMarkBytes;
  }

  /**
   * Sets a timer's mark. A mark with neither fingerprint removes the existing one, unless another source has adopted
   * the timer.
   */
  set(mark: LoggedMark): void {
    const { id, source } = markFields(mark);
    const previous = this.#byId.get(id);
    if (!isRemoval(mark)) this.#byId.set(id, mark);
    else if (this.sourceOf(id) === source) this.#byId.delete(id);
    this.#bytes += bytesOf(this.#byId.get(id)) - bytesOf(previous);
  }
}

function isRemoval(mark: LoggedMark): boolean {
  const { settled, pending } = markFields(mark);
  return settled === "" && pending === "";
}

/** The approximate encoded size, assuming two bytes for each string's header. */
function bytesOf(mark: LoggedMark | undefined): number {
  return mark === undefined || isRemoval(mark) ? 0 : mark.reduce((sum, text) => sum + utf8Length(text) + 2, 1);
}
