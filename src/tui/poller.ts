/** Fetches data for the model. Handles reconnection, and polls only what the current view needs. */

import type { CancelWait, Clock } from "../ports.ts";
import { codeOf, messageOf } from "../primitives/errors.ts";
import type { Answered, TuiEvent } from "./model/model.ts";
import type { Wants } from "./model/update.ts";
import type { Action, DataName, EventFacts, EventsQuery, Source } from "./source.ts";

/** Options for `Feeder`. */
export interface FeederOptions {
  readonly clock: Clock;
  readonly connect: () => Promise<Source>;
  /** Returns the PID of an unresponsive process that holds the data directory's lock, if any. */
  readonly holder?: (() => number | undefined) | undefined;
  readonly dispatch: (event: TuiEvent) => void;
}

const retryMsMin = 100;
const retryMsMax = 1_000;
/** Minimum polling interval for each query. */
const everyMs: Readonly<Record<DataName, number>> = {
  timers: 1_000,
  outcomes: 2_000,
  failures: 1_000,
  timeline: 5_000,
  runs: 1_000,
  tasks: 1_000,
  detail: 1_000,
  // Effectively never, so search results hold still while they're being read.
  search: 86_400_000,
};

/** Owns the connection, and turns responses into `TuiEvent`s. */
export class Feeder {
  readonly #options: FeederOptions;
  readonly #polls: ReadonlyMap<DataName, Poll>;
  #source: Source | undefined;
  #streams = new AbortController();
  #reader: EventReader | undefined;
  #readerKey = "";
  #wants: Wants = {};
  #cancelWait: CancelWait | undefined;
  #retryMs = retryMsMin;
  #isStopped = false;

  constructor(options: FeederOptions) {
    this.#options = options;
    const { clock } = options;
    const poll = (name: DataName): Poll =>
      new Poll({ clock, everyMs: everyMs[name], ask: (query, signal) => this.#ask(name, query, signal) });
    this.#polls = new Map((Object.keys(everyMs) as DataName[]).map((name) => [name, poll(name)]));
  }

  /** Starts polling `source`. If it isn't live, keeps trying to connect, and switches over on success. */
  start(source: Source, isLive = true): void {
    this.#connected(source, isLive);
    if (!isLive) this.#retryLater();
  }

  /** Sets the queries to poll. */
  want(wants: Wants): void {
    this.#wants = wants;
    if (this.#source === undefined) return;
    for (const [name, poll] of this.#polls) poll.want(wants[name]);
    this.#wantEvents(wants.events);
  }

  /** Runs an action, dispatches its result, and refreshes the affected lists. */
  async act(action: Action): Promise<void> {
    const { dispatch } = this.#options;
    try {
      if (this.#source === undefined) throw new Error("Kron isn't running");
      const result = await this.#source.act(action);
      dispatch(typeof result === "string" ? { kind: "done", text: result } : { kind: "question", ...result });
    } catch (error) {
      dispatch({ kind: "failed", text: messageOf(error) });
    }
    for (const name of ["timers", "runs", "detail"] as const) this.#polls.get(name)?.hurry();
  }

  /** Stops polling and closes the connection. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelWait?.();
    this.#drop();
    await this.#source?.close();
  }

  #connected(source: Source, isLive = true): void {
    const { dispatch } = this.#options;
    const files = this.#source;
    if (files !== undefined) {
      this.#drop();
      void files.close();
    }
    this.#source = source;
    this.#retryMs = retryMsMin;
    this.#streams = new AbortController();
    source.onClose((why) => this.#lost(source, why));
    void this.#readStats(source, this.#streams.signal);
    if (isLive) dispatch({ kind: "connected" });
    else this.#tellOfFiles();
    this.want(this.#wants);
  }

  #tellOfFiles(): void {
    const { dispatch, holder } = this.#options;
    dispatch({ kind: "files", holder: holder?.() });
  }

  #lost(source: Source, why: string): void {
    if (this.#source !== source) return;
    this.#source = undefined;
    this.#drop();
    if (this.#isStopped) return;
    this.#options.dispatch({ kind: "lost", why });
    this.#retryLater();
  }

  #drop(): void {
    this.#streams.abort();
    for (const poll of this.#polls.values()) poll.stop();
    this.#wantEvents(undefined);
  }

  #retryLater(): void {
    this.#cancelWait = this.#options.clock.wakeAfter(this.#retryMs, () => void this.#retry());
    this.#retryMs = Math.min(retryMsMax, this.#retryMs * 2);
  }

  async #retry(): Promise<void> {
    try {
      const source = await this.#options.connect();
      if (this.#isStopped) await source.close();
      else this.#connected(source);
    } catch (error) {
      if (this.#isStopped) return;
      if (this.#source === undefined) this.#options.dispatch({ kind: "lost", why: messageOf(error) });
      else this.#tellOfFiles();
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
   * Runs a query and resolves to the time the scheduler spent on it. Reports errors, unless the query was cancelled or the connection has
   * changed.
   */
  async #ask(name: DataName, query: unknown, signal: AbortSignal): Promise<number> {
    const { dispatch } = this.#options;
    const source = this.#source;
    if (source === undefined) return 0;
    try {
      const answer = await source.ask(name, query as never, signal);
      dispatch({ kind: name, query, answer } as Answered);
      return "scanMs" in answer ? answer.scanMs : 0;
    } catch (error) {
      if (this.#source === source && codeOf(error) !== "KRON_CANCELLED") {
        const why = messageOf(error);
        dispatch(name === "detail" ? { kind: "noDetail", id: query as string, why } : { kind: "failed", text: why });
      }
      return 0;
    }
  }

  #wantEvents(query: EventsQuery | undefined): void {
    const key = query === undefined ? "" : JSON.stringify([query.timerId, query.types]);
    if (key === this.#readerKey) return;
    this.#readerKey = key;
    this.#reader?.stop();
    this.#reader = undefined;
    if (query === undefined || this.#source === undefined) return;
    const { clock, dispatch } = this.#options;
    const take = (items: Parameters<ConstructorParameters<typeof EventReader>[2]>[0]): void =>
      dispatch({ kind: "events", timerId: query.timerId, items });
    this.#reader = new EventReader(clock, (signal) => (this.#source as Source).events(query, signal), take);
  }
}

// Events are delivered in limited batches, ten times a second, since the screen can't show more. That applies backpressure: the scheduler
// buffers a bounded number, drops the rest, and reports how many it dropped.

const batchMs = 100;
const batchMax = 50;

/** Reads one event stream until it's stopped or ends. */
class EventReader {
  readonly #clock: Clock;
  readonly #take: (items: readonly EventFacts[]) => void;
  readonly #controller = new AbortController();
  #batch: EventFacts[] = [];
  #isArmed = false;
  #whenHanded: (() => void) | undefined;

  constructor(
    clock: Clock,
    open: (signal: AbortSignal) => AsyncIterable<EventFacts>,
    take: (items: readonly EventFacts[]) => void,
  ) {
    this.#clock = clock;
    this.#take = take;
    void this.#read(open(this.#controller.signal));
  }

  stop(): void {
    this.#controller.abort();
    this.#whenHanded?.();
  }

  async #read(events: AsyncIterable<EventFacts>): Promise<void> {
    try {
      for await (const event of events) {
        if (this.#controller.signal.aborted) return;
        this.#batch.push(event);
        this.#arm();
        if (this.#batch.length >= batchMax) await this.#handed();
      }
    } catch {
      // Either we aborted the stream or the connection was lost, which `onClose` reports.
    }
  }

  #handed(): Promise<void> {
    return new Promise((resolve) => {
      this.#whenHanded = resolve;
    });
  }

  #arm(): void {
    if (this.#isArmed) return;
    this.#isArmed = true;
    this.#clock.wakeAfter(batchMs, () => this.#hand(), false);
  }

  #hand(): void {
    this.#isArmed = false;
    const items = this.#batch;
    this.#batch = [];
    if (!this.#controller.signal.aborted) this.#take(items);
    this.#whenHanded?.();
  }
}

/** `ask` resolves to the time the scheduler spent on the query, in milliseconds. */
interface PollOptions {
  readonly clock: Clock;
  readonly everyMs: number;
  readonly ask: (want: unknown, signal: AbortSignal) => Promise<number>;
}

/** Wait this multiple of a query's cost before repeating it, so each poll uses at most 5% of the scheduler's time. */
const pauseShare = 20;
const pauseMsMin = 50;

/** Repeats one query, with at most one request in flight. */
class Poll {
  readonly #options: PollOptions;
  #want: unknown;
  #key = "";
  /** The key of the most recently sent request. */
  #askedKey = "";
  #controller: AbortController | undefined;
  #cancelWait: CancelWait | undefined;
  #freeAtMs = Number.NEGATIVE_INFINITY;
  #costMs = 0;

  constructor(options: PollOptions) {
    this.#options = options;
  }

  /** Sets the query, or stops polling if it's undefined. */
  want(want: unknown): void {
    const key = want === undefined ? "" : JSON.stringify(want);
    this.#want = want;
    if (key === this.#key) return;
    this.#key = key;
    if (want === undefined) {
      this.stop();
      return;
    }
    this.#askAfter(this.#freeAtMs);
  }

  /** Polls again as soon as the cooldown allows, because something may have changed. */
  hurry(): void {
    if (this.#want !== undefined) this.#askAfter(this.#freeAtMs);
  }

  /** Stops polling and aborts any request in flight. */
  stop(): void {
    this.#controller?.abort();
    this.#controller = undefined;
    this.#cancelWait?.();
    this.#cancelWait = undefined;
    this.#want = undefined;
    this.#key = "";
  }

  #askAfter(atMs: number): void {
    if (this.#controller !== undefined) return;
    this.#cancelWait?.();
    const { clock } = this.#options;
    const delayMs = Math.max(0, atMs - clock.monotonicMs());
    this.#cancelWait = clock.wakeAfter(delayMs, () => void this.#ask());
  }

  async #ask(): Promise<void> {
    const want = this.#want;
    if (want === undefined) return;
    const { clock, everyMs, ask } = this.#options;
    const controller = new AbortController();
    this.#controller = controller;
    this.#askedKey = this.#key;
    const startMs = clock.monotonicMs();
    this.#costMs = await ask(want, controller.signal);
    if (this.#controller !== controller) return;
    this.#controller = undefined;
    const endMs = clock.monotonicMs();
    this.#freeAtMs = endMs + Math.max(pauseMsMin, this.#costMs * pauseShare);
    this.#askAfter(this.#key === this.#askedKey ? Math.max(this.#freeAtMs, startMs + everyMs) : this.#freeAtMs);
  }
}
