/** A follower's side of `postgres/succession.ts`. */

import type { IpcClient } from "../../ipc/client.ts";
import type { Link } from "../../ports.ts";
import { candidateMethod, type Nomination } from "../../postgres/succession.ts";
import { systemClock } from "../../system/system.ts";
import type { OnDemandEngine } from "./on-demand-engine.ts";

/** How long a better candidate gets to become the leader first. It may have exited too. */
const headStartMs = 1_000;

/** Offers this process as the successor to each leader that it attaches to. */
export class Candidacy {
  readonly #engine: OnDemandEngine;
  readonly #clock = systemClock();
  readonly #startedAtMs = this.#clock.monotonicMs();
  #link: Link | undefined;
  #nomination: Nomination = "none";
  #nominationCount = 0;
  #hasWithdrawn = false;
  #deferUntilMs = Number.NEGATIVE_INFINITY;

  constructor(engine: OnDemandEngine) {
    this.#engine = engine;
  }

  /** Whether the leader has only just gone, and another process should replace it. */
  get isDeferring(): boolean {
    return this.#clock.monotonicMs() < this.#deferUntilMs;
  }

  /** Call after attaching to another process. Never rejects. */
  async offerTo(client: IpcClient): Promise<void> {
    this.#onNomination("none");
    client.onClose(() => {
      this.#link = undefined;
      const shouldDefer = this.#hasWithdrawn || this.#nomination === "defer";
      this.#deferUntilMs = this.#clock.monotonicMs() + (shouldDefer ? headStartMs : 0);
    });

    // A lost connection is reported elsewhere.
    const opened = await client
      .link(candidateMethod, this.#clock.monotonicMs() - this.#startedAtMs)
      .catch(() => undefined);
    if (this.#hasWithdrawn) return opened?.link.close();

    this.#link = opened?.link;
    this.#link?.onMessages((messages) => {
      for (const [nomination] of messages) this.#onNomination(nomination as Nomination);
    });
  }

  /** Call when this process starts to shut down. */
  withdraw(): void {
    this.#hasWithdrawn = true;
    this.#link?.close();
  }

  #onNomination(nomination: Nomination): void {
    this.#nomination = nomination;
    this.#nominationCount += 1;
    void (nomination === "standby" ? this.#standBy() : this.#engine.release());
  }

  async #standBy(): Promise<void> {
    const nominationCount = this.#nominationCount;
    this.#link?.send(["loading"]);

    const isReady = await this.#engine
      .acquire()
      .then((engine) => this.#nominationCount === nominationCount && engine.standBy())
      .catch(() => false);
    if (this.#nominationCount === nominationCount) this.#link?.send([isReady ? "ready" : "failed"]);
  }
}
