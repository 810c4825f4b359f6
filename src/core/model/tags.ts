/**
 * Tags are labels for finding timers, jobs, and their runs.
 *
 * A tag such as `customer:4711` is specific to one timer, so a timer's tags are stored alongside its payload. A task's tags go in the
 * definition that its jobs share.
 */

import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";

/** The most tags per timer or task. */
export const tagsMax = 20;

/** The length limit for a tag. */
export const tagCharsMax = 100;

/** A shared empty tag list. */
export const noTags: readonly string[] = Object.freeze([]);

/** A worker's task, and the tags it applies to its timers and jobs. */
export type TaskTags = readonly [task: string, ...tags: string[]];

const tagPattern = /^[^\s,"\p{Cs}]+$/u;
const hint = 'For example, tags: ["mail", "customer:4711"]';

/** Validates a list of tags and removes duplicates. `what` is the option's name in errors. Throws `KRON_OPTION_INVALID`. */
export function readTags(value: unknown, what = "tags"): readonly string[] {
  if (value === undefined) return noTags;
  if (!Array.isArray(value)) throw optionError("tags", `Expected ${what} to be an array, got ${describe(value)}`, hint);
  if (value.length > tagsMax) throw optionError("tags", `Expected at most ${tagsMax} tags, got ${value.length}`);
  for (const tag of value) {
    if (typeof tag === "string" && tag.length <= tagCharsMax && tagPattern.test(tag) && unsafeCharacterAt(tag) < 0)
      continue;
    const expected = `a string of 1 to ${tagCharsMax} characters with no spaces, commas, or quotes`;
    throw optionError("tags", `Expected each item in ${what} to be ${expected}, got ${describe(tag)}`, hint);
  }
  return [...new Set<string>(value)];
}

/** Whether `tags` includes all of `wanted`. */
export function hasTags(tags: readonly string[], wanted: readonly string[] = noTags): boolean {
  return wanted.every((tag) => tags.includes(tag));
}

/** Whether two tag lists are equal, ignoring order. */
export function isSameTags(one: readonly string[] = noTags, other: readonly string[] = noTags): boolean {
  return one.length === other.length && hasTags(one, other);
}
