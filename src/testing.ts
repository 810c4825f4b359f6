/**
 * `kron-scheduler/testing`: a clock that a test controls.
 *
 * ```ts
 * const clock = new VirtualClock("2026-03-29T00:00:00Z");
 * // Pass it to a runtime as `clock`, or use it as a runtime does:
 * clock.wakeAfter(600_000, () => console.log(new Date(clock.nowMs())));
 * await clock.advance("1h"); // everything that is due in this hour, in order, within a few milliseconds
 * await clock.advanceTo("2026-03-29T09:30:00+02:00"); // the same, until the wall clock shows this time
 * clock.jumpWall("-2m"); // NTP steps the wall clock back
 * clock.suspend("8h"); // the machine sleeps overnight
 * ```
 *
 * Between two calls virtual time stands still, however long the test takes.
 */

import { AsyncResource, asyncWrapProviders, createHook, executionAsyncResource } from "node:async_hooks";
import { Socket } from "node:net";
import { readCount, readOptions } from "./core/options/option-parser.ts";
import { type DurationInput, parseDuration } from "./core/time/duration.ts";
import { formatInstant, parseInstant } from "./core/time/instant.ts";
import type { CancelWait, Clock } from "./ports.ts";
import { assert } from "./primitives/assert.ts";
import { KronError } from "./primitives/errors.ts";
import { withCallerStacks, withStackOfCall } from "./system/caller-stack.ts";
import { nextTurn, systemClock, waitMsMax } from "./system/system.ts";

/**
 * Whether the program has finished its work: `true`; `false` to be called again in the next turn of the event loop; or a promise to wait
 * for. Only count work that needs no virtual time, such as a write to disk. Otherwise time could never move on.
 */
export type IdleCheck = () => boolean | Promise<void>;

/** How long a `VirtualClock` waits for the program after each move. */
export interface VirtualClockOptions {
  /** After this number of turns of the event loop without a new or cancelled wait, the program counts as idle; default 8. */
  readonly quietTurns?: number | undefined;
  /** Real time after which `advance` rejects if the program still works; default 1 minute. */
  readonly timeout?: DurationInput | undefined;
  /** Real time that the clock waits for an attempt that is at work, such as a slow query; default 10 s. */
  readonly workTimeout?: DurationInput | undefined;
}

interface Wait {
  readonly dueMs: number;
  readonly wake: () => void;
}

/** With more wakes at one instant, time can never move on. */
const wakesPerInstantMax = 100_000;
/** After this number of busy turns, the next checks are a millisecond apart, as the disk is slow. */
const busyTurnsMax = 20;
const optionNames: ReadonlySet<string> = new Set(["quietTurns", "timeout", "workTimeout"]);
const defaultStart = "2026-01-01T00:00:00Z";

/**
 * A clock that only moves when the test moves it. It then wakes all waits in the order of their due times. In between, the program can
 * finish its work: promises, input and output, and whatever `onIdle` checks.
 *
 * As on Linux, waits count monotonic time, which stands still while the machine is suspended.
 */
export class VirtualClock implements Clock {
  static {
    withCallerStacks(VirtualClock.prototype, ["advance", "advanceTo", "set", "jumpWall", "suspend", "settle"]);
  }

  readonly #workMs: number;
  readonly #quietTurns: number;
  readonly #realWork: RealWork;
  readonly #fetchers = new Set<() => Promise<boolean>>();
  readonly #timeoutMs: number;
  readonly #real = systemClock();
  readonly #idleChecks = new Set<IdleCheck>();
  readonly #jumpListeners = new Set<() => void>();
  /** By due time, then by age; the next one last, so that it can be popped. */
  readonly #waits: Wait[] = [];
  #monotonicMs = 0;
  /** Wall time minus monotonic time. */
  #wallAheadMs: number;
  /** Counts new and cancelled waits, to find out whether the program is idle. */
  #changes = 0;
  #isAdvancing = false;

  /** A clock that shows `start` (an instant as text, milliseconds or `Date`); default 2026-01-01T00:00Z. */
  constructor(start: string | number | { getTime(): number } = defaultStart, options: VirtualClockOptions = {}) {
    try {
      this.#wallAheadMs = parseInstant(start, "start");
      const { quietTurns, timeout, workTimeout } = readOptions(options, "the options of the clock", "", optionNames);
      this.#quietTurns = readCount(quietTurns ?? 8, "quietTurns", 1, 1_000_000);
      this.#timeoutMs = parseDuration(timeout ?? 60_000, "timeout", { maxMs: waitMsMax });
      this.#workMs = parseDuration(workTimeout ?? 10_000, "workTimeout", { maxMs: waitMsMax });
      this.#realWork = new RealWork(this.#workMs);
    } catch (error) {
      throw withStackOfCall(error, VirtualClock);
    }
  }

  /** The option `workTimeout` in milliseconds. */
  get workMs(): number {
    return this.#workMs;
  }

  /** Waits that have neither ended nor been cancelled. */
  get pendingWaits(): number {
    return this.#waits.length;
  }

  /** Virtual wall-clock time in whole milliseconds since 1970. */
  nowMs(): number {
    return this.#wallAheadMs + this.#monotonicMs;
  }

  /** Virtual milliseconds since the clock was made; starts at 0. */
  monotonicMs(): number {
    return this.#monotonicMs;
  }

  /**
   * Calls `wake` once when virtual time has advanced by `delayMs`, rounded up to whole milliseconds as Node does.
   * Waits that are due together wake in the order in which they were made.
   */
  wakeAfter(delayMs: number, wake: () => void): CancelWait {
    assert(delayMs >= 0 && delayMs <= waitMsMax, "a wait is between 0 and 2^31 - 1 ms");
    const wait: Wait = { dueMs: this.#monotonicMs + Math.ceil(delayMs), wake };
    // Before all that are due at the same time, as the array is taken from its end.
    const index = this.#waits.findIndex((other) => other.dueMs <= wait.dueMs);
    this.#waits.splice(index < 0 ? this.#waits.length : index, 0, wait);
    this.#changes += 1;
    return () => {
      const at = this.#waits.indexOf(wait);
      if (at < 0) return;
      this.#waits.splice(at, 1);
      this.#changes += 1;
    };
  }

  /**
   * Calls `check` after each move of the clock, to find out whether the program has finished its work. A runtime does
   * this at its start. The returned function removes the check.
   */
  onIdle(check: IdleCheck): () => void {
    this.#idleChecks.add(check);
    return () => {
      this.#idleChecks.delete(check);
      if (this.#idleChecks.size === 0) this.#realWork.stop();
    };
  }

  /**
   * Calls `fetch` before the clock moves on, when the program has finished its work. It resolves with whether it has found more work. A
   * runtime reads its outbox in this way. The returned function removes it.
   */
  onQuiet(fetch: () => Promise<boolean>): () => void {
    this.#fetchers.add(fetch);
    return () => {
      this.#fetchers.delete(fetch);
    };
  }

  /** Calls `start`. The result tells whether something that it has begun waits for real time. A runtime starts its callbacks in this way. */
  watch(start: () => void): () => boolean {
    if (this.#idleChecks.size > 0) return this.#realWork.watch(start);
    start();
    return () => false;
  }

  /**
   * Calls `listener` when the wall clock was set or stepped, or the machine slept. A runtime does this at its start.
   */
  onJump(listener: () => void): () => void {
    this.#jumpListeners.add(listener);
    return () => {
      this.#jumpListeners.delete(listener);
    };
  }

  /**
   * Moves the clock on by `duration` (text such as `"1h30m"`, or milliseconds). All waits that end on the way wake at
   * their time. Resolves when the program has no more work. Rejects with an error that a `wake` threw, with
   * `KRON_CONFLICT` during another `advance`, and with an `Error` when work does not end within `timeout` or waits
   * of zero length never stop.
   */
  async advance(duration: string | number): Promise<void> {
    const ms = parseDuration(duration, "duration");
    if (this.#isAdvancing)
      throw new KronError("KRON_CONFLICT", "Expected one advance at a time, got another before the first ended", {
        hint: "Await each advance; a callback that runs during one cannot move time itself",
      });
    this.#isAdvancing = true;
    try {
      await this.#advanceUntil(this.#monotonicMs + ms);
    } finally {
      this.#isAdvancing = false;
    }
  }

  /** Moves the clock on to `instant`, as `advance` does. Throws if `instant` has passed. */
  async advanceTo(instant: string | number | { getTime(): number }): Promise<void> {
    const ms = parseInstant(instant, "instant") - this.nowMs();
    if (ms < 0)
      throw new KronError("KRON_OPTION_INVALID", `Expected an instant from ${formatInstant(this.nowMs())} on`, {
        hint: "Use set() or jumpWall() to put the wall clock back",
      });
    await this.advance(ms);
  }

  /** Sets the wall clock to `instant`, as an administrator might. Monotonic time and waits do not change. */
  set(instant: string | number | { getTime(): number }): void {
    this.#wallAheadMs = parseInstant(instant, "instant") - this.#monotonicMs;
    for (const listener of this.#jumpListeners) listener();
  }

  /**
   * Moves the wall clock, as NTP might, by milliseconds or a string such as `"2m"` or `"-2m"`. Monotonic time and waits
   * do not change.
   */
  jumpWall(by: string | number): void {
    const isBack = typeof by === "string" ? by.startsWith("-") : by < 0;
    const size = typeof by === "string" ? by.replace(/^-/, "") : Math.abs(by);
    const ms = parseDuration(size, "by");
    this.set(this.nowMs() + (isBack ? -ms : ms));
  }

  /**
   * Simulates a sleep of the machine for `duration`. The wall clock moves on, but monotonic time and waits do not. The
   * runtime notices overdue timers at the next `advance`.
   */
  suspend(duration: string | number): void {
    this.set(this.nowMs() + parseDuration(duration, "duration"));
  }

  /** Waits until the program has no more work, without moving the clock. Rejects with an `Error` after `timeout`. */
  async settle(): Promise<void> {
    const startedMs = this.#real.monotonicMs();
    do await this.#untilQuiet(startedMs);
    while ((await Promise.all(Array.from(this.#fetchers, (fetch) => fetch()))).includes(true));
  }

  async #untilQuiet(startedMs: number): Promise<void> {
    let busyTurns = 0;
    for (let quiet = 0; quiet < this.#quietTurns; ) {
      const before = this.#changes;
      if (busyTurns < busyTurnsMax) await nextTurn();
      else await new Promise<void>((resolve) => void this.#real.wakeAfter(1, resolve));
      const isIdle = await this.#isIdle(startedMs);
      busyTurns = isIdle ? 0 : busyTurns + 1;
      quiet = isIdle && before === this.#changes ? quiet + 1 : 0;
      if (this.#real.monotonicMs() - startedMs > this.#timeoutMs) throw this.#stuck();
    }
  }

  async #advanceUntil(targetMs: number): Promise<void> {
    await this.settle();
    let wakes = 0;
    for (let wait = this.#takeDue(targetMs); wait !== undefined; wait = this.#takeDue(targetMs)) {
      wakes = wait.dueMs > this.#monotonicMs ? 1 : wakes + 1;
      if (wakes > wakesPerInstantMax)
        throw new Error(`Time stands still at ${formatInstant(this.nowMs())}: ${wakes} waits ended at this instant`);
      this.#monotonicMs = Math.max(this.#monotonicMs, wait.dueMs);
      wait.wake();
      await this.settle();
    }
    this.#monotonicMs = targetMs;
  }

  #takeDue(targetMs: number): Wait | undefined {
    const next = this.#waits.at(-1);
    return next !== undefined && next.dueMs <= targetMs ? this.#waits.pop() : undefined;
  }

  async #isIdle(startedMs: number): Promise<boolean> {
    let isIdle = true;
    for (const check of this.#idleChecks) {
      const answer = check();
      if (typeof answer === "boolean") isIdle &&= answer;
      else await this.#withinTimeout(answer, startedMs);
    }
    return isIdle;
  }

  /** Waits for `work`, until the timeout. */
  async #withinTimeout(work: Promise<void>, startedMs: number): Promise<void> {
    const leftMs = Math.max(0, startedMs + this.#timeoutMs - this.#real.monotonicMs());
    let cancel: CancelWait = () => undefined;
    const expired = new Promise<never>((_, reject) => {
      cancel = this.#real.wakeAfter(leftMs, () => reject(this.#stuck()));
    });
    try {
      await Promise.race([work, expired]);
    } finally {
      cancel();
    }
  }

  #stuck(): Error {
    return new Error(
      `Work was still under way after ${this.#timeoutMs} ms of real time, at ${formatInstant(this.nowMs())} of virtual time; does it wait for virtual time itself?`,
    );
  }
}

/** The members of Node's resources that show their state. */
interface Resource {
  readonly bytesWritten?: number;
  readonly oncomplete?: unknown;
  readonly ondone?: unknown;
  /** The connection below one with TLS. */
  readonly _parent?: Resource;
  readonly _destroyed?: boolean;
  readonly _idleTimeout?: number;
  hasRef?(): boolean;
}

/** The resources of one callback that may be at work, with their types. */
type Begun = Map<Resource, string>;

/**
 * Finds out whether a callback waits for something that takes real time. A virtual clock waits for such a callback. It must not wait for
 * one that itself waits for virtual time, for its signal or for the test.
 *
 * An async hook follows everything that the callback begins: timeouts, files, child processes, hashes and native addons. A request over an
 * existing connection begins nothing that the hook sees. So a connection counts too if it has sent bytes since the callback began, and has
 * received none after them.
 */
class RealWork {
  readonly #timeoutMsMax: number;
  readonly #owners = new WeakMap<object, Begun>();
  /** How many bytes each connection had sent when it last received some. */
  readonly #answered = new WeakMap<Resource, number>();
  #starting: Begun | undefined;
  readonly #hook = createHook({
    init: (_id, type, _triggerId, resource) => {
      const begun = this.#starting ?? this.#owners.get(executionAsyncResource());
      if (begun === undefined) return;
      this.#owners.set(resource, begun);
      if (type !== "PROMISE" && !(resource instanceof AsyncResource)) begun.set(resource, type);
    },
    before: () => {
      const resource: Resource = executionAsyncResource();
      // A request has ended when its callback is called. Timeouts and handles tell their state themselves.
      if (resource.hasRef === undefined) this.#owners.get(resource)?.delete(resource);
      for (const handle of [resource, resource._parent]) {
        if (handle?.bytesWritten !== undefined) this.#answered.set(handle, handle.bytesWritten);
      }
    },
  });

  /** Timeouts of `timeoutMsMax` or more do not count, as they are not meant to end in a test. */
  constructor(timeoutMsMax: number) {
    this.#timeoutMsMax = timeoutMsMax;
  }

  /** Calls `start`. The result tells whether something that it has begun, now or later, waits for real time. */
  watch(start: () => void): () => boolean {
    const begun: Begun = new Map();
    const sentBefore = new Map(connections().map((connection) => [connection, connection.bytesWritten ?? 0]));
    const outer = this.#starting;
    this.#hook.enable();
    this.#starting = begun;
    try {
      start();
    } finally {
      this.#starting = outer;
    }
    const awaitsAnswer = (connection: Resource): boolean =>
      (connection.bytesWritten ?? 0) > Math.max(sentBefore.get(connection) ?? 0, this.#answered.get(connection) ?? 0);
    return () => {
      for (const [resource, type] of begun) {
        if (this.#isAtWork(resource, type)) return true;
        begun.delete(resource);
      }
      return connections().some(awaitsAnswer);
    };
  }

  /** Removes the hook, which slows all promises of the process, until the next `watch`. */
  stop(): void {
    this.#hook.disable();
  }

  #isAtWork(resource: Resource, type: string): boolean {
    if (type === "Timeout" && (resource._idleTimeout ?? 0) >= this.#timeoutMsMax) return false;
    if (["Timeout", "Immediate", "PROCESSWRAP"].includes(type)) {
      return resource._destroyed !== true && resource.hasRef?.() === true;
    }
    const isRequest = type === "FSREQPROMISE" || typeof (resource.oncomplete ?? resource.ondone) === "function";
    // Native addons give their work a type of their own.
    return isRequest || !(type in asyncWrapProviders);
  }
}

/**
 * Returns the handles of this process's outgoing connections. There's no public way to list them: on Node 20, the `net.client.socket`
 * channel misses TLS and `new Socket().connect()`, which pg uses.
 */
function connections(): Resource[] {
  const handles = (process as { _getActiveHandles?(): readonly unknown[] })._getActiveHandles?.() ?? [];
  return handles.flatMap((socket) => {
    if (!(socket instanceof Socket) || socket.destroyed) return [];
    const { server, _isStdio, _handle } = socket as { server?: unknown; _isStdio?: boolean; _handle?: Resource | null };
    return server || _isStdio || !_handle ? [] : [_handle];
  });
}
