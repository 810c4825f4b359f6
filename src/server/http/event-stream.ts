/**
 * Server-sent events (WHATWG HTML, section 9.2). The stream reads the feed only as fast as its reader does. A reader that is too slow
 * misses events and gets their number, and does not delay others.
 */

import { Readable } from "node:stream";
import type { ApiEvent, EventFeed, EventsQuery, TakenEvents } from "../../api/api-events.ts";
import type { ServerApi } from "../../api/engine-api.ts";
import { toJson } from "../../api/json-form.ts";
import { event } from "../../api/server-forms.ts";
import type { CancelWait, Clock } from "../../ports.ts";
import type { Pass } from "./passes.ts";

/** How often something is sent, so that proxies and readers see that the connection works. */
const beatMs = 15_000;
/** A reader that reads nothing for this many beats counts as gone. */
const idleBeatsMax = 4;

/** What a stream needs. */
export interface EventStreamParts {
  readonly api: ServerApi;
  readonly clock: Clock;
  /** Says whether the reader may still see events. */
  readonly pass: Pick<Pass, "refusal">;
}

/** Sends events until the reader disconnects or loses its rights. */
export class EventStream extends Readable {
  readonly #parts: EventStreamParts;
  readonly #feed: EventFeed;
  #cancelBeat: CancelWait;
  #hasRoom = false;
  #idleBeats = 0;

  constructor(parts: EventStreamParts, query: EventsQuery) {
    super();
    this.#parts = parts;
    this.#feed = parts.api.events(query, () => this.#pass());
    this.#cancelBeat = this.#nextBeat();
    // Sent at once, so that the reader knows when the feed begins.
    this.push(`retry: 1000\n${positionText(this.#feed.position())}`);
  }

  override _read(): void {
    this.#hasRoom = true;
    this.#idleBeats = 0;
    this.#pass();
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#cancelBeat();
    this.#feed.close();
    done(error);
  }

  /** Ends the stream properly, so that the reader connects again. */
  finish(): void {
    if (this.destroyed || this.readableEnded) return;
    // No event may follow the end.
    this.#hasRoom = false;
    this.#feed.close();
    this.push(null);
  }

  #pass(): void {
    if (!this.#hasRoom || this.destroyed) return;
    const taken = this.#feed.take();
    const { events, lostCount } = taken;
    if (events.length === 0 && lostCount === 0) return;
    this.#send((lostCount > 0 ? lostText(taken) : "") + events.map(eventText).join(""));
  }

  #send(text: string): void {
    // The reader gets the reason when it connects again.
    if (this.#parts.pass.refusal() !== undefined) {
      this.finish();
      return;
    }
    this.#hasRoom = false;
    this.push(text);
  }

  #nextBeat(): CancelWait {
    return this.#parts.clock.wakeAfter(beatMs, () => this.#beat(), false);
  }

  #beat(): void {
    this.#cancelBeat = this.#nextBeat();
    this.#idleBeats += 1;
    if (this.#hasRoom) this.#send(positionText(this.#feed.position()));
    else if (this.#idleBeats > idleBeatsMax) this.destroy();
  }
}

/** One event. A reader sends its `id` as `Last-Event-ID` when it connects again. */
function eventText(one: ApiEvent): string {
  return `id: ${one.id}\nevent: ${one.type}\ndata: ${JSON.stringify(toJson(event, one))}\n\n`;
}

/** The number of events that the reader has missed. */
function lostText({ lostCount: count, isExact }: TakenEvents): string {
  return `event: LOST\ndata: ${JSON.stringify(isExact ? { count } : { count, is_exact: false })}\n\n`;
}

/** The reader's position in the feed, without an event. It continues there when it connects again. */
function positionText(position: string | undefined): string {
  return position === undefined ? ":\n\n" : `id: ${position}\n\n`;
}
