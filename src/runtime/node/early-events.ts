/**
 * A new leader applies entries before its own app has subscribed to events: the end of the previous term, and the runs
 * that were lost with it. Buffering their events saves the app from replaying the log, which is slow, and impossible if
 * the store was given as a pool.
 */

import type { JournalEvent } from "../../api/telemetry/event-feeds.ts";
import type { State } from "../../core/state/state.ts";
import type { EventName } from "../../engine/events/event-hub.ts";
import { type EventSink, emitEntry } from "../../engine/events/events.ts";
import type { OnReplay } from "../local/engine-host.ts";

/** The events that an app is waiting for. */
export interface EventInterest {
  readonly names: ReadonlySet<EventName>;
  /** The first entry that it may have missed. Infinity if it has only just started. */
  readonly firstIndex: number;
}

type IndexedEvent = Extract<JournalEvent, { kind: "event" }>;

/** Every event with one of `names`, from entry `firstIndex` on. */
export interface BufferedEvents extends EventInterest {
  readonly events: readonly IndexedEvent[];
}

const loggedNames: ReadonlySet<EventName> = new Set(["run", "missed", "timer", "worker", "pause", "queue"]);
/** Beyond this, the app has to replay the log after all. */
const maxEvents = 5_000;

/** Buffers an engine's events until `take`. */
export class EarlyEvents implements EventSink {
  /** The last entry before this term. */
  replayedIndex = 0;
  readonly #interest: EventInterest;
  #events: IndexedEvent[] | undefined = [];
  #state: State | undefined;
  #loadedIndex = 0;

  constructor(interest: EventInterest) {
    this.#interest = interest;
  }

  readonly onReplay: OnReplay = (loaded) => {
    this.#state = loaded;
    this.#loadedIndex = loaded.appliedIndex;
    this.replayedIndex = loaded.appliedIndex;

    return (state, entry, applied) => {
      this.replayedIndex = state.appliedIndex;
      if (state.appliedIndex >= this.#interest.firstIndex) emitEntry(this, state, entry, applied);
    };
  };

  has(name: EventName): boolean {
    return this.#events !== undefined && this.#interest.names.has(name) && loggedNames.has(name);
  }

  emit(name: EventName, event: unknown): void {
    if (this.#state === undefined || !this.has(name)) return;
    if (this.#events?.length === maxEvents) this.#events = undefined;
    this.#events?.push({ kind: "event", index: this.#state.appliedIndex, event: event as IndexedEvent["event"] });
  }

  /**
   * Stops buffering, and returns the events. Returns undefined if there were too many, or they've been taken already.
   */
  take(): BufferedEvents | undefined {
    const events = this.#events;
    this.#events = undefined;

    const wantedIndex = Math.min(this.#interest.firstIndex, this.replayedIndex + 1);
    return events && { names: this.#interest.names, firstIndex: Math.max(wantedIndex, this.#loadedIndex + 1), events };
  }
}
