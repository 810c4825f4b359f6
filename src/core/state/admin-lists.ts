/** Administrative state (tokens, sync marks, and lost nodes), as plain data for snapshots and the digest. */

import type { State } from "./state.ts";
import type { LoggedMark } from "./sync-marks.ts";
import { fromLoggedToken, type LoggedToken, toLoggedToken } from "./tokens.ts";

/** `tokens` is null if there have never been any. */
export type AdminLists = readonly [
  tokens: readonly LoggedToken[] | null,
  marks: readonly LoggedMark[],
  lostNodes: readonly (readonly [node: string, sinceMs: number])[],
];

/** Copies the administrative state. Returns undefined if there is none. */
export function adminListsOf({ tokens, syncMarks, lostNodes }: State): AdminLists | undefined {
  const marks = syncMarks.all;
  if (tokens === undefined && marks.length === 0 && lostNodes.size === 0) return undefined;
  return [tokens?.map(toLoggedToken) ?? null, marks, [...lostNodes]];
}

/** Restores the result of `adminListsOf`. */
export function restoreAdminLists(state: State, [tokens, marks, lostNodes]: AdminLists): void {
  state.tokens = tokens?.map(fromLoggedToken);
  for (const mark of marks) state.syncMarks.set(mark);
  for (const [node, sinceMs] of lostNodes) state.lostNodes.set(node, sinceMs);
}
