/**
 * The words of a search, such as `dead mail since:yesterday`. The API, `kron search`, the live view and the dashboard read them here.
 * docs/guide/search.md lists them.
 */

import { describe } from "../../primitives/describe.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import type { RunOutcome } from "../model/outcome.ts";
import { parseRunId } from "../model/run.ts";
import { readTags } from "../model/tags.ts";
import { optionError } from "../options/option-parser.ts";
import { parseDuration } from "../time/duration.ts";
import { type Present, parseMoment } from "../time/moment.ts";
import { lateMsMin, type SearchState } from "./views.ts";

/** What a search looks for. All members that are given must match, but an item needs only one of `outcome` and `state` together. */
export interface SearchFilter {
  readonly id?: string;
  /** The beginning of the id. */
  readonly prefix?: string;
  readonly runId?: string;
  readonly task?: string;
  readonly tags?: readonly string[];
  readonly outcome?: readonly RunOutcome[];
  readonly state?: readonly SearchState[];
  /** Each is a part of the id, the task, a tag, an error, the payload or a log line, in any case of letters. */
  readonly text?: readonly string[];
  /** A part of an error, in any case of letters. */
  readonly error?: string;
  /** From this instant on. */
  readonly since?: number;
  /** Before this instant. */
  readonly until?: number;
  /** The first attempt began at least this long after its due time, or has not begun for as long. */
  readonly late?: number;
}

const searchWordsMax = 20;

/** The words that need no `is:`. */
const kinds: ReadonlyMap<string, SearchFilter> = new Map<string, SearchFilter>([
  ["succeeded", { outcome: ["SUCCEEDED"] }],
  ["dead", { outcome: ["DEAD"] }],
  ["failed", { outcome: ["DEAD"] }],
  ["cancelled", { outcome: ["CANCELLED"] }],
  ["missed", { outcome: ["MISSED"] }],
  ["skipped", { outcome: ["SKIPPED_OVERLAP"] }],
  ["finished", { state: ["finished"] }],
  ["scheduled", { state: ["scheduled"] }],
  ["paused", { state: ["paused"] }],
  ["waiting", { state: ["waiting"] }],
  ["running", { state: ["running"] }],
  ["retrying", { state: ["retrying"] }],
  ["late", { late: lateMsMin }],
]);

type Reader = (value: string, present: Present) => SearchFilter;

/** The words of the form `name:value`. Other such words, like `customer:4711`, are text. */
const readers: ReadonlyMap<string, Reader> = new Map<string, Reader>([
  ["is", readKind],
  ["id", (value) => (value.endsWith("*") ? { prefix: value.slice(0, -1) } : { id: value })],
  ["prefix", (prefix) => ({ prefix })],
  ["run", (runId) => ({ runId })],
  ["task", (task) => ({ task })],
  ["tag", (tag) => ({ tags: readTags([tag], "tag:") })],
  ["error", (error) => ({ error })],
  ["since", (value, present) => ({ since: parseMoment(value, "since:", present) })],
  ["until", (value, present) => ({ until: parseMoment(value, "until:", present, true) })],
  ["late", (value) => ({ late: parseDuration(value, "late:", { minMs: 1 }) })],
]);

/** Anything but white space, and whatever is in double quotes. The last quote may be missing, as while somebody types. */
const wordPattern = /(?:[^\s"]|"[^"]*"?)+/g;

/** The filter that `words` describe. Throws `KRON_OPTION_INVALID` and `KRON_DURATION_INVALID`. */
export function readSearchWords(words: string, present: Present): SearchFilter {
  const all = words.match(wordPattern) ?? [];
  if (all.length > searchWordsMax) {
    throw optionError("words", `Expected at most ${searchWordsMax} words in a search, got ${all.length}`);
  }
  return all.reduce<SearchFilter>((filter, word) => joinFilters(filter, readWord(word, present)), {});
}

/** One filter with the members of both. Throws `KRON_OPTION_INVALID` if they differ in a member that is no list. */
export function joinFilters(one: SearchFilter, other: SearchFilter): SearchFilter {
  const joined: Record<string, unknown> = { ...one };
  for (const [name, value] of Object.entries(other)) {
    if (value === undefined) continue;
    const before = joined[name] ?? value;
    if (Array.isArray(before)) joined[name] = [...new Set([...before, ...value])];
    else if (before === value) joined[name] = value;
    else throw optionError(name, `Expected one ${name.replace(/Ms$|Id$/, "")} in a search, got two`);
  }
  return joined;
}

function readWord(word: string, present: Present): SearchFilter {
  const text = word.replaceAll('"', "");
  const [, name = ""] = /^([a-z]+):/i.exec(word) ?? [];
  const read = readers.get(name.toLowerCase());
  // A payload may have a member with one of these names, as in `state:ohio`.
  const [, kind = word] = /^(?:state|outcome):(.*)/i.exec(word) ?? [];
  if (read === undefined) {
    if (parseRunId(word) !== undefined) return { runId: word };
    return kinds.get(kind.toLowerCase()) ?? (text === "" ? {} : { text: [text] });
  }
  const value = text.slice(name.length + 1);
  if (value !== "") return read(value, present);
  const hint = `Write no space after the colon. To look for this text, write it in quotes: "${word}"`;
  throw optionError("words", `Expected a value after ${describe(text)}, got none`, hint);
}

function readKind(value: string): SearchFilter {
  const kind = kinds.get(value.toLowerCase());
  if (kind !== undefined) return kind;
  const message = `Expected is: to be one of ${[...kinds.keys()].join(", ")}, got ${describe(value)}`;
  throw optionError("words", message, didYouMean(value, kinds.keys()));
}
