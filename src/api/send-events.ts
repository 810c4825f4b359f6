/**
 * `events` on the socket: new events, as items `{ kind: "event", name, event }`. For a slow client, a limited number of events is kept. The
 * oldest are dropped, and `{ kind: "dropped", count }` takes their place. `event-feeds.ts` does the same for HTTP, where thousands of
 * readers share one ring.
 *
 * Parameters: `types`, a list of the names below; `timerId`; `keep`, the number of events to keep, for clients that prefer new events to
 * complete ones; and `begin`, for clients that also read the log. With `begin`, the first item has the entry after which the feed begins,
 * and after each checkpoint another item has the entry up to which it is complete.
 */

import type { KronError } from "../core/errors.ts";
import { wellFormed } from "../core/logged-error.ts";
import { checkPayload, copyPayload } from "../core/payload.ts";
import type { Engine } from "../engine/engine.ts";
import { type EventName, typeOfEvent } from "../engine/event-hub.ts";
import { type EventType, eventTypeNames, eventTypes } from "../engine/event-types.ts";
import type { KronEvents, OutputEvent, ProgressEvent } from "../engine/events.ts";
import type { IpcStream } from "../ipc/methods.ts";
import type { InputOf } from "./operations.ts";
import type { FeedItem } from "./results.ts";
import { roughBytes } from "./rough-bytes.ts";
import type { ServedRuntime } from "./served-runtime.ts";

const itemsMax = 4_096;
const bytesMax = 1024 * 1024;
const fieldsBytesMax = 16 * 1024;
/** Events that are in the log. */
const logged: ReadonlySet<EventName> = new Set(["run", "missed", "timer", "worker", "pause", "clock"]);

/** Sends events until the client disconnects. */
export function sendEvents(
  runtime: ServedRuntime,
  { types = eventTypeNames, timerId, keep = itemsMax, begin }: InputOf<"events">,
  stream: IpcStream,
): void {
  // The client may have gone while this module was loaded. Then no other event would end the feed.
  if (stream.signal.aborted) return;
  const feed = new EventSender(runtime.engine, stream, new Set(types), timerId, keep);
  if (begin === true) {
    feed.begin();
    // Readers need not look for events in entries that the log may soon no longer have.
    const stop = runtime.snapshots.onWritten(() => feed.begin());
    stream.signal.addEventListener("abort", stop, { once: true });
  }
  const names = new Set<EventName>(types.map((type) => eventTypes[type]));
  const unsubscribe = runtime.events.subscribe(names, (name, event) => feed.take(name, event));
  stream.signal.addEventListener("abort", unsubscribe, { once: true });
}

/** Sends events to one client. */
class EventSender {
  readonly #engine: Engine;
  readonly #stream: IpcStream;
  readonly #types: ReadonlySet<EventType>;
  readonly #timerId: string | undefined;
  readonly #waitingMax: number;
  readonly #waiting: FeedItem[] = [];
  #waitingBytes = 0;
  #waitingEvents = 0;

  constructor(
    engine: Engine,
    stream: IpcStream,
    types: ReadonlySet<EventType>,
    timerId: string | undefined,
    waitingMax: number,
  ) {
    this.#engine = engine;
    this.#stream = stream;
    this.#waitingMax = waitingMax;
    this.#types = types;
    this.#timerId = timerId;
    stream.onCredit(() => this.#flush());
  }

  /** Sends the position of the feed: it has the events of all later entries, and no more of earlier ones. */
  begin(): void {
    if (this.#waiting.length < this.#waitingMax) this.#add({ kind: "begin", index: this.#engine.data.appliedIndex });
  }

  take(name: EventName, event: KronEvents[EventName][0]): void {
    const type = typeOfEvent(name, event);
    if (!this.#types.has(type)) return;
    if (this.#timerId !== undefined && (event as { timerId?: unknown }).timerId !== this.#timerId) return;
    const { data, clock } = this.#engine;
    const index = logged.has(name) ? { index: data.appliedIndex } : {};
    this.#add({ kind: "event", name, type, event: carriable(name, event, clock.nowMs()), ...index });
    while (this.#waitingEvents > this.#waitingMax || (this.#waitingBytes > bytesMax && this.#waitingEvents > 1)) {
      this.#dropOldest();
    }
  }

  #add(item: FeedItem): void {
    if (this.#waiting.length === 0 && this.#push(item)) return;
    this.#waiting.push(item);
    this.#count(item, 1);
  }

  /** Counts an item that begins to wait (1), or no longer does (-1). */
  #count(item: FeedItem, change: 1 | -1): void {
    this.#waitingBytes += change * roughBytes(item);
    if (item.kind === "event") this.#waitingEvents += change;
  }

  #dropOldest(): void {
    const at = this.#waiting.findIndex(({ kind }) => kind === "event");
    const before = this.#waiting[at - 1];
    const gap = { kind: "dropped", count: before?.kind === "dropped" ? before.count + 1 : 1 } as const;
    const replaced =
      before?.kind === "dropped" ? this.#waiting.splice(at - 1, 2, gap) : this.#waiting.splice(at, 1, gap);
    for (const item of replaced) this.#count(item, -1);
    this.#count(gap, 1);
  }

  #flush(): void {
    let sent = 0;
    for (const item of this.#waiting) {
      if (!this.#push(item)) break;
      this.#count(item, -1);
      sent += 1;
    }
    this.#waiting.splice(0, sent);
  }

  /** Whether the item was sent. */
  #push(item: FeedItem): boolean {
    try {
      return this.#stream.push(item);
    } catch {
      // An event that cannot be encoded counts as dropped.
      return this.#stream.push({ kind: "dropped", count: 1 });
    }
  }
}

/** The event as plain data, with the current time. Users can pass any value to `log` and `progress`. */
function carriable(name: EventName, event: KronEvents[EventName][0], atMs: number): unknown {
  switch (name) {
    case "log":
      return carriableLine(event as OutputEvent);
    case "progress": {
      const { note, ...progress } = event as ProgressEvent;
      return note === undefined ? progress : { ...progress, note: wellFormed(String(note)) };
    }
    case "writable":
      return { atMs, isWritable: event };
    case "error":
    case "warning": {
      const { code, message, hint } = event as KronError;
      return { atMs, code, message: wellFormed(message), hint: hint === undefined ? null : wellFormed(hint) };
    }
    default:
      return event;
  }
}

function carriableLine({ fields, message, ...line }: OutputEvent): object {
  const text = { ...line, message: wellFormed(String(message)) };
  if (fields === undefined) return text;
  try {
    checkPayload(fields, "fields", fieldsBytesMax);
    return { ...text, fields: copyPayload(fields) };
  } catch (error) {
    return { ...text, fieldsNote: error instanceof Error ? error.message : "The fields could not be read" };
  }
}
