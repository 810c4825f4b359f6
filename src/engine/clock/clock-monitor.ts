/**
 * Watches the wall clock, and decides whether to trust it.
 *
 * A clock that is earlier than the log has two explanations: it's behind now (a board without an RTC, before NTP
 * syncs), or it was ahead when the log was written. We assume the first, because waiting can be undone and running a
 * job can't. While the clock is distrusted, existing due times stay as they are, and new relative deadlines are
 * provisional (see `core/apply/apply-clock.ts`).
 *
 * Trust returns in one of three ways:
 *
 * - The clock reaches the log's time, either by stepping forward or as time passes.
 * - This process saw the mistake happen, and the clock is back where it would have been without it. The time a process
 *   starts with is never such evidence, since a board starts with the same wrong time on every boot.
 * - An operator runs `kron runtime trust-clock`.
 *
 * After the last two, items that were scheduled in the future are moved back (see `clock-correction.ts`).
 *
 * If a trusted clock is set forward, we assume that it has been behind since the machine booted, and move the delays
 * that started since.
 */

import { type ClockCorrected, fieldsOf, Kind, type LogRecord } from "../../core/model/record.ts";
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
import { type ClockStep, StepDetector } from "./step-detector.ts";

/** One per engine, across all of its terms as leader. */
export class ClockMonitor {
  readonly #clock: Clock;
  readonly #logWriter: LogWriter;
  readonly #recurrences: Recurrences;
  readonly #logger: Logger;
  readonly #createdAtMs: number;
  readonly #steps: StepDetector;
  /** Corrections that the log doesn't have yet, oldest first. */
  #corrections: ClockCorrected[] = [];
  #lastCorrection: ClockCorrected | undefined;
  #pendingCorrection: Promise<void> | undefined;
  /** Whether our clock agreed with another leader's when `#steps` was last read. */
  #hasAgreedWithLeader = false;
  /** Steps that `check` hasn't recorded yet. */
  #pendingStepMs = 0;
  /** Whether the clock has been compared with the log yet. */
  #hasAssessed = false;
  /**
   * Our view of `State.untrustedClock`, which the log follows one write later. `#untilMs` is undefined while the clock
   * is trusted.
   */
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
    this.#steps = new StepDetector(clock);
  }

  /**
   * Whether the log reflects the current clock. Until it does, provisional deadlines may look overdue, so nothing may
   * start.
   */
  get isInSync(): boolean {
    return this.#corrections.length === 0 && this.#isTrustLogged;
  }

  get #isTrustLogged(): boolean {
    const { untrustedClock } = this.#logWriter.state;
    return (
      untrustedClock?.untilMs === this.#untilMs &&
      (untrustedClock === undefined || untrustedClock.shiftMs === this.#shiftMs)
    );
  }

  /** The monotonic time at which `check` next needs to be called. */
  get nextDeadlineMs(): number {
    return Math.min(this.#rewindAtMonotonicMs, (this.#untilMs ?? Number.POSITIVE_INFINITY) - this.#steps.offsetMs);
  }

  /** Call when the engine becomes the leader, before the scheduler has looked at any item. */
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
      !this.#isTrustLogged && !this.#isWriteQueued && logWriter.isWritable && logWriter.pending.entries === 0;
    if (stepMs !== 0 || needsEntry) {
      this.#isWriteQueued = true;
      logWriter.propose([Kind.CLOCK_STEPPED, stepMs]);
    }

    void this.#writeCorrection();
    if (stepMs === 0) return false;

    const nowMs = this.#clock.nowMs();
    scheduler.timeline.onClockStep(nowMs - stepMs, nowMs);
    return true;
  }

  /**
   * Returns the record that must open the next entry, so that `apply` knows which clock computed the deadlines in it.
   */
  leadingRecord(): LogRecord | undefined {
    this.#isWriteQueued = false;
    this.#refresh();

    if (this.#isTrustLogged) return undefined;
    if (this.#untilMs === undefined) return [Kind.CLOCK_TRUSTED, this.#shiftMs];
    return [Kind.CLOCK_DISTRUSTED, this.#shiftMs, this.#untilMs];
  }

  /**
   * If relative deadlines haven't followed the clock's latest step yet, writes an entry that moves them, and resolves
   * once it has been applied or rejected. Otherwise, returns undefined.
   */
  shiftProvisional(): Promise<void> | undefined {
    const { untrustedClock } = this.#logWriter.state;
    if (untrustedClock !== undefined || this.#hasAssessed) this.#refresh();
    if (untrustedClock === undefined) return this.#writeCorrection();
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
    if (untrustedClock !== undefined || Math.abs(this.#clock.nowMs() - atMs) > clockToleranceMs) return;

    this.#readStep();
    this.#hasClockEvidence = true;
    this.#hasAgreedWithLeader = true;
    if (this.#undoneCorrectionMs() > 0) this.#lastCorrection = undefined;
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
    // A second pass picks up items whose records were still in flight.
    if (this.#rewind()) this.#rewindAtMonotonicMs = this.#clock.monotonicMs() + stepConfirmMs;
  }

  /**
   * Accepts the clock at an operator's request. Resolves once items have been moved back, or with false if it was
   * already trusted.
   */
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

  /**
   * Compares the clock with the log. We can't tell how long ago the last entry was written, so we assume that no time
   * has passed since.
   */
  #assess(): void {
    const { state } = this.#logWriter;
    const { correctionMs } = this.#readStep();
    this.#pendingStepMs = 0;
    this.#hasAssessed = true;

    const nowMs = this.#clock.nowMs();
    this.#shiftMs = state.untrustedClock === undefined ? 0 : state.untrustedClock.shiftMs + nowMs - state.atMs;
    this.#setUntil(distrustedUntilMs(state, nowMs));

    // The previous leader recorded its own steps. But if our clocks were behind together, ours may have been set first.
    const unloggedMs = (this.#hasAgreedWithLeader ? correctionMs : 0) + this.#undoneCorrectionMs();
    const isLogBehind = state.untrustedClock === undefined && state.atMs <= nowMs - unloggedMs + clockToleranceMs;
    this.#hasAgreedWithLeader = false;
    this.#corrections = [];
    if (isLogBehind && unloggedMs > clockToleranceMs) this.#addCorrection(unloggedMs);
  }

  /**
   * Returns the size of our last correction if the log doesn't have it, as when a leader whose clock was still behind
   * took it back.
   */
  #undoneCorrectionMs(): number {
    if (this.#lastCorrection === undefined) return 0;

    const { fromMs, toMs } = fieldsOf(this.#lastCorrection);
    return this.#logWriter.state.clockCorrections.some((logged) => logged.toMs === toMs) ? 0 : toMs - fromMs;
  }

  #observe(): void {
    const { stepMs, correctionMs } = this.#readStep();
    this.#pendingStepMs += stepMs;

    if (this.#untilMs !== undefined) {
      this.#shiftMs += stepMs;
      if (this.#clock.nowMs() >= this.#untilMs) this.#setUntil(undefined);
    } else if (stepMs < -clockToleranceMs) {
      this.#corrections = [];
      this.#setUntil(this.#clock.nowMs() - stepMs);
    } else if (correctionMs > 0) this.#addCorrection(correctionMs);
  }

  #setUntil(untilMs: number | undefined): void {
    if (untilMs === this.#untilMs) return;
    this.#untilMs = untilMs;
    if (untilMs === undefined) this.#logger.info({}, "The clock is trusted again");
    else this.#logger.warn({ untilMs, hint: untrustedClockHint }, formatUntrustedClockWarning(untilMs));
  }

  /**
   * Moves back items that were scheduled while the clock was ahead. Returns whether the log has entries from the
   * future.
   */
  #rewind(): boolean {
    const { state } = this.#logWriter;
    const nowMs = this.#clock.nowMs();
    const ahead = state.clockHistory.latestAheadOf(nowMs);
    if (ahead === undefined) return false;

    // The log rejects a record if its item has changed in the meantime.
    for (const record of rewindRecords(state, this.#recurrences, ahead, nowMs)) {
      this.#logWriter.propose(record, () => undefined);
    }
    return true;
  }

  #readStep(): ClockStep {
    const step = this.#steps.read();
    this.#hasClockEvidence ||= Math.abs(step.stepMs) > clockToleranceMs;
    if (step.stepMs < -clockToleranceMs) this.#lastCorrection = undefined;
    return step;
  }

  #addCorrection(correctionMs: number): void {
    const uptimeMs = this.#clock.uptimeMs?.() ?? 0;
    const toMs = this.#clock.nowMs();
    const fromMs = Math.max(0, toMs - correctionMs);
    const bootedAtMs = Math.max(0, Math.floor(fromMs - uptimeMs));

    this.#lastCorrection = [Kind.CLOCK_CORRECTED, bootedAtMs, fromMs, toMs];
    this.#corrections.push(this.#lastCorrection);
  }

  /** Proposes the oldest correction, unless it's in flight. Resolves once it has been applied or rejected. */
  #writeCorrection(): Promise<void> | undefined {
    const record = this.#corrections[0];
    if (record === undefined || !this.#logWriter.isWritable) return undefined;

    this.#pendingCorrection ??= new Promise((resolve) => {
      this.#logWriter.propose(record, (outcome) => {
        if (outcome !== undefined && this.#corrections[0] === record) this.#corrections.shift();
        this.#pendingCorrection = undefined;
        resolve();
      });
    });
    return this.#pendingCorrection;
  }
}
