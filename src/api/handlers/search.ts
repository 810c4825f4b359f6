/**
 * The operation `search`. It looks first at what has not ended, in the state, and then at the history. Both happen in time slices.
 *
 * A run that ends between two pages may be in both, but is never missing. The cursor is `w` with the position of an unfinished item, or `f`
 * with the number of a row of the history.
 */

import type { FinishedRun, HistoryDetail, HistoryFilter } from "../../core/model/history.ts";
import { hasPrefix, lookupId, splitScopedId, type Tenant, tenantOf } from "../../core/model/ids.ts";
import { isDone, Status } from "../../core/model/outcome.ts";
import { givenPayload, payloadOfRun } from "../../core/model/payload.ts";
import type { LoggedError } from "../../core/model/record.ts";
import { formatRunId, parseRunId, type Run } from "../../core/model/run.ts";
import { lateMsOf } from "../../core/model/run-details.ts";
import { hasTags, readTags } from "../../core/model/tags.ts";
import { optionError } from "../../core/options/option-parser.ts";
import { isOneShot, jitterOf } from "../../core/plan/recurrence.ts";
import { parseDuration } from "../../core/time/duration.ts";
import { parseInstant } from "../../core/time/instant.ts";
import { type Present, parseMoment } from "../../core/time/moment.ts";
import { joinFilters, readSearchWords, type SearchFilter } from "../../core/views/search-syntax.ts";
import { lateMsMin, type SearchItem, type SearchPage, type SearchState } from "../../core/views/views.ts";
import type { Engine } from "../../engine/engine.ts";
import { viewRow, viewRun } from "../../engine/views.ts";
import { describe } from "../../primitives/describe.ts";
import { systemClock } from "../../system/system.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { systemZones } from "../../system/zone-source.ts";
import type { InputOf } from "../contract/operations.ts";
import { roughBytes } from "../contract/rough-bytes.ts";
import { type Asked, delayedBy } from "./reads.ts";

/** After this time in the history a search answers with what it has, and with a cursor. */
const budgetMs = 1_000;
/** A page takes no further item after this size. */
const pageBytesMax = 256 * 1024;
const timersPerCheck = 16;

/** One page of a search. Rejects with `KRON_OPTION_INVALID`, with errors of the history, and with the reason of `signal`. */
export async function search(
  asked: Asked,
  { tenant, limit = 100, cursor, ...query }: InputOf<"search">,
  signal: AbortSignal,
  clock = systemClock(),
): Promise<SearchPage> {
  const { after, below } = readCursor(cursor);
  const filter = readFilter(query, asked.engine.clock.nowMs());
  const matcher = new Matcher(filter, tenant === "" ? null : tenant);
  const slices = new TimeSlice(clock);
  const items: SearchItem[] = [];
  let bytes = 0;
  const fills = (item: SearchItem): boolean => {
    bytes += roughBytes(item);
    return items.push(item) === limit || bytes >= pageBytesMax;
  };
  const pause = async (): Promise<void> => {
    await slices.next();
    signal.throwIfAborted();
  };
  if (below === undefined && matcher.wantsUnfinished) {
    const unfinished = new Unfinished(asked.engine, matcher, limit, after);
    for (const slot of unfinished.slots()) {
      for (const candidate of unfinished.candidatesOf(slot)) {
        unfinished.consider(candidate);
        if (slices.isOver) await pause();
      }
      if (slot % timersPerCheck === 0 && slices.isOver) await pause();
    }
    for (const { item, position } of unfinished.newest())
      if (fills(item)) return { items, next: `w${position.join("_")}` };
  }
  if (!matcher.wantsFinished) return { items };
  const shown = new Set(items.map(({ runId }) => runId));
  const endMs = clock.monotonicMs() + budgetMs;
  let reached: Pick<SearchPage, "searchedToMs"> = {};
  const historyFilter = matcher.historyFilter();
  const withGaps = async (page: SearchPage): Promise<SearchPage> => {
    const sinceMs = page.next === undefined ? filter.since : (page.searchedToMs ?? Number.POSITIVE_INFINITY);
    return { ...page, ...(await asked.history.gaps({ outcomes: historyFilter.outcomes, sinceMs })) };
  };
  for await (const part of asked.history.read({ ...historyFilter, below })) {
    for (const row of part.rows) {
      const isNew = row.run === 0 || !shown.has(formatRunId(row.run));
      if (isNew && matcher.fitsRow(row) && fills(finishedItem(row))) {
        return withGaps({ items, next: `f${row.n}`, searchedToMs: row.finishedAtMs });
      }
      if (slices.isOver) await pause();
    }
    const reachedMs = part.reachedMs ?? part.rows.at(-1)?.finishedAtMs;
    if (reachedMs !== undefined) reached = { searchedToMs: Math.min(reachedMs, reached.searchedToMs ?? reachedMs) };
    signal.throwIfAborted();
    // Each page must get further than the one before.
    const hasAdvanced = part.below < (below ?? asked.history.count + 1) && part.below > 1;
    if (hasAdvanced && clock.monotonicMs() >= endMs) return withGaps({ items, next: `f${part.below}`, ...reached });
  }
  return withGaps({ items, ...reached });
}

/** The order of unfinished items: when they were made, the slot of their timer, and their run; 0 for an occurrence that was scheduled. */
type Position = readonly [atMs: number, slot: number, run: number];

function readCursor(cursor: string | undefined): { readonly after?: Position; readonly below?: number } {
  if (cursor === undefined) return {};
  if (/^f\d{1,15}$/.test(cursor)) return { below: Number(cursor.slice(1)) };
  const [, atMs, slot, run] = /^w(\d{1,16})_(\d{1,8})_(\d{1,16})$/.exec(cursor) ?? [];
  if (run !== undefined) return { after: [Number(atMs), Number(slot), Number(run)] };
  throw optionError("cursor", "Expected cursor to be the next of an earlier search, got something else");
}

function readFilter(query: Omit<InputOf<"search">, "tenant" | "limit" | "cursor">, nowMs: number): SearchFilter {
  const { words = "", timezone = "UTC", since, until, late, ...given } = query;
  const present: Present = { nowMs, zone: systemZones().get(timezone) };
  const read = (time: string | number | undefined, what: string): number | undefined => {
    if (typeof time === "string") return parseMoment(time, what, present, what === "until");
    return time === undefined ? undefined : parseInstant(time, what);
  };
  // The query of a URL has only texts.
  const lateMs =
    late === undefined ? undefined : parseDuration(late === "true" ? lateMsMin : late, "late", { minMs: 1 });
  readTags(given.tags);
  const own = { ...given, since: read(since, "since"), until: read(until, "until"), late: lateMs };
  // `joinFilters` leaves out the members that are undefined.
  const filter = joinFilters(readSearchWords(words, present), own as SearchFilter);
  if (filter.runId === undefined || parseRunId(filter.runId) !== undefined) return filter;
  throw optionError("runId", `Expected the id of a run such as ${formatRunId(1)}, got ${describe(filter.runId)}`);
}

/** The parts of an occurrence in which text is looked for. */
interface Searched {
  readonly timerId: string;
  readonly task: string | undefined;
  readonly tags: readonly string[];
  readonly payload: unknown;
  readonly detail: HistoryDetail | undefined;
}

/** Decides what fits a filter. */
class Matcher {
  readonly filter: SearchFilter;
  /** Undefined for all tenants. */
  readonly tenant: Tenant | undefined;
  /** With the tenant. */
  readonly timerId: string | undefined;
  readonly run: number | undefined;
  readonly #text: readonly string[];
  readonly #error: readonly string[];

  constructor(filter: SearchFilter, tenant: Tenant | undefined) {
    const { id, runId, text = [], error } = filter;
    this.filter = filter;
    this.tenant = tenant;
    // An id that names another tenant finds nothing, as the tenant is compared too.
    this.timerId = id === undefined ? undefined : (lookupId(tenant ?? null, id) ?? id);
    this.run = runId === undefined ? undefined : parseRunId(runId);
    this.#text = text.map((word) => word.toLowerCase());
    this.#error = error === undefined ? [] : [error.toLowerCase()];
  }

  get #wantsAll(): boolean {
    return !this.filter.state?.length && !this.filter.outcome?.length;
  }

  /** Whether the filter names this state itself. */
  names(state: SearchState): boolean {
    return this.filter.state?.includes(state) === true;
  }

  wants(state: SearchState): boolean {
    return this.#wantsAll || this.names(state);
  }

  get wantsUnfinished(): boolean {
    return this.#wantsAll || this.filter.state?.some((state) => state !== "finished") === true;
  }

  get wantsFinished(): boolean {
    return this.wants("finished") || Boolean(this.filter.outcome?.length);
  }

  /** What the history can decide by itself. */
  historyFilter(): HistoryFilter {
    const { task, tags, outcome, since, until } = this.filter;
    return {
      tenant: this.tenant,
      timerId: this.timerId,
      run: this.run,
      task,
      tags,
      outcomes: this.wants("finished") ? undefined : outcome,
      sinceMs: since,
      beforeMs: until,
      mayHold: bytesTest([...this.#text, ...this.#error]),
    };
  }

  /** Decides the rest for a row of the history. */
  fitsRow(row: FinishedRun): boolean {
    const { late: lateMs } = this.filter;
    // The detail is read only if the times allow that the run was late.
    const isLate =
      lateMs === undefined ||
      (row.startedAtMs - row.scheduledAtMs >= lateMs && (lateMsOf(row, row.detail) ?? 0) >= lateMs);
    return isLate && this.fitsTexts(row);
  }

  /** Whether the beginning of the id, the error and the text fit. It reads only the members that it needs. */
  fitsTexts(searched: Searched): boolean {
    const { prefix } = this.filter;
    const { tenant, name } = splitScopedId(searched.timerId);
    if (prefix !== undefined && !hasPrefix({ tenant, name }, prefix)) return false;
    if (this.#text.length + this.#error.length === 0) return true;
    const { detail } = searched;
    const errors = detail?.failures?.map(({ error }) => errorTexts(error));
    if (!hasText(this.#error, [errors])) return false;
    const lines = detail?.log?.lines.map(({ 3: message, 4: fields }) => [message, fields?.replaceAll('"', "")]);
    return hasText(this.#text, [name, searched.task, searched.tags, errors, lines, givenPayload(searched.payload)]);
  }
}

/** A run that has not ended, or the next occurrence of a timer. */
interface Candidate {
  readonly slot: number;
  readonly run: Run | undefined;
}

interface Found {
  readonly item: SearchItem;
  readonly position: Position;
}

/** Collects the newest unfinished items that fit. It keeps at most twice as many as a page has. */
class Unfinished {
  readonly #engine: Engine;
  readonly #matcher: Matcher;
  readonly #limit: number;
  readonly #after: Position | undefined;
  readonly #nowMs: number;
  #found: Found[] = [];
  /** The last position of a full page; older items need not be looked at. */
  #last: Position | undefined;

  constructor(engine: Engine, matcher: Matcher, limit: number, after: Position | undefined) {
    this.#engine = engine;
    this.#matcher = matcher;
    this.#limit = limit;
    this.#after = after;
    this.#nowMs = engine.clock.nowMs();
  }

  /** The slots to look at. The highest comes first, as it mostly has the newest timer. */
  *slots(): Generator<number> {
    const { timers, runs } = this.#engine.data;
    const { timerId, run } = this.#matcher;
    if (timerId === undefined && run === undefined) for (let slot = timers.slotCount - 1; slot >= 0; slot--) yield slot;
    const slot = timerId === undefined ? runs.get(run ?? 0)?.slot : timers.slotOf(timerId);
    if (slot !== undefined) yield slot;
  }

  candidatesOf(slot: number): readonly Candidate[] {
    const { timers, runs } = this.#engine.data;
    const live = runs.ofSlot(slot).map((run) => ({ slot, run }));
    const isDue = timers.nextAtMs.get(slot) !== 0 && !isDone(timers.status.get(slot));
    return isDue ? [{ slot, run: undefined }, ...live.reverse()] : live.reverse();
  }

  /** Keeps the candidate if it fits. The state may have changed since `candidatesOf`. */
  consider(candidate: Candidate): void {
    const { slot, run } = candidate;
    const { data } = this.#engine;
    if (run === undefined ? data.timers.nextAtMs.get(slot) === 0 : run.state === "finished") return;
    // A job keeps its position when it becomes a run.
    const isOfTimer = run === undefined || (!run.isManual && isOneShot(data.definitionOf(slot)));
    const position: Position = isOfTimer ? [data.timers.createdAtMs.get(slot), slot, 0] : [run.dueAtMs, slot, run.id];
    if (this.#after !== undefined && compare(position, this.#after) <= 0) return;
    if (this.#last !== undefined && compare(position, this.#last) > 0) return;
    const item = this.#itemOf(candidate);
    if (item === undefined || this.#found.push({ item, position }) < 2 * this.#limit) return;
    this.#found = this.newest();
    this.#last = this.#found.at(-1)?.position;
  }

  newest(): Found[] {
    return this.#found.sort((one, other) => compare(one.position, other.position)).slice(0, this.#limit);
  }

  #itemOf({ slot, run }: Candidate): SearchItem | undefined {
    const { data, scheduler } = this.#engine;
    const matcher = this.#matcher;
    const {
      since = Number.NEGATIVE_INFINITY,
      until = Number.POSITIVE_INFINITY,
      late: lateMs,
      ...filter
    } = matcher.filter;
    const scheduledAtMs = run?.scheduledAtMs ?? data.timers.nextAtMs.get(slot);
    const atMs = scheduledAtMs + (run?.isManual === true ? 0 : jitterOf(data, slot, scheduledAtMs));
    const state = run?.state ?? this.#stateOf(slot, atMs);
    const task = scheduler.tasks.taskOf(slot);
    const fits =
      state !== undefined &&
      matcher.wants(state) &&
      atMs >= since &&
      atMs < until &&
      (matcher.run === undefined || run?.id === matcher.run) &&
      (filter.task === undefined || task === filter.task) &&
      (lateMs === undefined || ((run && lateMsOf(run, run.notes)) ?? this.#nowMs - atMs) >= lateMs) &&
      (matcher.tenant === undefined || data.timers.tenantOf(slot) === matcher.tenant);
    if (!fits) return undefined;
    const tags = data.tagsOf(slot);
    if (!hasTags(tags, filter.tags)) return undefined;
    const payload = payloadOfRun(run?.payload, data.timers.payload(slot));
    const detail = run && { ...this.#engine.output.notesOf(run), failures: run.failures ?? [] };
    const searched = { timerId: data.timers.idOf(slot) ?? "", task, tags, payload, detail };
    if (!matcher.fitsTexts(searched)) return undefined;
    const view = run && viewRun(this.#engine, run);
    const delay = state === "running" ? undefined : delayedBy(this.#engine, slot);
    return itemOf(searched, {
      state,
      atMs,
      runId: view?.runId,
      error: view?.failures.at(-1)?.error,
      delayedBy: delay,
      run: view,
    });
  }

  /** The state of the next occurrence of a timer. That of a recurring timer is found only if it waits, or if its state is asked for. */
  #stateOf(slot: number, atMs: number): SearchState | undefined {
    const { data } = this.#engine;
    const state =
      data.timers.status.get(slot) === Status.PAUSED ? "paused" : atMs > this.#nowMs ? "scheduled" : "waiting";
    return state === "waiting" || isOneShot(data.definitionOf(slot)) || this.#matcher.names(state) ? state : undefined;
  }
}

/** Less than 0 if `one` comes first, which is the newer one. */
function compare(one: Position, other: Position): number {
  return other[0] - one[0] || other[1] - one[1] || other[2] - one[2];
}

function finishedItem(row: FinishedRun): SearchItem {
  const entry = viewRow(row.timerId, row);
  const { outcome, runId, finishedAtMs, failures } = entry;
  const error = outcome === "SUCCEEDED" ? undefined : failures.at(-1)?.error;
  return itemOf(row, { state: "finished", atMs: finishedAtMs, runId, outcome, error, entry });
}

function itemOf(
  { timerId, tags, task, payload }: Searched,
  more: { [Name in keyof SearchItem]?: SearchItem[Name] | undefined },
): SearchItem {
  const item = {
    timerId: splitScopedId(timerId).name,
    tenant: tenantOf(timerId),
    tags: [...tags],
    task,
    payload: givenPayload(payload),
    ...more,
  };
  return Object.fromEntries(Object.entries(item).filter(([, value]) => value !== undefined)) as unknown as SearchItem;
}

// Finds the text of a search in what a run has: ids, tags, errors, payloads and log lines.
//
// Text matches any part of a string, in any case of letters. A member of a payload reads `name:value`. A number matches only as a whole, so
// that `4711` does not find each time in milliseconds that has these digits.

/** The texts of one run. */
class Texts {
  /** Strings and the names of members, a line each. */
  lines = "";
  /** Numbers, flags and null, each with and without the name of its member. */
  readonly wholes: string[] = [];

  add(value: unknown, name = ""): void {
    if (typeof value === "string") this.lines += `${name}${value}\n`;
    else if (typeof value !== "object" || value === null) {
      if (value !== undefined) this.wholes.push(String(value), `${name.toLowerCase()}${value}`);
      this.lines += `${name}\n`;
    } else if (Array.isArray(value)) for (const item of value) this.add(item, name);
    else if (!(value instanceof Uint8Array)) {
      this.lines += `${name}\n`;
      for (const [key, member] of Object.entries(value)) this.add(member, `${key}:`);
    }
  }
}

/** Whether each of `words`, which are in lower case, is somewhere in `values`, which are plain data. */
function hasText(words: readonly string[], values: readonly unknown[]): boolean {
  const texts = new Texts();
  texts.add(values);
  const lines = texts.lines.toLowerCase();
  return words.every((word) => lines.includes(word) || texts.wholes.includes(word));
}

/** The parts of an error in which a search looks. Stacks are left out, as most have the same paths. */
function errorTexts([name, message, , code, details]: LoggedError): unknown[] {
  return [`${name}: ${message}`, code ?? undefined, details];
}

/**
 * A quick test for the bytes of many runs: false if none of them can have all `words`. It looks for one part of one word. Undefined if no
 * part is long enough to be rare.
 */
function bytesTest(words: readonly string[]): ((bytes: Uint8Array) => boolean) | undefined {
  // Names and values are apart in the bytes, and only ASCII has the same bytes for both cases of a letter.
  const parts = words.flatMap((word) => word.split(/[^ -9;-~]/).map((part) => part.trim()));
  const number = parts.find((part) => /^[1-9]\d{3,8}$/.test(part));
  const [longest] = parts.filter(isText).sort((one, other) => other.length - one.length);
  const source = number === undefined ? longest && escaped(Buffer.from(longest)) : numberSource(Number(number));
  if (source === undefined) return undefined;
  const pattern = new RegExp(source, "i");
  return ({ buffer, byteOffset, byteLength }) =>
    pattern.test(Buffer.from(buffer, byteOffset, byteLength).toString("latin1"));
}

function isText(part: string): boolean {
  return part.length >= 3 && Number.isNaN(Number(part)) && !["true", "false", "null"].includes(part);
}

/** The number as digits, and as msgpack has it in 16, 32 or 64 bits. */
function numberSource(number: number): string {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(number);
  return `${number}|${escaped(word)}|\\xcd${escaped(word.subarray(2))}`;
}

function escaped(bytes: Buffer): string {
  return bytes.toString("hex").replace(/../g, "\\x$&");
}
