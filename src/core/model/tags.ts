/**
 * Tags: words by which timers, jobs and their runs are found.
 *
 * A tag such as `customer:4711` belongs to one timer, so the tags of a timer are kept beside its payload. Those of a task are in the
 * definition, which its jobs share.
 */

import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";

/** The most tags of a timer, and of a task. */
export const tagsMax = 20;

/** The longest tag. */
export const tagCharsMax = 100;

/** The tags of a timer that has none. */
export const noTags: readonly string[] = Object.freeze([]);

/** A task of a worker, and the tags that it gives to timers and jobs. */
export type TaskTags = readonly [task: string, ...tags: string[]];

const tagPattern = /^[^\s,"\p{Cs}]+$/u;
const hint = 'Write tags: ["mail", "customer:4711"]';

/** Reads a list of tags, without those that are repeated. `what` names the option. Throws `KRON_OPTION_INVALID`. */
export function readTags(value: unknown, what = "tags"): readonly string[] {
  if (value === undefined) return noTags;
  if (!Array.isArray(value)) throw optionError("tags", `Expected ${what} to be a list, got ${describe(value)}`, hint);
  if (value.length > tagsMax) throw optionError("tags", `Expected at most ${tagsMax} tags, got ${value.length}`);
  for (const tag of value) {
    if (typeof tag === "string" && tag.length <= tagCharsMax && tagPattern.test(tag) && unsafeCharacterAt(tag) < 0)
      continue;
    const expected = `a string of 1 to ${tagCharsMax} characters without spaces, commas and quotes`;
    throw optionError("tags", `Expected each of ${what} to be ${expected}, got ${describe(tag)}`, hint);
  }
  return [...new Set<string>(value)];
}

/** Whether `tags` has all that are `wanted`. */
export function hasTags(tags: readonly string[], wanted: readonly string[] = noTags): boolean {
  return wanted.every((tag) => tags.includes(tag));
}

/** Whether two timers have the same tags, in any order. */
export function isSameTags(one: readonly string[] = noTags, other: readonly string[] = noTags): boolean {
  return one.length === other.length && hasTags(one, other);
}
