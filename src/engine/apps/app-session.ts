/** The engine's end of one connection from an app. `app-protocol.ts` lists the messages. */

import type { Clock, Link } from "../../ports.ts";
import type { KronError } from "../../primitives/errors.ts";
import type { RunAttemptSpec } from "../execution/run-attempt-spec.ts";
import { type Message, MessageSender, ToApp } from "./app-protocol.ts";

/** A connection, as its transport provides it. */
export interface AppLink {
  readonly link: Link;
  readonly pid: number | undefined;
  /** See `formatProcess`. Undefined if the app didn't report it. */
  readonly process?: string | undefined;
  /**
   * True if this runtime spawned the app or shares its process. Its attempts then use this runtime's slots, and are
   * stopped by its shutdown.
   */
  readonly isOwn: boolean;
  /** Receives log lines and progress. */
  output(spec: RunAttemptSpec, message: Message): void;
  /** Closes the connection. `isStuck` means that the process is blocked in a handler that should have stopped. */
  close(error: KronError | undefined, isStuck: boolean): void;
}

const freeBatchSize = 100;
const roundTripIntervalMs = 100;
/** A longer round trip means that one side was blocked, which says nothing about the next one. */
const maxRoundTripMs = 250;

/** Sends an app its messages, batching those that can wait. */
export class AppSession {
  readonly connection: AppLink;
  /** The fencing tokens of the abandoned handlers that haven't returned yet. */
  readonly abandoned = new Set<number>();
  /** A moving average of how long the app takes to answer a ping. */
  roundTripMs = 0;
  /** `Slots.poolsVersion` when the app was last told all of its attempts' pools. */
  poolsVersion: number | undefined;
  readonly #clock: Clock;
  readonly #sender: MessageSender;
  /** Callbacks for outstanding pings, oldest first. */
  readonly #pings: (() => void)[] = [];
  readonly #finishedTokens: number[] = [];
  readonly #freedIds: string[] = [];
  #measuredAtMs = Number.NEGATIVE_INFINITY;

  constructor(connection: AppLink, clock: Clock) {
    this.connection = connection;
    this.#clock = clock;
    this.#sender = new MessageSender(connection.link, clock);
  }

  send(message: Message): void {
    this.#sender.send(message);
  }

  /** Resolves once the app has handled every message so far, or has disconnected. */
  whenReceived(): Promise<void> {
    return new Promise((resolve) => this.#ping(resolve));
  }

  /** Pings the app, unless a ping is outstanding or has only just been answered. */
  measureRoundTrip(monotonicMs: number): void {
    if (this.#pings.length > 0 || monotonicMs < this.#measuredAtMs + roundTripIntervalMs) return;

    this.#measuredAtMs = monotonicMs;
    this.#ping(() => {
      const sampleMs = Math.min(this.#clock.monotonicMs() - monotonicMs, maxRoundTripMs);
      this.roundTripMs = (this.roundTripMs + sampleMs) / 2;
    });
  }

  #ping(onPong: () => void): void {
    this.#pings.push(onPong);
    this.send([ToApp.PING]);
  }

  onPong(): void {
    this.#pings.shift()?.();
  }

  onClosed(): void {
    for (const onPong of this.#pings.splice(0)) onPong();
  }

  /** Lets the app drop an attempt and its result, at the next `flushAcknowledgements`. */
  acknowledge(token: number): void {
    this.#finishedTokens.push(token);
  }

  flushAcknowledgements(): void {
    if (this.#finishedTokens.length > 0) this.send([ToApp.ACK, ...this.#finishedTokens.splice(0)]);
  }

  /** Lets the app drop a timer's callback, once there's a batch of them. */
  freeCallback(timerId: string): void {
    this.#freedIds.push(timerId);

    // A queued message could arrive after the app has reused one of its IDs.
    if (this.#freedIds.length >= freeBatchSize && !this.#sender.isCongested)
      this.send([ToApp.FREE, ...this.#freedIds.splice(0, freeBatchSize)]);
  }

  /** Takes back a `freeCallback` that hasn't been sent yet, because the ID has a new callback. */
  keepCallback(timerId: string): void {
    const at = this.#freedIds.indexOf(timerId);
    if (at !== -1) this.#freedIds.splice(at, 1);
  }
}
