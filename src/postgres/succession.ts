/**
 * How the leader chooses a standby (see `standby.ts`). Each process that could lead keeps a link open to it, and closes
 * that when it starts to drain. The newest one is nominated, because in a rolling deploy it'll be around the longest.
 *
 *   leader ──▶ candidate    "standby"   load the state, and follow the log
 *                           "defer"     another process is the standby, so give it a head start in a failover
 *                           "none"      no standby is needed
 *   candidate ──▶ leader    "loading", then "ready" or "failed"
 */

import type { IpcMethod } from "../ipc/methods.ts";
import type { CancelWait, Clock, Link } from "../ports.ts";
import { Conditions } from "../system/waiting.ts";

/**
 * The method that opens a candidate's link. Its parameter is the number of milliseconds since the candidate started.
 */
export const candidateMethod = "store.candidate";

/** What the leader asks of a candidate. */
export type Nomination = "standby" | "defer" | "none";

interface Candidate {
  readonly link: Link;
  /** On the leader's monotonic clock. */
  readonly startedAtMs: number;
  nomination: Nomination;
  hasFailed: boolean;
}

/** A candidate that takes longer to acknowledge its nomination is blocked or suspended. */
const responseTimeoutMs = 2_000;

/** The candidates to succeed one leader. */
export class Succession {
  readonly #clock: Clock;
  readonly #candidates = new Set<Candidate>();
  readonly #conditions = new Conditions();
  #standby: Candidate | undefined;
  #isStandbyReady = false;
  #isSnapshotOverdue = false;
  #isHandingOver = false;
  #isClosed = false;
  #cancelTimeout: CancelWait | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Implements `candidateMethod`. */
  readonly method = {
    kind: "link",
    open: (ageMs: unknown, link: Link) => {
      const startedAtMs = this.#clock.monotonicMs() - (Number(ageMs) || 0);
      const candidate: Candidate = { link, startedAtMs, nomination: "none", hasFailed: false };
      this.#candidates.add(candidate);

      link.onMessages((messages) => {
        for (const [progress] of messages) this.#onProgress(candidate, progress);
      });
      link.onClose(() => {
        this.#candidates.delete(candidate);
        this.#update();
      });
      this.#update();
      return null;
    },
  } satisfies IpcMethod;

  /** There's a standby for as long as a snapshot is overdue, because replaying the log would make a failover slow. */
  setSnapshotOverdue(isOverdue: boolean): void {
    this.#isSnapshotOverdue = isOverdue;
    this.#update();
  }

  /** Nominates a standby for the rest of the term. Resolves once it has caught up, or there's no candidate left. */
  handOver(): Promise<void> {
    if (!this.#isHandingOver) for (const candidate of this.#candidates) candidate.hasFailed = false;
    this.#isHandingOver = true;
    this.#update();
    return this.#conditions.when(() => this.#isClosed || !this.isSuccessorLoading);
  }

  /** Whether a handover has begun, and its standby has yet to catch up. */
  get isSuccessorLoading(): boolean {
    return this.#isHandingOver && this.#standby !== undefined && !this.#isStandbyReady;
  }

  /** Makes the nominations final. Call it before closing the candidates' connections. */
  close(): void {
    this.#isClosed = true;
    this.#cancelTimeout?.();
    this.#conditions.check();
  }

  #onProgress(candidate: Candidate, progress: unknown): void {
    if (candidate === this.#standby) {
      this.#cancelTimeout?.();
      this.#isStandbyReady = progress === "ready";
      candidate.hasFailed = progress === "failed";
    } else if (progress === "loading") {
      // It was only slow to respond.
      candidate.hasFailed = false;
    }
    this.#update();
  }

  #update(): void {
    if (this.#isClosed) return;

    const standby = this.#choose();
    if (standby !== this.#standby) {
      this.#standby = standby;
      this.#isStandbyReady = false;
      this.#cancelTimeout?.();
      this.#cancelTimeout =
        standby && this.#clock.wakeAfter(responseTimeoutMs, () => this.#onProgress(standby, "failed"), false);
    }

    const others = standby === undefined ? "none" : "defer";
    for (const candidate of this.#candidates) {
      const nomination = candidate === standby ? "standby" : others;
      if (nomination !== candidate.nomination) candidate.link.send([nomination]);
      candidate.nomination = nomination;
    }
    this.#conditions.check();
  }

  #choose(): Candidate | undefined {
    if (!this.#isSnapshotOverdue && !this.#isHandingOver) return undefined;

    const eligible = [...this.#candidates].filter(({ hasFailed }) => !hasFailed);
    if (this.#standby !== undefined && eligible.includes(this.#standby)) return this.#standby;
    return eligible.sort((a, b) => b.startedAtMs - a.startedAtMs)[0];
  }
}
