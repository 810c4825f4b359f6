/**
 * The supervisor's side of attempts in another process. It has one link; when the link closes, all attempts are lost at
 * once. `remote-protocol.ts` describes the messages.
 */

import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import { encodeTarget, type TargetSpec } from "../core/target.ts";
import { protocolError } from "../ipc/protocol.ts";
import type {
  AttemptEnd,
  AttemptHandle,
  AttemptOrder,
  CancelWait,
  Clock,
  Link,
  OutputFile,
  TargetRunner,
} from "../ports.ts";
import type { LogLevel, OutputSink } from "./callback-context.ts";
import { PacedLink } from "./paced-link.ts";
import { startMessage } from "./remote-order.ts";
import {
  Answer,
  asEnding,
  asFields,
  asInstant,
  asLevel,
  asLoggedError,
  asNumber,
  asOptionalText,
  asText,
  asWhole,
  expectFields,
  Order,
  remoteVersion,
  targetsMax,
} from "./remote-protocol.ts";
import { attemptStopped } from "./waiting-attempt.ts";

/** What `RemoteRunner` needs from its owner. */
export interface RemoteParts {
  readonly clock: Clock;
  readonly output: OutputSink;
  /** The file for the output of an attempt; undefined: none. */
  readonly outputOf: (order: AttemptOrder) => OutputFile | undefined;
  /** Whether attempts may wait in a queue on the other side, which then reports when they begin. */
  readonly hasQueue?: boolean;
  /** Whether the other side keeps each end until it is recorded. */
  readonly keepsEnds?: boolean;
  /** Called when the other side takes attempts. */
  readonly onReady?: (() => void) | undefined;
  /** Called when the other side reports its memory. */
  readonly onMemory?: ((bytes: number) => void) | undefined;
  /** Called for a log line about the other process itself. */
  readonly onLog?: ((level: LogLevel, message: string, fields: object) => void) | undefined;
  /**
   * Called when an attempt could not be ended by force. The owner must kill the process; the attempt then ends as
   * `process-killed`.
   */
  readonly onStuck?: (() => void) | undefined;
}

/** Number of ended timers that are reported in one message. */
const freedAtATime = 100;
/** The most recorded ends that are reported in one message. */
const recordedMax = 1_000;
/** Time for the other side to end an attempt by force. */
const terminateMsMax = 2_000;

/** Executes the calls on an attempt's handle. */
interface AttemptOwner {
  abortAttempt(attempt: RemoteAttempt): void;
  terminateAttempt(attempt: RemoteAttempt): void;
  freePlaceOf(attempt: RemoteAttempt): void;
  noteRecorded(attempt: RemoteAttempt): void;
  ping(listener: () => void): void;
  executingMsOf(attempt: RemoteAttempt): number | undefined;
}

/** An attempt that the other side executes. */
class RemoteAttempt implements AttemptHandle {
  readonly id: number;
  readonly order: AttemptOrder;
  readonly done: (end: AttemptEnd) => void;
  abortReason: Error | undefined;
  /** When it began to execute, on the monotonic clock; undefined until that is reported. */
  beganAtMs: number | undefined;
  /** Cancels the wait for its end by force; undefined if none was asked for. */
  cancelTerminateWait: CancelWait | undefined;
  /** Whether it caused the process to be killed. */
  isCulprit = false;
  readonly #owner: AttemptOwner;

  constructor(id: number, order: AttemptOrder, done: (end: AttemptEnd) => void, owner: AttemptOwner) {
    this.id = id;
    this.order = order;
    this.done = done;
    this.#owner = owner;
  }

  abort(reason: Error): void {
    if (this.abortReason !== undefined) return;
    this.abortReason = reason;
    this.#owner.abortAttempt(this);
  }

  terminate(): void {
    if (this.cancelTerminateWait === undefined) this.#owner.terminateAttempt(this);
  }

  freePlace(): void {
    this.#owner.freePlaceOf(this);
  }

  recorded(): void {
    this.#owner.noteRecorded(this);
  }

  whenBegun(listener: () => void): void {
    this.#owner.ping(listener);
  }

  executingMs(): number | undefined {
    return this.#owner.executingMsOf(this);
  }
}

/** Executes attempts on the other side of a link. */
export class RemoteRunner implements TargetRunner, AttemptOwner {
  readonly #link: Link;
  readonly #sender: PacedLink;
  readonly #parts: RemoteParts;
  readonly #attempts = new Map<number, RemoteAttempt>();
  /** The ids of attempts that have left their places to others. */
  readonly #placeless = new Set<number>();
  #targets = new Map<TargetSpec, number>();
  #freed: string[] = [];
  readonly #recorded: number[] = [];
  /** The listeners of unanswered pings, the oldest first. */
  readonly #pings: (() => void)[] = [];
  #lastId = 0;
  #idleListeners: (() => void)[] = [];
  #lossError: KronError | undefined;

  constructor(link: Link, parts: RemoteParts) {
    this.#link = link;
    this.#sender = new PacedLink(link, parts.clock);
    this.#parts = parts;
    link.onMessages((messages) => {
      for (const message of messages) this.#receive(message);
    });
    link.onClose((error) => this.lose(linkClosed(error)));
  }

  /** Number of attempts on the other side. */
  get activeCount(): number {
    return this.#attempts.size;
  }

  /** Of these, the attempts that count towards the concurrency of the other side. */
  get busyCount(): number {
    return this.#attempts.size - this.#placeless.size;
  }

  /** Their fencing tokens. */
  get tokens(): readonly number[] {
    return Array.from(this.#attempts.values(), ({ order }) => order.fencingToken);
  }

  /** Whether attempts can be started. */
  get isOpen(): boolean {
    return this.#lossError === undefined;
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    if (this.#lossError !== undefined) {
      done({ kind: "lost", error: this.#lossError });
      return { abort: () => undefined };
    }
    this.#lastId += 1;
    const id = this.#lastId;
    const attempt = new RemoteAttempt(id, order, done, this);
    this.#attempts.set(id, attempt);
    const target = this.#numberOf(order.target);
    this.#sender.send(startMessage(id, target, order, this.#parts.outputOf(order)));
    return attempt;
  }

  /** Reports that the timer has ended, so that the other side can drop its callback. */
  free(timerId: string): void {
    this.#freed.push(timerId);
    if (this.#freed.length >= freedAtATime) this.#sender.send([Order.FREE, ...this.#freed.splice(0)]);
  }

  /** Reports which applications may have attempts. */
  tellOthers(names: readonly string[]): void {
    this.#sender.send([Order.OTHERS, ...names]);
  }

  /** Resolves when the other side has no attempts. */
  whenIdle(): Promise<void> {
    if (this.#attempts.size === 0) return Promise.resolve();
    return new Promise((resolve) => this.#idleListeners.push(resolve));
  }

  /** The other side has disconnected: ends its attempts as lost, with `error`, and closes the link. */
  lose(error: KronError): void {
    if (this.#lossError !== undefined) return;
    this.#lossError = error;
    this.#link.close();
    for (const listener of this.#pings.splice(0)) listener();
    const attempts = [...this.#attempts.values()];
    this.#attempts.clear();
    this.#placeless.clear();
    for (const { done, cancelTerminateWait, isCulprit, abortReason } of attempts) {
      cancelTerminateWait?.();
      if (isCulprit) done({ kind: "failed", error: abortReason ?? error, ending: "process-killed" });
      else done({ kind: "lost", error });
    }
    this.#checkIdle();
  }

  close(): Promise<void> {
    this.lose(attemptStopped());
    return Promise.resolve();
  }

  /** See `AttemptOwner`. */
  abortAttempt({ id, abortReason }: RemoteAttempt): void {
    if (this.#attempts.has(id)) this.#sender.send([Order.ABORT, id, toLoggedError(abortReason)]);
  }

  /** See `AttemptOwner`. */
  terminateAttempt(attempt: RemoteAttempt): void {
    if (!this.#attempts.has(attempt.id)) return;
    this.#sender.send([Order.TERMINATE, attempt.id]);
    const { clock, onStuck } = this.#parts;
    attempt.cancelTerminateWait = clock.wakeAfter(terminateMsMax, () => {
      attempt.isCulprit = onStuck !== undefined;
      onStuck?.();
    });
  }

  /** See `AttemptOwner`. */
  freePlaceOf({ id }: RemoteAttempt): void {
    if (this.#attempts.has(id)) this.#placeless.add(id);
  }

  /** See `AttemptOwner`. The ends of one turn share a message. */
  noteRecorded({ order }: RemoteAttempt): void {
    if (this.#parts.keepsEnds !== true) return;
    const count = this.#recorded.push(order.fencingToken);
    if (count === 1) queueMicrotask(() => this.#tellRecorded());
    if (count >= recordedMax) this.#tellRecorded();
  }

  /** See `AttemptOwner`. */
  ping(listener: () => void): void {
    this.#pings.push(listener);
    this.#sender.send([Order.PING]);
  }

  #tellRecorded(): void {
    if (this.#recorded.length > 0) this.#sender.send([Order.RECORDED, ...this.#recorded.splice(0)]);
  }

  /** See `AttemptOwner`. */
  executingMsOf({ beganAtMs }: RemoteAttempt): number | undefined {
    if (this.#parts.hasQueue !== true) return Number.POSITIVE_INFINITY;
    return beganAtMs === undefined ? undefined : this.#parts.clock.monotonicMs() - beganAtMs;
  }

  /** The number of a target, which is sent before its first use. */
  #numberOf(target: TargetSpec): number {
    const known = this.#targets.get(target);
    if (known !== undefined) return known;
    // Numbers may be reused, so when all are taken, numbering starts again.
    if (this.#targets.size >= targetsMax) this.#targets = new Map();
    const number = this.#targets.size;
    this.#targets.set(target, number);
    this.#sender.send([Order.TARGET, number, encodeTarget(target)]);
    return number;
  }

  #receive(message: readonly unknown[]): void {
    switch (message[0]) {
      case Answer.DONE:
        for (let at = 1; at < message.length; at++) {
          this.#end(asWhole(message[at], "an id"), { kind: "succeeded", result: undefined });
        }
        return;
      case Answer.RESULT:
        expectFields(message, 3, "a result");
        this.#end(asWhole(message[1], "an id"), { kind: "succeeded", result: message[2] });
        return;
      case Answer.NOTE: {
        expectFields(message, 3, "a note");
        const note = asText(message[2], "a note");
        this.#end(asWhole(message[1], "an id"), { kind: "succeeded", result: undefined, note });
        return;
      }
      case Answer.FAILED:
        this.#end(asWhole(message[1], "an id"), readBadEnd("failed", message));
        return;
      case Answer.LOST:
        this.#end(asWhole(message[1], "an id"), readBadEnd("lost", message));
        return;
      default:
        this.#receiveOther(message);
    }
  }

  #receiveOther(message: readonly unknown[]): void {
    const { output, onReady, onMemory, onLog } = this.#parts;
    switch (message[0]) {
      case Answer.LINE: {
        expectFields(message, 6, "a line");
        const attempt = this.#attempts.get(asWhole(message[1], "an id"));
        const [level, text, fields] = [asLevel(message[2]), asText(message[3], "a line"), asFields(message[4])];
        const atMs = asInstant(message[5], "an instant");
        if (attempt !== undefined) output.line(attempt.order, level, text, fields, atMs);
        return;
      }
      case Answer.PROGRESS: {
        expectFields(message, 5, "a progress");
        const attempt = this.#attempts.get(asWhole(message[1], "an id"));
        const [fraction, note] = [asNumber(message[2], "a fraction"), asOptionalText(message[3], "a note")];
        const atMs = asInstant(message[4], "an instant");
        if (attempt !== undefined) output.progress(attempt.order, fraction, note, atMs);
        return;
      }
      case Answer.BEGAN: {
        expectFields(message, 3, "a beginning");
        const attempt = this.#attempts.get(asWhole(message[1], "an id"));
        const atMs = asNumber(message[2], "a time");
        // A time in the future would delay the timeout.
        if (attempt === undefined) return;
        attempt.beganAtMs ??= Math.min(atMs, this.#parts.clock.monotonicMs());
        // The callback should end by force but cannot; its answer shows that it does not block the app.
        if (this.#parts.hasQueue !== true) attempt.cancelTerminateWait?.();
        return;
      }
      case Answer.PONG:
        this.#pings.shift()?.();
        return;
      case Answer.MEMORY:
        expectFields(message, 2, "a size");
        onMemory?.(asWhole(message[1], "a size"));
        return;
      case Answer.LOG: {
        expectFields(message, 4, "a line");
        const [level, text, fields] = [asLevel(message[1]), asText(message[2], "a line"), asFields(message[3])];
        onLog?.(level, text, fields ?? {});
        return;
      }
      case Answer.READY:
        expectFields(message, 2, "a greeting");
        if (message[1] !== remoteVersion)
          throw protocolError(`Expected version ${remoteVersion} of the protocol of runs`);
        onReady?.();
        return;
      default:
        throw protocolError("Expected an answer of a known kind");
    }
  }

  #end(id: number, end: AttemptEnd): void {
    const attempt = this.#attempts.get(id);
    if (attempt === undefined) return;
    this.#attempts.delete(id);
    this.#placeless.delete(id);
    attempt.cancelTerminateWait?.();
    attempt.done(end);
    this.#checkIdle();
  }

  #checkIdle(): void {
    if (this.#attempts.size > 0 || this.#idleListeners.length === 0) return;
    for (const resolve of this.#idleListeners.splice(0)) resolve();
  }
}

function readBadEnd(kind: "failed" | "lost", message: readonly unknown[]): AttemptEnd {
  expectFields(message, 4, "an end");
  const error = fromLoggedError(asLoggedError(message[2]));
  const ending = asEnding(message[3]);
  return ending === undefined ? { kind, error } : { kind, error, ending };
}

function linkClosed(cause: KronError | undefined): KronError {
  const message = "The process that executed the attempt closed its connection";
  return new KronError("KRON_RUNNER_LOST", message, { cause });
}
