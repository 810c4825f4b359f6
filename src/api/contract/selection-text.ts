/** Formats the result of `selection.change` for the CLI and the terminal UI. */

import { formatCount } from "../../text/format.ts";
import type { SelectionResult } from "./params.ts";

const pastParticiples = {
  pause: "paused",
  resume: "resumed",
  cancel: "cancelled",
  promote: "promoted",
  prioritize: "prioritized",
  dismiss: "dismissed",
  remove: "removed",
  trigger: "triggered",
  retry: "retried",
};

/** Returns the action's past participle, such as `paused`, or `would be paused` for a dry run. */
export function formatAction({ action, isDryRun }: Pick<SelectionResult, "action" | "isDryRun">): string {
  return isDryRun ? `would be ${pastParticiples[action]}` : pastParticiples[action];
}

/** Returns a one-line summary, such as `1,200 of 1,203 timers paused`. */
export function formatSelectionResult(result: SelectionResult): string {
  const { matchedCount, changedCount, remainingCount } = result;
  if (matchedCount === 0) return "No timers match the selection";
  const part = changedCount === matchedCount ? "" : `${formatCount(changedCount)} of `;
  const skipped = remainingCount === 0 ? "" : `; ${formatCount(remainingCount)} more skipped because of the limit`;
  return `${part}${formatTimerCount(matchedCount)} ${formatAction(result)}${skipped}`;
}

/** Formats a count, such as `1 timer` or `1,203 timers`. */
export function formatTimerCount(count: number): string {
  return `${formatCount(count)} timer${count === 1 ? "" : "s"}`;
}
