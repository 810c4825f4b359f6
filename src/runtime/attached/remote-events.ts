/** Subscribes to the events of an engine in another process, for as long as this process has listeners. */

import type { Caller } from "../../api/contract/operations.ts";
import type { FeedItem } from "../../api/contract/results.ts";
import type { JournalEvent, Replay } from "../../api/telemetry/event-feeds.ts";
import { isPlainObject, type RawOptions } from "../../core/options/option-parser.ts";
import type { EventHub, EventName } from "../../engine/events/event-hub.ts";
import {
  countPositions,
  type EventPosition,
  endOfEntry,
  firstEntryAfter,
  isAfter,
  nextPosition,
} from "../../engine/events/event-position.ts";
import { type EventType, eventTypeNames, eventTypes } from "../../engine/events/event-types.ts";
import { type EventSink, emitEntry, type KronEvents } from "../../engine/events/events.ts";
import type { IpcClient } from "../../ipc/client.ts";
import type { Logger } from "../../ports.ts";
import { isKronErrorCode, KronError } from "../../primitives/errors.ts";
import { randomId, systemRandom } from "../../system/system.ts";
import type { OnReplay } from "../local/engine-host.ts";
import type { LogLocation } from "../storage/replay-events.ts";

/** Events that this process emits itself. */
const ownNames: ReadonlySet<EventName> = new Set(["shutdown"]);

/** Event types that don't come from log entries, and so can't be replayed. */
const unloggedTypes: readonly string[] = ["ERROR", "WARNING", "WRITABLE"] satisfies EventType[];

interface Subscription {
  readonly types: readonly EventType[];
  readonly stream: AsyncIterableIterator<FeedItem>;
  /** Aborted when the last listener is removed or the connection is lost. Shared with the subscriptions that this one replaced. */
  readonly ending: AbortController;
}

/** Forwards the events that have listeners. Events missed while disconnected are replayed from the log after reconnecting. */
export class AttachedEvents {
  /**
   * This process's listeners only. Once it's the leader, other processes subscribe to its hub too, and they've already seen these events.
   */
  readonly #own: EventSink;
  readonly #logger: Logger;
  readonly #replay: Replay | undefined;
  readonly #streamId = randomId(systemRandom());
  #client: IpcClient | undefined;
  #subscription: Subscription | undefined;
  /** Resolves once the latest subscription has been read to its end. */
  #reading: Promise<void> | undefined;
  /** The position after the last event. Undefined before the first connection. */
  #place: EventPosition | undefined;
  /** The event types that `#place` was counted under. */
  #placeTypes = "";
  /** Whether the log may have events after `#place` that the feed won't send. */
  #isBehind = false;
  #whenBegun: (() => void)[] = [];

  /** Without `replay`, missed events are lost. */
  constructor(hub: EventHub, logger: Logger, replay: Replay | undefined) {
    this.#own = hub.owner;
    this.#logger = logger;
    this.#replay = replay;
  }

  /** Replays missed events from `log`. Without one, such as when the log is on another machine, they're lost. */
  static withLog(hub: EventHub, logger: Logger, log: LogLocation | undefined): AttachedEvents {
    const replay: Replay | undefined =
      log && (async (...args) => (await import("../storage/replay-events.ts")).replayInChildProcess(log)(...args));
    return new AttachedEvents(hub, logger, replay);
  }

  /** Subscribes on this connection. */
  connect(client: IpcClient): void {
    this.#client = client;
    this.#isBehind = this.#place !== undefined;
    this.update();
  }

  /** Resolves once the subscription is live, or the connection is lost. */
  begun(): Promise<void> {
    if (this.#subscription === undefined || this.#place !== undefined) return Promise.resolve();
    return new Promise((resolve) => this.#whenBegun.push(resolve));
  }

  /** Call when the connection is lost, which also ends its streams. */
  disconnect(): void {
    this.#client = undefined;
    this.#subscription?.ending.abort();
    this.#subscription = undefined;
    this.#noteBegun();
  }

  /** Records that this process, as the leader, emitted the events for every entry up to `index`. */
  notePassed(index: number): void {
    this.#place = this.#wanted().length === 0 ? undefined : endOfEntry(index);
  }

  /** For an engine that's becoming the leader: emits the events for the entries it replays, except those already emitted. */
  readonly onReplay: OnReplay = (snapshot) => {
    this.#countTypes(this.#wanted());
    const place = this.#place;
    if (place === undefined) return () => undefined;
    const { appliedIndex } = snapshot;
    if (isAfter(endOfEntry(appliedIndex), place)) {
      // A leader that shut down cleanly left a snapshot of everything, so its last events have to be read from the log asynchronously.
      const subscription = { types: this.#wanted(), ending: new AbortController() };
      this.#place = endOfEntry(appliedIndex);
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
      emitEntry(sink, state, entry, applied);
    };
  };

  /** Call when the listeners have changed. */
  update(): void {
    if (this.#client === undefined) return;
    const types = this.#wanted();
    const previous = this.#subscription;
    if (types.join() === (previous?.types.join() ?? "")) return;
    if (types.length === 0) {
      previous?.ending.abort();
      void previous?.stream.return?.();
      this.#subscription = undefined;
      this.#place = undefined;
      this.#noteBegun();
      return;
    }
    // The leader ends the previous stream exactly where this one starts, so reading them in sequence leaves no gap.
    const stream = (this.#client as Caller).stream("events", { types, begin: true, streamId: this.#streamId });
    this.#subscription = { types, stream, ending: previous?.ending ?? new AbortController() };
    this.#reading = this.#read(this.#subscription, previous && this.#reading);
  }

  #wanted(): EventType[] {
    return eventTypeNames.filter((type) => this.#isWanted(eventTypes[type]));
  }

  #isWanted(name: EventName): boolean {
    return !ownNames.has(name) && this.#own.has(name);
  }

  async #read(subscription: Subscription, previousReading: Promise<void> | undefined): Promise<void> {
    const { signal } = subscription.ending;
    await previousReading;
    try {
      for await (const item of subscription.stream) {
        if (item.kind === "begin") await this.#begin(subscription, item.index);
        if (signal.aborted) return;
        this.#take(item);
      }
    } catch (error) {
      // A lost connection is reported elsewhere.
      if (signal.aborted) return;
      this.#logger.debug({ err: error }, "The event feed ended");
      this.#noteBegun();
    }
  }

  #take(item: FeedItem): void {
    if (item.kind === "dropped") {
      this.#logger.warn({ count: item.count }, "Dropped events because this process wasn't consuming them fast enough");
      this.#place = item.position;
    } else if (item.kind === "event") {
      if (item.index !== undefined) this.#place = nextPosition(this.#place ?? endOfEntry(0), item.index);
      if (this.#isWanted(item.name)) emit(this.#own, item.name, item.event);
    }
  }

  /** The feed resumes after entry `index`. Replays any earlier events that we missed first. */
  async #begin(subscription: Subscription, index: number): Promise<void> {
    const { signal } = subscription.ending;
    if (signal.aborted) return;
    this.#countTypes(subscription.types);
    const place = this.#place;
    if (this.#isBehind && place !== undefined && isAfter(endOfEntry(index), place)) {
      await this.#catchUp(subscription, place, index);
    }
    // If aborted, the next subscription resumes from the current position.
    if (signal.aborted) return;
    this.#isBehind = false;
    this.#place = endOfEntry(index);
    this.#noteBegun();
  }

  /** A count made under other types would repeat events, so a change of types moves the position to the end of its entry. */
  #countTypes(types: readonly EventType[]): void {
    if (this.#place !== undefined && types.join() !== this.#placeTypes) this.#place = endOfEntry(this.#place.index);
    this.#placeTypes = types.join();
  }

  #noteBegun(): void {
    for (const resolve of this.#whenBegun.splice(0)) resolve();
  }

  async #catchUp(
    { types, ending: { signal } }: Omit<Subscription, "stream">,
    place: EventPosition,
    untilIndex: number,
  ): Promise<void> {
    if (types.every((type) => unloggedTypes.includes(type))) return;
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
    try {
      if (this.#replay === undefined) lostEntries = untilIndex - place.index;
      else await this.#replay({ types, firstIndex: firstEntryAfter(place), lastIndex: untilIndex }, pass, signal);
    } catch (err) {
      if (signal.aborted) return;
      lostEntries = untilIndex - passedIndex;
      this.#logger.debug({ err }, "Cannot replay events from the journal");
    }
    if (events > 0) this.#logger.info({ events }, "Reconnected and replayed the missed events from the journal");
    if (lostEntries > 0) {
      this.#logger.warn({ entries: lostEntries }, "Reconnected, but the events for some journal entries were lost");
    }
  }

  /** Returns a function that emits a replayed event if it comes after `after`, and returns whether it did. */
  #passer(after: EventPosition): (index: number, name: EventName, event: unknown) => boolean {
    const positionOfNext = countPositions();
    return (index, name, event) => {
      const position = positionOfNext(index);
      if (!isAfter(position, after)) return false;
      // After a failover, events from before the snapshot may arrive after newer ones.
      if (this.#place === undefined || isAfter(position, this.#place)) this.#place = position;
      emit(this.#own, name, event);
      return true;
    };
  }
}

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
      // Safe to cast, because it came from a process running the same version.
      (hub.emit as (name: EventName, event: unknown) => void).call(hub, name, value as unknown as KronEvents["run"][0]);
  }
}

function readError({ code, message, hint }: RawOptions): KronError {
  const known = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  return new KronError(known, String(message), typeof hint === "string" ? { hint } : {});
}
