/** Subscribes to the events of an engine in another process, for as long as this process has listeners. */

import type { Caller } from "../../api/contract/operations.ts";
import type { FeedItem } from "../../api/contract/results.ts";
import type { JournalEvent, Replay } from "../../api/telemetry/event-feeds.ts";
import { isPlainObject, type RawOptions } from "../../core/options/option-parser.ts";
import type { EventHub, EventName } from "../../engine/events/event-hub.ts";
import {
  createPositionCounter,
  type EventPosition,
  endOfEntry,
  firstEntryAfter,
  isAfter,
  isPositionItem,
  nextPosition,
} from "../../engine/events/event-position.ts";
import { type EventType, eventTypeNames, eventTypes } from "../../engine/events/event-types.ts";
import { type EventSink, emitEntry, type KronEvents } from "../../engine/events/events.ts";
import type { IpcClient } from "../../ipc/client.ts";
import type { Logger } from "../../ports.ts";
import { isKronErrorCode, KronError } from "../../primitives/errors.ts";
import { randomId, systemRandom } from "../../system/system.ts";
import type { OnReplay } from "../local/engine-host.ts";
import type { EventInterest } from "../node/early-events.ts";
import type { LogLocation } from "../storage/replay-events.ts";

/** Events that this process emits itself. */
const localEventNames: ReadonlySet<EventName> = new Set(["shutdown"]);

/** Event types that don't come from log entries, and so can't be replayed. */
const unloggedTypes: readonly string[] = ["ERROR", "WARNING", "WRITABLE"] satisfies EventType[];

interface Subscription {
  readonly types: readonly EventType[];
  readonly stream: AsyncIterableIterator<FeedItem>;
  /**
   * Aborted when the last listener is removed or the connection is lost. Shared with the subscriptions that this one
   * replaced.
   */
  readonly abort: AbortController;
}

/**
 * Forwards the events that have listeners. Events missed while disconnected are replayed from the log after
 * reconnecting.
 */
export class RemoteEvents {
  /**
   * This process's listeners only. Once it's the leader, other processes subscribe to its hub too, and they've already
   * seen these events.
   */
  readonly #localSink: EventSink;
  readonly #logger: Logger;
  readonly #replay: Replay | undefined;
  readonly #streamId = randomId(systemRandom());
  #client: IpcClient | undefined;
  #subscription: Subscription | undefined;
  /** Resolves once the latest subscription has been read to its end. */
  #reading: Promise<void> | undefined;
  /** The position after the last event. Undefined before the first connection. */
  #position: EventPosition | undefined;
  /** The event types that `#position` was counted under. */
  #positionTypes: readonly EventType[] = [];
  /** Whether the log may have events after `#position` that the feed won't send. */
  #isBehind = false;
  #liveWaiters: (() => void)[] = [];

  /** Without `replay`, missed events are lost. */
  constructor(hub: EventHub, logger: Logger, replay: Replay | undefined) {
    this.#localSink = hub.primary;
    this.#logger = logger;
    this.#replay = replay;
  }

  /** Replays missed events from `log`. */
  static withLog(hub: EventHub, logger: Logger, log: LogLocation): RemoteEvents {
    return new RemoteEvents(hub, logger, replayFrom(log));
  }

  /** Subscribes on this connection. */
  connect(client: IpcClient): void {
    this.#client = client;
    // Without listeners the position stops advancing, and the next listener would get every event since then.
    if (this.#wantedTypes().length === 0) this.#position = undefined;
    this.#isBehind = this.#position !== undefined;
    this.update();
  }

  /** Resolves once the subscription is live or the connection is lost. Only waits for the first subscription. */
  whenLive(): Promise<void> {
    if (this.#subscription === undefined || (this.#position !== undefined && this.#positionTypes.length > 0))
      return Promise.resolve();
    return new Promise((resolve) => this.#liveWaiters.push(resolve));
  }

  /** Call when the connection is lost, which also ends its streams. */
  disconnect(): void {
    this.#client = undefined;
    this.#subscription?.abort.abort();
    this.#subscription = undefined;
    this.#onLive();
  }

  /** The events that the next connection will ask to have replayed. */
  get interest(): EventInterest {
    const names = namesOf([...this.#wantedTypes(), ...this.#positionTypes]);
    return { names, firstIndex: this.#position ? firstEntryAfter(this.#position) : Number.POSITIVE_INFINITY };
  }

  /** Makes the first connection replay the events after entry `index`. */
  startAfter(index: number): void {
    this.#position ??= endOfEntry(index);
  }

  /**
   * For an engine that's becoming the leader: emits the events for the entries it replays, except those already
   * emitted.
   */
  readonly onReplay: OnReplay = (snapshot) => {
    const lastPosition = this.#position;
    if (lastPosition === undefined) return () => undefined;

    const { appliedIndex } = snapshot;
    if (isAfter(endOfEntry(appliedIndex), lastPosition)) {
      // A leader that shut down cleanly left a snapshot of everything, so its last events have to be read from the log
      // asynchronously.
      const subscription = { types: this.#wantedTypes(), abort: new AbortController() };
      this.#position = endOfEntry(appliedIndex);
      void this.#catchUp(subscription, lastPosition, appliedIndex);
    }

    const types = this.#wantedTypes();
    const names = namesOf([...types, ...this.#positionTypes]);
    const forward = this.#createReplayEmitter(this.#position ?? lastPosition, types);
    let index = 0;
    const sink: EventSink = {
      has: (name) => names.has(name),
      emit: (name, event) => void forward(index, name, event),
    };

    return (state, entry, applied) => {
      index = state.appliedIndex;
      emitEntry(sink, state, entry, applied);
    };
  };

  /** Call when the listeners have changed. */
  update(): void {
    if (this.#client === undefined) return;

    const types = this.#wantedTypes();
    const previous = this.#subscription;
    if (types.join() === (previous?.types.join() ?? "")) return;

    if (types.length === 0) {
      previous?.abort.abort();
      void previous?.stream.return?.();
      this.#subscription = undefined;
      this.#position = undefined;
      this.#onLive();
      return;
    }

    // The leader ends the previous stream exactly where this one starts, so reading them in sequence leaves no gap.
    const request = { types, begin: true, streamId: this.#streamId };
    const stream = (this.#client as Caller).stream("events", request, { needsAck: isPositionItem });
    this.#subscription = { types, stream, abort: previous?.abort ?? new AbortController() };
    this.#reading = this.#read(this.#subscription, previous && this.#reading);
  }

  #wantedTypes(): EventType[] {
    return eventTypeNames.filter((type) => this.#isWanted(eventTypes[type]));
  }

  #isWanted(name: EventName): boolean {
    return !localEventNames.has(name) && this.#localSink.has(name);
  }

  async #read(subscription: Subscription, previousReading: Promise<void> | undefined): Promise<void> {
    const { signal } = subscription.abort;
    await previousReading;
    try {
      for await (const item of subscription.stream) {
        if (item.kind === "begin") await this.#onFeedStart(subscription, item.index);
        if (signal.aborted) return;
        this.#onItem(item);
      }
    } catch (error) {
      // A lost connection is reported elsewhere.
      if (signal.aborted) return;
      this.#logger.debug({ err: error }, "The event feed ended");
      this.#onLive();
    }
  }

  #onItem(item: FeedItem): void {
    if (item.kind === "dropped") {
      this.#logger.warn({ count: item.count }, "Dropped events because this process wasn't consuming them fast enough");
      this.#position = item.position;
    } else if (item.kind === "event") {
      if (item.index !== undefined) this.#position = nextPosition(this.#position ?? endOfEntry(0), item.index);
      if (this.#isWanted(item.name)) emit(this.#localSink, item.name, item.event);
    }
  }

  /** The feed resumes after entry `index`. Replays any earlier events that we missed first. */
  async #onFeedStart(subscription: Subscription, index: number): Promise<void> {
    const { signal } = subscription.abort;
    if (signal.aborted) return;

    const lastPosition = this.#position;
    if (this.#isBehind && lastPosition !== undefined && isAfter(endOfEntry(index), lastPosition)) {
      await this.#catchUp(subscription, lastPosition, index);
    }

    // If aborted, the next subscription resumes from the current position.
    if (signal.aborted) return;
    this.#isBehind = false;
    this.#position = endOfEntry(index);
    this.#positionTypes = subscription.types;
    this.#onLive();
  }

  #onLive(): void {
    for (const resolve of this.#liveWaiters.splice(0)) resolve();
  }

  async #catchUp(
    { types, abort: { signal } }: Omit<Subscription, "stream">,
    lastPosition: EventPosition,
    untilIndex: number,
  ): Promise<void> {
    if (types.every((type) => unloggedTypes.includes(type))) return;

    const emitIfNew = this.#createReplayEmitter(lastPosition, types);
    const replayedTypes = [...new Set([...types, ...this.#positionTypes])];
    const isReconnect = this.#positionTypes.length > 0;
    let lostEntries = 0;
    let events = 0;
    let emittedIndex = lastPosition.index;

    const forward = (replayed: JournalEvent): void => {
      if (signal.aborted) return;
      if (replayed.kind === "dropped") lostEntries += replayed.lastIndex - replayed.firstIndex + 1;
      else if (emitIfNew(replayed.index, eventTypes[replayed.event.type], replayed.event)) {
        events += 1;
        emittedIndex = replayed.index;
      }
    };

    const range = { types: replayedTypes, firstIndex: firstEntryAfter(lastPosition), lastIndex: untilIndex };
    try {
      if (this.#replay === undefined) lostEntries = untilIndex - lastPosition.index;
      else await this.#replay(range, forward, signal);
    } catch (err) {
      if (signal.aborted) return;
      lostEntries = untilIndex - emittedIndex;
      this.#logger.debug({ err }, "Cannot replay events from the journal");
    }

    if (events > 0 && isReconnect)
      this.#logger.info({ events }, "Reconnected and replayed the missed events from the journal");
    if (lostEntries > 0) {
      this.#logger.warn({ entries: lostEntries }, "Reconnected, but the events for some journal entries were lost");
    }
  }

  /**
   * Returns a function that emits a replayed event if it comes after `after`, and returns whether it did. A position
   * only counts subscribed events, so the rest of its entry is replayed under the types that it was counted under, and
   * later entries under `types`.
   */
  #createReplayEmitter(
    after: EventPosition,
    types: readonly EventType[],
  ): (index: number, name: EventName, event: unknown) => boolean {
    const positionOfNext = createPositionCounter();
    const earlier = { types: this.#positionTypes, names: namesOf(this.#positionTypes) };
    const current = { types, names: namesOf(types) };

    return (index, name, event) => {
      const filter = index === after.index ? earlier : current;
      if (!filter.names.has(name)) return false;
      const position = positionOfNext(index);
      if (!isAfter(position, after)) return false;

      // After a failover, events from before the snapshot may arrive after newer ones.
      if (this.#position === undefined || isAfter(position, this.#position)) {
        this.#position = position;
        this.#positionTypes = filter.types;
      }

      if (!this.#isWanted(name)) return false;
      emit(this.#localSink, name, event);
      return true;
    };
  }
}

/** Returns a `Replay` that reads `log`, and loads its code on first use. */
export function replayFrom(log: LogLocation): Replay {
  return async (...args) => (await import("../storage/replay-events.ts")).replayInChildProcess(log)(...args);
}

function namesOf(types: readonly EventType[]): ReadonlySet<EventName> {
  return new Set(types.map((type) => eventTypes[type]));
}

function emit(sink: EventSink, name: EventName, event: unknown): void {
  const value = isPlainObject(event) ? event : {};
  switch (name) {
    case "writable":
      sink.emit("writable", value.isWritable === true);
      break;
    case "error":
    case "warning":
      sink.emit(name, parseError(value));
      break;
    default:
      // Safe to cast, because it came from a process that speaks the same protocol version.
      (sink.emit as (name: EventName, event: unknown) => void).call(
        sink,
        name,
        value as unknown as KronEvents["run"][0],
      );
  }
}

function parseError({ code, message, hint }: RawOptions): KronError {
  const errorCode = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  return new KronError(errorCode, String(message), typeof hint === "string" ? { hint } : {});
}
