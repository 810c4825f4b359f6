/**
 * Says in shared memory which handlers an app has called, so that a heartbeat thread can report that while the event loop is
 * blocked. The leader otherwise couldn't tell an attempt that's stuck from one that's waiting for its turn.
 *
 * The leader gives the uncalled ones to another app if they're prefetched, or if one is stuck. So after a report, the app
 * calls none of those until the leader has confirmed that it won't act on that report. If no attempt can time out, the
 * others still start, since an app that's blocked in every turn never gets a confirmation before its next report.
 */

import type { ThreadReport } from "../engine/apps/app.ts";

/** Further attempts aren't listed. If the event loop stays blocked, those that are listed still time out. */
const maxListed = 4_096;

export interface SharedBoard {
  /** The fencing tokens of the executing attempts that have a timeout, and 0 for a free place. */
  readonly timed: Float64Array;
  readonly lastCalledToken: Float64Array;
  readonly reportCount: Int32Array;
  /** The number of the last report that listed an attempt with a timeout. */
  readonly lastTimedReport: Int32Array;
}

/** The app that a heartbeat is for. */
export interface BoardOwner {
  readonly id: string;
  readonly board: AttemptBoard;
}

export class AttemptBoard {
  readonly shared: SharedBoard = {
    timed: new Float64Array(new SharedArrayBuffer(maxListed * Float64Array.BYTES_PER_ELEMENT)),
    lastCalledToken: new Float64Array(new SharedArrayBuffer(Float64Array.BYTES_PER_ELEMENT)),
    reportCount: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
    lastTimedReport: new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT)),
  };
  readonly #places = new Map<number, number>();
  readonly #freePlaces: number[] = [];

  /** Reading it is also a memory barrier, so any later report includes what has been marked so far. */
  get reportCount(): number {
    return Atomics.add(this.shared.reportCount, 0, 0);
  }

  /** Like `reportCount`, for the last report that could make the leader reassign this attempt. */
  lastReportAbout({ isPrefetched }: { readonly isPrefetched: boolean }): number {
    return isPrefetched ? this.reportCount : Atomics.add(this.shared.lastTimedReport, 0, 0);
  }

  markCalled(token: number): void {
    const { lastCalledToken } = this.shared;
    lastCalledToken[0] = Math.max(lastCalledToken[0] ?? 0, token);
  }

  addTimed(token: number): void {
    const place = this.#freePlaces.pop() ?? this.#places.size;
    if (place === maxListed) return;

    this.shared.timed[place] = token;
    this.#places.set(token, place);
  }

  deleteTimed(token: number): void {
    const place = this.#places.get(token);
    if (place === undefined) return;

    this.#places.delete(token);
    this.shared.timed[place] = 0;
    this.#freePlaces.push(place);
  }
}

/** Reads another thread's board. */
export function takeReport({ timed, lastCalledToken, reportCount, lastTimedReport }: SharedBoard): ThreadReport {
  const timedTokens = [...timed].filter((token) => token !== 0);
  const number = Atomics.add(reportCount, 0, 1) + 1;
  if (timedTokens.length === 0) return { timedTokens, number, lastCalledPrefetchedToken: lastCalledToken[0] };

  Atomics.exchange(lastTimedReport, 0, number);
  return { timedTokens, number, lastCalledToken: lastCalledToken[0] };
}
