/** Fetches data for the model. Handles reconnection, and polls only what the current view needs. */

import type { Absence } from "../contract/results/dashboard-views.ts";
import type { CancelWait, Clock } from "../ports.ts";
import { codeOf, messageOf } from "../primitives/errors.ts";
import type { ResponseEvent, TuiEvent } from "./model/model.ts";
import type { Subscriptions } from "./model/update.ts";
import type { Action, EventInfo, EventsQuery, QueryName, Source } from "./source.ts";

export interface PollerOptions {
  readonly clock: Clock;
  readonly connect: () => Promise<Source>;
  /** Returns the PID of an unresponsive process that holds the data directory's lock, if any. */
  readonly holder?: (() => number | undefined) | undefined;
  /** Set by `--offline`: never connect, or check whether Kron is running. */
  readonly isOffline?: boolean | undefined;
  /** Says why no scheduler is serving the saved data. */
  readonly absence?: (() => Absence) | undefined;
  readonly dispatch: (event: TuiEvent) => void;
}

const minRetryMs = 100;
const maxRetryMs = 1_000;
/** Minimum polling interval for each query. */
const intervalMs: Readonly<Record<QueryName, number>> = {
  timers: 1_000,
  outcomes: 2_000,
  health: 2_000,
  activity: 3_000,
  upcoming: 2_000,
  queues: 1_000,
  queueDetails: 3_000,
  jobs: 1_000,
  job: 1_000,
  timeline: 5_000,
  tasks: 1_000,
  detail: 1_000,
  // Effectively never, so search results don't change while they're being read.
  search: 86_400_000,
};

/** These queries change only when the user navigates, so a new one skips the previous request's cooldown. */
const navigationQueries: ReadonlySet<QueryName> = new Set(["jobs", "job", "queueDetails"]);

/** Owns the connection, and turns responses into `TuiEvent`s. */
export class Poller {
  readonly #options: PollerOptions;
  readonly #polls: ReadonlyMap<QueryName, Poll>;
  #source: Source | undefined;
  #streams = new AbortController();
  #reader: EventReader | undefined;
  #readerKey = "";
  #subscriptions: Subscriptions = {};
  #cancelWait: CancelWait | undefined;
  #retryMs = minRetryMs;
  #isStopped = false;

  constructor(options: PollerOptions) {
    this.#options = options;
    const { clock } = options;
    const poll = (name: QueryName): Poll =>
      new Poll({
        clock,
        intervalMs: intervalMs[name],
        isNavigation: navigationQueries.has(name),
        runQuery: (query, signal) => this.#fetch(name, query, signal),
      });
    this.#polls = new Map((Object.keys(intervalMs) as QueryName[]).map((name) => [name, poll(name)]));
  }

  /**
   * Starts polling `source`. If it isn't live, keeps trying to connect (unless `isOffline`), and switches over on
   * success.
   */
  start(source: Source, isLive = true): void {
    this.#onConnected(source, isLive);
    if (!isLive && !this.#options.isOffline) this.#retryLater();
  }

  /** Sets the queries to poll. */
  subscribe(subscriptions: Subscriptions): void {
    this.#subscriptions = subscriptions;
    if (this.#source === undefined) return;
    for (const [name, poll] of this.#polls) poll.subscribe(subscriptions[name]);
    this.#subscribeToEvents(subscriptions.events);
  }

  /** Runs an action, dispatches its result, and refreshes the affected lists. */
  async execute(action: Action): Promise<void> {
    const { dispatch } = this.#options;
    try {
      if (this.#source === undefined) throw new Error("Not connected to Kron");
      const result = await this.#source.execute(action);
      if (typeof result === "string") dispatch({ kind: "done", text: result });
      else dispatch("choices" in result ? { kind: "choose", ...result } : { kind: "confirm", ...result });
    } catch (error) {
      dispatch({ kind: "failed", text: messageOf(error) });
    }

    for (const name of ["timers", "detail", "health", "queues", "jobs", "job", "search"] as const)
      this.#polls.get(name)?.refresh();
  }

  /** Stops polling and closes the connection. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelWait?.();
    this.#stopStreams();
    await this.#source?.close();
  }

  #onConnected(source: Source, isLive = true): void {
    const { dispatch } = this.#options;
    const diskSource = this.#source;
    if (diskSource !== undefined) {
      this.#stopStreams();
      void diskSource.close();
    }

    this.#source = source;
    this.#retryMs = minRetryMs;
    this.#streams = new AbortController();
    source.onClose((reason) => this.#onDisconnected(source, reason));
    void this.#readStats(source, this.#streams.signal);

    if (isLive) dispatch({ kind: "connected" });
    else this.#reportOffline();
    this.subscribe(this.#subscriptions);
  }

  #reportOffline(): void {
    const { dispatch, holder, absence, isOffline } = this.#options;
    dispatch({ kind: "files", holder: isOffline ? "unchecked" : holder?.(), absence: absence?.() });
  }

  #onDisconnected(source: Source, reason: string): void {
    if (this.#source !== source) return;
    this.#source = undefined;
    this.#stopStreams();
    if (this.#isStopped) return;

    this.#options.dispatch({ kind: "lost", reason });
    this.#retryLater();
  }

  #stopStreams(): void {
    this.#streams.abort();
    for (const poll of this.#polls.values()) poll.stop();
    this.#subscribeToEvents(undefined);
  }

  #retryLater(): void {
    this.#cancelWait = this.#options.clock.wakeAfter(this.#retryMs, () => void this.#retry());
    this.#retryMs = Math.min(maxRetryMs, this.#retryMs * 2);
  }

  async #retry(): Promise<void> {
    try {
      const source = await this.#options.connect();
      if (this.#isStopped) await source.close();
      else this.#onConnected(source);
    } catch (error) {
      if (this.#isStopped) return;
      if (this.#source === undefined) this.#options.dispatch({ kind: "lost", reason: messageOf(error) });
      else this.#reportOffline();
      this.#retryLater();
    }
  }

  async #readStats(source: Source, signal: AbortSignal): Promise<void> {
    try {
      for await (const stats of source.stats(signal)) this.#options.dispatch({ kind: "stats", stats });
    } catch (error) {
      // `onClose` reports lost connections.
      if (!signal.aborted && this.#source === source)
        this.#options.dispatch({ kind: "failed", text: messageOf(error) });
    }
  }

  /**
   * Runs a query and resolves to the time the scheduler spent on it. Reports errors, unless the query was cancelled or
   * the connection has changed.
   */
  async #fetch(name: QueryName, query: unknown, signal: AbortSignal): Promise<number> {
    const { dispatch } = this.#options;
    const source = this.#source;
    if (source === undefined) return 0;

    try {
      const response = await source.query(name, query as never, signal);
      dispatch({ kind: name, query, response } as ResponseEvent);
      return "scanMs" in response ? response.scanMs : 0;
    } catch (error) {
      if (this.#source === source && codeOf(error) !== "KRON_CANCELLED") {
        const reason = messageOf(error);
        dispatch(
          name === "detail" || name === "job"
            ? { kind: "noDetail", id: query as string, reason }
            : { kind: "failed", text: reason },
        );
      }
      return 0;
    }
  }

  #subscribeToEvents(query: EventsQuery | undefined): void {
    const key = query === undefined ? "" : JSON.stringify([query.timerId, query.types]);
    if (key === this.#readerKey) return;

    this.#readerKey = key;
    this.#reader?.stop();
    this.#reader = undefined;
    if (query === undefined || this.#source === undefined) return;

    const { clock, dispatch } = this.#options;
    const onBatch = (items: readonly EventInfo[]): void => dispatch({ kind: "events", timerId: query.timerId, items });
    this.#reader = new EventReader(clock, (signal) => (this.#source as Source).events(query, signal), onBatch);
  }
}

// Events are delivered in limited batches, ten times a second, since the screen can't show more. That applies
// backpressure: the scheduler buffers a bounded number, drops the rest, and reports how many it dropped.

const batchMs = 100;
const maxBatchSize = 50;

/** Reads one event stream until it's stopped or ends. */
class EventReader {
  readonly #clock: Clock;
  readonly #onBatch: (items: readonly EventInfo[]) => void;
  readonly #controller = new AbortController();
  #batch: EventInfo[] = [];
  #isFlushScheduled = false;
  #onFlushed: (() => void) | undefined;

  constructor(
    clock: Clock,
    open: (signal: AbortSignal) => AsyncIterable<EventInfo>,
    onBatch: (items: readonly EventInfo[]) => void,
  ) {
    this.#clock = clock;
    this.#onBatch = onBatch;
    void this.#read(open(this.#controller.signal));
  }

  stop(): void {
    this.#controller.abort();
    this.#onFlushed?.();
  }

  async #read(events: AsyncIterable<EventInfo>): Promise<void> {
    try {
      for await (const event of events) {
        if (this.#controller.signal.aborted) return;
        this.#batch.push(event);
        this.#scheduleFlush();
        if (this.#batch.length >= maxBatchSize) await this.#waitForFlush();
      }
    } catch {
      // Either we aborted the stream or the connection was lost, which `onClose` reports.
    }
  }

  #waitForFlush(): Promise<void> {
    return new Promise((resolve) => {
      this.#onFlushed = resolve;
    });
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#clock.wakeAfter(batchMs, () => this.#flush(), false);
  }

  #flush(): void {
    this.#isFlushScheduled = false;
    const items = this.#batch;
    this.#batch = [];
    if (!this.#controller.signal.aborted) this.#onBatch(items);
    this.#onFlushed?.();
  }
}

/** `runQuery` resolves to the time the scheduler spent on the query, in milliseconds. */
interface PollOptions {
  readonly clock: Clock;
  readonly intervalMs: number;
  /** Whether a new query or a refresh skips the cooldown. */
  readonly isNavigation: boolean;
  readonly runQuery: (query: unknown, signal: AbortSignal) => Promise<number>;
}

/**
 * Wait this multiple of a query's `scanMs`, if it has one, before repeating it, so it uses about 5% of the scheduler's
 * time.
 */
const cooldownFactor = 20;
const minCooldownMs = 50;

/** Repeats one query, with at most one request in flight. */
class Poll {
  readonly #options: PollOptions;
  #query: unknown;
  #key = "";
  /** The key of the most recently sent request. */
  #sentKey = "";
  #controller: AbortController | undefined;
  #cancelWait: CancelWait | undefined;
  #cooldownUntilMs = Number.NEGATIVE_INFINITY;
  #costMs = 0;

  constructor(options: PollOptions) {
    this.#options = options;
  }

  /** Sets the query, or stops polling if it's undefined. */
  subscribe(query: unknown): void {
    const key = query === undefined ? "" : JSON.stringify(query);
    this.#query = query;
    if (key === this.#key) return;

    this.#key = key;
    if (query === undefined) {
      this.stop();
      return;
    }
    this.refresh();
  }

  /** Polls again as soon as the cooldown allows, because something may have changed. */
  refresh(): void {
    if (this.#query !== undefined) this.#scheduleFetch(this.#earliestChangeMs);
  }

  get #earliestChangeMs(): number {
    return this.#options.isNavigation ? Number.NEGATIVE_INFINITY : this.#cooldownUntilMs;
  }

  /** Stops polling and aborts any request in flight. */
  stop(): void {
    this.#controller?.abort();
    this.#controller = undefined;
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    this.#query = undefined;
    this.#key = "";
  }

  #scheduleFetch(atMs: number): void {
    if (this.#controller !== undefined) return;
    this.#cancelWait?.();
    const { clock } = this.#options;
    const delayMs = Math.max(0, atMs - clock.monotonicMs());
    this.#cancelWait = clock.wakeAfter(delayMs, () => void this.#fetch());
  }

  async #fetch(): Promise<void> {
    const query = this.#query;
    if (query === undefined) return;

    const { clock, intervalMs, runQuery } = this.#options;
    const controller = new AbortController();
    this.#controller = controller;
    this.#sentKey = this.#key;
    const startMs = clock.monotonicMs();
    this.#costMs = await runQuery(query, controller.signal);
    if (this.#controller !== controller) return;

    this.#controller = undefined;
    const endMs = clock.monotonicMs();
    this.#cooldownUntilMs = endMs + Math.max(minCooldownMs, this.#costMs * cooldownFactor);
    this.#scheduleFetch(
      this.#key === this.#sentKey ? Math.max(this.#cooldownUntilMs, startMs + intervalMs) : this.#earliestChangeMs,
    );
  }
}
