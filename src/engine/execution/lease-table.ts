/**
 * Tracks the attempts that other processes are executing: HTTP workers (`worker-registry.ts`) and attached apps
 * (`apps.ts`).
 *
 * The log decides who holds a run. A lease is granted once the attempt's start has committed, and removed once the log
 * shows that the attempt is over. In between, the table guarantees that:
 *
 * - a run has at most one lease, and `verify` accepts only its holder and fencing token;
 * - it proposes at most one result per lease. A worker's own report bypasses the table, so if it races with an expiry,
 *   the log decides.
 *
 * Deciding when a holder is dead is up to the caller, because the two transports have different evidence. A worker
 * offers nothing but heartbeats, so each of its leases expires on its own deadline. An app has a connection and often a
 * process we can inspect, so it keeps or loses all of its leases together.
 */

import type { ResultReport } from "../../attempts/attempt.ts";
import { TimedSet } from "../../core/heaps/due-queue.ts";
import type { NotificationContext } from "../../core/model/notification.ts";
import { Kind } from "../../core/model/record.ts";
import type { AbortReason } from "../../core/model/runs/abort-reasons.ts";
import { toLoggedError } from "../../core/model/runs/logged-error.ts";
import type { Termination } from "../../core/model/runs/outcome.ts";
import type { Run } from "../../core/model/runs/run.ts";
import type { State } from "../../core/state/state.ts";
import type { Clock } from "../../ports.ts";
import { ChurnMap, ChurnSet } from "../../primitives/churn-map.ts";
import type { LogWriter } from "../log-writer.ts";
import type { LostKind, ResultRecorder } from "./result-recorder.ts";
import { RunAttemptSpec } from "./run-attempt-spec.ts";

/** A holder's right to execute one attempt. Times are monotonic. */
export interface Lease<Holder, Reason extends AbortReason = AbortReason> {
  readonly holder: Holder;
  /**
   * A snapshot of the attempt's options, so updating the item doesn't change the timeout of an attempt that is already
   * running.
   */
  readonly spec: RunAttemptSpec;
  readonly startedMs: number;
  renewedMs: number;
  /** How long after `startedMs` its holder may really start it. It's 0 unless a worker has prefetched it. */
  maxWaitMs: number;
  /** Whether a heartbeat has listed the run, which shows that its holder keeps track of what it's executing. */
  isListed: boolean;
  /**
   * `overdue`: it outlived its grace period and gave up its shared slot. `finishing`: its result is proposed but not
   * yet committed.
   */
  phase: "executing" | "overdue" | "finishing";
  /** Why the attempt was first asked to stop. */
  stopReason: Reason | undefined;
  /** When the attempt must have stopped, or Infinity. */
  stopByMs: number;
  /** Its handle in the deadline queue, or -1. */
  deadline: number;
}

/** Why `verify` rejected a message about an attempt. */
export type LeaseRejection = "not-active" | "not-lease-holder" | "stale-token";

export interface LeaseTableDeps<Holder> {
  readonly logWriter: Pick<LogWriter, "state" | "propose">;
  readonly results: ResultRecorder;
  readonly notificationContext: NotificationContext;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** The record kind for an interrupted attempt. */
  readonly lostKind: LostKind;
  /** Called exactly once per lease, just before its phase becomes `finishing`. */
  readonly onFinishing?: (lease: Lease<Holder>) => void;
  /** Called when `reconcile` has removed a lease. */
  readonly onRemoved?: (lease: Lease<Holder>) => void;
}

const noLeases: Iterable<never> = [];

/** The leases of one transport, indexed by run and by holder. */
export class LeaseTable<Holder, Reason extends AbortReason = AbortReason> {
  readonly #deps: LeaseTableDeps<Holder>;
  readonly #byRun = new ChurnMap<number, Lease<Holder, Reason>>();
  readonly #byHolder = new ChurnMap<Holder, ChurnSet<Lease<Holder, Reason>>>();
  #deadlines = new TimedSet<Lease<Holder, Reason>>();
  #finishingCount = 0;

  constructor(deps: LeaseTableDeps<Holder>) {
    this.#deps = deps;
  }

  /** Includes leases that are finishing, as do `get`, `values` and `heldBy`. */
  get size(): number {
    return this.#byRun.size;
  }

  get finishingCount(): number {
    return this.#finishingCount;
  }

  get(runNumber: number): Lease<Holder, Reason> | undefined {
    return this.#byRun.get(runNumber);
  }

  /** Oldest first. */
  values(): Iterable<Lease<Holder, Reason>> {
    return this.#byRun.values();
  }

  /** Oldest first. */
  heldBy(holder: Holder): Iterable<Lease<Holder, Reason>> {
    return this.#byHolder.get(holder) ?? noLeases;
  }

  /** Returns the lease if `holder` may still report on the attempt with this fencing token. */
  verify(holder: Holder, runNumber: number, token: number): Lease<Holder, Reason> | LeaseRejection {
    const lease = this.#byRun.get(runNumber);
    if (lease === undefined || lease.phase === "finishing") return "not-active";
    if (lease.holder !== holder) return "not-lease-holder";
    return lease.spec.fencingToken === token ? lease : "stale-token";
  }

  /**
   * Call for every run that changed. Removes the lease of an attempt that is over, and returns whether the run is
   * running without one.
   */
  reconcile(run: Run): boolean {
    const lease = this.#byRun.get(run.id);
    const isRunning = run.state === "running";
    if (isRunning && lease?.spec.fencingToken === run.token) return false;

    if (lease !== undefined) this.#remove(lease);
    return isRunning;
  }

  /**
   * Leases the current attempt of a run that has no lease. `ageMs` is how long the attempt has been running already.
   */
  grant(run: Run, holder: Holder, ageMs: number): Lease<Holder, Reason> {
    const nowMs = this.#deps.clock.monotonicMs();
    const lease: Lease<Holder, Reason> = {
      holder,
      spec: new RunAttemptSpec(this.#deps.logWriter.state, run, run.startedAtMs, this.#deps.notificationContext),
      startedMs: nowMs - ageMs,
      renewedMs: nowMs,
      maxWaitMs: 0,
      isListed: false,
      phase: "executing",
      stopReason: undefined,
      stopByMs: Number.POSITIVE_INFINITY,
      deadline: -1,
    };

    this.#byRun.set(run.id, lease);
    const held = this.#byHolder.get(holder) ?? new ChurnSet();
    held.add(lease);
    this.#byHolder.set(holder, held);
    return lease;
  }

  /** Renews all of a holder's leases, or only those in `runNumbers`. */
  renew(holder: Holder, runNumbers?: ReadonlySet<number>): void {
    const nowMs = this.#deps.clock.monotonicMs();
    for (const lease of this.heldBy(holder)) {
      if (runNumbers?.has(lease.spec.runNumber) === false) continue;
      lease.renewedMs = nowMs;
      lease.isListed ||= runNumbers !== undefined;
    }
  }

  /**
   * Gives the attempt at most `withinMs` to stop. The first reason and the earliest deadline win. The caller notifies
   * the holder.
   */
  stop(lease: Lease<Holder, Reason>, reason: Reason, withinMs: number): void {
    lease.stopReason ??= reason;
    lease.stopByMs = Math.min(lease.stopByMs, this.#deps.clock.monotonicMs() + withinMs);
  }

  /** Proposes the attempt's result. Like `revoke` and `release`, it does nothing if the lease is already finishing. */
  complete(lease: Lease<Holder, Reason>, report: ResultReport): void {
    if (!this.#markFinishing(lease)) return;

    const { results, logWriter, lostKind } = this.#deps;
    const { record, estimatedBytes } = results.recordFor(lease.spec.run, lease.spec.fencingToken, report, lostKind);
    logWriter.propose(record, undefined, estimatedBytes);
  }

  /**
   * Records a result without waiting for the holder: as cancelled or timed out if it was asked to stop for that reason,
   * otherwise as interrupted.
   */
  revoke(lease: Lease<Holder, Reason>, error: Error, termination?: Termination): void {
    const durationUs = this.elapsedUs(lease);
    this.complete(lease, {
      kind: "lost",
      durationUs,
      error: toLoggedError(error),
      abortReason: lease.stopReason,
      termination,
    });
  }

  /**
   * Requeues a run that its holder never started. This doesn't use up an attempt, so it works even with `retry: false`.
   */
  release(lease: Lease<Holder, Reason>): void {
    const { runNumber, fencingToken } = lease.spec;
    if (this.#markFinishing(lease)) this.#deps.logWriter.propose([Kind.RUN_RELEASED, runNumber, fencingToken]);
  }

  elapsedUs({ startedMs }: Lease<Holder, Reason>): number {
    return Math.max(0, Math.round((this.#deps.clock.monotonicMs() - startedMs) * 1_000));
  }

  /**
   * Sets when `takeDue` returns the lease, replacing any earlier deadline. A lease that's finishing never comes due.
   */
  setDeadline(lease: Lease<Holder, Reason>, monotonicMs: number): void {
    this.#clearDeadline(lease);
    if (lease.phase !== "finishing") lease.deadline = this.#deadlines.add(lease, monotonicMs);
  }

  /** Infinity if no lease has a deadline. */
  nextDeadlineMs(): number {
    return this.#deadlines.peekDueMs();
  }

  /** Returns the lease with the earliest deadline up to `monotonicMs`, and clears that deadline. */
  takeDue(monotonicMs: number): Lease<Holder, Reason> | undefined {
    const lease = this.#deadlines.takeDue(monotonicMs);
    if (lease !== undefined) lease.deadline = -1;
    return lease;
  }

  /** Discards all leases without callbacks or log writes. The next leader rebuilds them from the log. */
  clear(): void {
    this.#byRun.clear();
    this.#byHolder.clear();
    this.#deadlines = new TimedSet();
    this.#finishingCount = 0;
  }

  #markFinishing(lease: Lease<Holder, Reason>): boolean {
    if (lease.phase === "finishing") return false;

    this.#deps.onFinishing?.(lease);
    this.#clearDeadline(lease);
    lease.phase = "finishing";
    this.#finishingCount += 1;
    return true;
  }

  #remove(lease: Lease<Holder, Reason>): void {
    this.#markFinishing(lease);
    this.#finishingCount -= 1;
    this.#byRun.delete(lease.spec.runNumber);

    const held = this.#byHolder.get(lease.holder);
    held?.delete(lease);
    if (held?.size === 0) this.#byHolder.delete(lease.holder);

    this.#deps.onRemoved?.(lease);
  }

  #clearDeadline(lease: Lease<Holder, Reason>): void {
    if (lease.deadline !== -1) this.#deadlines.remove(lease.deadline);
    lease.deadline = -1;
  }
}

/**
 * How long a run's current attempt has been running, according to the log. A recent forward clock step is ignored, so
 * that a new leader with a wrong clock doesn't time out every attempt it inherits.
 */
export function attemptAgeMs({ clockHistory, atMs }: State, run: Run, nowMs: number): number {
  return Math.max(0, clockHistory.trustedNowMs(atMs, nowMs) - run.startedAtMs);
}
