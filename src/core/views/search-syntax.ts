/**
 * Parses search queries such as `dead mail since:yesterday`, for the API, `kron search`, the terminal UI, and the
 * dashboard. docs/guide/search.md lists the terms.
 */

import { describe } from "../../primitives/describe.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import type { RunOutcome } from "../model/runs/outcome.ts";
import { parseRunId } from "../model/runs/run.ts";
import { parseTags } from "../model/tags.ts";
import { optionError } from "../options/option-parser.ts";
import { parseDuration } from "../time/duration.ts";
import { parseMoment, type TimeContext } from "../time/moment.ts";
import { minLateMs, type SearchState } from "./views.ts";

/**
 * A search filter. An item must match every field that's set, except that matching either `outcome` or `state` is
 * enough.
 */
export interface SearchFilter {
  readonly id?: string;
  /** An ID prefix. */
  readonly prefix?: string;
  readonly runId?: string;
  readonly task?: string;
  readonly group?: string;
  readonly tags?: readonly string[];
  readonly outcome?: readonly RunOutcome[];
  /** `dismissed` matches the last run of a job in that state. */
  readonly state?: readonly (SearchState | "dismissed")[];
  /**
   * Case-insensitive substrings that must each be in the ID, task, tags, errors, payload, or log. Numeric values only
   * match in full.
   */
  readonly text?: readonly string[];
  /** A case-insensitive substring of an error. */
  readonly error?: string;
  /** The fingerprint of the last error. */
  readonly fingerprint?: string;
  /** The earliest time, inclusive. */
  readonly since?: number;
  /** The latest time, exclusive. */
  readonly until?: number;
  /** The minimum start delay in milliseconds. Also matches runs that have been waiting this long to start. */
  readonly late?: number;
  /** Whether the job is held. */
  readonly held?: boolean;
}

const maxSearchTerms = 20;

/** The terms that also work without `is:`. */
const kinds: ReadonlyMap<string, SearchFilter> = new Map<string, SearchFilter>([
  ["succeeded", { outcome: ["SUCCEEDED"] }],
  ["completed", { outcome: ["SUCCEEDED"] }],
  ["dead", { outcome: ["DEAD"] }],
  ["cancelled", { outcome: ["CANCELLED"] }],
  ["missed", { outcome: ["MISSED"] }],
  ["skipped", { outcome: ["SKIPPED_OVERLAP"] }],
  ["finished", { state: ["finished"] }],
  ["dismissed", { state: ["dismissed"] }],
  ["scheduled", { state: ["scheduled"] }],
  ["paused", { state: ["paused"] }],
  ["blocked", { state: ["blocked"] }],
  ["waiting", { state: ["waiting"] }],
  ["running", { state: ["running"] }],
  ["retrying", { state: ["retrying"] }],
  ["late", { late: minLateMs }],
]);

/** By itself, `held` is text. */
const kindsAfterIs: ReadonlyMap<string, SearchFilter> = new Map([...kinds, ["held", { held: true }]]);

type TermParser = (value: string, context: TimeContext) => SearchFilter;

/**
 * The `name:value` terms, besides `state:` and `outcome:`. Any other, such as `customer:4711`, is searched for as text.
 */
const termParsers: ReadonlyMap<string, TermParser> = new Map<string, TermParser>([
  ["is", parseKind],
  ["id", parseIdPattern],
  ["prefix", (prefix) => ({ prefix })],
  ["run", (runId) => ({ runId })],
  ["task", (task) => ({ task })],
  ["group", (group) => ({ group })],
  ["tag", (tag) => ({ tags: parseTags([tag], "tag:") })],
  ["error", (error) => ({ error })],
  ["fingerprint", parseFingerprint],
  ["since", (value, context) => ({ since: parseMoment(value, "since:", context) })],
  ["until", (value, context) => ({ until: parseMoment(value, "until:", context, true) })],
  ["late", (value) => ({ late: parseDuration(value, "late:", { minMs: 1 }) })],
]);

/**
 * Matches non-whitespace and double-quoted strings. The closing quote is optional, since the user may still be typing.
 * Within quotes, two stand for one.
 */
const termPattern = /(?:[^\s"]|"[^"]*"?)+/g;

/** Parses a search query. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function parseSearchQuery(words: string, context: TimeContext): SearchFilter {
  const terms = words.match(termPattern) ?? [];
  if (terms.length > maxSearchTerms) {
    throw optionError("words", `Expected at most ${maxSearchTerms} search terms, got ${terms.length}`);
  }
  return terms.reduce<SearchFilter>((filter, word) => mergeFilters(filter, parseTerm(word, context)), {});
}

/** Replaces each term that searches jobs' data, rather than their names, states, or times. The query needn't be valid. */
export function maskSearchedText(words: string, mask: string): string {
  return words.replace(termPattern, (word) => {
    const name = termNameOf(word);
    const isText = termParsers.has(name) ? name === "error" : kindOf(word) === undefined;
    return isText ? mask : word;
  });
}

/** Merges two filters. Throws `KRON_OPTION_INVALID` if they disagree on a field that isn't a list. */
export function mergeFilters(base: SearchFilter, extra: SearchFilter): SearchFilter {
  const merged: Record<string, unknown> = { ...base };
  for (const [name, value] of Object.entries(extra)) {
    if (value === undefined) continue;
    const existing = merged[name] ?? value;
    if (Array.isArray(existing)) merged[name] = [...new Set([...existing, ...value])];
    else if (existing === value) merged[name] = value;
    else throw optionError(name, `A search can have only one ${name.replace(/Ms$|Id$/, "")} filter`);
  }
  return merged;
}

function parseTerm(word: string, context: TimeContext): SearchFilter {
  const text = word.replace(/"((?:[^"]|"")*)"?/g, (_, quoted: string) => quoted.replaceAll('""', '"'));
  const name = termNameOf(word);
  const parse = termParsers.get(name);
  if (parse === undefined) {
    if (parseRunId(word) !== undefined) return { runId: word };
    return kindOf(word) ?? (text === "" ? {} : { text: [text] });
  }

  const value = text.slice(name.length + 1);
  if (value !== "") return parse(value, context);
  const hint = `Remove the space after the colon, or use quotes to search for this text: "${word}"`;
  throw optionError("words", `Missing value after ${describe(text)}`, hint);
}

function termNameOf(word: string): string {
  return /^([a-z]+):/i.exec(word)?.[1]?.toLowerCase() ?? "";
}

/** An unknown value is text, since a payload may have such a field, as in `state:ohio`. */
function kindOf(word: string): SearchFilter | undefined {
  const [, kind = word] = /^(?:state|outcome):(.*)/i.exec(word) ?? [];
  return kinds.get(kind.toLowerCase());
}

function parseIdPattern(value: string): SearchFilter {
  // It would pass for a bulk change's condition.
  if (value === "*") throw optionError("words", "id:* matches everything", "Add a prefix, as in id:mail:*");
  return value.endsWith("*") ? { prefix: value.slice(0, -1) } : { id: value };
}

function parseFingerprint(value: string): SearchFilter {
  if (/^[\da-f]{12}$/i.test(value)) return { fingerprint: value.toLowerCase() };
  const message = `Expected fingerprint: to be 12 hex digits, got ${describe(value)}`;
  throw optionError("words", message, "Use error: to search for text in an error");
}

/** Returns the filter for a state or outcome, such as `waiting` or `dead`. Throws `KRON_OPTION_INVALID`. */
export function parseKind(value: string): SearchFilter {
  const kind = kindsAfterIs.get(value.toLowerCase());
  if (kind !== undefined) return kind;
  const message = `Expected is: to be one of ${[...kindsAfterIs.keys()].join(", ")}, got ${describe(value)}`;
  throw optionError("words", message, didYouMean(value, kindsAfterIs.keys()));
}
