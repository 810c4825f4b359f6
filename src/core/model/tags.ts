/**
 * Tags are labels for finding timers, jobs, and their runs.
 *
 * A tag such as `customer:4711` is specific to one item, so an item's tags are stored alongside its payload. A task's
 * tags go in the definition that its jobs share.
 */

import { describe, unsafeCharacterAt } from "../../primitives/describe.ts";
import { optionError } from "../options/option-parser.ts";

/** The most tags per item or task. */
export const maxTags = 20;

/** The length limit for a tag. */
export const maxTagChars = 100;

/** A shared empty tag list. */
export const noTags: readonly string[] = Object.freeze([]);

/** A worker's task, and the tags it applies to its timers and jobs. */
export type TaskTags = readonly [task: string, ...tags: string[]];

const tagPattern = /^[^\s,"\p{Cs}]+$/u;
const hint = 'For example, tags: ["mail", "customer:4711"]';

/**
 * Validates a list of tags and removes duplicates. `label` is the option's name in errors. Throws
 * `KRON_OPTION_INVALID`.
 */
export function parseTags(value: unknown, label = "tags"): readonly string[] {
  if (value === undefined) return noTags;
  if (!Array.isArray(value))
    throw optionError("tags", `Expected ${label} to be an array, got ${describe(value)}`, hint);
  if (value.length > maxTags) throw optionError("tags", `Expected at most ${maxTags} tags, got ${value.length}`);

  for (const tag of value) {
    if (typeof tag === "string" && tag.length <= maxTagChars && tagPattern.test(tag) && unsafeCharacterAt(tag) < 0)
      continue;
    const expected = `a string of 1 to ${maxTagChars} characters with no spaces, commas, or quotes`;
    throw optionError("tags", `Expected each item in ${label} to be ${expected}, got ${describe(tag)}`, hint);
  }

  return [...new Set<string>(value)];
}

/** Whether `tags` includes all of `required`. */
export function hasTags(tags: readonly string[], required: readonly string[] = noTags): boolean {
  return required.every((tag) => tags.includes(tag));
}

/** Whether two tag lists are equal, ignoring order. */
export function isSameTags(a: readonly string[] = noTags, b: readonly string[] = noTags): boolean {
  return a.length === b.length && hasTags(a, b);
}
