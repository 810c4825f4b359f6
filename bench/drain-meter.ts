import { quantile } from "./stats.ts";

export interface DrainResult {
  readonly perSecond: number;
  /** The p99 event loop delay. */
  readonly delayMs: number;
}

/** Measures how often a handler is called, and how long the app's other work has to wait in the meantime. */
export class DrainMeter {
  /** Call this from the handler. */
  onCall = (): void => undefined;

  /** Measures the next `maxJobs` calls, or fewer if that takes longer than `maxMs`. */
  async measure(maxJobs: number, maxMs = Number.POSITIVE_INFINITY): Promise<DrainResult> {
    const startMs = performance.now();
    const delaysMs: number[] = [];
    let lastTickMs = startMs;
    const tick = (): void => {
      const nowMs = performance.now();
      delaysMs.push(nowMs - lastTickMs);
      lastTickMs = nowMs;
    };
    const interval = setInterval(tick, 1);

    let count = 0;
    const perSecond = await new Promise<number>((resolve) => {
      this.onCall = () => {
        const durationMs = performance.now() - startMs;
        if (++count >= maxJobs || durationMs > maxMs) resolve((count * 1_000) / durationMs);
      };
    });

    clearInterval(interval);
    tick();
    return { perSecond, delayMs: quantile(delaysMs, 0.99) };
  }
}
