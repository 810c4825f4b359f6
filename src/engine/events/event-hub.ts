/** Passes events to the owner of a runtime and to other listeners, such as clients. Events without a listener are not created. */

import type { EventType, eventTypes } from "./event-types.ts";
import type { EventSink, KronEvents, RecordTap } from "./events.ts";

/** The name of an event. */
export type EventName = (typeof eventTypes)[EventType];

/** Receives events; must not throw. */
export type EventListener = <Name extends EventName>(name: Name, event: KronEvents[Name][0]) => void;

interface Subscription {
  readonly names: ReadonlySet<EventName>;
  readonly listener: EventListener;
}

/** Passes events on. */
export class EventHub implements EventSink {
  /** Gets events without the other listeners. */
  readonly owner: EventSink;
  readonly #subscriptions = new Set<Subscription>();
  readonly #taps = new Set<RecordTap>();
  /** The listeners for records; undefined when there are none, which costs nothing. */
  tap: RecordTap | undefined;

  constructor(owner: EventSink) {
    this.owner = owner;
  }

  has(name: EventName, isUsual?: boolean): boolean {
    if (this.owner.has(name, isUsual)) return true;
    if (this.#subscriptions.size === 0) return false;
    for (const { names } of this.#subscriptions) if (names.has(name)) return true;
    return false;
  }

  emit<Name extends EventName>(name: Name, event: KronEvents[Name][0]): void {
    if (this.#subscriptions.size > 0) {
      for (const { names, listener } of this.#subscriptions) if (names.has(name)) listener(name, event);
    }
    this.owner.emit(name, event);
  }

  /** Calls `listener` for events with these names from now on. Returns a function that ends this. */
  subscribe(names: ReadonlySet<EventName>, listener: EventListener): () => void {
    const subscription = { names, listener };
    this.#subscriptions.add(subscription);
    return () => {
      this.#subscriptions.delete(subscription);
    };
  }

  /** Calls `tap` with every applied record from now on, before any event. Returns a function that ends this. */
  tapRecords(tap: RecordTap): () => void {
    this.#taps.add(tap);
    this.#connect();
    return () => {
      this.#taps.delete(tap);
      this.#connect();
    };
  }

  /** A single listener is called directly, as there is usually only one. */
  #connect(): void {
    const taps = [...this.#taps];
    const tellAll: RecordTap = (...applied) => {
      for (const tap of taps) tap(...applied);
    };
    this.tap = taps.length < 2 ? taps[0] : tellAll;
  }
}

/** The type of an event with this `name`. */
export function typeOfEvent(name: keyof KronEvents, event: KronEvents[EventName][0]): EventType {
  switch (name) {
    case "run":
    case "missed":
    case "timer":
    case "worker":
    case "pause":
      return (event as KronEvents[typeof name][0]).type;
    case "clock":
      return "CLOCK_STEPPED";
    default:
      return name.toUpperCase() as Uppercase<typeof name>;
  }
}
