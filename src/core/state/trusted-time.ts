import type { State } from "./state.ts";

/**
 * The time to go by when deleting old data. That can't be undone, so it ignores a clock step until that has settled.
 * The log can't vouch for time that passed without entries, but the monotonic clock can.
 */
export class TrustedTime {
  /** The last answer, and the monotonic time at that moment. */
  #last: { readonly nowMs: number; readonly monotonicMs: number } | undefined;

  nowMs({ clockHistory, atMs }: State, wallMs: number, monotonicMs: number): number {
    const last = this.#last;
    const measuredMs = last === undefined ? 0 : Math.min(wallMs, last.nowMs + monotonicMs - last.monotonicMs);
    const nowMs = Math.max(clockHistory.trustedNowMs(atMs, wallMs), measuredMs);

    this.#last = { nowMs, monotonicMs };
    return nowMs;
  }
}
