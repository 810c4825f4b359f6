/** Describes the context of a failure. Every sentence is derived from server data; nothing is guessed. */

import type { FailureGroup, GroupKey, ProcessRow } from "../src/contract/results/dashboard-views.ts";
import { formatLossWindow } from "../src/contract/text/process-text.ts";
import { formatList, formatRoughDuration } from "../src/text/prose.ts";
import { describeStart, type TimeFormatter, timerGroupName } from "./text.ts";

/**
 * Returns text like `First seen at 14:19, 17 min after shop-web started.`, or undefined if the error didn't follow a
 * process start.
 */
export function describeAfterStart({ afterStart, firstAtMs }: FailureGroup, times: TimeFormatter): string | undefined {
  return (
    afterStart &&
    `First seen ${times.at(firstAtMs)}, ${formatRoughDuration(firstAtMs - afterStart.atMs)} after ${describeStart(afterStart)}.`
  );
}

/** Returns the timer groups that failed with this error, excluding `timerGroup`. */
export function otherTimerGroups({ timerGroups }: FailureGroup, timerGroup: GroupKey): FailureGroup["timerGroups"] {
  return timerGroups.filter(({ kind, id }) => kind !== timerGroup.kind || id !== timerGroup.id);
}

/** Formats a list of names, truncating long ones: `a, b, and 12 more`. */
export function formatNames(timerGroups: readonly GroupKey[], count = timerGroups.length): string {
  const names = timerGroups.slice(0, count > 3 ? 2 : 3).map(timerGroupName);
  return formatList(count > names.length ? [...names, `${count - names.length} more`] : names);
}

/** Formats a process's state: `ready`, `unresponsive for 23 min`, or `lost 5 min ago`. */
export function formatProcessState(process: ProcessRow, times: TimeFormatter): string {
  const { state, unresponsiveSinceMs, lostAtMs, noticedAtMs } = process;
  if (lostAtMs !== undefined) {
    const window = formatLossWindow({ atMs: lostAtMs, noticedAtMs }, (atMs) => times.brief(atMs));
    return `${state} ${window ?? `${formatRoughDuration(times.nowMs - lostAtMs)} ago`}`;
  }

  return unresponsiveSinceMs === undefined
    ? state
    : `${state} for ${formatRoughDuration(times.nowMs - unresponsiveSinceMs)}`;
}

/** Whether a process has died or hung. */
export function isDown({ state }: ProcessRow): boolean {
  return state === "lost" || state === "unresponsive" || state === "failed";
}
