import { clockToleranceMs } from "../../core/state/clock-history.ts";
import type { Clock } from "../../ports.ts";

/** A jump of the wall clock against the monotonic clock. */
export interface ClockStep {
  readonly stepMs: number;
  /** How much of a forward step came from setting the clock, rather than from a suspend. 0 if we can't tell. */
  readonly correctionMs: number;
}

/** Anything smaller is ordinary clock drift correction. */
const minStepMs = 1_000;
const noStep: ClockStep = { stepMs: 0, correctionMs: 0 };

/**
 * Detects clock steps. The uptime counts a suspend and the monotonic clock doesn't, which tells a suspend from a clock
 * that was set.
 */
export class StepDetector {
  /** Wall time minus monotonic time, as last read. */
  offsetMs: number;
  readonly #clock: Clock;
  /** Uptime minus monotonic time, as of the last step. Reading the uptime is too slow to do on every call. */
  #suspendedMs: number;
  /**
   * The sum of small steps back. Making up for them isn't a correction, or a clock that wobbles would keep extending
   * delays.
   */
  #setBackMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.offsetMs = clock.nowMs() - clock.monotonicMs();
    this.#suspendedMs = (clock.uptimeMs?.() ?? 0) - clock.monotonicMs();
  }

  /** Returns the step since the last call. */
  read(): ClockStep {
    const clock = this.#clock;
    const offsetMs = clock.nowMs() - clock.monotonicMs();
    const stepMs = Math.round(offsetMs - this.offsetMs);
    this.offsetMs = offsetMs;
    if (Math.abs(stepMs) < minStepMs) return noStep;
    if (clock.uptimeMs === undefined) return { stepMs, correctionMs: 0 };

    const suspendedMs = clock.uptimeMs() - clock.monotonicMs();
    const sleptMs = suspendedMs - this.#suspendedMs;
    this.#suspendedMs = suspendedMs;

    const setMs = stepMs - (sleptMs < minStepMs ? 0 : Math.round(sleptMs)) - this.#setBackMs;
    this.#setBackMs = setMs < 0 && setMs >= -clockToleranceMs ? -setMs : 0;
    return { stepMs, correctionMs: setMs < minStepMs ? 0 : setMs };
  }
}
