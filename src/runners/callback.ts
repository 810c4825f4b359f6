/**
 * Runs handlers in this process. An attempt finishes when its handler returns, throws, resolves or rejects. A handler can't be stopped from
 * outside, so cancellation is cooperative, through `signal`.
 */

import { parsePayload, type StandardSchema } from "../core/model/payload.ts";
import { NonRetriableError } from "../core/model/retry.ts";
import type { TaskLimit } from "../core/policy/task-limit.ts";
import { floatColumn } from "../core/state/column.ts";
import type { AttemptEnd, AttemptHandle, AttemptOrder, AttemptSpan, Clock, Runner } from "../ports.ts";
import { isKronError, KronError } from "../primitives/errors.ts";
import { outsideRequests } from "../system/async-context.ts";
import { isThenable } from "../system/waiting.ts";
import { type Callback, CallbackContext, forCallback, type OutputSink } from "./callback-context.ts";

/**
 * Holds callbacks by timer index and task handlers by name. When an index is reused for another timer, its old callback no longer applies.
 */
export class CallbackRunner implements Runner {
  readonly #callbacks: (Callback | undefined)[] = [];
  /** The reference of the timer that each callback was registered for, by timer index. */
  readonly #references = floatColumn();
  readonly #tasks = new Map<string, Callback>();
  #taskNames: readonly string[] = [];
  readonly #limits = new Map<string, TaskLimit>();
  /** Running handlers per task, for tasks with a limit. A handler that outlives its timeout counts until it actually returns. */
  readonly #executing = new Map<string, number>();
  readonly #watched = new WeakMap<AttemptHandle, () => boolean>();
  readonly #referenceOf: (slot: number) => number;
  readonly #clock: Clock;
  readonly #output: OutputSink;

  constructor(clock: Clock, output: OutputSink, referenceOf: (slot: number) => number) {
    this.#clock = clock;
    this.#output = output;
    this.#referenceOf = referenceOf;
  }

  register(slot: number, callback: Callback): void {
    // Fill the gaps, because V8 stores a sparse array as a hash table.
    while (this.#callbacks.length < slot) this.#callbacks.push(undefined);
    this.#callbacks[slot] = callback;
    this.#references.set(slot, this.#referenceOf(slot));
  }

  free(slot: number, reference: number): void {
    if (this.#references.get(slot) === reference) this.#callbacks[slot] = undefined;
  }

  /** Yields each registered callback with its timer index. */
  *all(): Iterable<readonly [slot: number, callback: Callback]> {
    for (const [slot, callback] of this.#callbacks.entries()) {
      if (callback !== undefined && this.canRun(slot)) yield [slot, callback];
    }
  }

  /** Registers the handler for every timer and job that uses this task, subject to `limit`. */
  registerTask(name: string, callback: Callback, limit?: TaskLimit): void {
    this.#tasks.set(name, callback);
    if (limit === undefined) this.#limits.delete(name);
    else this.#limits.set(name, limit);
    this.#taskNames = [...this.#tasks.keys()];
  }

  get tasks(): readonly string[] {
    return this.#taskNames;
  }

  taskLimits(): readonly TaskLimit[] {
    return [...this.#limits.values()];
  }

  roomFor(task: string): number {
    const concurrency = this.#limits.get(task)?.[1] ?? 0;
    return concurrency === 0 ? Number.POSITIVE_INFINITY : concurrency - (this.#executing.get(task) ?? 0);
  }

  canRun(slot: number): boolean {
    return this.#callbacks[slot] !== undefined && this.#references.get(slot) === this.#referenceOf(slot);
  }

  start(order: AttemptOrder, done: (end: AttemptEnd) => void): AttemptHandle {
    const context = new CallbackContext(order, this.#clock, this.#output);
    const { target } = order;
    const ended = target.kind === "task" && this.#limits.has(target.task) ? this.#counted(target.task, done) : done;
    const callback = this.#callbackOf(order);
    if (this.#clock.watch === undefined) executeCallback(callback, context, ended, order.span);
    else
      this.#watched.set(
        context,
        this.#clock.watch(() => executeCallback(callback, context, ended, order.span)),
      );
    return context;
  }

  /** Under a virtual clock, whether this attempt's handler is waiting for something that takes real time. */
  hasRealWork(handle: AttemptHandle | undefined): boolean {
    return handle !== undefined && this.#watched.get(handle)?.() === true;
  }

  /** Counts an attempt against the task's limit until the returned wrapper around `done` is called. */
  #counted(task: string, done: (end: AttemptEnd) => void): (end: AttemptEnd) => void {
    this.#executing.set(task, (this.#executing.get(task) ?? 0) + 1);
    return (end) => {
      this.#executing.set(task, (this.#executing.get(task) ?? 1) - 1);
      done(end);
    };
  }

  #callbackOf({ slot, target }: AttemptOrder): Callback | undefined {
    if (target.kind === "task") return this.#tasks.get(target.task);
    return this.canRun(slot) ? this.#callbacks[slot] : undefined;
  }
}

/** Calls `callback` inside `span` and reports the result, possibly synchronously. The attempt fails if there is no callback. */
export function executeCallback(
  callback: Callback | undefined,
  context: CallbackContext,
  done: (end: AttemptEnd) => void,
  span?: AttemptSpan,
): void {
  const end = call(span && callback ? (given) => span.around(() => callback(given)) : callback, context);
  if (end instanceof Promise) {
    end.then(
      (result) => done({ kind: "succeeded", result }),
      (error: unknown) => done({ kind: "failed", error }),
    );
  } else {
    done(end);
  }
}

function call(callback: Callback | undefined, context: CallbackContext): AttemptEnd | Promise<unknown> {
  try {
    if (callback === undefined) {
      throw new KronError("KRON_NOT_STARTED", `Timer "${context.timerId}" has no callback in this process`);
    }
    const result = outsideRequests(callback, forCallback(context));
    // A foreign thenable may throw or settle twice. Wrapping it in a native promise guarantees a single result.
    return isThenable(result) ? Promise.resolve(result) : { kind: "succeeded", result };
  } catch (error) {
    return { kind: "failed", error };
  }
}

/**
 * Wraps `callback` so that it receives the payload as parsed by `schema`. An invalid payload makes the run dead, since a retry would fail
 * the same way.
 */
export function withSchema(schema: StandardSchema | undefined, task: string, callback: Callback): Callback {
  if (schema === undefined) return callback;
  return (context) => {
    const call = (payload: unknown): unknown => callback(Object.assign(context, { payload }));
    let parsed: unknown;
    try {
      parsed = parsePayload(schema, context.payload, task);
    } catch (error) {
      throw asFinal(error);
    }
    if (!isThenable(parsed)) return call(parsed);
    return Promise.resolve(parsed).then(call, (error: unknown) => {
      throw asFinal(error);
    });
  };
}

function asFinal(error: unknown): unknown {
  if (!isKronError(error, "KRON_PAYLOAD_INVALID")) return error;
  const { code, details, message } = error;
  return Object.assign(new NonRetriableError(message), { code, details });
}
