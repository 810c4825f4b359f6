/** What Kron knows about the cause of a failure, in words. Each sentence follows from a fact of the server; none is a guess. */

import type { FailureGroup, ProcessRow, Subject } from "../src/api/dashboard/responses.ts";
import { listed, roughly, startWords, subjectName, type Times } from "./text.ts";

/** `Began 17 min after shop-web started, yesterday 14:02.` */
export function afterStartWords({ afterStart, firstAtMs }: FailureGroup, times: Times): string | undefined {
  return (
    afterStart &&
    `It began ${roughly(firstAtMs - afterStart.atMs)} after ${startWords(afterStart)}, ${times.at(afterStart.atMs)}.`
  );
}

/** The subjects of a group besides `own`. */
export function othersOf({ subjects }: FailureGroup, own: Subject): FailureGroup["subjects"] {
  return subjects.filter(({ kind, id }) => kind !== own.kind || id !== own.id);
}

/** `price-sync had the same error, and succeeds again since 03:15.` */
export function sameErrorWords(group: FailureGroup, own: Subject, times: Times): string | undefined {
  const others = othersOf(group, own);
  const [first] = others;
  if (first === undefined) return undefined;
  const sinceMs = others.length === 1 && first.openCount === 0 ? first.succeedsSinceMs : undefined;
  const again = sinceMs === undefined ? "" : `, and succeeds again since ${times.when(sinceMs)}`;
  return `${namesOf(others, group.subjectCount - 1)} had the same error${again}.`;
}

/** `a, b and 12 more`. */
export function namesOf(subjects: readonly Subject[], count = subjects.length): string {
  const names = subjects.slice(0, count > 3 ? 2 : 3).map(subjectName);
  return listed(count > names.length ? [...names, `${count - names.length} more`] : names);
}

/** `ready`, or `silent for 23 min`. */
export function processState({ state, silentSinceMs }: ProcessRow, times: Times): string {
  return silentSinceMs === undefined ? state : `${state} for ${roughly(times.nowMs - silentSinceMs)}`;
}
