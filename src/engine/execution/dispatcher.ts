/**
 * The dispatcher: compares the runs that the state says are running in this process with those that do.
 *
 * It starts runs that are missing here, and aborts attempts whose run has ended. The end of an attempt is proposed as a record, and only
 * that record ends it. `attempt.ts` says how attempts are stopped.
 */

import { isSlotless } from "../../core/model/definition.ts";
import type { Run } from "../../core/model/run.ts";
import type { Clock, Logger, Runner } from "../../ports.ts";
import { BusyMap, NumberMap } from "../../primitives/churn-map.ts";
import type { Ledger } from "../log-writer.ts";
import { canStartAhead, Prefetch } from "../scheduling/prefetch.ts";
import { type Attempt, AttemptWatch, hasEnded, Order } from "./attempt.ts";
import type { AbortReason, EndReport, RunEnds } from "./result-recorder.ts";

/** The parts that `Dispatcher` needs. */
export interface DispatcherParts {
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly runner: Runner;
  readonly logger: Logger;
  readonly ends: RunEnds;
  /** The most attempts that are executed at a time. */
  readonly concurrency: number;
  /** Whether jobs may wait for a slot, see `Prefetch`. */
  readonly mayPrefetch: () => boolean;
  /** Called when the target of an abandoned attempt ends. Its task may have a free slot again, and no record reports that. */
  readonly onLateEnd: () => void;
}

/** Executes the running runs of the state that no other process has. */
export class Dispatcher {
  readonly #parts: DispatcherParts;
  readonly #attempts = new NumberMap<Attempt<Order>>();
  readonly #watch: AttemptWatch<Order>;
  /** Jobs that have no slot yet. */
  readonly prefetch: Prefetch;
  /** Of `#attempts`. */
  #endingCount = 0;
  /** The runs that execute here, by slot, of timers with their own `concurrency`. */
  readonly #limited = new BusyMap<number, Set<Run>>();
  /** The runs that execute here without a slot, see `isSlotless`. */
  readonly #slotless = new Set<Run>();
  /** Closed until the engine leads: a follower applies the same starts as the leader. */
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

  /** Attempts that run here, including those that wait for a slot, and those whose end is not durable yet. */
  get activeCount(): number {
    return this.#attempts.size + this.prefetch.size;
  }

  /** Of these, the attempts whose target has not ended. */
  get executingCount(): number {
    return this.#attempts.size - this.#endingCount;
  }

  /** These attempts, the newest last. */
  get executing(): Attempt<Order>[] {
    const executing = [...this.#attempts.values()].filter((attempt) => !hasEnded(attempt));
    return executing.sort((one, other) => one.order.fencingToken - other.order.fencingToken);
  }

  /** Begins attempts from now on. */
  open(): void {
    this.#isOpen = true;
  }

  /** Begins no further attempts, even if the state says that their run is running. The next runtime records these runs as lost. */
  close(): void {
    this.#isOpen = false;
    this.prefetch.clear();
  }

  /**
   * Attempts that count as running but use no slot: those that have ended and wait for the disk, those that run
   * beyond their timeout, and notifications.
   */
  get slotlessCount(): number {
    return this.#endingCount + this.#watch.overdueCount + this.#slotless.size;
  }

  /** Whether a running run uses a slot, see `slotlessCount`. */
  holdsSlot(run: Run): boolean {
    const attempt = this.#attempts.get(run.id);
    if (attempt === undefined) return !this.prefetch.has(run);
    return !this.#slotless.has(run) && (attempt.phase === "executing" || attempt.phase === "terminating");
  }

  get abandonedCount(): number {
    return this.#watch.abandonedCount;
  }

  /** The next timeout, grace or end of a wait for a slot, on the monotonic clock; Infinity when there is none. */
  nextDeadlineMs(): number {
    return Math.min(this.#watch.nextDeadlineMs(), this.prefetch.nextEndMs());
  }

  /** Starts or aborts attempts after `run` has changed. */
  reconcile(run: Run): void {
    const attempt = this.#attempts.get(run.id);
    const isCurrent = run.state === "running" && attempt?.order.fencingToken === run.token;
    if (isCurrent) return;
    if (attempt !== undefined) this.#forget(attempt);
    if (run.state !== "running") this.prefetch.drop(run);
    else if (this.#isOpen && !this.prefetch.has(run)) this.#start(run);
  }

  /** Asks the attempt of a run to stop. Its end is recorded when it has stopped, or when its grace is over. */
  abort(run: Run, reason: AbortReason): void {
    const attempt = this.#attempts.get(run.id);
    if (attempt !== undefined) this.#watch.abort(attempt, reason);
    // The engine cancels it when that is in the log.
    else if (this.prefetch.has(run)) this.prefetch.giveBack(run);
  }

  /** Removes and returns all attempts, also those whose end is not in the log. They continue without this engine. */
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

  /** Asks all attempts to stop, as the runtime shuts down. */
  abortAll(): void {
    this.prefetch.giveAllBack();
    for (const attempt of this.#attempts.values()) this.#watch.abort(attempt, "shutdown");
  }

  /**
   * Ends the remaining attempts by force after `abortAll`, and abandons those for which that is impossible. Returns the names of the
   * abandoned runs.
   */
  terminateAll(): string[] {
    const names: string[] = [];
    for (const attempt of this.#attempts.values()) {
      if (hasEnded(attempt) || attempt.phase === "terminating") continue;
      if (!this.#watch.terminate(attempt)) names.push(this.#watch.abandon(attempt));
    }
    return names;
  }

  /** Abandons all remaining attempts and records them as lost. Returns the names of their runs. */
  abandonAll(): string[] {
    return this.executing.map((attempt) => this.#watch.abandon(attempt));
  }

  /** Takes the next step for attempts whose timeout, grace or last wait has passed on the monotonic clock. */
  expire(monotonicMs: number): void {
    this.prefetch.expire(monotonicMs);
    this.#watch.expire(monotonicMs);
  }

  /** Whether the `concurrency` of its timer allows one more attempt. The log counts those that wait for a slot, too. */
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
