/** Fans events out to the runtime's own listeners and to other subscribers, such as clients. */

import type { EventName, EventType } from "../../contract/events/event-types.ts";
import type { EventLocality, KronEvents, RunEvent } from "../../contract/events/events.ts";
import type { Run } from "../../core/model/runs/run.ts";
import type { EventSink, RecordTap } from "./events.ts";

/** Receives events. Must not throw. */
export type EventListener = <Name extends EventName>(
  name: Name,
  event: KronEvents[Name][0],
  origin?: EventOrigin,
) => void;

/** The process that ran an event's job, and the one that should act on the event. See `event-origin.ts`. */
export interface EventOrigin {
  readonly ranIn: string | undefined;
  readonly primary: string | undefined;
}

/** How an `EventOrigin` refers to the process that the engine is in. */
export const engineProcess = "";

/** The hub's own sink, which is in the engine's process. */
export interface PrimarySink {
  has: EventSink["has"];
  emit<Name extends EventName>(name: Name, event: KronEvents[Name][0], origin?: EventOrigin): void;
}

/** Whether an event has an `EventLocality`. */
export function isAboutJobs(name: EventName): boolean {
  return name === "run" || name === "job:cancelled" || name === "job:progress" || name === "missed" || name === "log";
}

export function localityIn(process: string, { ranIn, primary }: EventOrigin): EventLocality {
  return { isLocal: ranIn === process, isPrimary: primary === process };
}

interface Subscription {
  readonly names: ReadonlySet<EventName>;
  readonly listener: EventListener;
  readonly wantsRoutine: boolean;
}

/** An `EventSink` that forwards to a primary sink and to any subscribers. */
export class EventHub implements EventSink {
  /** Emit here to bypass the subscribers. */
  readonly primary: PrimarySink;
  readonly #subscriptions = new Set<Subscription>();
  readonly #taps = new Set<RecordTap>();
  /** The combined record listener, or undefined if there are none, so that the common case costs nothing. */
  tap: RecordTap | undefined;
  /** Set for each engine that emits here. It's given the event's run, or else that run's ID if there is one. */
  findOrigin: ((run: Run | string | undefined) => EventOrigin) | undefined;

  constructor(primary: PrimarySink) {
    this.primary = primary;
  }

  has(name: EventName, isRoutine?: boolean): boolean {
    if (this.primary.has(name, isRoutine)) return true;
    if (this.#subscriptions.size === 0) return false;

    for (const { names, wantsRoutine } of this.#subscriptions) {
      if (names.has(name) && (wantsRoutine || isRoutine === false)) return true;
    }
    return false;
  }

  emit<Name extends EventName>(name: Name, event: KronEvents[Name][0], run?: Run): void {
    const origin = isAboutJobs(name) ? this.findOrigin?.(run ?? (event as Partial<RunEvent>).runId) : undefined;
    if (this.#subscriptions.size > 0) {
      for (const { names, listener } of this.#subscriptions) if (names.has(name)) listener(name, event, origin);
    }
    this.primary.emit(name, event, origin);
  }

  /**
   * Subscribes `listener` to future events with these names. Without `wantsRoutine`, routine run events aren't built
   * just for it. Returns a function that unsubscribes.
   */
  subscribe(names: ReadonlySet<EventName>, listener: EventListener, { wantsRoutine = true } = {}): () => void {
    const subscription = { names, listener, wantsRoutine };
    this.#subscriptions.add(subscription);
    return () => {
      this.#subscriptions.delete(subscription);
    };
  }

  /**
   * Calls `tap` with every record applied from now on, before its events are emitted. Returns a function that
   * unsubscribes.
   */
  tapRecords(tap: RecordTap): () => void {
    this.#taps.add(tap);
    this.#rebuildTap();
    return () => {
      this.#taps.delete(tap);
      this.#rebuildTap();
    };
  }

  /** There's usually just one tap, so call it directly in that case. */
  #rebuildTap(): void {
    const taps = [...this.#taps];
    const notifyAll: RecordTap = (...applied) => {
      for (const tap of taps) tap(...applied);
    };
    this.tap = taps.length < 2 ? taps[0] : notifyAll;
  }
}

/** Returns the ID of the timer or enqueued job that an event is about, if any. */
export function storedIdOf(event: unknown): string | undefined {
  const { timerId, jobId } = event as Partial<KronEvents["run"][0]>;
  return timerId ?? jobId;
}

export function typeOfEvent(name: EventName, event: KronEvents[EventName][0]): EventType {
  switch (name) {
    case "run":
    case "job:cancelled":
    case "missed":
    case "timer":
    case "worker":
    case "pause":
    case "queue":
    case "node":
    case "health":
      return (event as KronEvents[typeof name][0]).type;
    case "job:progress":
      return "PROGRESS";
    case "clock":
      return "CLOCK_STEPPED";
    default:
      return name.toUpperCase() as Uppercase<typeof name>;
  }
}
