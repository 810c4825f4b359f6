/** The words for the result of `selection.change`. The command line and the live view print the same. */

import { groupedNumber } from "../../text/format.ts";
import type { SelectionResult } from "./params.ts";

const done = { pause: "paused", resume: "resumed", cancel: "cancelled", trigger: "triggered", retry: "retried" };

/** `paused`, or `would be paused`. */
export function changedText({ action, isDryRun }: Pick<SelectionResult, "action" | "isDryRun">): string {
  return isDryRun ? `would be ${done[action]}` : done[action];
}

/** The result in one line: `1,200 of 1,203 timers paused`. */
export function selectionText(result: SelectionResult): string {
  const { matchedCount, changedCount, leftCount } = result;
  if (matchedCount === 0) return "No timer fits the selection";
  const part = changedCount === matchedCount ? "" : `${groupedNumber(changedCount)} of `;
  const left = leftCount === 0 ? "" : `; ${groupedNumber(leftCount)} more are beyond the limit`;
  return `${part}${timersText(matchedCount)} ${changedText(result)}${left}`;
}

/** `1 timer`, `1,203 timers`. */
export function timersText(count: number): string {
  return `${groupedNumber(count)} timer${count === 1 ? "" : "s"}`;
}
