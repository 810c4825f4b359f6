/**
 * Implements the `stats` stream, which sends a sample once a second. Nothing is counted while there are no clients, and all clients share
 * the same counters.
 *
 * Counts by state come from a scan of the timers, limited to `firstSweepMsMax` per second for the first scan and less afterward. With many
 * timers a scan takes several seconds, and `isWhole` is false until the first one completes.
 */

import { endStates } from "../../core/model/outcome.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import { type TimerState, timerStates } from "../../core/views/views.ts";
import { stateOf } from "../../engine/views.ts";
import type { IpcStream } from "../../ipc/methods.ts";
import type { CancelWait } from "../../ports.ts";
import { diskSpace } from "../../system/disk-space.ts";
import { TimeSlice } from "../../system/time-slice.ts";
import type { DirectorySizes, Lateness, RuntimeStats } from "../contract/results.ts";
import { directorySizes, runtimeStatus, type ServedRuntime } from "../handlers/served-runtime.ts";
import { Delays, RunTally } from "./run-counters.ts";

const everyMs = 1_000;
const firstSweepMsMax = 10;
const sweepMsMax = 4;
const diskEveryMs = 5_000;
/** How many timers to count between clock reads. */
const timersPerCheck = 256;

const watches = new WeakMap<ServedRuntime, StatsWatch>();

/** Sends stats to the stream once a second. */
export function sendStats(runtime: ServedRuntime, _input: object, stream: IpcStream): void {
  const watch = watches.get(runtime) ?? new StatsWatch(runtime, () => watches.delete(runtime));
  watches.set(runtime, watch);
  watch.add(stream);
}

/** The shared counters. They exist only while at least one stream is open. */
class StatsWatch {
  readonly #runtime: ServedRuntime;
  readonly #onOver: () => void;
  readonly #streams = new Set<IpcStream>();
  readonly #tally: RunTally;
  readonly #delays: RecentDelays;
  readonly #untap: () => void;
  #cancelWait: CancelWait | undefined;
  #states = emptyStates();
  #isWhole = false;
  #sweep = { slot: 0, states: emptyStates() };
  #isSweeping = false;
  #sizes: DirectorySizes = { segments: 0, journalBytes: 0, snapshotBytes: 0 };
  #freeBytes: number | null = null;
  #diskDueMs = Number.NEGATIVE_INFINITY;
  /** The leader's most recent view of the cluster. */
  #cluster: ClusterView | undefined;
  #isAskingLeader = false;

  constructor(runtime: ServedRuntime, onOver: () => void) {
    this.#runtime = runtime;
    this.#onOver = onOver;
    const delays = new RecentDelays(runtime.realClock.monotonicMs());
    const tally = new RunTally(runtime.engine.data, { onStart: (lateMs) => delays.add(lateMs) });
    this.#delays = delays;
    this.#tally = tally;
    this.#untap = runtime.events.tapRecords((atMs, record, outcome) => tally.take(atMs, record, outcome));
    this.#cancelWait = runtime.realClock.wakeAfter(everyMs, () => void this.#tick(), false);
  }

  add(stream: IpcStream): void {
    this.#streams.add(stream);
    stream.signal.addEventListener("abort", () => this.#remove(stream), { once: true });
    if (stream.signal.aborted) this.#remove(stream);
    else void this.#begin(stream);
  }

  /** Sends the first sample immediately, and another after the first round of scanning. */
  async #begin(stream: IpcStream): Promise<void> {
    const counted = this.#count();
    stream.push(this.#figures());
    if (this.#isWhole) return;
    await counted;
    if (!stream.signal.aborted) stream.push(this.#figures());
  }

  #remove(stream: IpcStream): void {
    if (!this.#streams.delete(stream) || this.#streams.size > 0) return;
    this.#cancelWait?.();
    this.#untap();
    this.#onOver();
  }

  async #tick(): Promise<void> {
    await this.#count();
    if (this.#streams.size === 0) return;
    const figures = this.#figures();
    // A client without credit skips this sample. The counters are cumulative, so it loses nothing.
    for (const stream of this.#streams) stream.push(figures);
    this.#cancelWait = this.#runtime.realClock.wakeAfter(everyMs, () => void this.#tick(), false);
  }

  #figures(): RuntimeStats {
    const { engine, realClock } = this.#runtime;
    const monotonicMs = realClock.monotonicMs();
    if (monotonicMs >= this.#diskDueMs) this.#measureDisk(monotonicMs);
    this.#checkCluster();
    const own = runtimeStatus(this.#runtime);
    const status = { ...own, cluster: own.cluster === null ? null : (this.#cluster ?? own.cluster) };
    return {
      atMs: engine.clock.nowMs(),
      monotonicMs,
      status,
      states: this.#states,
      isWhole: this.#isWhole,
      totals: { ...this.#tally.totals },
      lateness: this.#delays.read(monotonicMs),
      clock: this.#tally.clockSteps,
      liveRuns: engine.data.runs.size,
      sizes: this.#sizes,
      freeBytes: this.#freeBytes,
    };
  }

  /** Refreshes the leader's view in the background, for use in the next sample. */
  #checkCluster(): void {
    const cluster = this.#runtime.cluster?.();
    if (cluster === undefined || this.#isAskingLeader) return;
    this.#isAskingLeader = true;
    void cluster.wholeView().then((view) => {
      this.#cluster = view;
      this.#isAskingLeader = false;
    });
  }

  #measureDisk(monotonicMs: number): void {
    const { dataDir, disk } = this.#runtime;
    this.#diskDueMs = monotonicMs + diskEveryMs;
    try {
      this.#sizes = directorySizes(dataDir, disk);
    } catch {
      // Keep the previous sizes.
    }
    this.#freeBytes = diskSpace(dataDir)?.freeBytes ?? null;
  }

  /** Continues the timer scan for this second's time budget. */
  async #count(): Promise<void> {
    if (this.#isSweeping) return;
    this.#isSweeping = true;
    const { realClock, engine } = this.#runtime;
    const slices = new TimeSlice(realClock);
    let spentMs = 0;
    let fromMs = realClock.monotonicMs();
    const spentMsMax = this.#isWhole ? sweepMsMax : firstSweepMsMax;
    while (this.#streams.size > 0 && spentMs < spentMsMax) {
      if (!this.#countSome(Math.min(engine.data.timers.slotCount, this.#sweep.slot + timersPerCheck))) break;
      if (!slices.isOver) continue;
      spentMs += realClock.monotonicMs() - fromMs;
      await slices.next();
      fromMs = realClock.monotonicMs();
    }
    this.#isSweeping = false;
  }

  /** Returns false once the scan is complete. */
  #countSome(to: number): boolean {
    const { data, scheduler } = this.#runtime.engine;
    const { timers } = data;
    const { states } = this.#sweep;
    for (; this.#sweep.slot < to; this.#sweep.slot++) {
      const { slot } = this.#sweep;
      if (timers.has(slot)) states[stateOf(data, slot, scheduler.prospectOf(slot))] += 1;
    }
    if (to < timers.slotCount) return true;
    for (const state of endStates) states[state] += data.endedIds.counts[state];
    this.#states = states;
    this.#isWhole = true;
    this.#sweep = { slot: 0, states: emptyStates() };
    return false;
  }
}

function emptyStates(): Record<TimerState, number> {
  return Object.fromEntries(timerStates.map((state) => [state, 0])) as Record<TimerState, number>;
}

/** The minute is divided into this many buckets. Each new bucket replaces the oldest. */
const partCount = 12;
const partMs = 5_000;

/** Start delays over a sliding one-minute window. */
class RecentDelays {
  readonly #parts = Array.from({ length: partCount }, () => new Delays());
  #part = 0;
  #partEndsMs: number;

  constructor(monotonicMs: number) {
    this.#partEndsMs = monotonicMs + partMs;
  }

  add(ms: number): void {
    this.#parts[this.#part]?.add(ms);
  }

  /** Returns the delays for the minute before `monotonicMs`. */
  read(monotonicMs: number): Lateness {
    this.#turn(monotonicMs);
    return Delays.lateness(this.#parts);
  }

  #turn(monotonicMs: number): void {
    for (let turns = 0; monotonicMs >= this.#partEndsMs && turns < partCount; turns++) {
      this.#part = (this.#part + 1) % partCount;
      this.#parts[this.#part] = new Delays();
      this.#partEndsMs += partMs;
    }
    if (monotonicMs >= this.#partEndsMs) this.#partEndsMs = monotonicMs + partMs;
  }
}
