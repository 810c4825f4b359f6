/** A server rejects a parameter that it doesn't know, so a client leaves out those that are newer than its server. */

import { isPlainObject } from "../primitives/guards.ts";

/** Goes up when a method gains a parameter that Kron's own tools always send. A server says its own in WELCOME. */
export const methodsRevision = 2;

const addedInRevision2: ReadonlyMap<string, string> = new Map([
  ["job.signal", "by"],
  ["job.copy", "version"],
  ["timer.update", "by"],
  ["timer.cancel", "by"],
  ["queue.clear", "by"],
]);

export function paramsFor(revision: number, method: string, params: unknown): unknown {
  const added = revision < 2 ? addedInRevision2.get(method) : undefined;
  if (added === undefined || !isPlainObject(params)) return params;

  const { [added]: _, ...known } = params;
  return known;
}
