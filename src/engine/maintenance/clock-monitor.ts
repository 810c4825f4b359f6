/**
 * Watches the wall clock, and decides whether to trust it.
 *
 * A clock that is earlier than the log has two explanations: it's behind now (a board without an RTC, before NTP syncs), or it was ahead
 * when the log was written. We assume the first, because waiting can be undone and running a job can't. While the clock is distrusted,
 * existing due times stay as they are, and new relative deadlines are provisional (see `core/apply/apply-clock.ts`).
 *
 * Trust returns in one of three ways:
 *
 * - The clock reaches the log's time, either by stepping forward or as time passes.
 * - This process saw the mistake happen, and the clock is back where it would have been without it. The time a process starts with is
 *   never such evidence, since a board starts with the same wrong time on every boot.
 * - An operator runs `kron runtime trust-clock`.
 *
 * After the last two, timers that were scheduled in the future are moved back (see `clock-correction.ts`).
 */

import { Kind, type LogRecord } from "../../core/model/record.ts";
import {
  clockToleranceMs,
  distrustedUntilMs,
  formatUntrustedClockWarning,
  type Span,
  stepConfirmMs,
  untrustedClockHint,
} from "../../core/state/clock-history.ts";
import type { Clock, Logger } from "../../ports.ts";
import type { LogWriter, Receipt } from "../log-writer.ts";
import type { Recurrences } from "../scheduling/recurrences.ts";
import type { Scheduler } from "../scheduling/scheduler.ts";
import { rewindRecords } from "./clock-correction.ts";

/** Anything smaller is ordinary clock drift correction. */
const minStepMs = 1_000;

/** One per engine, across all of its terms as leader. */
export class ClockMonitor {
  readonly #clock: Clock;
  readonly #logWriter: LogWriter;
  readonly #recurrences: Recurrences;
  readonly #logger: Logger;
  readonly #createdAtMs: number;
  /** Wall time minus monotonic time, as last read. */
  #offsetMs: number;
  /** Steps that `check` hasn't recorded yet. */
  #pendingStepMs = 0;
  /** Whether the clock has been compared with the log yet. */
  #hasAssessed = false;
  /** Our view of `State.untrustedClock`, which the log follows one write later. `#untilMs` is undefined while the clock is trusted. */
  #untilMs: number | undefined;
  #shiftMs = 0;
  #isWriteQueued = false;
  #pendingShift: Promise<void> | undefined;
  /** Whether this process has seen its clock step, or agree with another leader's. */
  #hasClockEvidence = false;
  /** The last of `ClockHistory.spans`, as of the previous `onApplied` call. */
  #span: Span | undefined;
  #needsRewind = false;
  #rewindAtMonotonicMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, logWriter: LogWriter, recurrences: Recurrences, logger: Logger) {
    this.#clock = clock;
    this.#logWriter = logWriter;
    this.#recurrences = recurrences;
    this.#logger = logger;
    this.#createdAtMs = clock.nowMs();
    this.#offsetMs = this.#createdAtMs - clock.monotonicMs();
  }

  /** Whether the log reflects the current clock. Until it does, provisional deadlines may look overdue, so nothing may start. */
  get isInSync(): boolean {
    const { untrustedClock } = this.#logWriter.state;
    return (
      untrustedClock?.untilMs === this.#untilMs &&
      (untrustedClock === undefined || untrustedClock.shiftMs === this.#shiftMs)
    );
  }

  /** The monotonic time at which `check` next needs to be called. */
  get nextDeadlineMs(): number {
    return Math.min(this.#rewindAtMonotonicMs, (this.#untilMs ?? Number.POSITIVE_INFINITY) - this.#offsetMs);
  }

  /** Call when the engine becomes the leader, before the scheduler has looked at any timer. */
  onBecomeLeader(scheduler: Scheduler): void {
    this.#assess();
    const { clockHistory, atMs } = this.#logWriter.state;
    scheduler.timeline.onClockStep(clockHistory.trustedNowMs(atMs, this.#createdAtMs), this.#createdAtMs);
  }

  /** Call before any decision that depends on the wall clock. Returns whether the clock has stepped. */
  check(scheduler: Scheduler): boolean {
    this.#observe();
    if (this.#clock.monotonicMs() >= this.#rewindAtMonotonicMs) {
      this.#rewindAtMonotonicMs = Number.POSITIVE_INFINITY;
      if (this.#untilMs === undefined) this.#rewind();
    }
    const stepMs = this.#pendingStepMs;
    this.#pendingStepMs = 0;
    const logWriter = this.#logWriter;
    // `leadingRecord` is only written along with an entry, so propose one if none is on its way.
    const needsEntry =
      !this.isInSync && !this.#isWriteQueued && logWriter.isWritable && logWriter.pending.entries === 0;
    if (stepMs !== 0 || needsEntry) {
      this.#isWriteQueued = true;
      logWriter.propose([Kind.CLOCK_STEPPED, stepMs]);
    }
    if (stepMs === 0) return false;
    const nowMs = this.#clock.nowMs();
    scheduler.timeline.onClockStep(nowMs - stepMs, nowMs);
    return true;
  }

  /** Returns the record that must open the next entry, so that `apply` knows which clock computed the deadlines in it. */
  leadingRecord(): LogRecord | undefined {
    this.#isWriteQueued = false;
    this.#refresh();
    if (this.isInSync) return undefined;
    if (this.#untilMs === undefined) return [Kind.CLOCK_TRUSTED, this.#shiftMs];
    return [Kind.CLOCK_DISTRUSTED, this.#shiftMs, this.#untilMs];
  }

  /**
   * If provisional deadlines haven't followed the clock's latest step yet, writes an entry that moves them, and resolves once it has been
   * applied or rejected. Otherwise, returns undefined.
   */
  shiftProvisional(): Promise<void> | undefined {
    const { untrustedClock } = this.#logWriter.state;
    if (untrustedClock === undefined) return undefined;
    this.#refresh();
    if (untrustedClock.shiftMs === this.#shiftMs) return this.#pendingShift;
    this.#pendingShift ??= new Promise((resolve) => {
      this.#logWriter.propose([Kind.CLOCK_STEPPED, 0], () => {
        this.#pendingShift = undefined;
        resolve();
      });
    });
    return this.#pendingShift;
  }

  /** Call after each entry that another leader wrote. */
  onAppliedAsFollower(): void {
    const { untrustedClock, atMs } = this.#logWriter.state;
    this.#hasClockEvidence ||= untrustedClock === undefined && Math.abs(this.#clock.nowMs() - atMs) <= clockToleranceMs;
  }

  /** Call after each entry while leading. */
  onApplied(): void {
    const { clockHistory } = this.#logWriter.state;
    const span = clockHistory.spans.at(-1);
    if (span !== this.#span) {
      this.#span = span;
      this.#needsRewind = true;
      if (this.#untilMs !== undefined && this.#hasClockEvidence && clockHistory.isStepUndone) this.#setUntil(undefined);
    }
    if (!this.#needsRewind || this.#untilMs !== undefined || !this.isInSync) return;
    this.#needsRewind = false;
    // A second pass picks up timers whose records were still in flight.
    if (this.#rewind()) this.#rewindAtMonotonicMs = this.#clock.monotonicMs() + stepConfirmMs;
  }

  /** Accepts the clock at an operator's request. Resolves once timers have been moved back, or with false if it was already trusted. */
  async trust(receipt?: Receipt): Promise<boolean> {
    this.#observe();
    if (this.#untilMs === undefined && this.isInSync) return false;
    this.#setUntil(undefined);
    await this.#logWriter.submit([Kind.CLOCK_STEPPED, 0], undefined, receipt);
    await this.#logWriter.caughtUp();
    return true;
  }

  #refresh(): void {
    // An offline command never calls `onBecomeLeader`.
    if (this.#hasAssessed) this.#observe();
    else this.#assess();
  }

  /** Compares the clock with the log. We can't tell how long ago the last entry was written, so we assume that no time has passed since. */
  #assess(): void {
    const { state } = this.#logWriter;
    // The previous leader recorded its own steps.
    this.#readStepMs();
    this.#pendingStepMs = 0;
    this.#hasAssessed = true;
    const nowMs = this.#clock.nowMs();
    this.#shiftMs = state.untrustedClock === undefined ? 0 : state.untrustedClock.shiftMs + nowMs - state.atMs;
    this.#setUntil(distrustedUntilMs(state, nowMs));
  }

  #observe(): void {
    const stepMs = this.#readStepMs();
    this.#pendingStepMs += stepMs;
    if (this.#untilMs !== undefined) {
      this.#shiftMs += stepMs;
      if (this.#clock.nowMs() >= this.#untilMs) this.#setUntil(undefined);
    } else if (stepMs < -clockToleranceMs) this.#setUntil(this.#clock.nowMs() - stepMs);
  }

  #setUntil(untilMs: number | undefined): void {
    if (untilMs === this.#untilMs) return;
    this.#untilMs = untilMs;
    if (untilMs === undefined) this.#logger.info({}, "The clock is trusted again");
    else this.#logger.warn({ untilMs, hint: untrustedClockHint }, formatUntrustedClockWarning(untilMs));
  }

  /** Moves back timers that were scheduled while the clock was ahead. Returns whether the log has entries from the future. */
  #rewind(): boolean {
    const { state } = this.#logWriter;
    const nowMs = this.#clock.nowMs();
    const ahead = state.clockHistory.latestAheadOf(nowMs);
    if (ahead === undefined) return false;
    // The log rejects a record if its timer has changed in the meantime.
    for (const record of rewindRecords(state, this.#recurrences, ahead, nowMs)) {
      this.#logWriter.propose(record, () => undefined);
    }
    return true;
  }

  /** Returns how far the wall clock has stepped against the monotonic clock since the last call. */
  #readStepMs(): number {
    const offsetMs = this.#clock.nowMs() - this.#clock.monotonicMs();
    const stepMs = Math.round(offsetMs - this.#offsetMs);
    this.#offsetMs = offsetMs;
    this.#hasClockEvidence ||= Math.abs(stepMs) > clockToleranceMs;
    return Math.abs(stepMs) < minStepMs ? 0 : stepMs;
  }
}
