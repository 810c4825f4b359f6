/**
 * The dispatcher reconciles the runs that the state shows as running in this process with the attempts that are actually executing.
 *
 * It starts the ones that are missing, and aborts attempts whose run has finished. An attempt's result is proposed as a record, and the
 * attempt isn't over until that record commits. See `attempt.ts` for how attempts are stopped.
 */

import { isSlotless } from "../../core/model/definition.ts";
import type { Run } from "../../core/model/run.ts";
import type { Clock, Logger, Runner } from "../../ports.ts";
import { BusyMap, NumberMap } from "../../primitives/churn-map.ts";
import type { Ledger } from "../log-writer.ts";
import { canStartAhead, Prefetch } from "../scheduling/prefetch.ts";
import { type Attempt, AttemptWatch, hasEnded, Order } from "./attempt.ts";
import type { AbortReason, EndReport, RunEnds } from "./result-recorder.ts";

/** The dependencies of `Dispatcher`. */
export interface DispatcherParts {
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly runner: Runner;
  readonly logger: Logger;
  readonly ends: RunEnds;
  /** The maximum number of concurrent attempts. */
  readonly concurrency: number;
  /** Whether jobs may currently be prefetched. See `Prefetch`. */
  readonly mayPrefetch: () => boolean;
  /** Called when an abandoned attempt's target finally finishes. That may free a slot for its task, and no record reports it. */
  readonly onLateEnd: () => void;
}

/** Executes the running runs that aren't leased to another process. */
export class Dispatcher {
  readonly #parts: DispatcherParts;
  readonly #attempts = new NumberMap<Attempt<Order>>();
  readonly #watch: AttemptWatch<Order>;
  /** Jobs that are committed but still waiting for a slot. */
  readonly prefetch: Prefetch;
  /** How many of `#attempts` have finished and are waiting for their result to commit. */
  #endingCount = 0;
  /** The runs executing here for timers with their own `concurrency`, keyed by timer index. */
  readonly #limited = new BusyMap<number, Set<Run>>();
  /** The runs executing here without a slot. See `isSlotless`. */
  readonly #slotless = new Set<Run>();
  /** Closed until the engine is leader, because a follower applies the same start records. */
  #isOpen = false;

  constructor(parts: DispatcherParts) {
    this.#parts = parts;
    this.#watch = new AttemptWatch<Order>({ ...parts, onEnd: (attempt, report) => this.#record(attempt, report) });
    this.prefetch = new Prefetch({
      ...parts,
      mayWait: parts.mayPrefetch,
      hasSlot: () => this.#attempts.size - this.slotlessCount < parts.concurrency,
      hasOwnSlot: (run) => this.#hasOwnSlot(run),
      begin: (run, monotonicMs) => this.#start(run, monotonicMs),
    });
  }

  /** The number of attempts here, including prefetched ones and those whose result isn't durable yet. */
  get activeCount(): number {
    return this.#attempts.size + this.prefetch.size;
  }

  /** The number of attempts whose target is still executing. */
  get executingCount(): number {
    return this.#attempts.size - this.#endingCount;
  }

  /** The attempts whose target is still executing, oldest first. */
  get executing(): Attempt<Order>[] {
    const executing = [...this.#attempts.values()].filter((attempt) => !hasEnded(attempt));
    return executing.sort((one, other) => one.order.fencingToken - other.order.fencingToken);
  }

  /** Allows attempts to start. */
  open(): void {
    this.#isOpen = true;
  }

  /** Stops starting attempts, even for runs that the state shows as running. The next leader records those runs as lost. */
  close(): void {
    this.#isOpen = false;
    this.prefetch.clear();
  }

  /**
   * The number of attempts that count as running but don't hold a slot: finished ones waiting to commit, overdue ones, and notifications.
   */
  get slotlessCount(): number {
    return this.#endingCount + this.#watch.overdueCount + this.#slotless.size;
  }

  /** Whether a running run holds a slot. See `slotlessCount`. */
  holdsSlot(run: Run): boolean {
    const attempt = this.#attempts.get(run.id);
    if (attempt === undefined) return !this.prefetch.has(run);
    return !this.#slotless.has(run) && (attempt.phase === "executing" || attempt.phase === "terminating");
  }

  get abandonedCount(): number {
    return this.#watch.abandonedCount;
  }

  /** Returns the monotonic time of the next timeout, grace period, or prefetch expiry, or Infinity if there's none. */
  nextDeadlineMs(): number {
    return Math.min(this.#watch.nextDeadlineMs(), this.prefetch.nextEndMs());
  }

  /** Starts or aborts an attempt to match a change to `run`. */
  reconcile(run: Run): void {
    const attempt = this.#attempts.get(run.id);
    const isCurrent = run.state === "running" && attempt?.order.fencingToken === run.token;
    if (isCurrent) return;
    if (attempt !== undefined) this.#forget(attempt);
    if (run.state !== "running") this.prefetch.drop(run);
    else if (this.#isOpen && !this.prefetch.has(run)) this.#start(run);
  }

  /** Aborts a run's attempt. Its result is recorded once it stops or its grace period expires. */
  abort(run: Run, reason: AbortReason): void {
    const attempt = this.#attempts.get(run.id);
    if (attempt !== undefined) this.#watch.abort(attempt, reason);
    // The engine cancels the run once the release commits.
    else if (this.prefetch.has(run)) this.prefetch.giveBack(run);
  }

  /** Removes and returns all attempts, including those whose result isn't committed yet. They continue without this engine. */
  takeAll(): Attempt[] {
    const taken = [...this.#attempts.values()];
    for (const attempt of taken) {
      this.#attempts.delete(attempt.order.runNumber);
      this.#noteNotExecuting(attempt.order.run);
      this.#watch.giveUp(attempt);
      if (hasEnded(attempt)) this.#endingCount -= 1;
    }
    return taken;
  }

  /** Aborts all attempts, for a shutdown. */
  abortAll(): void {
    this.prefetch.giveAllBack();
    for (const attempt of this.#attempts.values()) this.#watch.abort(attempt, "shutdown");
  }

  /**
   * After `abortAll`, terminates the remaining attempts, and abandons those that can't be terminated. Returns the abandoned runs' names.
   */
  terminateAll(): string[] {
    const names: string[] = [];
    for (const attempt of this.#attempts.values()) {
      if (hasEnded(attempt) || attempt.phase === "terminating") continue;
      if (!this.#watch.terminate(attempt)) names.push(this.#watch.abandon(attempt));
    }
    return names;
  }

  /** Abandons all remaining attempts and records them as lost. Returns their run names. */
  abandonAll(): string[] {
    return this.executing.map((attempt) => this.#watch.abandon(attempt));
  }

  /** Handles every prefetch and attempt deadline that has passed. */
  expire(monotonicMs: number): void {
    this.prefetch.expire(monotonicMs);
    this.#watch.expire(monotonicMs);
  }

  /** Whether the timer's own `concurrency` allows another attempt. The log's count won't do, because it includes prefetched jobs. */
  #hasOwnSlot({ slot }: Run): boolean {
    const count = this.#limited.get(slot)?.size ?? 0;
    return count === 0 || count < (this.#parts.ledger.state.definitionOf(slot).concurrency || Number.POSITIVE_INFINITY);
  }

  #noteNotExecuting(run: Run): void {
    if (this.#slotless.size > 0) this.#slotless.delete(run);
    const runs = this.#limited.get(run.slot);
    if (runs?.delete(run) === true && runs.size === 0) this.#limited.delete(run.slot);
  }

  #start(run: Run, monotonicMs?: number): void {
    const { ledger, clock, runner } = this.#parts;
    this.prefetch.noteBegun(run);
    const order = new Order(ledger.state, run, clock.nowMs());
    if (order.definition.concurrency > 0) {
      this.#limited.set(run.slot, (this.#limited.get(run.slot) ?? new Set<Run>()).add(run));
    }
    const attempt = this.#watch.create(order, monotonicMs);
    this.#attempts.set(run.id, attempt);
    if (isSlotless(order.definition)) this.#slotless.add(run);
    this.#watch.execute(attempt, runner);
  }

  #record({ order }: Attempt<Order>, report: EndReport): void {
    this.#endingCount += 1;
    this.#noteNotExecuting(order.run);
    if (canStartAhead(this.#parts.ledger.state.definitionOf(order.run.slot)))
      this.prefetch.noteJob(Math.max(report.tookUs, 1) / 1_000);
    const { record, weight } = this.#parts.ends.of(order.run, order.fencingToken, report);
    this.#parts.ledger.propose(record, undefined, weight);
    this.prefetch.begin();
  }

  #forget(attempt: Attempt<Order>): void {
    this.#attempts.delete(attempt.order.runNumber);
    this.#noteNotExecuting(attempt.order.run);
    if (hasEnded(attempt)) this.#endingCount -= 1;
    else this.#watch.drop(attempt, "requested");
  }
}
