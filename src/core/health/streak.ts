/**
 * The jobs that have started since a task's last good attempt did, and have failed. It shows an outage while they still
 * have attempts left, long before they're late.
 *
 * It counts jobs by their first attempt, so a bad job's retries never add up, and nor do the few that a large import
 * leaves behind.
 */

export class Streak {
  /** When the latest attempt that didn't fail started. */
  goodAtMs: number;
  count: number;
  /** When the first of the jobs started, and when one last failed. */
  fromMs: number;
  toMs: number;

  constructor({ goodAtMs, count, fromMs, toMs }: Pick<Streak, "goodAtMs" | "count" | "fromMs" | "toMs">) {
    this.goodAtMs = goodAtMs;
    this.count = count;
    this.fromMs = fromMs;
    this.toMs = toMs;
  }

  addGoodAttempt(startedAtMs: number): void {
    if (startedAtMs < this.goodAtMs) return;
    this.goodAtMs = startedAtMs;
    if (startedAtMs >= this.fromMs) this.count = this.fromMs = this.toMs = 0;
  }

  /** Returns whether the job is part of the streak. */
  addFailedJob(triedSinceMs: number, failedAtMs: number): boolean {
    if (triedSinceMs <= this.goodAtMs) return false;

    this.fromMs = this.count === 0 ? triedSinceMs : Math.min(this.fromMs, triedSinceMs);
    this.toMs = Math.max(this.toMs, failedAtMs);
    this.count += 1;
    return true;
  }
}
