/** Describes the context of a failure. Every sentence is derived from server data; nothing is guessed. */

import type { FailureGroup, GroupKey, ProcessRow } from "../src/api/dashboard/responses.ts";
import { describeStart, formatList, formatRoughDuration, subjectName, type TimeFormatter } from "./text.ts";

/** Returns text like `First seen at 14:19, 17 min after shop-web started.`, or undefined if the error didn't follow a process start. */
export function describeAfterStart({ afterStart, firstAtMs }: FailureGroup, times: TimeFormatter): string | undefined {
  return (
    afterStart &&
    `First seen ${times.at(firstAtMs)}, ${formatRoughDuration(firstAtMs - afterStart.atMs)} after ${describeStart(afterStart)}.`
  );
}

/** Returns the group's subjects other than `own`. */
export function otherSubjects({ subjects }: FailureGroup, own: GroupKey): FailureGroup["subjects"] {
  return subjects.filter(({ kind, id }) => kind !== own.kind || id !== own.id);
}

/** Returns text like `price-sync hit the same error and recovered at 03:15.`, or undefined if nothing else hit the error. */
export function describeSameError(group: FailureGroup, own: GroupKey, times: TimeFormatter): string | undefined {
  const others = otherSubjects(group, own);
  const [first] = others;
  if (first === undefined) return undefined;
  const sinceMs = others.length === 1 && first.openCount === 0 ? first.recoveredAtMs : undefined;
  const recovery = sinceMs === undefined ? "" : ` and recovered ${times.at(sinceMs)}`;
  return `${formatNames(others, group.subjectCount - 1)} hit the same error${recovery}.`;
}

/** Formats a list of names, truncating long ones: `a, b, and 12 more`. */
export function formatNames(subjects: readonly GroupKey[], count = subjects.length): string {
  const names = subjects.slice(0, count > 3 ? 2 : 3).map(subjectName);
  return formatList(count > names.length ? [...names, `${count - names.length} more`] : names);
}

/** Formats a process's state: `ready`, or `unresponsive for 23 min`. */
export function formatProcessState({ state, silentSinceMs }: ProcessRow, times: TimeFormatter): string {
  const label = state === "silent" ? "unresponsive" : state;
  return silentSinceMs === undefined ? label : `${label} for ${formatRoughDuration(times.nowMs - silentSinceMs)}`;
}
