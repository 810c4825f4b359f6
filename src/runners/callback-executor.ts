/**
 * Executes callbacks of this process for a runtime in another process, whose orders name timers by id. When that runtime has ended, its
 * attempts continue for the next one. Each end is kept until a runtime has recorded it, so finished work is not done again.
 *
 * A callback cannot be ended by force. One that does not stop when asked is abandoned: it may continue, and its result is ignored. A
 * callback that blocks the event loop cannot even report that; the supervisor then ends the process.
 */

import { BusyMap } from "../core/busy-map.ts";
import { isKronError, KronError } from "../core/errors.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, Clock, Logger } from "../ports.ts";
import { executeCallback } from "./callback.ts";
import { type Callback, CallbackContext, type OutputSink } from "./callback-context.ts";
import type { Executor } from "./remote-host.ts";

/** What `CallbackExecutor` needs. */
export interface CallbackExecutorParts {
  readonly clock: Clock;
  readonly logger: Logger;
  /** The function that executes the order, or undefined when this process has none. */
  readonly callbackOf: (order: AttemptOrder) => Callback | undefined;
  /** Called when timers have ended, so that their callbacks can be dropped. */
  readonly free?: (timerIds: readonly string[]) => void;
  /** Called with ends, by fencing token, when they begin to wait for the next runtime. */
  readonly onWaiting?: (ends: ReadonlyMap<number, AttemptEnd>) => void;
}

/** Callbacks by timer id. */
export class CallbackExecutor implements Executor {
  /** Receives the output of callbacks of later orders. */
  output: OutputSink;
  readonly #parts: CallbackExecutorParts;
  /** By fencing token. */
  readonly #executing = new BusyMap<number, Executing>();
  /** Attempts whose end is not recorded yet, by fencing token. */
  readonly #ended = new BusyMap<number, Executing>();
  readonly #whenIdle: (() => void)[] = [];
  readonly #whenRecorded: (() => void)[] = [];

  constructor(output: OutputSink, parts: CallbackExecutorParts) {
    this.output = output;
    this.#parts = parts;
  }

  /** The runs under way, as `timer/run`. */
  get activeNames(): string[] {
    return [...this.#executing.values()].map(({ context }) => `${context.timerId}/${context.runId}`);
  }

  /** Asks all attempts to stop. */
  abortAll(reason: Error): void {
    for (const executing of [...this.#executing.values()]) executing.abort(reason);
  }

  /** The ends that are not recorded yet, by fencing token. */
  get ends(): ReadonlyMap<number, AttemptEnd> {
    return new Map(
      [...this.#ended].flatMap(([token, { outcome }]) => (outcome === undefined ? [] : [[token, outcome]])),
    );
  }

  /** Whether there are ends that are not recorded yet. */
  get hasEnds(): boolean {
    return this.#ended.size > 0;
  }

  /** The runtime has ended. Attempts and their ends wait for the next runtime, which resumes them. */
  detach(): void {
    for (const executing of this.#all) executing.done = undefined;
    this.#parts.onWaiting?.(this.ends);
  }

  /** The fencing tokens of the attempts that wait for the next runtime. */
  get detachedTokens(): readonly number[] {
    return this.#detached.map(({ token }) => token);
  }

  /** Asks the attempts to stop that still wait for a runtime. If one succeeds nevertheless, its end is kept. */
  abortDetached(): void {
    for (const executing of this.#detached) executing.giveUp();
  }

  /** Gives up the attempts that still wait for a runtime, and their ends, except those with these fencing tokens. */
  dropDetached(except: readonly number[] = []): void {
    const kept = new Set(except);
    for (const executing of this.#detached) {
      if (kept.has(executing.token)) continue;
      executing.done = () => this.recorded([executing.token]);
      this.recorded([executing.token]);
      executing.giveUp();
    }
  }

  get #all(): Executing[] {
    return [...this.#executing.values(), ...this.#ended.values()];
  }

  get #detached(): Executing[] {
    return this.#all.filter(({ done }) => done === undefined);
  }

  recorded(tokens: readonly number[]): void {
    for (const token of tokens) this.#ended.delete(token);
    if (!this.hasEnds) for (const resolve of this.#whenRecorded.splice(0)) resolve();
  }

  /** Resolves when all ends so far are recorded, or dropped. */
  whenRecorded(): Promise<void> {
    return this.hasEnds ? new Promise((resolve) => this.#whenRecorded.push(resolve)) : Promise.resolve();
  }

  /** Resolves when no attempt is under way, except abandoned ones. */
  whenIdle(): Promise<void> {
    if (this.#executing.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#whenIdle.push(resolve));
  }

  free(timerIds: readonly string[]): void {
    this.#parts.free?.(timerIds);
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const { clock, logger, callbackOf } = this.#parts;
    const token = order.fencingToken;
    const detached = this.#executing.get(token) ?? this.#ended.get(token);
    if (detached !== undefined && detached.done === undefined) {
      detached.context.continueAs(order, this.output);
      detached.done = done;
      if (detached.outcome !== undefined) done(detached.outcome);
      return detached;
    }
    const context = new CallbackContext(order, clock, this.output);
    const executing = new Executing(context, logger, this.#owner, done);
    this.#executing.set(token, executing);
    executeCallback(callbackOf(order), context, (end) => executing.end(end));
    return executing;
  }

  readonly #owner: Owner = {
    ended: (executing, end) => {
      this.#executing.delete(executing.token);
      // Without a claim, the next runtime counts the attempt as lost, too.
      if (end.kind !== "lost") {
        this.#ended.set(executing.token, executing);
        if (executing.done === undefined) this.#parts.onWaiting?.(new Map([[executing.token, end]]));
      }
      executing.done?.(end);
      if (this.#executing.size === 0) for (const resolve of this.#whenIdle.splice(0)) resolve();
    },
    recorded: ({ token }) => this.recorded([token]),
  };
}

/** What an attempt reports to its executor. */
interface Owner {
  ended(executing: Executing, end: AttemptEnd): void;
  recorded(executing: Executing): void;
}

class Executing implements AttemptHandle {
  readonly context: CallbackContext;
  readonly token: number;
  /** Receives the end; undefined while there is no runtime. */
  done: ((end: AttemptEnd) => void) | undefined;
  outcome: AttemptEnd | undefined;
  stillRuns = false;
  readonly #logger: Logger;
  readonly #owner: Owner;
  #abortReason: Error | undefined;
  #isGivenUp = false;

  constructor(context: CallbackContext, logger: Logger, owner: Owner, done: (end: AttemptEnd) => void) {
    this.context = context;
    this.token = context.fencingToken;
    this.#logger = logger;
    this.#owner = owner;
    this.done = done;
  }

  /** Asks it to stop for lack of a runtime. An error then counts as an interruption, not as a failure. */
  giveUp(): void {
    if (this.outcome !== undefined) return;
    this.#isGivenUp = true;
    this.abort(new KronError("KRON_RUNNER_LOST", "The runtime counts this attempt as lost"));
  }

  recorded(): void {
    this.#owner.recorded(this);
  }

  abort(reason: Error): void {
    this.#abortReason = reason;
    this.context.abort(reason);
  }

  terminate(): void {
    if (this.outcome !== undefined) return;
    // The runtime may have its timer wait for it.
    if (isKronError(this.#abortReason, "KRON_RUN_TIMEOUT")) {
      this.stillRuns = true;
      return;
    }
    const { timerId, runId } = this.context;
    this.#logger.warn(
      { timerId, runId },
      "A callback did not stop when asked; Kron no longer waits for it, but it may still run",
    );
    const error = this.#abortReason ?? new KronError("KRON_STOPPED", `Run ${runId} was asked to stop and did not`);
    this.end({ kind: "lost", error });
  }

  end(end: AttemptEnd): void {
    if (this.outcome !== undefined) return;
    this.outcome = this.#isGivenUp && end.kind === "failed" ? { kind: "lost", error: end.error } : end;
    this.#owner.ended(this, this.outcome);
  }
}
