/** The workers of an engine with their leases: changes, deadlines and messages. `apps.ts` has those of attached applications. */

import { BusyMap, BusySet } from "../core/busy-map.ts";
import { TimedSet } from "../core/due-queue.ts";
import { KronError } from "../core/errors.ts";
import { splitScopedId } from "../core/ids.ts";
import { toLoggedError } from "../core/logged-error.ts";
import { Kind, type LogRecord, type RunCancelled, type RunFailed } from "../core/record.ts";
import { formatRunId, type Run } from "../core/run.ts";
import { ReadingTime } from "../core/standstill.ts";
import type { State } from "../core/state/state.ts";
import { isAppId, type Worker } from "../core/state/worker-table.ts";
import type { Clock } from "../ports.ts";
import { abortError } from "./attempt.ts";
import type { Ledger } from "./ledger.ts";
import type { AbortReason, RunEnds } from "./run-ends.ts";
import type { TaskSignals } from "./task-offers.ts";

/** Why a worker must stop an attempt. */
export type StopReason = Exclude<AbortReason, "shutdown" | "lost">;

/** The lease of an attempt that a worker executes. Times are monotonic. */
export interface Lease {
  readonly run: Run;
  readonly token: number;
  readonly worker: number;
  readonly startedMs: number;
  renewedMs: number;
  /** Set when the worker must stop the attempt. */
  stopReason: StopReason | undefined;
  /** When the attempt is ended without its worker; Infinity until it must stop. */
  endsByMs: number;
  /** Its end was proposed and is not in the log yet. */
  isEnding: boolean;
  /** The handle in the set of deadlines; -1 without a deadline. */
  deadline: number;
}

/** The workers of an engine. */
export class Workforce {
  readonly leases: Leases;
  readonly watch: WorkerWatch;
  readonly #ledger: Ledger;
  readonly #reading = new ReadingTime();

  constructor(ledger: Ledger, clock: Clock, ends: RunEnds, signals: TaskSignals) {
    this.#ledger = ledger;
    this.leases = new Leases(ledger, clock, ends, signals);
    this.watch = new WorkerWatch(ledger, clock);
  }

  /** Begins to watch all workers that the log says are alive, and gives each lease its full length. */
  start(): void {
    const { workers, runs } = this.#ledger.state;
    for (const worker of workers.values())
      if (!worker.isLost && !workers.isApp(worker.number)) this.watch.begin(worker);
    for (const run of runs.values()) this.leases.reconcile(run);
  }

  /** Handles an applied record about a worker. */
  applied(record: LogRecord): void {
    if (record[0] !== Kind.WORKER_REGISTERED) return;
    const [, id] = record;
    const worker = isAppId(id) ? undefined : this.#ledger.state.workers.withId(id);
    if (worker === undefined) return;
    this.watch.begin(worker);
    this.leases.measure(worker.number);
  }

  /** Handles a changed run. */
  reconcile(run: Run): void {
    if (run.worker !== 0 || this.leases.size > 0) this.leases.reconcile(run);
  }

  /** The worker has sent a message. With `runs`, it has only these attempts. */
  hear(worker: number, runs?: ReadonlySet<number>): void {
    this.leases.renew(worker, runs);
    this.watch.hear(worker);
  }

  nextDeadlineMs(): number {
    return this.#reading.nextMs(this.#dueMs());
  }

  /** Ends expired leases, then marks their workers as lost. */
  expire(monotonicMs: number): void {
    const untilMs = this.#reading.dueUntilMs(this.#dueMs(), monotonicMs);
    this.leases.expire(untilMs);
    this.watch.expire(untilMs);
  }

  #dueMs(): number {
    return Math.min(this.leases.nextDeadlineMs(), this.watch.nextDeadlineMs());
  }
}

/** The shortest time between two heartbeats of a worker in the log. */
const notedMsMin = 5_000;

interface Watched {
  readonly number: number;
  /** When the worker sent its last message, on the monotonic clock. */
  heardMs: number;
  /** Open requests for work. A waiting worker counts as alive. */
  waits: number;
  /** When its last heartbeat was written to the log, on the monotonic clock. */
  notedMs: number;
  deadline: number;
}

class WorkerWatch {
  readonly #ledger: Ledger;
  readonly #state: State;
  readonly #clock: Clock;
  readonly #byNumber = new Map<number, Watched>();
  readonly #deadlines = new TimedSet<Watched>();

  constructor(ledger: Ledger, clock: Clock) {
    this.#ledger = ledger;
    this.#state = ledger.state;
    this.#clock = clock;
  }

  /** Begins to watch a worker, also after it has registered again. */
  begin(worker: Worker): void {
    const nowMs = this.#clock.monotonicMs();
    const known = this.#byNumber.get(worker.number);
    if (known !== undefined) this.#deadlines.remove(known.deadline);
    const watched = known ?? { number: worker.number, heardMs: nowMs, waits: 0, notedMs: nowMs, deadline: -1 };
    watched.heardMs = nowMs;
    watched.notedMs = nowMs;
    watched.deadline = this.#deadlines.add(watched, nowMs + worker.leaseMs);
    this.#byNumber.set(worker.number, watched);
  }

  /** Handles a message of a worker. Only some heartbeats are written to the log. */
  hear(number: number): void {
    const watched = this.#byNumber.get(number);
    const leaseMs = this.#state.workers.get(number)?.leaseMs;
    if (watched === undefined || leaseMs === undefined) return;
    watched.heardMs = this.#clock.monotonicMs();
    if (watched.heardMs - watched.notedMs < Math.max(notedMsMin, leaseMs / 2)) return;
    watched.notedMs = watched.heardMs;
    this.#ledger.propose([Kind.WORKER_HEARTBEAT, number]);
  }

  /** A worker begins to wait for work (`by` 1), or stops waiting (-1). */
  wait(number: number, by: 1 | -1): void {
    const watched = this.#byNumber.get(number);
    if (watched !== undefined) watched.waits += by;
    this.hear(number);
  }

  /** When a worker sent its last message, as wall-clock time; undefined for an unknown worker. */
  lastSeenAtMs(number: number): number | undefined {
    const watched = this.#byNumber.get(number);
    if (watched === undefined) return undefined;
    return this.#clock.nowMs() - Math.round(this.#clock.monotonicMs() - watched.heardMs);
  }

  isWaiting(number: number): boolean {
    return (this.#byNumber.get(number)?.waits ?? 0) > 0;
  }

  /** The number of workers that wait for work. */
  get waitingCount(): number {
    let sum = 0;
    for (const { waits } of this.#byNumber.values()) if (waits > 0) sum += 1;
    return sum;
  }

  nextDeadlineMs(): number {
    return this.#deadlines.peekDueMs();
  }

  /** Marks workers as lost that have sent nothing for too long at `monotonicMs`. */
  expire(monotonicMs: number): void {
    for (let watched = this.#deadlines.takeDue(monotonicMs); watched !== undefined; ) {
      this.#judge(watched, monotonicMs);
      watched = this.#deadlines.takeDue(monotonicMs);
    }
  }

  #judge(watched: Watched, monotonicMs: number): void {
    const worker = this.#state.workers.get(watched.number);
    if (watched.waits > 0) this.hear(watched.number);
    const dueMs = watched.heardMs + (worker?.leaseMs ?? 0);
    if (worker !== undefined && dueMs > monotonicMs) {
      watched.deadline = this.#deadlines.add(watched, dueMs);
      return;
    }
    this.#byNumber.delete(watched.number);
    if (worker === undefined) return;
    this.#ledger.propose([Kind.WORKER_LOST, watched.number], (outcome) => {
      if (outcome === undefined) this.#watchAgain(watched);
    });
  }

  /** The disk was full, so the log does not say that the worker is lost. It is checked again later. */
  #watchAgain(watched: Watched): void {
    if (this.#byNumber.has(watched.number)) return;
    this.#byNumber.set(watched.number, watched);
    watched.deadline = this.#deadlines.add(watched, this.#clock.monotonicMs() + notedMsMin);
  }
}

const none: Iterable<Lease> = [];

/**
 * The leases of attempts that workers execute. Each message of a worker renews its leases. Only the monotonic clock of this process counts,
 * so after a new start or leader each lease has its full length again.
 *
 * A worker learns with its next message, or at once, that it must stop an attempt. After the grace the attempt ends without the worker.
 */
class Leases {
  readonly #ledger: Ledger;
  readonly #state: State;
  readonly #clock: Clock;
  readonly #ends: RunEnds;
  readonly #signals: TaskSignals;
  readonly #byRun = new BusyMap<number, Lease>();
  readonly #byWorker = new BusyMap<number, BusySet<Lease>>();
  readonly #deadlines = new TimedSet<Lease>();

  constructor(ledger: Ledger, clock: Clock, ends: RunEnds, signals: TaskSignals) {
    this.#ledger = ledger;
    this.#state = ledger.state;
    this.#clock = clock;
    this.#ends = ends;
    this.#signals = signals;
  }

  get size(): number {
    return this.#byRun.size;
  }

  of(run: number): Lease | undefined {
    return this.#byRun.get(run);
  }

  /** The leases of a worker, in the order in which they began. */
  ofWorker(worker: number): Iterable<Lease> {
    return this.#byWorker.get(worker) ?? none;
  }

  /** Call it for each run that has changed, and for all runs at the start. */
  reconcile(run: Run): void {
    const known = this.#byRun.get(run.id);
    const isLeased = run.state === "running" && run.worker !== 0 && !this.#state.workers.isApp(run.worker);
    if (isLeased && known?.token === run.token) return;
    if (known !== undefined) this.#drop(known);
    if (isLeased) this.#begin(run);
  }

  #begin(run: Run): void {
    const nowMs = this.#clock.monotonicMs();
    // If another process began the attempt, only the wall clock shows how long it has run.
    const { lived, atMs } = this.#state;
    const sinceMs = Math.max(0, lived.settledMs(atMs, this.#clock.nowMs()) - run.startedAtMs);
    const lease: Lease = {
      run,
      token: run.token,
      worker: run.worker,
      startedMs: nowMs - sinceMs,
      renewedMs: nowMs,
      stopReason: undefined,
      endsByMs: Number.POSITIVE_INFINITY,
      isEnding: false,
      deadline: -1,
    };
    this.#byRun.set(run.id, lease);
    const own = this.#byWorker.get(run.worker) ?? new BusySet();
    own.add(lease);
    this.#byWorker.set(run.worker, own);
    this.#arm(lease);
  }

  /** Renews the leases after a message of the worker; with `runs`, only the leases of these attempts. */
  renew(worker: number, runs?: ReadonlySet<number>): void {
    const nowMs = this.#clock.monotonicMs();
    for (const lease of this.ofWorker(worker)) {
      if (runs === undefined || runs.has(lease.run.id)) lease.renewedMs = nowMs;
    }
  }

  /** The worker registered again, perhaps with another lease length. */
  measure(worker: number): void {
    this.renew(worker);
    for (const lease of this.ofWorker(worker)) this.#arm(lease);
  }

  /** Asks a worker to stop an attempt. */
  stop(run: Run, reason: StopReason): void {
    const lease = this.#byRun.get(run.id);
    if (lease === undefined || lease.stopReason !== undefined || lease.isEnding) return;
    lease.stopReason = reason;
    // It also ends if the worker never asks for attempts to stop.
    lease.endsByMs = this.#clock.monotonicMs() + this.#leaseMs(lease) + this.#definitionOf(lease).graceMs;
    this.#arm(lease);
  }

  /** The worker was asked to stop the attempt, so its grace begins. */
  noteStopSent(lease: Lease): void {
    const endsByMs = this.#clock.monotonicMs() + this.#definitionOf(lease).graceMs;
    if (endsByMs >= lease.endsByMs) return;
    lease.endsByMs = endsByMs;
    this.#arm(lease);
  }

  /** The next deadline, on the monotonic clock; Infinity if there is none. */
  nextDeadlineMs(): number {
    return this.#deadlines.peekDueMs();
  }

  /** Ends the leases that have expired at `monotonicMs`, and asks workers to stop attempts that have reached their timeout. */
  expire(monotonicMs: number): void {
    for (let lease = this.#deadlines.takeDue(monotonicMs); lease !== undefined; ) {
      lease.deadline = -1;
      // Most were renewed after their deadline was set.
      if (this.#dueMs(lease) > monotonicMs) this.#arm(lease);
      else if (lease.renewedMs + this.#leaseMs(lease) <= monotonicMs) {
        this.#end(lease, monotonicMs, undefined);
        this.#signals.silent(lease.worker);
      } else if (lease.stopReason !== undefined) this.#end(lease, monotonicMs, "given-up");
      else this.stop(lease.run, "timeout");
      lease = this.#deadlines.takeDue(monotonicMs);
    }
  }

  /** Ends an attempt whose worker does not answer. */
  #end(lease: Lease, monotonicMs: number, ending: "given-up" | undefined): void {
    lease.isEnding = true;
    this.#ledger.propose(this.#endRecord(lease, monotonicMs, ending), undefined, 512);
  }

  #endRecord(lease: Lease, monotonicMs: number, ending: "given-up" | undefined): RunFailed | RunCancelled {
    const { run, token, stopReason } = lease;
    if (stopReason !== undefined && stopReason !== "timeout") return this.#ends.cancellation(run, stopReason, ending);
    const isTimeout = stopReason === "timeout";
    return this.#ends.failure(run, {
      kind: isTimeout ? Kind.RUN_TIMED_OUT : Kind.RUN_LEASE_EXPIRED,
      token,
      tookUs: this.tookUs(lease, monotonicMs),
      error: toLoggedError(isTimeout ? this.timeoutError(lease) : this.#lostError(lease)),
      ending,
    });
  }

  /** The error of an attempt that took too long. */
  timeoutError(lease: Lease): KronError {
    const { attempt, id } = lease.run;
    return abortError({ attempt, runId: formatRunId(id), timeoutMs: this.#definitionOf(lease).timeoutMs }, "timeout");
  }

  #lostError(lease: Lease): KronError {
    const name = splitScopedId(this.#state.workers.get(lease.worker)?.id ?? "").name;
    const message = `Worker "${name}" sent no heartbeat for ${this.#leaseMs(lease)} ms`;
    return new KronError("KRON_LEASE_LOST", message);
  }

  /** Microseconds since the attempt began. */
  tookUs(lease: Lease, monotonicMs = this.#clock.monotonicMs()): number {
    return Math.max(0, Math.round((monotonicMs - lease.startedMs) * 1_000));
  }

  #drop(lease: Lease): void {
    this.#disarm(lease);
    this.#byRun.delete(lease.run.id);
    const own = this.#byWorker.get(lease.worker);
    own?.delete(lease);
    if (own?.size === 0) this.#byWorker.delete(lease.worker);
  }

  #arm(lease: Lease): void {
    this.#disarm(lease);
    lease.deadline = this.#deadlines.add(lease, this.#dueMs(lease));
  }

  #disarm(lease: Lease): void {
    if (lease.deadline !== -1) this.#deadlines.remove(lease.deadline);
    lease.deadline = -1;
  }

  #dueMs(lease: Lease): number {
    const expiresMs = lease.renewedMs + this.#leaseMs(lease);
    if (lease.stopReason !== undefined) return Math.min(expiresMs, lease.endsByMs);
    const { timeoutMs } = this.#definitionOf(lease);
    return timeoutMs === 0 ? expiresMs : Math.min(expiresMs, lease.startedMs + timeoutMs);
  }

  #leaseMs(lease: Lease): number {
    return this.#state.workers.get(lease.worker)?.leaseMs ?? 0;
  }

  #definitionOf({ run }: Lease) {
    return this.#state.definitionOf(run.slot);
  }
}
