/**
 * Administrative state (tokens, sync marks, lost nodes, and clock corrections), as plain data for snapshots and the
 * digest.
 */

import type { ClockCorrection } from "./clock-corrections.ts";
import type { State } from "./state.ts";
import type { LoggedMark } from "./sync-marks.ts";
import { fromLoggedToken, type LoggedToken, toLoggedToken } from "./tokens.ts";

/** `tokens` is null if there have never been any. */
export type AdminLists = readonly [
  tokens: readonly LoggedToken[] | null,
  marks: readonly LoggedMark[],
  lostNodes: readonly (readonly [node: string, sinceMs: number])[],
  clockCorrections?: readonly ClockCorrection[],
];

/** Copies the administrative state. Returns undefined if there is none. */
export function adminListsOf({ tokens, syncMarks, lostNodes, clockCorrections }: State): AdminLists | undefined {
  const marks = syncMarks.all;
  const lists = [tokens?.map(toLoggedToken) ?? null, marks, [...lostNodes]] as const;
  if (clockCorrections.length > 0) return [...lists, clockCorrections];
  return tokens === undefined && marks.length === 0 && lostNodes.size === 0 ? undefined : lists;
}

/** Restores the result of `adminListsOf`. */
export function restoreAdminLists(state: State, [tokens, marks, lostNodes, clockCorrections = []]: AdminLists): void {
  state.clockCorrections = clockCorrections;
  state.tokens = tokens?.map(fromLoggedToken);
  for (const mark of marks) state.syncMarks.set(mark);
  for (const [node, sinceMs] of lostNodes) state.lostNodes.set(node, sinceMs);
}
