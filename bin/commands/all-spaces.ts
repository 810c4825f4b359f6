/** Shows the spaces of a store as one runtime: whom a command asks, and how the answers become one. A directory is one space. */

import type { InputOf } from "../../src/api/operations.ts";
import type { EventOrGap, ListPosition, Peak, RuntimeStats, RuntimeStatus, Timeline } from "../../src/api/results.ts";
import { type EventType, eventTypes } from "../../src/engine/event-types.ts";
import { systemClock } from "../../src/system/system.ts";
import type { TimersWindow } from "../../src/tui/source.ts";
import type { CommandContext } from "../context.ts";
import type { FilesCaller } from "./offline/files-client.ts";

/** The time between two checks for a space that has got its first tenant. */
const checkMs = 2_000;
/** The most rows that `timer.window` gives. */
const rowsMax = 500;

/** Connections to all spaces, or their files. If one ends, or there is a new space, all end, and the view connects again. */
export class Spaces {
  /** The first one has the pauses that count. */
  readonly all: readonly [FilesCaller, ...FilesCaller[]];
  readonly #byNumber: ReadonlyMap<number, FilesCaller>;
  readonly #spaceOfTimer: CommandContext["spaceOfTimer"];
  #closing: Promise<unknown> | undefined;

  private constructor(byNumber: ReadonlyMap<number, FilesCaller>, { spaceOfTimer }: CommandContext) {
    this.#byNumber = byNumber;
    this.#spaceOfTimer = spaceOfTimer;
    // There is always the space of timers without a tenant, or the one that the URL names.
    this.all = [...byNumber.values()] as [FilesCaller];
    for (const client of this.all) client.onClose(() => void this.close());
  }

  /** Rejects with the first error of `open`. */
  static async open(context: CommandContext, open: (context: CommandContext) => Promise<FilesCaller>): Promise<Spaces> {
    const byNumber = new Map<number, FilesCaller>();
    try {
      for (const [number, space] of await spacesOf(context)) byNumber.set(number, await open(space));
    } catch (error) {
      for (const client of byNumber.values()) await client.close();
      throw error;
    }
    return new Spaces(byNumber, context);
  }

  /** The space of a timer. */
  of(timerId: string): FilesCaller {
    return this.#byNumber.get(this.#spaceOfTimer?.(timerId) ?? 0) ?? this.all[0];
  }

  /** The answers of all spaces. */
  each<Answer>(ask: (client: FilesCaller) => Promise<Answer>): Promise<Answer[]> {
    return Promise.all(this.all.map(ask));
  }

  /** The answers of the spaces that have some of these timers. */
  eachOf<Answer>(
    timerIds: readonly string[],
    ask: (client: FilesCaller, ids: readonly string[]) => Promise<Answer>,
  ): Promise<Answer[]> {
    const clients = [...new Set(timerIds.map((id) => this.of(id)))];
    const idsOf = (client: FilesCaller): string[] => timerIds.filter((id) => this.of(id) === client);
    return Promise.all(clients.map((client) => ask(client, idsOf(client))));
  }

  async close(): Promise<void> {
    // A client tells its listeners while it closes.
    this.#closing ??= Promise.resolve().then(() => Promise.allSettled(this.all.map((client) => client.close())));
    await this.#closing;
  }

  /** Closes all connections when the store has a new space. */
  watch(context: CommandContext): void {
    const isWanted = (): boolean => this.#closing === undefined;
    watchSpaces(context, this.#byNumber, isWanted, () => void this.close());
  }
}

/** A context for each space that the command is about, by its number. */
export async function spacesOf(context: CommandContext): Promise<ReadonlyMap<number, CommandContext>> {
  const found = (await context.findSpaces?.()) ?? [[0, context.dataDir] as const];
  return new Map([...found].map(([number, dataDir]) => [number, { ...context, dataDir }]));
}

/** Calls `onNew` once for each space that is not among `known`, while `isWanted`. It keeps no process alive. */
export function watchSpaces(
  context: CommandContext,
  known: ReadonlyMap<number, unknown>,
  isWanted: () => boolean,
  onNew: (number: number, space: CommandContext) => void,
): void {
  if (context.findSpaces === undefined) return;
  const check = async (): Promise<void> => {
    if (!isWanted()) return;
    // While the database is away, there is no new space.
    const found = await spacesOf(context).catch(() => undefined);
    for (const [number, space] of found ?? []) if (!known.has(number)) onNew(number, space);
    watchSpaces(context, found ?? known, isWanted, onNew);
  };
  systemClock().wakeAfter(checkMs, () => void check(), false);
}

type WindowQuery = InputOf<"timer.window"> & { readonly shift: number; readonly limit: number };

/** A part of the list of all timers. `ask` gives a part of the list of one space. */
export async function windowOfAll<Row>(
  query: WindowQuery,
  spaces: Pick<Spaces, "all" | "each">,
  ask: (client: FilesCaller, query: WindowQuery) => Promise<Window<Row>>,
): Promise<Window<Row>> {
  if (spaces.all.length === 1) return ask(spaces.all[0], query);
  const { sort, descending, anchor, shift, limit } = query;
  const compare = ([key, id]: ListPosition, [otherKey, otherId]: ListPosition): number =>
    key - otherKey || (id === otherId ? 0 : id < otherId === (sort === "id" && descending === true) ? 1 : -1);
  // All rows may be of one space, and on one side of the anchor.
  const after = limit + Math.max(0, shift);
  const before = anchor === undefined ? 0 : Math.min(rowsMax - after, Math.max(limit, -shift));
  const windows = await spaces.each((client) => ask(client, { ...query, shift: -before, limit: before + after }));
  const around = windows
    .flatMap(({ rows, places }) => places.map((place, at) => ({ place, row: rows[at] as Row })))
    .sort((one, other) => compare(one.place, other.place));
  const anchorAt = around.filter(({ place }) => anchor === "end" || (anchor && compare(place, anchor) < 0)).length;
  const start = Math.max(0, Math.min(anchorAt + shift, around.length - limit));
  const found = around.slice(start, start + limit);
  return {
    rows: found.map(({ row }) => row),
    places: found.map(({ place }) => place),
    position: sum(windows, ({ position }) => position) + start,
    total: sum(windows, ({ total }) => total),
    walkMs: Math.max(...windows.map(({ walkMs }) => walkMs)),
  };
}

/** A part of a list of timers. */
export type Window<Row> = Omit<TimersWindow, "rows"> & { readonly rows: readonly Row[] };

/** The forecasts of two spaces as one. */
export function bothTimelines(one: Timeline, other: Timeline): Timeline {
  const peaks = new Map<number, Peak>();
  for (const peak of [...one.peaks, ...other.peaks]) {
    const { count = 0, ids = [] } = peaks.get(peak.atMs) ?? {};
    peaks.set(peak.atMs, { ...peak, count: count + peak.count, ids: [...ids, ...peak.ids] });
  }
  return {
    ...one,
    counts: one.counts.map((count, at) => count + (other.counts[at] ?? 0)),
    overdue: one.overdue + other.overdue,
    peaks: [...peaks.values()].sort((a, b) => a.atMs - b.atMs),
    walkMs: Math.max(one.walkMs, other.walkMs),
  };
}

/** The counts of two spaces as one. The process is that of the first. */
export function bothStatuses(one: RuntimeStatus, other: RuntimeStatus): RuntimeStatus {
  const { timers, running, concurrency, waiting, due, abandoned, isWritable } = one;
  const counts = added({ timers, running, concurrency, waiting, due, abandoned }, other);
  return { ...one, ...counts, isWritable: isWritable && other.isWritable };
}

/** The figures of two spaces as one. The process is that of the first, and the lateness that of the worse. */
export function bothStats(one: RuntimeStats, other: RuntimeStats): RuntimeStats {
  const worse = (name: "p50Ms" | "p99Ms"): number | null =>
    other.lateness[name] === null ? one.lateness[name] : Math.max(one.lateness[name] ?? 0, other.lateness[name]);
  return {
    ...one,
    status: bothStatuses(one.status, other.status),
    states: added(one.states, other.states),
    isWhole: one.isWhole && other.isWhole,
    totals: added(one.totals, other.totals),
    lateness: { count: one.lateness.count + other.lateness.count, p50Ms: worse("p50Ms"), p99Ms: worse("p99Ms") },
    liveRuns: one.liveRuns + other.liveRuns,
    sizes: added(one.sizes, other.sizes),
  };
}

/** One item of each stream at a time, until one of them ends. */
export async function* inStep<Item>(streams: readonly AsyncIterable<Item>[]): AsyncGenerator<readonly Item[]> {
  const readers = streams.map((stream) => stream[Symbol.asyncIterator]());
  for (;;) {
    const results = await Promise.all(readers.map((reader) => reader.next()));
    if (results.some(({ done }) => done === true)) return;
    yield results.map(({ value }) => value);
  }
}

/** Whether each space records an event of this type. A step of the clock is not among them, as it may be that of one owner. */
export function isInAllSpaces(type: EventType): boolean {
  return eventTypes[type] === "pause";
}

/** The events of all spaces as they come. What all spaces have is taken from the first one. */
export function mixedEvents(streams: readonly AsyncIterable<EventOrGap>[]): AsyncGenerator<EventOrGap> {
  return mixed(streams.map((stream, at) => (at === 0 ? stream : ownEvents(stream))));
}

async function* ownEvents(stream: AsyncIterable<EventOrGap>): AsyncGenerator<EventOrGap> {
  for await (const item of stream) if (item.kind !== "event" || !isInAllSpaces(item.type)) yield item;
}

/** The items of all streams as they come, until one of them ends. Each stream is read only as fast as the result. */
async function* mixed<Item>(streams: readonly AsyncIterable<Item>[]): AsyncGenerator<Item> {
  const arrived: (readonly [reader: AsyncIterator<Item>, result: Promise<IteratorResult<Item>>])[] = [];
  let wake = (): void => undefined;
  const read = (reader: AsyncIterator<Item>): void => {
    const result = reader.next();
    const note = (): void => {
      arrived.push([reader, result]);
      wake();
    };
    result.then(note, note);
  };
  for (const stream of streams) read(stream[Symbol.asyncIterator]());
  for (;;) {
    const next = arrived.shift();
    if (next === undefined) {
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
      continue;
    }
    const { done, value } = await next[1];
    if (done === true) return;
    yield value;
    read(next[0]);
  }
}

function sum<Item>(items: readonly Item[], countOf: (item: Item) => number): number {
  return items.reduce((all, item) => all + countOf(item), 0);
}

function added<Name extends string>(one: Record<Name, number>, other: NoInfer<Record<Name, number>>) {
  const names = Object.keys(one) as Name[];
  return Object.fromEntries(names.map((name) => [name, one[name] + other[name]])) as Record<Name, number>;
}
