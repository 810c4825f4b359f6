/** Formats the result of `selection.change` for the CLI and the terminal UI. */

import { groupedNumber } from "../../text/format.ts";
import type { SelectionResult } from "./params.ts";

const done = { pause: "paused", resume: "resumed", cancel: "cancelled", trigger: "triggered", retry: "retried" };

/** Returns the action's past participle, such as `paused`, or `would be paused` for a dry run. */
export function changedText({ action, isDryRun }: Pick<SelectionResult, "action" | "isDryRun">): string {
  return isDryRun ? `would be ${done[action]}` : done[action];
}

/** Returns a one-line summary, such as `1,200 of 1,203 timers paused`. */
export function selectionText(result: SelectionResult): string {
  const { matchedCount, changedCount, leftCount } = result;
  if (matchedCount === 0) return "No timers match the selection";
  const part = changedCount === matchedCount ? "" : `${groupedNumber(changedCount)} of `;
  const left = leftCount === 0 ? "" : `; ${groupedNumber(leftCount)} more skipped because of the limit`;
  return `${part}${timersText(matchedCount)} ${changedText(result)}${left}`;
}

/** Formats a count, such as `1 timer` or `1,203 timers`. */
export function timersText(count: number): string {
  return `${groupedNumber(count)} timer${count === 1 ? "" : "s"}`;
}
