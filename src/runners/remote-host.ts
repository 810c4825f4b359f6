/**
 * The side of a link that executes attempts: a host process for modules, or an application with callbacks. Its owner
 * supplies the executor. When the link closes, it asks all attempts to stop, then ends them by force, unless another
 * runtime will take them over.
 */

import { KronError } from "../core/errors.ts";
import { fromLoggedError, toLoggedError } from "../core/logged-error.ts";
import { keptResult } from "../core/payload-copy.ts";
import { decodeTarget, type TargetSpec } from "../core/target.ts";
import { TimedSet } from "../core/timed-set.ts";
import { protocolError } from "../ipc/protocol.ts";
import type {
  AttemptEnd,
  AttemptHandle,
  AttemptOrder,
  CancelWait,
  Clock,
  Link,
  Logger,
  OutputFile,
  ToDate,
} from "../ports.ts";
import type { ContextOrder, LogLevel, OutputSink } from "./callback-context.ts";
import { PacedLink } from "./paced-link.ts";
import { plainFields, plainText } from "./portable.ts";
import { RemoteOrder } from "./remote-order.ts";
import {
  Answer,
  asLoggedError,
  asText,
  asWhole,
  expectFields,
  Order,
  remoteVersion,
  targetsMax,
} from "./remote-protocol.ts";

/** Executes attempts: a pool of modules, or callbacks by timer id. */
export interface Executor {
  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle;
  /** Drops the callbacks of timers that have ended. */
  free?(timerIds: readonly string[]): void;
  /** Drops the ends of the attempts with these fencing tokens, as the log has them. */
  recorded?(tokens: readonly number[]): void;
}

/** What `RemoteHost` needs from its owner. */
export interface RemoteHostParts {
  readonly clock: Clock;
  /** The grace of attempts after the link has closed. */
  readonly graceMs: number;
  /** Whether attempts continue after the link has closed; default no. */
  readonly areKept?: boolean;
  /** Called with the names of the applications that may have attempts. */
  readonly onOthers?: (names: readonly string[]) => void;
  /**
   * Called after the link has closed and the attempts have ended or had their grace. The owner ends the rest by force.
   */
  readonly onOver: (error: KronError | undefined) => void;
}

/** Lines are dropped while more than this number of bytes waits for the socket. */
const linesQueuedBytesMax = 8 * 1024 * 1024;
const doneMax = 1_000;

/** Sends lines and progress of attempts over their link. */
export class RemoteOutput implements OutputSink {
  readonly toDate: ToDate;
  #link: Link | undefined;
  #droppedCount = 0;

  constructor(toDate: ToDate) {
    this.toDate = toDate;
  }

  /** Sends to `link` from now on. Earlier output is dropped. */
  connect(link: Link): void {
    this.#link = link;
  }

  line(order: ContextOrder, level: LogLevel, message: string, fields: object | undefined, atMs: number): void {
    if (this.#link === undefined || !(order instanceof RemoteOrder) || this.#isCrowded(this.#link)) return;
    if (this.#droppedCount > 0) {
      const text = `${this.#droppedCount} lines were dropped, as they came too fast`;
      this.#droppedCount = 0;
      this.#link.send([Answer.LINE, order.id, "warn", text, null, atMs]);
    }
    const more = fields === undefined ? null : plainFields(fields);
    this.#link.send([Answer.LINE, order.id, level, plainText(String(message)), more, atMs]);
  }

  progress(order: ContextOrder, fraction: number, note: string | undefined, atMs: number): void {
    if (this.#link === undefined || !(order instanceof RemoteOrder) || this.#isCrowded(this.#link)) return;
    const text = note === undefined ? null : plainText(String(note));
    this.#link.send([Answer.PROGRESS, order.id, fraction, text, atMs]);
  }

  /** A logger whose lines the supervisor writes to its own. */
  logger(): Logger {
    const log = (level: LogLevel) => (fields: object, message: string) => {
      if (this.#link === undefined || this.#isCrowded(this.#link)) return;
      this.#link.send([Answer.LOG, level, plainText(message), plainFields(fields)]);
    };
    return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error") };
  }

  #isCrowded(link: Link): boolean {
    if (link.queuedBytes <= linesQueuedBytesMax) return false;
    this.#droppedCount += 1;
    return true;
  }
}

/** Executes the orders that arrive over a link. */
export class RemoteHost {
  readonly #sender: PacedLink;
  readonly #executor: Executor;
  readonly #parts: RemoteHostParts;
  readonly #handles = new Map<number, AttemptHandle | undefined>();
  readonly #targets = new Map<number, TargetSpec>();
  readonly #beginnings: Beginnings;
  #done: number[] = [];
  #isOver = false;
  #finish: (() => void) | undefined;

  constructor(link: Link, executor: Executor, parts: RemoteHostParts) {
    this.#sender = new PacedLink(link, parts.clock);
    this.#executor = executor;
    this.#parts = parts;
    this.#beginnings = new Beginnings(parts.clock, (id, atMs) => this.#sender.send([Answer.BEGAN, id, atMs]));
    link.onMessages((messages) => {
      for (const message of messages) this.#receive(message);
    });
    link.onClose((error) => this.#closed(error));
  }

  /** Reports that this side takes attempts. */
  ready(): void {
    this.#sender.send([Answer.READY, remoteVersion]);
  }

  /** Reports the memory of this process. */
  tellMemory(bytes: number): void {
    this.#sender.send([Answer.MEMORY, bytes]);
  }

  /** Stops everything as if the link were closed. */
  stop(): void {
    this.#closed(undefined);
  }

  #receive(message: readonly unknown[]): void {
    switch (message[0]) {
      case Order.START:
        this.#start(new RemoteOrder(message, (number) => this.#target(number)));
        return;
      case Order.TARGET: {
        expectFields(message, 3, "a target");
        const number = asWhole(message[1], "a number");
        if (number >= targetsMax) throw protocolError(`Expected at most ${targetsMax} targets`);
        this.#targets.set(number, readTarget(message[2]));
        return;
      }
      case Order.ABORT: {
        expectFields(message, 3, "an abort");
        const reason = fromLoggedError(asLoggedError(message[2]));
        this.#handles.get(asWhole(message[1], "an id"))?.abort(reason);
        return;
      }
      case Order.TERMINATE: {
        expectFields(message, 2, "a termination");
        const id = asWhole(message[1], "an id");
        this.#handles.get(id)?.terminate?.();
        // Shows that the attempt does not block this process.
        if (this.#handles.get(id)?.stillRuns === true)
          this.#sender.send([Answer.BEGAN, id, this.#parts.clock.monotonicMs()]);
        return;
      }
      case Order.FREE:
        this.#executor.free?.(message.slice(1).map((id) => asText(id, "an id")));
        return;
      case Order.RECORDED:
        this.#executor.recorded?.(message.slice(1).map((token) => asWhole(token, "a fencing token")));
        return;
      case Order.PING:
        this.#sender.send([Answer.PONG]);
        return;
      case Order.OTHERS:
        this.#parts.onOthers?.(message.slice(1).map((name) => asText(name, "a name")));
        return;
      default:
        throw protocolError("Expected an order of a known kind");
    }
  }

  #target(number: number): TargetSpec {
    const target = this.#targets.get(number);
    if (target === undefined) throw protocolError(`Expected the number of a target that was sent, got ${number}`);
    return target;
  }

  #start(order: RemoteOrder): void {
    const { id } = order;
    if (this.#handles.has(id)) throw protocolError(`Expected a new id, got ${id}, which is in use`);
    // Set before the start, as the attempt may end during it.
    this.#handles.set(id, undefined);
    const handle = this.#executor.start(order, (end) => this.#ended(id, end));
    if (!this.#handles.has(id)) return;
    this.#handles.set(id, handle);
    if (order.timeoutMs > 0) this.#beginnings.watch(id, handle, order.timeoutMs);
  }

  #ended(id: number, end: AttemptEnd): void {
    this.#handles.delete(id);
    this.#beginnings.forget(id);
    if (this.#handles.size === 0) this.#finish?.();
    if (end.kind === "succeeded") this.#succeeded(id, end.result, end.note);
    else {
      const kind = end.kind === "failed" ? Answer.FAILED : Answer.LOST;
      this.#sender.send([kind, id, toLoggedError(end.error), end.ending ?? null]);
    }
  }

  #succeeded(id: number, result: unknown, noteOfRunner: string | undefined): void {
    const kept = noteOfRunner === undefined ? keptResult(result) : { note: noteOfRunner };
    if (kept === undefined) this.#doneSoon(id);
    else if ("note" in kept) this.#sender.send([Answer.NOTE, id, kept.note]);
    else this.#sender.send([Answer.RESULT, id, kept.value]);
  }

  /** Successes without a result share a message, sent at the end of the turn. */
  #doneSoon(id: number): void {
    this.#done.push(id);
    if (this.#done.length === 1) queueMicrotask(() => this.#tellDone());
    if (this.#done.length >= doneMax) this.#tellDone();
  }

  #tellDone(): void {
    if (this.#done.length === 0) return;
    this.#sender.send([Answer.DONE, ...this.#done]);
    this.#done = [];
  }

  #closed(error: KronError | undefined): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#beginnings.close();
    const { clock, graceMs, areKept, onOver } = this.#parts;
    if (this.#handles.size === 0 || areKept === true) {
      onOver(error);
      return;
    }
    const cancelWait = clock.wakeAfter(graceMs, () => this.#finish?.());
    this.#finish = () => {
      this.#finish = undefined;
      cancelWait();
      onOver(error);
    };
    const reason = new KronError("KRON_STOPPED", "The supervisor that requested the attempt has ended");
    for (const handle of [...this.#handles.values()]) handle?.abort(reason);
  }
}

/** The file for the output of an attempt that a supervisor ordered. */
export function outputOfRemote(order: AttemptOrder): OutputFile | undefined {
  return order instanceof RemoteOrder ? order.output : undefined;
}

function readTarget(value: unknown): TargetSpec {
  try {
    return decodeTarget(value);
  } catch {
    // The original error says that a journal is damaged, which is wrong here.
    throw protocolError("Expected a target");
  }
}

/** An attempt whose start is to be reported. */
interface Watched {
  readonly id: number;
  readonly handle: AttemptHandle;
  readonly everyMs: number;
  /** Its place in the set. */
  due: number;
}

/** The shortest time between checks of an attempt. */
const everyMsMin = 1;
/** The longest time between checks: a clock accepts at most 2^31 - 1 ms. */
const everyMsMax = 3_600_000;

/**
 * Reports when attempts with a timeout began to execute. Each is checked every quarter of its timeout until it has
 * begun. Most attempts end before the first check, so they cost no message.
 */
class Beginnings {
  readonly #clock: Clock;
  readonly #sendStart: (id: number, atMs: number) => void;
  readonly #watched = new Map<number, Watched>();
  readonly #checks = new TimedSet<Watched>();
  #cancelWait: CancelWait | undefined;
  #wakesAtMs = Number.POSITIVE_INFINITY;

  /** `sendStart` is called once for each start, with its monotonic time on `clock`. */
  constructor(clock: Clock, sendStart: (id: number, atMs: number) => void) {
    this.#clock = clock;
    this.#sendStart = sendStart;
  }

  /** Watches an attempt. Without `executingMs`, the attempt begins at once. */
  watch(id: number, handle: AttemptHandle, timeoutMs: number): void {
    if (handle.executingMs === undefined) return;
    const everyMs = Math.min(Math.max(timeoutMs / 4, everyMsMin), everyMsMax);
    const watched: Watched = { id, handle, everyMs, due: -1 };
    this.#watched.set(id, watched);
    this.#checkLater(watched);
    this.#arm();
  }

  /** Ends the watch of an attempt. */
  forget(id: number): void {
    const watched = this.#watched.get(id);
    if (watched === undefined) return;
    this.#watched.delete(id);
    this.#checks.remove(watched.due);
  }

  /** Ends all watches. */
  close(): void {
    this.#cancelWait?.();
    for (const id of [...this.#watched.keys()]) this.forget(id);
  }

  #checkLater(watched: Watched): void {
    watched.due = this.#checks.add(watched, this.#clock.monotonicMs() + watched.everyMs);
  }

  #check(): void {
    this.#cancelWait = undefined;
    this.#wakesAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#clock.monotonicMs();
    for (let next = this.#checks.takeDue(nowMs); next !== undefined; next = this.#checks.takeDue(nowMs)) {
      const executingMs = next.handle.executingMs?.();
      if (executingMs === undefined) {
        this.#checkLater(next);
        continue;
      }
      this.#watched.delete(next.id);
      this.#sendStart(next.id, this.#clock.monotonicMs() - executingMs);
    }
    this.#arm();
  }

  #arm(): void {
    const dueMs = this.#checks.peekDueMs();
    // Waking too early is harmless: nothing is due, and the next wake-up is set.
    if (dueMs >= this.#wakesAtMs) return;
    this.#cancelWait?.();
    this.#wakesAtMs = dueMs;
    const delayMs = Math.max(0, dueMs - this.#clock.monotonicMs());
    this.#cancelWait = this.#clock.wakeAfter(delayMs, () => this.#check(), false);
  }
}
