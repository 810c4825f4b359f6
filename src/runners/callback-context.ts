/** The context of a callback. Members that few callbacks use (signal, log, key) are created on first access. */

import { inspect } from "node:util";
import { splitScopedId, tenantOf } from "../core/model/ids.ts";
import { wellFormed } from "../core/model/logged-error.ts";
import { checkPayload, copyPayload, givenPayload } from "../core/model/payload.ts";
import { isPlainObject, optionError } from "../core/options/option-parser.ts";
import type { AttemptHandle, AttemptOrder, Clock, ToDate } from "../ports.ts";
import { cutText, describe } from "../primitives/describe.ts";
import { outsideRequests } from "../system/async-context.ts";

/** The argument of a callback. It can be destructured (`({ signal, progress }) => …`) and spread (`{ ...context, database }`). */
export interface RunContext<Payload = unknown> {
  readonly timerId: string;
  /** The tenant of the timer; null for none. */
  readonly tenant: string | null;
  /** `run_…`, the same for all attempts of the run. */
  readonly runId: string;
  /** Which attempt this is, counted from 1. */
  readonly attempt: number;
  readonly maxAttempts: number;
  /** Whether the run was started by hand. */
  readonly isManual: boolean;
  /** The nominal time of the occurrence. */
  readonly scheduledAt: ReturnType<ToDate>;
  /** When the occurrence was recorded as due. */
  readonly dueAt: ReturnType<ToDate>;
  /** When this attempt began. */
  readonly startedAt: ReturnType<ToDate>;
  /** `scheduledAt` in epoch milliseconds. */
  readonly scheduledAtMs: number;
  /** `dueAt` in epoch milliseconds. */
  readonly dueAtMs: number;
  /** `startedAt` in epoch milliseconds. */
  readonly startedAtMs: number;
  /** How many occurrences were missed just before this one. */
  readonly missedCount: number;
  /** A frozen copy. */
  readonly payload: Payload;
  /** The same for all attempts of one occurrence, also after a crash, and for no other occurrence. */
  readonly idempotencyKey: string;
  /**
   * Grows with every attempt. A database that refuses smaller tokens is safe from late writes of abandoned attempts.
   */
  readonly fencingToken: number;
  /** Aborted at the timeout, when the run is cancelled or replaced, and when the runtime shuts down. */
  readonly signal: AbortSignal;
  /** Writes a line that is kept with the run, and goes to the runtime's `log` event. */
  readonly log: RunLog;
  /**
   * Reports how far the work is, from 0 to 1, to the run and to the runtime's `progress` event. Passing a percentage or
   * an object logs a warning with the run.
   */
  readonly progress: (fraction: number, note?: string) => void;
}

/** A callback's own log lines. */
export interface RunLog {
  debug(message: string, fields?: object): void;
  info(message: string, fields?: object): void;
  warn(message: string, fields?: object): void;
  error(message: string, fields?: object): void;
}

/** The level of a log line. */
export type LogLevel = keyof RunLog;

/** The function that a timer executes. The history keeps its result, up to 16 KiB as msgpack. */
export type Callback<Payload = unknown, Result = unknown> = (
  context: RunContext<Payload>,
) => Result | PromiseLike<NoInfer<Result>>;

/** The part of an order from which a context is created, in any process. */
export type ContextOrder = Omit<AttemptOrder, "slot" | "timeoutMs" | "target">;

/** Receives log lines and progress of callbacks, and converts their dates. */
export interface OutputSink {
  readonly toDate: ToDate;
  line(order: ContextOrder, level: LogLevel, message: string, fields: object | undefined, atMs: number): void;
  progress(order: ContextOrder, fraction: number, note: string | undefined, atMs: number): void;
}

/** Marks a payload that was not read yet. */
const unread = Symbol("unread");

/** A sum of fractions may be a little more than 1. */
const roundedFractionMax = 1.01;

/** Node calls the method with this name when it prints an object. */
const inspected = Symbol.for("nodejs.util.inspect.custom");

/** The context of one attempt. Its callback gets it through `forCallback`. */
export class CallbackContext implements RunContext, AttemptHandle {
  readonly timerId: string;
  readonly attempt: number;
  readonly #order: ContextOrder;
  readonly #clock: Clock;
  readonly #output: OutputSink;
  #controller: AbortController | undefined;
  #hasWrongProgress = false;
  #abortReason: Error | undefined;
  #log: RunLog | undefined;
  #progress: RunContext["progress"] | undefined;
  #payload: unknown = unread;

  constructor(order: ContextOrder, clock: Clock, output: OutputSink) {
    this.timerId = splitScopedId(order.timerId).name;
    this.attempt = order.attempt;
    this.#order = order;
    this.#clock = clock;
    this.#output = output;
  }

  get tenant(): string | null {
    return tenantOf(this.#order.timerId);
  }

  get runId(): string {
    return this.#order.runId;
  }

  get maxAttempts(): number {
    return this.#order.maxAttempts;
  }

  get isManual(): boolean {
    return this.#order.isManual;
  }

  get scheduledAtMs(): number {
    return this.#order.scheduledAtMs;
  }

  get dueAtMs(): number {
    return this.#order.dueAtMs;
  }

  get startedAtMs(): number {
    return this.#order.startedAtMs;
  }

  get missedCount(): number {
    return this.#order.missedCount;
  }

  get fencingToken(): number {
    return this.#order.fencingToken;
  }

  get scheduledAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.scheduledAtMs);
  }

  get dueAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.dueAtMs);
  }

  get startedAt(): ReturnType<ToDate> {
    return this.#output.toDate(this.startedAtMs);
  }

  /** A copy, because later runs must not see changes by the callback. */
  get payload(): unknown {
    if (this.#payload === unread) this.#payload = givenPayload(this.#order.payload);
    return this.#payload;
  }

  get idempotencyKey(): string {
    return this.#order.idempotencyKey;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#abortReason !== undefined) this.#controller.abort(this.#abortReason);
    return this.#controller.signal;
  }

  get log(): RunLog {
    this.#log ??= {
      debug: (message, fields) => this.#line("debug", message, fields),
      info: (message, fields) => this.#line("info", message, fields),
      warn: (message, fields) => this.#line("warn", message, fields),
      error: (message, fields) => this.#line("error", message, fields),
    };
    return this.#log;
  }

  get progress(): RunContext["progress"] {
    this.#progress ??= (fraction, note) => {
      // Other schedulers take a percentage or an object. An error would end work that is going well.
      if (!this.#hasWrongProgress && (typeof fraction !== "number" || fraction > roundedFractionMax)) {
        this.#hasWrongProgress = true;
        this.#line("warn", `Expected progress() to get a number from 0 to 1, got ${describe(fraction)}`, undefined);
      }
      const bounded = Number.isFinite(fraction) ? Math.min(1, Math.max(0, fraction)) : 0;
      this.#output.progress(this.#order, bounded, note, this.#clock.nowMs());
    };
    return this.#progress;
  }

  /** All members, including those created on first access: for `console.log(context)`. */
  [inspected](): RunContext {
    return { ...withOwnMembers(this) };
  }

  /** The data of the context: for loggers that write JSON. */
  toJSON(): object {
    const { signal, log, progress, ...data } = this[inspected]();
    return data;
  }

  /** Aborts the signal. If no signal exists yet, it is created as aborted. */
  abort(reason: Error): void {
    this.#abortReason = reason;
    const controller = this.#controller;
    if (controller !== undefined) outsideRequests(() => controller.abort(reason));
  }

  #line(level: LogLevel, message: string, fields: object | undefined): void {
    this.#output.line(this.#order, level, message, fields, this.#clock.nowMs());
  }
}

/**
 * The context as a callback gets it. It behaves like a plain object: a spread copies all members, and a wrapper can set members. A real
 * plain object would need a signal for each attempt, which costs more than the rest of a run.
 */
export function forCallback(context: CallbackContext): RunContext {
  return new Proxy(context, likePlainObject);
}

const likePlainObject: ProxyHandler<CallbackContext> = {
  get(context, name) {
    if (typeof name === "string" && !(name in context)) checkMember(name, context);
    return Reflect.get(context, name) as unknown;
  },
  set: (_, name, value, receiver: object) => setOwn(receiver, name, value),
  ownKeys: (context) => Reflect.ownKeys(withOwnMembers(context)),
  getOwnPropertyDescriptor: (context, name) =>
    Reflect.getOwnPropertyDescriptor(Object.hasOwn(context, name) ? context : withOwnMembers(context), name),
  preventExtensions: (context) => Reflect.preventExtensions(withOwnMembers(context)),
};

/** Turns the getters of the class into own members of `context`. */
function withOwnMembers(context: CallbackContext): RunContext {
  for (const [name, { get }] of Object.entries(Object.getOwnPropertyDescriptors(CallbackContext.prototype))) {
    if (get !== undefined && !Object.hasOwn(context, name)) setOwn(context, name, get.call(context));
  }
  return context;
}

function setOwn(object: object, name: string | symbol, value: unknown): boolean {
  return Reflect.defineProperty(object, name, { value, writable: true, enumerable: true, configurable: true });
}

/**
 * Throws for a member that no context has, if it looks like a mistake. Workers of Kron for Python get the payload alone, so a callback
 * written for one reads `payload.list` from the context. Without an error it would continue with `undefined`.
 */
function checkMember(name: string, context: CallbackContext): void {
  const { payload } = context;
  if (typeof payload === "object" && payload !== null && Object.hasOwn(payload, name)) {
    const message = `Expected a member of the context, got ${describe(name)}, which is a member of its payload`;
    throw optionError(name, message, `Write async ({ payload }) => { … payload.${name} … }`);
  }
  const ours = name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
  if (!(ours in context)) return;
  throw optionError(name, `Expected a member of the context, got ${describe(name)}`, `Write ${ours}`);
}

// Converts log lines of attempts so that they can be sent to another thread or process. Nothing here throws.

const fieldsBytesMax = 64 * 1024;
const textCharsMax = 16 * 1024;

/** Fields of a log line for another thread: unchanged where they can be cloned, as are errors, otherwise as text. */
export function clonableFields(fields: object): object {
  try {
    return structuredClone(fields);
  } catch {
    return { text: textOf(fields) };
  }
}

/** Fields of a log line for another process: unchanged where they are plain data, otherwise as text. */
export function plainFields(fields: object): unknown {
  try {
    checkPayload(fields, "fields", fieldsBytesMax);
    // The receiver treats anything but an object as a protocol error, and JavaScript callers can pass any value.
    return copyPayload(isPlainObject(fields) || fields === null ? fields : { value: fields });
  } catch {
    return { text: textOf(fields) };
  }
}

/** The text as valid UTF-8, cut to the maximum length. */
export function plainText(text: string): string {
  return wellFormed(cutText(text, textCharsMax));
}

function textOf(fields: object): string {
  try {
    return plainText(inspect(fields, { depth: 4, maxStringLength: 1_000, breakLength: Number.POSITIVE_INFINITY }));
  } catch {
    // A getter or a proxy threw.
    return "fields that cannot be read";
  }
}
