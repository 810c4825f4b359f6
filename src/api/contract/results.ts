/**
 * What the operations of `operations.ts` answer. Types only. Times are epoch milliseconds.
 *
 * Timers, runs and history are in `core/views/views.ts`, as the engine makes them.
 */

import type { HistoryGaps } from "../../core/model/history.ts";
import type { Tenant } from "../../core/model/ids.ts";
import type { Ending } from "../../core/model/outcome.ts";
import type { Pause } from "../../core/state/pauses.ts";
import type { ClusterView } from "../../core/views/cluster-view.ts";
import type { ErrorInfo, ProcessName, TimerState } from "../../core/views/views.ts";
import type { EventName } from "../../engine/events/event-hub.ts";
import type { EventPosition } from "../../engine/events/event-position.ts";
import type { EventType, TypesOf } from "../../engine/events/event-types.ts";

/** One page of a list. `next` is the cursor of the next page, undefined on the last one. */
export interface Page<Item> {
  readonly items: readonly Item[];
  readonly next: string | undefined;
  /** Only on the last page of `timer.history`, and only if something may be missing. */
  readonly gaps?: HistoryGaps;
}

/** The answer of `all.pause` and `all.resume`. The counts are those at `asOfMs`. */
export interface PauseResult {
  /** False if nothing had to change. */
  readonly changed: boolean;
  /** The pause that covers these timers afterwards; absent if none does. */
  readonly pause?: Pause | undefined;
  /** The end of the pause: now for `all.resume`, and in an hour for a pause without an end. */
  readonly asOfMs: number;
  /** Timers and jobs that the pause covers. */
  readonly timerCount: number;
  /** Timers that are paused on their own, and stay paused. */
  readonly pausedCount: number;
  /** Attempts under way, which continue. */
  readonly runningCount: number;
  /** Runs that wait for an attempt, and begin it at the end. */
  readonly waitingCount: number;
  /** Due times that pass, also those of jobs. By the misfire policies, `runCount` of them run at the end, and `missedCount` do not. */
  readonly passedCount: number;
  /** How many of the `passedCount` due times run when the pause ends. */
  readonly runCount: number;
  /** How many of them don't run. */
  readonly missedCount: number;
  /** Of the timers with such due times, the 20 that miss the most. */
  readonly timers: readonly PausedTimer[];
}

/** What happens to the due times of one timer that pass in a pause. */
export interface PausedTimer {
  readonly timerId: string;
  readonly tenant: Tenant;
  /** Due times that run when the pause ends. */
  readonly runCount: number;
  /** Due times that don't run. */
  readonly missedCount: number;
}

/** A task that a process has, or that a timer on record uses. */
export interface TaskView {
  readonly task: string;
  /** The process ids of applications that have it; null for an unknown one. */
  readonly pids: readonly (number | null)[];
  /** The ids of the workers that have it. */
  readonly workers: readonly string[];
  /** Runs that are due and have not begun. */
  readonly waitingCount: number;
  readonly runningCount: number;
  /** Runs that wait for their next attempt. */
  readonly retryingCount: number;
  /** Jobs that are dead, and recurring timers whose last run has died. */
  readonly deadCount: number;
  /** The limit that the waiting runs have reached, such as `rate 10/1m` or `concurrency`; null for none. */
  readonly delayedBy: string | null;
}

/** A metric for Prometheus. */
export interface Metric {
  readonly kind: "counter" | "gauge" | "histogram";
  readonly name: string;
  readonly help: string;
  readonly samples: readonly Sample[];
}

/** One series of a metric. `suffix` follows its name, as `_sum` does for a histogram. */
export interface Sample {
  readonly suffix?: string;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  readonly value: number;
}

/** An item of `events`. */
export type FeedItem = { readonly kind: "begin"; readonly index: number } | EventOrGap;

/** An event, or the number of events that were dropped. */
export type EventOrGap =
  | {
      readonly kind: "event";
      readonly name: EventName;
      readonly type: EventType;
      readonly event: unknown;
      /** The log entry of the event; missing for events that are not in the log. */
      readonly index?: number;
    }
  | {
      readonly kind: "dropped";
      readonly count: number;
      /** Where the stream continues. */
      readonly position: EventPosition;
    };

/** An overview of the runtime. */
export interface RuntimeView {
  readonly state: "new" | "starting" | "running" | "draining" | "stopped" | "failed";
  /** The absolute path; undefined before `start()`. */
  readonly dataDir: string | undefined;
  /** The number of timers, including finished ones. */
  readonly timers: number;
  /** Attempts running now. */
  readonly running: number;
  /** The limit on running attempts. */
  readonly concurrency: number;
  /** Runs that wait for a slot or for the run before them. */
  readonly waiting: number;
  /** Timers whose occurrence is due and has not become a run yet. */
  readonly due: number;
  /** Callbacks that did not stop after their signal was aborted, and may still run. */
  readonly abandoned: number;
  /** False while the disk is full. */
  readonly isWritable: boolean;
}

/** A process beside a runtime: an application, or a host of modules. It has the members that are known of its kind. */
export interface ProcessView {
  readonly pid: number | null;
  readonly state: string;
  /** Of a supervised application: its number. Of a host: what it executes. */
  readonly instance?: number | null;
  readonly key?: string;
  readonly restarts?: number;
  readonly callbacks?: number;
  readonly running?: number;
  readonly startedAtMs?: number | null;
  readonly attachedAtMs?: number;
  /** Of an application. */
  readonly process?: ProcessName | null;
  readonly tasks?: readonly string[];
  /** Of an application that does not answer, and gets no runs: about when it spoke last. */
  readonly silentSinceMs?: number;
  /** Only commands add it, as looking it up would cost the runtime time. */
  readonly rssBytes?: number;
}

/** The answer of `runtime.status`. Times are epoch milliseconds. */
export interface RuntimeStatus extends RuntimeView {
  readonly mode: "embedded" | "supervised" | "server";
  readonly dataDir: string;
  readonly uuid: string;
  readonly pid: number;
  readonly version: string;
  readonly startedAtMs: number;
  /** The time for running attempts at a shutdown. */
  readonly drainMs: number;
  readonly rssBytes: number;
  readonly apps: readonly ProcessView[];
  readonly hosts: readonly ProcessView[];
  readonly pauses: readonly Pause[];
  /** Null without a cluster. */
  readonly cluster: ClusterView | null;
  /** While the clock is distrusted, the time it has to reach. Otherwise null. */
  readonly clockDistrustedUntilMs: number | null;
  /** The last entry that was applied, and when it was stamped. */
  readonly lastIndex: number;
  readonly lastAtMs: number;
}

/** An item of `stats`: the figures at one time. */
export interface RuntimeStats {
  readonly atMs: number;
  /** On the monotonic clock, to measure the time between two items. */
  readonly monotonicMs: number;
  readonly status: RuntimeStatus;
  readonly states: Readonly<Record<TimerState, number>>;
  readonly isWhole: boolean;
  readonly totals: RunTotals;
  readonly lateness: Lateness;
  readonly clock: ClockSteps;
  /** Runs that have not ended. */
  readonly liveRuns: number;
  /** The size of the directory. */
  readonly sizes: DirectorySizes;
  /** Free space on the disk of the directory; null if unknown. */
  readonly freeBytes: number | null;
}

/** Totals since counting began. Clients use the difference of two items. */
export interface RunTotals {
  /** Runs that started their first attempt. */
  readonly started: number;
  readonly succeeded: number;
  /** Attempts that failed, timed out or were lost. */
  readonly failed: number;
  /** Dead runs. */
  readonly dead: number;
  readonly cancelled: number;
  /** Occurrences that did not run. */
  readonly missed: number;
  readonly skipped: number;
}

/** How late runs began over the last minute. The percentiles are rounded up by at most a fifth; null without runs. */
export interface Lateness {
  readonly count: number;
  readonly p50Ms: number | null;
  readonly p99Ms: number | null;
}

/** Steps of the clock since the counting began. */
export interface ClockSteps {
  readonly count: number;
  readonly lastAtMs: number | null;
  readonly lastDeltaMs: number | null;
}

/** Bytes by purpose, without the prepared segment and files that were set aside. */
export interface DirectorySizes {
  readonly segments: number;
  readonly journalBytes: number;
  readonly snapshotBytes: number;
}

/** The answer of `cluster.missing`, with all nodes that could be asked. */
export interface MissingOnNodes {
  readonly nodes: readonly MissingOnNode[];
}

/** Timers that a node could not run, because something is missing there. */
export interface MissingOnNode {
  readonly nodeId: number;
  readonly count: number;
  /** The first few. */
  readonly timers: readonly { readonly timerId: string; readonly missing: string }[];
}

/** The test of one rule for notifications. */
export interface TestNotification {
  /** The position of the rule, from 1. */
  readonly rule: number;
  /** Such as `web hook` or `task alert`. */
  readonly channel: string;
  /** The job that sends it. */
  readonly timerId: string;
  /** Why it is not delivered. In the answer of `notify.test`: why no job was made. */
  readonly error?: string;
}

// The events that a server sends to clients. Each client reads at its own speed, and gets the number of events that it missed. Types only.

/** The event types that the API reports. */
export type ApiEventType = TypesOf<"timer" | "run" | "missed" | "worker" | "pause">;

/** A durable event. */
export interface ApiEvent {
  /** Grows from event to event, also when compared as text. Clients give it back as `since`. */
  readonly id: string;
  readonly type: ApiEventType;
  readonly atMs: number;
  readonly tenant: Tenant;
  /** Not there with events of workers and pauses. */
  readonly timerId?: string;
  readonly runId?: string;
  readonly attempt?: number;
  readonly scheduledAtMs?: number;
  readonly missedCount?: number;
  readonly durationMs?: number;
  readonly result?: unknown;
  readonly error?: ErrorInfo;
  readonly retryAtMs?: number;
  readonly reason?: string;
  /** With ALL_PAUSED: the end of the pause. */
  readonly untilMs?: number;
  readonly ending?: Ending;
  /** With RUN_MISSED and RUN_SKIPPED_OVERLAP: how many occurrences, from when to when. */
  readonly count?: number;
  readonly firstAtMs?: number;
  readonly lastAtMs?: number;
  /** The worker that the event is about, or that has the run. */
  readonly workerId?: string;
  readonly fencingToken?: number;
}

/** A filter for events. */
export interface EventsQuery {
  /** Undefined: of all tenants; null: of timers and workers without one. */
  readonly tenant?: Tenant | undefined;
  /** Undefined: all. */
  readonly types?: readonly ApiEventType[] | undefined;
  /** Only those of the timer of this name. */
  readonly name?: string | undefined;
  /** The `id` of the reader's last event, or the result of `position()`. It is valid on every node and after a restart. */
  readonly since?: string | undefined;
}

/** The events that a reader takes in one call. */
export interface TakenEvents {
  readonly events: readonly ApiEvent[];
  /** Events that it missed, because it read too slowly or connected again too late. */
  readonly lostCount: number;
  /** False if more may be missing, as the journal no longer has the entries of that time. */
  readonly isExact: boolean;
}

/** A reader's events, at most 1,000 of them at a time. */
export interface EventFeed {
  /** The events since the last call, oldest first. */
  take(): TakenEvents;
  /** The reader's position, for `since`, if it has taken all events; otherwise undefined. */
  position(): string | undefined;
  close(): void;
}

/** An event of a timer, run or worker. `LOST`: the reader was too slow for `count` events, or disconnected for too long. */
export interface ServerEvent extends Omit<ApiEvent, "id" | "type" | "atMs"> {
  readonly type: ApiEvent["type"] | "LOST";
  /** Not there with `LOST`. */
  readonly atMs?: number;
  /** With `LOST`: false when there may have been more than `count`. */
  readonly isExact?: false;
}
