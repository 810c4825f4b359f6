/**
 * The wall time in which the log was written, as spans. Between two spans the clock jumped: the machine was off or asleep, or its clock was
 * set. When a clock turns out to have been wrong, the spans tell which due times were handled, and which the clock jumped over. `apply`
 * does not use them, so the digest of a state leaves them out.
 *
 *     ──[ 2026-03 … 2026-12-20 13:00 ]─────────────[ 2027-12-20 13:00 … 13:01 ]──▶    a year ahead for a minute
 *                                     [ 13:01 … ]                                     corrected: the current span
 */

/** From one instant to another, both included. */
export interface Span {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * A leap of the clock may be a mistake until it has lasted this long. Until then it decides nothing that cannot be
 * undone.
 */
export const leapLastsMs = 60_000;

/** Shorter leaps are believed at once. */
const doubtMsMin = 86_400_000;
/** Shorter gaps are ignored. */
const gapMsMin = 60_000;
const spansMax = 16;

/** Spans of wall time. Changed by `apply` alone. */
export class LivedTime {
  /** In the order of the log; the last one is still growing. */
  #spans: Span[] = [];

  /** All of them; the last one ends at the latest entry, or later where the clock was set back within it. */
  get spans(): readonly Span[] {
    return this.#spans;
  }

  /** Restores the result of `spans`. */
  restore(spans: readonly Span[]): void {
    this.#spans = [...spans];
  }

  /** The clock went from `beforeMs` (0 at the beginning of the log) to `atMs` at once. */
  leap(beforeMs: number, atMs: number): void {
    // The time before the first span is unknown, so all of it counts.
    const first = beforeMs === 0 ? { fromMs: atMs, toMs: atMs } : { fromMs: 0, toMs: beforeMs };
    const current = this.#spans.pop() ?? first;
    const toMs = Math.max(current.toMs, beforeMs);
    if (atMs >= current.fromMs && atMs < toMs + gapMsMin) this.#spans.push({ fromMs: current.fromMs, toMs });
    else this.#spans.push({ fromMs: current.fromMs, toMs }, { fromMs: atMs, toMs: atMs });
    if (this.#spans.length > spansMax) this.#joinClosest();
  }

  /** The latest span that is ahead of the current one: the clock was wrong then. */
  get mistaken(): Span | undefined {
    const nowFromMs = this.#spans.at(-1)?.fromMs ?? 0;
    return this.#spans.findLast(({ fromMs }) => fromMs > nowFromMs);
  }

  /** Whether the clock showed the current time, or an earlier one, before it was last set. */
  get isKnown(): boolean {
    const nowFromMs = this.#spans.at(-1)?.fromMs ?? 0;
    return this.#spans.slice(0, -1).some(({ fromMs }) => fromMs <= nowFromMs);
  }

  /**
   * The reliable wall time: `nowMs`, or the time before a leap of a day or more in the last minute. `latestMs`: time of
   * the latest entry.
   */
  settledMs(latestMs: number, nowMs: number): number {
    const current = this.#spans.at(-1);
    if (current === undefined) return nowMs;
    if (nowMs - latestMs >= doubtMsMin) return latestMs;
    if (nowMs - current.fromMs >= leapLastsMs) return nowMs;
    const believed = this.#spans.filter((span, at) => span.toMs < current.fromMs && !this.#wasShortMistake(at));
    const beforeMs = Math.max(0, ...believed.map(({ toMs }) => toMs));
    return beforeMs > 0 && current.fromMs - beforeMs >= doubtMsMin ? beforeMs : nowMs;
  }

  /** Whether the clock was set back after the span `at`, which had not lasted. The same mistake again must not confirm it. */
  #wasShortMistake(at: number): boolean {
    const [{ fromMs, toMs }, ...later] = this.#spans.slice(at) as [Span, ...Span[]];
    return toMs - fromMs < leapLastsMs && later.some((span) => span.fromMs < fromMs);
  }

  /** Joins the two closest spans, except the last two. */
  #joinClosest(): void {
    const latest = this.#spans.splice(-2);
    const spans = this.#spans.sort((one, other) => one.fromMs - other.fromMs);
    const gaps = spans.slice(1).map(({ fromMs }, index) => fromMs - (spans[index] as Span).toMs);
    const at = gaps.indexOf(Math.min(...gaps));
    const [one, other] = spans.slice(at, at + 2) as [Span, Span];
    spans.splice(at, 2, { fromMs: one.fromMs, toMs: Math.max(one.toMs, other.toMs) });
    spans.push(...latest);
  }
}

// When runtimes and attached applications have started. Screens show this beside failures. `apply` decides nothing by it, so the digest leaves it out.

/**
 * One start. `id` is that of the runtime or application. `lastMs`: when the runtime before it stopped, or wrote last if it did not stop in
 * order; 0 for an application, and for the first runtime of a log. `process`: see `processText`; empty if it is not known.
 */
export type Restart = readonly [
  kind: "after-stop" | "after-crash" | "application",
  id: string,
  atMs: number,
  lastMs: number,
  process: string,
];

const restartsMax = 100;

/** The latest starts. Changed by `apply` alone. */
export class Restarts {
  /** In the order of the log. A start replaces the array, so a checkpoint can keep it. */
  all: readonly Restart[] = [];
  /** When the latest runtime stopped in order; 0 while one is running, and after a crash. Commands may write later entries. */
  stoppedAtMs = 0;

  /** `beforeMs`: the time of the entry before. `wasRunning`: whether the runtime before has not stopped. */
  noteRuntime(id: string, process: string, atMs: number, beforeMs: number, wasRunning: boolean): void {
    this.#add(
      wasRunning ? ["after-crash", id, atMs, beforeMs, process] : ["after-stop", id, atMs, this.stoppedAtMs, process],
    );
    this.stoppedAtMs = 0;
  }

  /** An application that attaches again has not started. */
  noteApplication(id: string, process: string, atMs: number): void {
    if (!this.all.some(([, known]) => known === id)) this.#add(["application", id, atMs, 0, process]);
  }

  #add(restart: Restart): void {
    this.all = [...this.all.slice(1 - restartsMax), restart];
  }
}
