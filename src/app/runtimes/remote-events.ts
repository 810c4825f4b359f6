/**
 * Subscribes to the events of an engine in another process, for as long as this process has listeners. Events that fire
 * while it's disconnected aren't delivered.
 */

import { type EventName, type EventType, eventTypeNames, eventTypes } from "../../contract/events/event-types.ts";
import type { KronEvents } from "../../contract/events/events.ts";
import type { FeedItem } from "../../contract/results/results.ts";
import type { PrimarySink } from "../../engine/events/event-hub.ts";
import type { Caller } from "../../ipc/caller.ts";
import type { IpcClient } from "../../ipc/client.ts";
import type { Logger } from "../../ports.ts";
import { isKronErrorCode, KronError } from "../../primitives/errors.ts";
import { isPlainObject, type RawOptions } from "../../primitives/guards.ts";

/** Events that this process emits itself. */
const localEventNames: ReadonlySet<EventName> = new Set(["shutdown"]);

interface Subscription {
  readonly types: readonly EventType[];
  readonly stream: AsyncIterableIterator<FeedItem>;
  /**
   * Aborted when the last listener is removed or the connection is lost. Shared with the subscriptions that this one
   * replaced.
   */
  readonly abort: AbortController;
}

/** Forwards the events that have listeners. */
export class RemoteEvents {
  readonly #sink: PrimarySink;
  readonly #logger: Logger;
  readonly #isForwarded: (name: EventName) => boolean;
  /** The app's ID, so that the leader can tell it which jobs it ran. */
  readonly #streamId: string;
  #client: IpcClient | undefined;
  #subscription: Subscription | undefined;
  /** Resolves once the latest subscription has been read to its end. */
  #reading: Promise<void> | undefined;
  /** Undefined while the leader is known to be sending events. */
  #liveWaiters: (() => void)[] | undefined;

  constructor(appId: string, sink: PrimarySink, logger: Logger, isForwarded: (name: EventName) => boolean) {
    this.#streamId = appId;
    this.#isForwarded = isForwarded;
    this.#sink = sink;
    this.#logger = logger;
  }

  /** Subscribes on this connection. */
  connect(client: IpcClient): void {
    this.#client = client;
    this.update();
  }

  /** Resolves once the leader has started sending events, or the subscription has ended. */
  whenLive(): Promise<void> {
    const waiters = this.#liveWaiters;
    return waiters === undefined ? Promise.resolve() : new Promise((resolve) => waiters.push(resolve));
  }

  /** Call when the connection is lost, which also ends its streams. */
  disconnect(): void {
    this.#client = undefined;
    this.#unsubscribe();
  }

  /** Call when the listeners have changed. */
  update(): void {
    if (this.#client === undefined) return;

    const types = eventTypeNames.filter((type) => this.#isWanted(eventTypes[type]));
    const previous = this.#subscription;
    if (types.join() === (previous?.types.join() ?? "")) return;

    if (types.length === 0) {
      this.#unsubscribe();
      void previous?.stream.return?.();
      return;
    }

    // The leader ends the previous stream exactly where this one starts, so reading them in sequence leaves no gap.
    const stream = (this.#client as Caller).stream("events", { types, begin: true, streamId: this.#streamId });
    if (previous === undefined) this.#liveWaiters = [];
    this.#subscription = { types, stream, abort: previous?.abort ?? new AbortController() };
    this.#reading = this.#read(this.#subscription, previous && this.#reading);
  }

  #unsubscribe(): void {
    this.#subscription?.abort.abort();
    this.#subscription = undefined;
    this.#releaseWaiters();
  }

  #isWanted(name: EventName): boolean {
    return !localEventNames.has(name) && this.#isForwarded(name) && this.#sink.has(name);
  }

  async #read({ stream, abort: { signal } }: Subscription, previousReading: Promise<void> | undefined): Promise<void> {
    await previousReading;
    try {
      for await (const item of stream) {
        if (signal.aborted) return;
        this.#onItem(item);
      }
    } catch (error) {
      // A lost connection is reported elsewhere.
      if (signal.aborted) return;
      this.#logger.debug({ err: error }, "The event feed ended");
      this.#releaseWaiters();
    }
  }

  #onItem(item: FeedItem): void {
    if (item.kind === "begin") this.#releaseWaiters();
    else if (item.kind === "dropped")
      this.#logger.warn({ count: item.count }, "Dropped events because this process wasn't consuming them fast enough");
    else if (this.#isWanted(eventTypes[item.type])) emit(this.#sink, eventTypes[item.type], item.event);
  }

  #releaseWaiters(): void {
    for (const resolve of this.#liveWaiters ?? []) resolve();
    this.#liveWaiters = undefined;
  }
}

function emit(sink: PrimarySink, name: EventName, event: unknown): void {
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

function parseError({ code, message, hint, cause }: RawOptions): KronError {
  const errorCode = typeof code === "string" && isKronErrorCode(code) ? code : "KRON_INTERNAL";
  return new KronError(errorCode, String(message), {
    hint: typeof hint === "string" ? hint : undefined,
    cause: typeof cause === "string" ? new Error(cause) : undefined,
  });
}
