/**
 * Implements the `stats` stream, which sends a sample once a second. Nothing is counted while there are no clients, and
 * all clients share the same counters.
 *
 * Counts by state come from a scan of the items, limited to `maxFirstScanMs` per second for the first scan and less
 * afterward. With many items a scan takes several seconds, and `isComplete` is false until the first one completes.
 */

import type { DirectorySizes, Lateness, RuntimeStats } from "../../contract/results/results.ts";
import { finishedStates } from "../../core/model/runs/outcome.ts";
import { type TimerState, timerStates } from "../../core/views/views.ts";
import { itemStateOf } from "../../engine/views.ts";
import type { IpcStream } from "../../ipc/methods.ts";
import type { CancelWait } from "../../ports.ts";
import { ignoreErrors } from "../../primitives/errors.ts";
import { diskSpace } from "../../system/disk-space.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import { isFollower, queryLeader, withLeaderStatus } from "../shared/leader-reads.ts";
import { directorySizes, runtimeStatus, type ServedRuntime } from "../shared/served-runtime.ts";
import { DelayHistogram, RunCounters } from "./run-counters.ts";

const intervalMs = 1_000;
const maxFirstScanMs = 10;
const maxScanMs = 4;
const diskIntervalMs = 5_000;
/** How many items to count between clock reads. */
const itemsPerCheck = 256;

const publishers = new WeakMap<ServedRuntime, StatsPublisher>();

type StatsSink = Pick<IpcStream, "signal" | "push">;

/** Returns one sample, for a follower. Counting continues for long enough that its next request builds on this one. */
export function sampleStats(runtime: ServedRuntime): Promise<unknown> {
  const expiry = new AbortController();
  runtime.realClock.wakeAfter(3 * intervalMs, () => expiry.abort(), false);
  return new Promise((resolve) => {
    const push = (sample: unknown): boolean => {
      resolve(sample);
      return true;
    };
    sendStats(runtime, {}, { signal: expiry.signal, push });
  });
}

/** Sends stats to the stream once a second. */
export function sendStats(runtime: ServedRuntime, _input: object, stream: StatsSink): void {
  const publisher = publishers.get(runtime) ?? new StatsPublisher(runtime, () => publishers.delete(runtime));
  publishers.set(runtime, publisher);
  publisher.add(stream);
}

/** The shared counters. They exist only while at least one stream is open. */
class StatsPublisher {
  readonly #runtime: ServedRuntime;
  readonly #onIdle: () => void;
  readonly #streams = new Set<StatsSink>();
  readonly #counters: RunCounters;
  readonly #delays: RecentDelays;
  readonly #untap: () => void;
  #cancelWait: CancelWait | undefined;
  #states = emptyStates();
  #isComplete = false;
  #scan = { itemIndex: 0, states: emptyStates() };
  #isScanning = false;
  #sizes: DirectorySizes = { segments: 0, journalBytes: 0, snapshotBytes: 0 };
  #freeBytes: number | null = null;
  #diskDueMs = Number.NEGATIVE_INFINITY;
  /** On a follower, the leader's most recent sample. */
  #leaderSample: RuntimeStats | undefined;
  #isQueryingLeader = false;

  constructor(runtime: ServedRuntime, onIdle: () => void) {
    this.#runtime = runtime;
    this.#onIdle = onIdle;
    const delays = new RecentDelays(runtime.realClock.monotonicMs());
    const counters = new RunCounters(runtime.engine.state, { onStart: (lateMs) => delays.add(lateMs) });
    this.#delays = delays;
    this.#counters = counters;
    this.#untap = runtime.events.tapRecords((atMs, record, outcome) => counters.add(atMs, record, outcome));
    this.#cancelWait = runtime.realClock.wakeAfter(intervalMs, () => void this.#tick(), false);
  }

  add(stream: StatsSink): void {
    this.#streams.add(stream);
    stream.signal.addEventListener("abort", () => this.#remove(stream), { once: true });
    if (stream.signal.aborted) this.#remove(stream);
    else void this.#sendInitial(stream);
  }

  /** Sends a sample immediately. If no scan has completed yet, sends another after a round of scanning. */
  async #sendInitial(stream: StatsSink): Promise<void> {
    const counted = this.#count();
    stream.push(this.#sample());
    if (this.#isComplete) return;
    await counted;
    if (!stream.signal.aborted) stream.push(this.#sample());
  }

  #remove(stream: StatsSink): void {
    if (!this.#streams.delete(stream) || this.#streams.size > 0) return;
    this.#cancelWait?.();
    this.#untap();
    this.#onIdle();
  }

  async #tick(): Promise<void> {
    await this.#count();
    if (this.#streams.size === 0) return;

    const sample = this.#sample();
    // A client that isn't keeping up skips this sample. The counters are cumulative, so it loses nothing.
    for (const stream of this.#streams) stream.push(sample);
    this.#cancelWait = this.#runtime.realClock.wakeAfter(intervalMs, () => void this.#tick(), false);
  }

  #sample(): RuntimeStats {
    const { engine, realClock } = this.#runtime;
    const monotonicMs = realClock.monotonicMs();
    if (monotonicMs >= this.#diskDueMs) this.#measureDisk(monotonicMs);

    const isFollowing = isFollower(this.#runtime);
    if (isFollowing) void this.#refreshLeaderSample();
    else this.#leaderSample = undefined;

    const leader = this.#leaderSample;
    const own = runtimeStatus(this.#runtime);
    return {
      atMs: engine.clock.nowMs(),
      monotonicMs,
      status: leader === undefined ? own : withLeaderStatus(own, leader.status),
      states: leader?.states ?? this.#states,
      isComplete: leader?.isComplete ?? this.#isComplete,
      totals: { ...this.#counters.totals },
      lateness: this.#delays.read(monotonicMs),
      clock: this.#counters.clockSteps,
      liveRuns: engine.state.runs.size,
      sizes: this.#sizes,
      freeBytes: this.#freeBytes,
    };
  }

  /** Runs in the background, for use in the next sample. */
  async #refreshLeaderSample(): Promise<void> {
    if (this.#isQueryingLeader) return;
    this.#isQueryingLeader = true;
    const response = await queryLeader<RuntimeStats>(this.#runtime, "stats.sample", {}).catch(() => undefined);
    this.#leaderSample = response?.result;
    this.#isQueryingLeader = false;
  }

  #measureDisk(monotonicMs: number): void {
    const { dataDir, disk } = this.#runtime;
    this.#diskDueMs = monotonicMs + diskIntervalMs;
    this.#sizes = ignoreErrors(() => directorySizes(dataDir, disk)) ?? this.#sizes;
    this.#freeBytes = diskSpace(dataDir)?.freeBytes ?? null;
  }

  /** Continues the item scan for this second's time budget. */
  async #count(): Promise<void> {
    if (this.#isScanning) return;
    this.#isScanning = true;

    const { realClock, engine } = this.#runtime;
    const timeSlice = new TimeSlice(realClock);
    let spentMs = 0;
    let fromMs = realClock.monotonicMs();
    const budgetMs = this.#isComplete ? maxScanMs : maxFirstScanMs;

    while (this.#streams.size > 0 && spentMs < budgetMs) {
      if (!this.#countUpTo(Math.min(engine.state.items.indexCount, this.#scan.itemIndex + itemsPerCheck))) break;
      if (!timeSlice.isOver) continue;
      spentMs += realClock.monotonicMs() - fromMs;
      await timeSlice.next();
      fromMs = realClock.monotonicMs();
    }

    this.#isScanning = false;
  }

  /** Returns false once the scan is complete. */
  #countUpTo(to: number): boolean {
    const { state: engineState } = this.#runtime.engine;
    const { items } = engineState;
    const { states } = this.#scan;
    for (; this.#scan.itemIndex < to; this.#scan.itemIndex++) {
      const { itemIndex } = this.#scan;
      if (items.has(itemIndex)) states[itemStateOf(this.#runtime.engine, itemIndex)] += 1;
    }
    if (to < items.indexCount) return true;

    for (const state of finishedStates) states[state] += engineState.tombstones.counts[state];
    this.#states = states;
    this.#isComplete = true;
    this.#scan = { itemIndex: 0, states: emptyStates() };
    return false;
  }
}

function emptyStates(): Record<TimerState, number> {
  return Object.fromEntries(timerStates.map((state) => [state, 0])) as Record<TimerState, number>;
}

/** The minute is divided into this many buckets. Each new bucket replaces the oldest. */
const bucketCount = 12;
const bucketMs = 5_000;

/** Start delays over a sliding one-minute window. */
class RecentDelays {
  readonly #buckets = Array.from({ length: bucketCount }, () => new DelayHistogram());
  #bucket = 0;
  #bucketEndsMs: number;

  constructor(monotonicMs: number) {
    this.#bucketEndsMs = monotonicMs + bucketMs;
  }

  add(ms: number): void {
    this.#buckets[this.#bucket]?.add(ms);
  }

  /** Returns the delays for the minute before `monotonicMs`. */
  read(monotonicMs: number): Lateness {
    this.#rotate(monotonicMs);
    return DelayHistogram.lateness(this.#buckets);
  }

  #rotate(monotonicMs: number): void {
    for (let turns = 0; monotonicMs >= this.#bucketEndsMs && turns < bucketCount; turns++) {
      this.#bucket = (this.#bucket + 1) % bucketCount;
      this.#buckets[this.#bucket] = new DelayHistogram();
      this.#bucketEndsMs += bucketMs;
    }
    if (monotonicMs >= this.#bucketEndsMs) this.#bucketEndsMs = monotonicMs + bucketMs;
  }
}
