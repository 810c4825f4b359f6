/** Tells a pause that only exists because the data is a copy from one that somebody asked for. */

import type { State } from "../state.ts";
import { isPausedByCopy, pausedByCopy, pauseHistoryOf } from "./pause-history.ts";

/** The `by` of the resume that follows when a copy's own code or config declares the timer. */
export const resumedByDeclaration = "kron:declared";

/** A copy takes over someone else's pause by resuming the timer first, so that shows in its history. */
export function isPausedOnlyByCopy(state: State, itemIndex: number): boolean {
  if (!isPausedByCopy(state, itemIndex)) return false;
  return pauseHistoryOf(state.items, itemIndex).at(-2)?.by !== pausedByCopy;
}
