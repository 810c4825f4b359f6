/**
 * Events for clients over HTTP. The latest events are in one ring. Each reader has its own position. A reader that is too slow loses the
 * oldest events and gets their number. The ring is created with the first reader.
 *
 * A position is an entry of the log and an event within it, so it is the same in the next process and on every node of a cluster. Events
 * before the ring are read from the journal, once for all readers that reconnect together.
 */

import { splitScopedId } from "../core/ids.ts";
import type { EventHub, EventName } from "../engine/event-hub.ts";
import { eventTypes } from "../engine/event-types.ts";
import type { KronEvents } from "../engine/events.ts";
import type { ApiEvent, EventFeed, EventsQuery, TakenEvents } from "./results.ts";

/** An event in the journal, or a gap of entries that it no longer has. */
export type JournalEvent =
  | { readonly kind: "event"; readonly index: number; readonly event: LoggedEvent }
  | { readonly kind: "dropped"; readonly firstIndex: number; readonly lastIndex: number };

type LoggedEvent = KronEvents["run" | "missed" | "timer" | "worker" | "pause"][0];

/** Reads the events of the entries from `firstIndex` to `lastIndex`, the oldest first: the same that `EventFeeds` gives. */
export type ReadPast = (
  firstIndex: number,
  lastIndex: number,
  add: (event: JournalEvent) => void,
  signal: AbortSignal,
) => Promise<void>;

/** Number of events in the ring. */
const keptMax = 8_192;
const takenMax = 1_000;
const names: ReadonlySet<EventName> = new Set<EventName>(["run", "missed", "timer", "worker", "pause"]);
const positionPattern = /^([0-9a-z]{9})-([0-9a-z]{3})$/;
/** A position after all events of an entry. */
const entryEnd = "zzz";

interface Reader {
  readonly query: EventsQuery;
  readonly notify: () => void;
  /** The number of the next event in the ring for this reader. */
  next: number;
  /** Events that it has missed since its last `take()`. `isExact` is false if there may be more. */
  lostCount: number;
  isExact: boolean;
  isNotified: boolean;
  /** The events before the ring, for a reader that connects again; undefined once it has them all. */
  past: Past | undefined;
}

/** The events between two positions, for a reader that connects again. */
interface Past {
  readonly after: string;
  readonly before: string;
  readonly events: ApiEvent[];
  isRead: boolean;
}

/** The feeds of one runtime. */
export class EventFeeds {
  readonly #events: EventHub;
  readonly #appliedIndex: () => number;
  readonly #readPast: ReadPast | undefined;
  readonly #kept: ApiEvent[] = [];
  readonly #readers = new Set<Reader>();
  readonly #positions = new Positions();
  readonly #closing = new AbortController();
  #count = 0;
  /** All events after this position are in the ring. */
  #keptAfter = "";
  #stop: (() => void) | undefined;
  #isReading = false;

  /** `appliedIndex` gives the current entry. Without `readPast`, events before the first reader are not available. */
  constructor(events: EventHub, appliedIndex: () => number, readPast: ReadPast | undefined) {
    this.#events = events;
    this.#appliedIndex = appliedIndex;
    this.#readPast = readPast;
  }

  open(query: EventsQuery, notify: () => void): EventFeed {
    if (this.#stop === undefined) {
      this.#keptAfter = this.#now;
      this.#stop = this.#events.subscribe(names, (_, event) => this.#take(event as LoggedEvent));
    }
    const reader: Reader = {
      query,
      notify,
      next: this.#count,
      lostCount: 0,
      isExact: true,
      isNotified: false,
      past: undefined,
    };
    if (query.since !== undefined) this.#goBack(reader, query.since);
    this.#readers.add(reader);
    if (reader.next < this.#count || reader.lostCount > 0) this.#wake(reader);
    if (reader.past !== undefined) void this.#catchUp();
    return {
      take: () => this.#read(reader),
      position: () => (reader.past === undefined && reader.next === this.#count ? this.#now : undefined),
      close: () => {
        this.#readers.delete(reader);
      },
    };
  }

  /** Closes all feeds. */
  close(): void {
    this.#closing.abort();
    this.#readers.clear();
    this.#stop?.();
  }

  /** The position after all events so far. */
  get #now(): string {
    return positionOf(this.#appliedIndex(), entryEnd);
  }

  get #firstKept(): number {
    return Math.max(0, this.#count - keptMax);
  }

  #goBack(reader: Reader, since: string): void {
    reader.next = this.#firstKept;
    const isKnown = positionPattern.test(since) && since <= this.#now;
    if (isKnown && since >= this.#keptAfter) {
      while (reader.next < this.#count && this.#at(reader.next).id <= since) reader.next += 1;
    } else if (isKnown && this.#readPast !== undefined) {
      const before = this.#firstKept < this.#count ? this.#at(this.#firstKept).id : this.#now;
      reader.past = { after: since, before, events: [], isRead: false };
    } else {
      reader.lostCount = 1;
      reader.isExact = false;
    }
  }

  #at(number: number): ApiEvent {
    return this.#kept[number % keptMax] as ApiEvent;
  }

  #take(event: LoggedEvent): void {
    const number = this.#count;
    if (number >= keptMax) this.#forget(number - keptMax);
    this.#kept[number % keptMax] = viewEvent(this.#positions.next(this.#appliedIndex()), event);
    this.#count += 1;
    for (const reader of this.#readers) this.#wake(reader);
  }

  /** Counts an event that leaves the ring for all readers that have not seen it. */
  #forget(number: number): void {
    const event = this.#at(number);
    this.#keptAfter = event.id;
    for (const reader of this.#readers) {
      if (reader.next > number) continue;
      reader.next = number + 1;
      if (isWanted(reader.query, event)) reader.lostCount += 1;
    }
  }

  /** Notifies a reader once, until it has taken all events. */
  #wake(reader: Reader): void {
    if (reader.isNotified || reader.past?.isRead === false) return;
    reader.isNotified = true;
    // Later, as the engine is still at work.
    queueMicrotask(reader.notify);
  }

  #read(reader: Reader): TakenEvents {
    const { past, lostCount, isExact } = reader;
    reader.isNotified = false;
    if (past?.isRead === false) return { events: [], lostCount: 0, isExact: true };
    reader.lostCount = 0;
    reader.isExact = true;
    const events = past === undefined ? this.#nextKept(reader) : past.events.splice(0, takenMax);
    if (past?.events.length === 0) reader.past = undefined;
    if (reader.past !== undefined || reader.next < this.#count) this.#wake(reader);
    return { events, lostCount, isExact };
  }

  #nextKept(reader: Reader): ApiEvent[] {
    const events: ApiEvent[] = [];
    for (; reader.next < this.#count && events.length < takenMax; reader.next++) {
      const event = this.#at(reader.next);
      if (isWanted(reader.query, event)) events.push(event);
    }
    return events;
  }

  /** Reads the journal for all readers that connected again, and once more for those that came meanwhile. */
  async #catchUp(): Promise<void> {
    if (this.#isReading) return;
    this.#isReading = true;
    // Other readers connect again in the same turn.
    await Promise.resolve();
    for (let late = this.#late(); late.length > 0; late = this.#late()) {
      try {
        await this.#readFor(late);
      } catch {
        // If the journal cannot be read, these readers get a count of missed events.
        for (const reader of late) reader.isExact = false;
      }
      for (const reader of late) {
        if (!reader.isExact) reader.lostCount = Math.max(1, reader.lostCount);
        if (reader.past !== undefined) reader.past.isRead = true;
        this.#wake(reader);
      }
    }
    this.#isReading = false;
  }

  #late(): Reader[] {
    return [...this.#readers].filter(({ past }) => past?.isRead === false);
  }

  async #readFor(readers: readonly Reader[]): Promise<void> {
    const positions = new Positions();
    const firstIndex = Math.min(...readers.map(({ past }) => firstEntryBehind(past?.after ?? "")));
    const add = (past: JournalEvent): void => {
      if (past.kind === "dropped") {
        for (const reader of readers) {
          if (firstEntryBehind(reader.past?.after ?? "") <= past.lastIndex) reader.isExact = false;
        }
        return;
      }
      const view = viewEvent(positions.next(past.index), past.event);
      for (const reader of readers) addPast(reader, view);
    };
    await this.#readPast?.(firstIndex, this.#appliedIndex(), add, this.#closing.signal);
  }
}

/** Numbers the events of an entry. */
class Positions {
  #index = 0;
  #number = 0;

  next(index: number): string {
    this.#number = index === this.#index ? this.#number + 1 : 0;
    this.#index = index;
    return positionOf(index, this.#number.toString(36).padStart(3, "0"));
  }
}

/** The id of an event. It grows from event to event, also when compared as text. */
function positionOf(index: number, event: string): string {
  return `${index.toString(36).padStart(9, "0")}-${event}`;
}

function firstEntryBehind(position: string): number {
  const [, index = "", event] = positionPattern.exec(position) ?? [];
  return Number.parseInt(index, 36) + (event === entryEnd ? 1 : 0);
}

/** Keeps as many events for each reader as the ring has. */
function addPast(reader: Reader, event: ApiEvent): void {
  const { past, query } = reader;
  if (past === undefined || event.id <= past.after || event.id >= past.before || !isWanted(query, event)) return;
  past.events.push(event);
  if (past.events.length < 2 * keptMax) return;
  reader.lostCount += past.events.splice(0, keptMax).length;
}

function isWanted({ tenant, types, name }: EventsQuery, event: ApiEvent): boolean {
  if (types !== undefined && !types.includes(event.type)) return false;
  if (name !== undefined && event.timerId !== name) return false;
  const isForAll = event.tenant === null && eventTypes[event.type] === "pause";
  return tenant === undefined || event.tenant === tenant || isForAll;
}

/** The event for clients, with their ids and without empty members. */
function viewEvent(id: string, event: LoggedEvent): ApiEvent {
  if (!("timerId" in event)) {
    if (!("workerId" in event)) return { id, ...event, tenant: event.tenant ?? null };
    const { type, atMs, workerId } = event;
    const worker = splitScopedId(workerId);
    return { id, type, atMs, tenant: worker.tenant, workerId: worker.name };
  }
  // All other events are about timers, and have some of the members of these two types.
  const of = event as KronEvents["run"][0] & Partial<Omit<KronEvents["missed"][0], "type" | "timerId">>;
  const timer = splitScopedId(of.timerId);
  const view: { -readonly [Member in keyof ApiEvent]: ApiEvent[Member] } = {
    id,
    type: of.type,
    atMs: of.atMs,
    tenant: timer.tenant,
    timerId: timer.name,
  };
  for (const member of members) {
    const value = of[member];
    if (value !== undefined) Object.assign(view, { [member]: value });
  }
  if (of.workerId !== undefined) view.workerId = splitScopedId(of.workerId).name;
  return view;
}

const members = [
  ...(["runId", "attempt", "scheduledAtMs", "missedCount", "durationMs", "result", "error", "retryAtMs"] as const),
  ...(["reason", "ending", "fencingToken", "count", "firstAtMs", "lastAtMs"] as const),
];
