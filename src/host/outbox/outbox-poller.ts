/**
 * Decides when to make a pass over the outbox table, one at a time. It backs off while the table is empty. The primary
 * poller also listens for inserts, but keeps polling, because notifications don't get through a pooler.
 */

import type { CancelWait, Clock } from "../../ports.ts";
import type { Database } from "../../postgres/database.ts";
import { outboxChannel } from "../../postgres/tables/outbox-table.ts";

export type PassOutcome = "took-rows" | "empty" | "failed";

interface OutboxPollerDeps {
  readonly schema: string;
  readonly clock: Clock;
  readonly isPrimaryPoller: () => boolean;
  /** Whether the table has the trigger that sends notifications. */
  readonly hasTrigger: () => boolean;
  /** Never rejects. `isNotified` means that rows have been committed since the previous pass began. */
  readonly runPass: (isNotified: boolean) => Promise<PassOutcome>;
}

const minIntervalMs = 10;
const maxIntervalMs = 500;
/** While inserts send notifications, polling is only a safety net. */
const listeningIntervalMs = 5_000;

export class OutboxPoller {
  readonly #deps: OutboxPollerDeps;
  #isStarted = false;
  #intervalMs = minIntervalMs;
  #cancelWait: CancelWait | undefined;
  #pass: Promise<void> | undefined;
  #hasFailed = false;
  #isNotified = false;
  #listener: { readonly database: Database; readonly stop: () => void } | undefined;

  constructor(deps: OutboxPollerDeps) {
    this.#deps = deps;
  }

  get isPolling(): boolean {
    return this.#pass !== undefined;
  }

  start(): void {
    this.#isStarted = true;
    if (!this.#deps.isPrimaryPoller()) this.#intervalMs = maxIntervalMs;
    this.#schedule();
  }

  /** Resolves after the current pass. */
  async stop(): Promise<void> {
    this.#isStarted = false;
    this.#cancelWait?.();
    this.#stopListening();
    await this.#pass;
  }

  /** Joins the current pass or begins one, even while stopped. Never rejects. */
  pollNow(): Promise<void> {
    this.#cancelWait?.();
    this.#pass ??= this.#poll().finally(() => {
      this.#pass = undefined;
      this.#schedule();
    });
    return this.#pass;
  }

  pollSoon(): void {
    // Don't restart a short wait, or a steady stream of calls would keep postponing the poll.
    if (this.#intervalMs === minIntervalMs) return;

    this.#intervalMs = minIntervalMs;
    this.#schedule();
  }

  /** Call in every pass, because the primary poller can change. */
  listenIfPrimary(database: Database): void {
    const { schema, isPrimaryPoller } = this.#deps;
    if (!this.#isStarted || !isPrimaryPoller()) {
      this.#stopListening();
    } else if (this.#listener === undefined) {
      const stop = database.notifications.listen(outboxChannel(schema), () => this.#onInsert());
      this.#listener = { database, stop };
    }
  }

  #stopListening(): void {
    this.#listener?.stop();
    this.#listener = undefined;
  }

  #onInsert(): void {
    // More rows won't help if the backlog is full.
    if (this.#hasFailed) return;

    this.#isNotified = true;
    if (this.#isStarted && !this.isPolling) this.#onDue();
  }

  #schedule(): void {
    if (!this.#isStarted || this.isPolling) return;

    this.#cancelWait?.();
    this.#cancelWait = this.#deps.clock.wakeAfter(this.#delayMs(), () => this.#onDue(), false);
  }

  #delayMs(): number {
    if (this.#isNotified) return 0;

    const isListening = this.#deps.hasTrigger() && this.#listener?.database.notifications.isListening;
    return isListening && !this.#hasFailed ? listeningIntervalMs : this.#intervalMs;
  }

  /** An idle table is left to the primary poller. */
  #onDue(): void {
    const isIdle = this.#intervalMs === maxIntervalMs && !this.#hasFailed;
    if (isIdle && !this.#deps.isPrimaryPoller()) {
      this.#isNotified = false;
      this.#schedule();
    } else {
      void this.pollNow();
    }
  }

  async #poll(): Promise<void> {
    const isNotified = this.#isNotified;
    this.#isNotified = false;
    // Back off first, so that a `pollSoon` during the pass still counts.
    this.#intervalMs = Math.min(2 * this.#intervalMs, maxIntervalMs);

    const outcome = await this.#deps.runPass(isNotified);

    this.#hasFailed = outcome === "failed";
    if (outcome === "failed") this.#intervalMs = maxIntervalMs;
    if (outcome === "took-rows") this.#intervalMs = minIntervalMs;
  }
}
