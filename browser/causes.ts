/** Describes the context of a failure. Every sentence is derived from server data; nothing is guessed. */

import type { FailureGroup, ProcessRow, Subject } from "../src/api/dashboard/responses.ts";
import { listed, roughly, startWords, subjectName, type Times } from "./text.ts";

/** Returns text like `First seen at 14:19, 17 min after shop-web started.`, or undefined if the error didn't follow a process start. */
export function afterStartWords({ afterStart, firstAtMs }: FailureGroup, times: Times): string | undefined {
  return (
    afterStart &&
    `First seen ${times.at(firstAtMs)}, ${roughly(firstAtMs - afterStart.atMs)} after ${startWords(afterStart)}.`
  );
}

/** Returns the group's subjects other than `own`. */
export function othersOf({ subjects }: FailureGroup, own: Subject): FailureGroup["subjects"] {
  return subjects.filter(({ kind, id }) => kind !== own.kind || id !== own.id);
}

/** Returns text like `price-sync hit the same error and recovered at 03:15.`, or undefined if nothing else hit the error. */
export function sameErrorWords(group: FailureGroup, own: Subject, times: Times): string | undefined {
  const others = othersOf(group, own);
  const [first] = others;
  if (first === undefined) return undefined;
  const sinceMs = others.length === 1 && first.openCount === 0 ? first.succeedsSinceMs : undefined;
  const again = sinceMs === undefined ? "" : ` and recovered ${times.at(sinceMs)}`;
  return `${namesOf(others, group.subjectCount - 1)} hit the same error${again}.`;
}

/** Formats a list of names, truncating long ones: `a, b, and 12 more`. */
export function namesOf(subjects: readonly Subject[], count = subjects.length): string {
  const names = subjects.slice(0, count > 3 ? 2 : 3).map(subjectName);
  return listed(count > names.length ? [...names, `${count - names.length} more`] : names);
}

/** Formats a process's state: `ready`, or `unresponsive for 23 min`. */
export function processState({ state, silentSinceMs }: ProcessRow, times: Times): string {
  const label = state === "silent" ? "unresponsive" : state;
  return silentSinceMs === undefined ? label : `${label} for ${roughly(times.nowMs - silentSinceMs)}`;
}
