import type { Message } from "../../../src/raft/core/message.ts";
import type { Seeded } from "../../support/seeded.ts";
import { roundTrip } from "../round-trip.ts";
import type { Timeline } from "./timeline.ts";

/** A network that drops, delays, duplicates, and reorders messages. Links can be cut in one direction or both. */
export class Network {
  readonly #seeded: Seeded;
  readonly #timeline: Timeline;
  readonly #deliver: (message: Message) => void;
  readonly #cut = new Set<number>();
  lossRate = 0;
  duplicateRate = 0;
  maxDelayMs = 20;

  constructor(seeded: Seeded, timeline: Timeline, deliver: (message: Message) => void) {
    this.#seeded = seeded;
    this.#timeline = timeline;
    this.#deliver = deliver;
  }

  send(message: Message): void {
    const seeded = this.#seeded;
    if (this.lossRate > 0 && seeded.chance(this.lossRate)) return;
    const arriving = roundTrip(message);
    this.#schedule(arriving);
    if (this.duplicateRate > 0 && seeded.chance(this.duplicateRate)) this.#schedule(arriving);
  }

  /** Cuts the link in one direction, until `heal` is called. */
  cut(from: number, to: number): void {
    this.#cut.add(from * 64 + to);
  }

  /** Cuts all links between `ids` and `others`. */
  partition(ids: readonly number[], others: readonly number[], isOneWay: boolean): void {
    for (const id of ids) {
      for (const other of others) {
        this.cut(id, other);
        if (!isOneWay) this.cut(other, id);
      }
    }
  }

  heal(): void {
    this.#cut.clear();
  }

  #schedule(message: Message): void {
    // A few messages are delayed much longer, so they arrive stale.
    const delayMs = this.#seeded.chance(0.01) ? this.maxDelayMs * 50 : this.maxDelayMs;
    this.#timeline.after(1 + Math.floor(this.#seeded.fraction() * delayMs), () => {
      if (!this.#cut.has(message.from * 64 + message.to)) this.#deliver(message);
    });
  }
}
