/** Events of a runtime in another process, requested while there are listeners. */

import type { JournalEvent, ReadPast } from "../api/event-feeds.ts";
import { isKronErrorCode, KronError } from "../core/errors.ts";
import { isPlainObject, type RawOptions } from "../core/options/option-reader.ts";
import type { LogRecord } from "../core/record.ts";
import type { EventHub, EventName } from "../engine/event-hub.ts";
import { type EventType, eventTypeNames, eventTypes } from "../engine/event-types.ts";
import { type EventSink, emitRecord, type KronEvents } from "../engine/events.ts";
import type { IpcClient } from "../ipc/client.ts";
import type { Logger } from "../ports.ts";
import type { OnReplay } from "./embedded.ts";
import type { LogPlace } from "./read-past.ts";

/** Events that this process creates itself. */
const ownNames: ReadonlySet<EventName> = new Set(["shutdown"]);

/** No entry of the log makes these. */
const unloggedTypes: readonly string[] = ["ERROR", "WARNING", "WRITABLE"] satisfies EventType[];

interface Subscription {
  readonly types: string;
  readonly stream: AsyncIterableIterator<unknown>;
  /** Aborted when another subscription replaces this one, or the connection is lost. */
  readonly ending: AbortController;
}

/** A position between two events: after `passed` events of an entry. Infinity: after all of them. */
interface Position {
  readonly index: number;
  readonly passed: number;
}

/** Reads events of these types from the log. */
type ReadTypes = (types: string) => Promise<ReadPast>;

/** Passes on the events that have listeners. Events during a lost connection are read from the log afterwards. */
export class AttachedEvents {
  /** The listeners of this process alone. After it has taken over, others listen to its hub, and have had these events. */
  readonly #own: EventSink;
  readonly #logger: Logger;
  readonly #readTypes: ReadTypes | undefined;
  #client: IpcClient | undefined;
  #subscription: Subscription | undefined;
  /** The position after the last event; undefined before the first connection. */
  #place: Position | undefined;
  /** Whether the log may have events after `#place` that the feed does not send. */
  #isBehind = false;
  #whenBegun: (() => void)[] = [];

  /** Without `readTypes`, missed events are lost. */
  constructor(hub: EventHub, logger: Logger, readTypes: ReadTypes | undefined) {
    this.#own = hub.owner;
    this.#logger = logger;
    this.#readTypes = readTypes;
  }

  /** Reads missed events from `log`; without it, as when the log is on another machine, they are lost. */
  static withLog(hub: EventHub, logger: Logger, log: LogPlace | undefined): AttachedEvents {
    const readTypes = log && (async (types: string) => (await import("./read-past.ts")).pastReader(log, types));
    return new AttachedEvents(hub, logger, readTypes);
  }

  /** Requests events on this connection. */
  connect(client: IpcClient): void {
    this.#client = client;
    this.#isBehind = this.#place !== undefined;
    this.update();
  }

  /** Resolves when new events arrive, or the connection is lost. */
  begun(): Promise<void> {
    if (this.#subscription === undefined || this.#place !== undefined) return Promise.resolve();
    return new Promise((resolve) => this.#whenBegun.push(resolve));
  }

  /** The connection was lost, and its streams with it. */
  disconnect(): void {
    this.#client = undefined;
    this.#subscription?.ending.abort();
    this.#subscription = undefined;
    this.#noteBegun();
  }

  /** This process had the engine, and has emitted the events of all entries up to `index`. */
  notePassed(index: number): void {
    this.#place = this.#wanted().length === 0 ? undefined : { index, passed: Number.POSITIVE_INFINITY };
  }

  /** For an engine that takes the log over: emits the events of the entries that it replays, unless they were emitted before. */
  readonly onReplay: OnReplay = (snapshot) => {
    const place = this.#place;
    if (place === undefined) return () => undefined;
    const { appliedIndex } = snapshot;
    if (isBefore(place, appliedIndex)) {
      // An owner that ended normally has left a snapshot of everything. Its last events come a little later, from the log.
      const subscription = { types: this.#wanted().join(), ending: new AbortController() };
      this.#place = { index: appliedIndex, passed: Number.POSITIVE_INFINITY };
      void this.#catchUp(subscription, place, appliedIndex);
    }
    const pass = this.#passer(this.#place ?? place);
    let index = 0;
    const sink: EventSink = {
      has: (name) => this.#isWanted(name),
      emit: (name, event) => void (this.#isWanted(name) && pass(index, name, event)),
    };
    return (state, entry, applied) => {
      index = state.appliedIndex;
      for (const [at, outcome] of applied.outcomes.entries()) {
        emitRecord(sink, state, entry[0], entry[at + 1] as LogRecord, outcome);
      }
    };
  };

  /** Call it when listeners have changed. */
  update(): void {
    if (this.#client === undefined) return;
    const wanted = this.#wanted();
    const types = wanted.join();
    if (types === (this.#subscription?.types ?? "")) return;
    this.#subscription?.ending.abort();
    void this.#subscription?.stream.return?.();
    this.#subscription = undefined;
    if (wanted.length === 0) {
      this.#place = undefined;
      this.#noteBegun();
      return;
    }
    const stream = this.#client.stream("events", { types: wanted, begin: true });
    this.#subscription = { types, stream, ending: new AbortController() };
    void this.#read(this.#subscription);
  }

  #wanted(): EventType[] {
    return eventTypeNames.filter((type) => this.#isWanted(eventTypes[type]));
  }

  #isWanted(name: EventName): boolean {
    return !ownNames.has(name) && this.#own.has(name);
  }

  async #read(subscription: Subscription): Promise<void> {
    const { signal } = subscription.ending;
    try {
      for await (const item of subscription.stream) {
        if (isPlainObject(item) && item.kind === "begin") await this.#begin(subscription, Number(item.index));
        if (signal.aborted) return;
        this.#take(item);
      }
    } catch (error) {
      // The end of the connection is reported elsewhere.
      if (signal.aborted) return;
      this.#logger.debug({ err: error }, "The feed of events has ended");
      this.#noteBegun();
    }
  }

  #take(item: unknown): void {
    if (!isPlainObject(item)) return;
    const { kind, name, event, count, index } = item;
    if (kind === "dropped") this.#logger.warn({ count }, "Events were dropped, as they were not taken fast enough");
    if (kind !== "event" || typeof name !== "string" || !(name in names)) return;
    if (typeof index === "number") this.#pass(index);
    emit(this.#own, name as EventName, event);
  }

  #pass(index: number): void {
    // The last events of a snapshot may come after those of later entries.
    if (index < (this.#place?.index ?? 0)) return;
    this.#place = { index, passed: index === this.#place?.index ? this.#place.passed + 1 : 1 };
  }

  /** The feed continues after entry `index`, and waits until earlier events were passed on. */
  async #begin(subscription: Subscription, index: number): Promise<void> {
    const { signal } = subscription.ending;
    const place = this.#place;
    if (this.#isBehind && place !== undefined && isBefore(place, index)) {
      await this.#catchUp(subscription, place, index);
    }
    // Otherwise the next subscription continues from here.
    if (signal.aborted) return;
    this.#isBehind = false;
    this.#place = { index, passed: Number.POSITIVE_INFINITY };
    this.#noteBegun();
  }

  #noteBegun(): void {
    for (const resolve of this.#whenBegun.splice(0)) resolve();
  }

  async #catchUp(
    { types, ending: { signal } }: Omit<Subscription, "stream">,
    place: Position,
    untilIndex: number,
  ): Promise<void> {
    if (types.split(",").every((type) => unloggedTypes.includes(type))) return;
    const passNew = this.#passer(place);
    let lostEntries = 0;
    let events = 0;
    let passedIndex = place.index;
    const pass = (past: JournalEvent): void => {
      if (signal.aborted) return;
      if (past.kind === "dropped") lostEntries += past.lastIndex - past.firstIndex + 1;
      else if (passNew(past.index, eventTypes[past.event.type], past.event)) {
        events += 1;
        passedIndex = past.index;
      }
    };
    const firstIndex = place.passed === Number.POSITIVE_INFINITY ? place.index + 1 : place.index;
    try {
      if (this.#readTypes === undefined) lostEntries = untilIndex - place.index;
      else await (await this.#readTypes(types))(firstIndex, untilIndex, pass, signal);
    } catch (err) {
      if (signal.aborted) return;
      lostEntries = untilIndex - passedIndex;
      this.#logger.debug({ err }, "The journal could not be read for events");
    }
    if (events > 0)
      this.#logger.info({ events }, "Connected again: the events that were missed were read from the journal");
    if (lostEntries > 0) {
      this.#logger.warn({ entries: lostEntries }, "Connected again: the events of these journal entries are missing");
    }
  }

  /** Passes on the events of the log after `place`. The result says whether an event was passed on. */
  #passer({ index: firstIndex, passed }: Position): (index: number, name: EventName, event: unknown) => boolean {
    let passedBefore = passed;
    return (index, name, event) => {
      if (index < firstIndex) return false;
      if (index === firstIndex && passedBefore > 0) {
        passedBefore -= 1;
        return false;
      }
      this.#pass(index);
      emit(this.#own, name, event);
      return true;
    };
  }
}

/** Whether the entries up to `index` may have events after `position`. */
function isBefore(position: Position, index: number): boolean {
  return position.index < index || (position.index === index && position.passed < Number.POSITIVE_INFINITY);
}

const names = Object.fromEntries(Object.values(eventTypes).map((name) => [name, true]));

function emit(hub: EventSink, name: EventName, event: unknown): void {
  const value = isPlainObject(event) ? event : {};
  switch (name) {
    case "writable":
      hub.emit("writable", value.isWritable === true);
      break;
    case "error":
    case "warning":
      hub.emit(name, readError(value));
      break;
    default:
      // A process of the same version created it.
      (hub.emit as (name: EventName, event: unknown) => void).call(hub, name, value as unknown as KronEvents["run"][0]);
  }
}

function readError({ code, message, hint }: RawOptions): KronError {
  const known = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  return new KronError(known, String(message), typeof hint === "string" ? { hint } : {});
}
