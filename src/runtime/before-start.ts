/**
 * Handles calls made on a `Kron` instance before it has started. Changes are queued, and `start()` applies them in order before any run
 * starts.
 *
 * Reads are served from an in-memory copy of the stored state (`files-engine.ts`), with the changes queued so far applied to it.
 *
 * If the start is retried, it skips the changes that were already acknowledged. Otherwise a `cancel` followed by a `schedule` could run a
 * one-time job twice. When it does resend a change, it also resends that timer's later changes, so that the last one wins.
 */

import type { InputOf, OutputOf } from "../api/contract/operations.ts";
import { lookupId } from "../core/model/ids.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { isKronError } from "../primitives/errors.ts";
import type { Callback } from "../runners/callback-context.ts";
import { systemClock } from "../system/system.ts";
import type { Runtime, TimerCalls } from "./runtime.ts";

/** An in-memory copy of the stored state. */
type Copy = TimerCalls & { close(): Promise<void> };

/** A change's scope. A change to many timers is applied on its own, because ordering is only guaranteed per timer. */
export type ChangeOf = { readonly kind: "one"; readonly id: string } | { readonly kind: "many" };

/** A queued change. */
type Queued =
  | { readonly kind: "schedule"; readonly registration: Registration; readonly callback: Callback | undefined }
  | (ChangeOf & { readonly make: (timers: TimerCalls) => Promise<unknown>; isRefused: boolean });

/** The batch size in bytes. The engine rejects changes when too many are waiting for the disk. */
const bytesAtATime = 32 << 20;
const plainBytes = 256;
/** Half of what a connection to another process accepts. */
const callsAtATime = 50_000;
/** How many times to try reading if another process is changing the files. */
const triesMax = 4;
/** How long a loaded copy is reused for further calls. */
const readingMs = 1_000;

/** Queues changes and serves reads until the runtime starts. */
export class BeforeStart {
  #queue: Queued[] = [];
  /** The changes that the current start has applied. */
  #made = new Set<Queued>();
  readonly #openCopy: () => Promise<Copy>;
  /** The copy, and how many of the queued changes it includes. */
  #read: { readonly copy: Copy; madeCount: number } | undefined;
  /** Serializes access to the copy. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(openCopy: () => Promise<Copy>) {
    this.#openCopy = openCopy;
  }

  /** The number of distinct timers scheduled so far. */
  get timerCount(): number {
    return new Set(this.#queue.flatMap((one) => (one.kind === "schedule" ? one.registration.id : []))).size;
  }

  /** Doesn't read any files, since most apps make no other calls before starting. */
  schedule(registration: Registration, callback: Callback | undefined): void {
    this.#queue.push({ kind: "schedule", registration, callback });
  }

  /** Queues a change and resolves to its result on the copy. If the copy rejects the change, the start skips it. */
  change<Result>(make: (timers: TimerCalls) => Promise<Result>, of: ChangeOf): Promise<Result> {
    const queued = { ...of, make, isRefused: true };
    const count = this.#queue.push(queued);
    return this.#ask(count - 1, count, async (copy) => {
      const result = await make(copy);
      queued.isRefused = false;
      return result;
    });
  }

  /**
   * Like `change`, for a selection. When the change is reapplied, it skips any `ids` that no longer exist. With a `limit` or `cursor`, it
   * sticks to the timers that it changed the first time, since it would otherwise move on to the next page.
   */
  changeSelection(input: InputOf<"selection.change">): Promise<OutputOf<"selection.change">> {
    let named: readonly string[] | undefined;
    return this.change(
      async (timers) => {
        const ids = named && (await existing(timers, input.tenant, named));
        const asked = ids === undefined ? input : { ...input, ids, cursor: undefined };
        const answer = await timers.ask("selection.change", asked);
        const changed = answer.timers.filter((line) => line.changed).map(({ timerId }) => timerId);
        named ??= (input.limit ?? input.cursor) === undefined ? input.ids : changed;
        return answer;
      },
      { kind: "many" },
    );
  }

  /** Serves a read as if the runtime had started. */
  ask<Answer>(question: (timers: TimerCalls) => Promise<Answer>): Promise<Answer> {
    return this.#ask(this.#queue.length, this.#queue.length, question);
  }

  /** Applies the changes that this start hasn't applied yet. Rejects with the first error. */
  async carryOut(runtime: TimerCalls & Pick<Runtime, "register">): Promise<void> {
    await this.#inTurn(() => this.#close());
    const made = this.#made;
    const callbacks = new Map<string, Callback>();
    for (const queued of made) {
      if (queued.kind !== "schedule") continue;
      if (queued.callback === undefined) callbacks.delete(queued.registration.id);
      else callbacks.set(queued.registration.id, queued.callback);
    }
    const left = this.#queue.filter((queued) => !made.has(queued));
    if (callbacks.size > 0) await runtime.register(callbacks);
    await makeChanges(runtime, left, made);
  }

  /** A failed start retains every change, because the next start may use a different directory. */
  endStart(hasSucceeded: boolean): void {
    if (hasSucceeded) this.#queue = [];
    this.#made = new Set();
  }

  /** Brings the copy up to `before` queued changes and calls `question`, after which it counts as having `after` changes. */
  #ask<Answer>(before: number, after: number, question: (timers: TimerCalls) => Promise<Answer>): Promise<Answer> {
    return this.#inTurn(async () => {
      for (let tries = triesMax; ; tries -= 1) {
        this.#read ??= await this.#open();
        const read = this.#read;
        try {
          await makeChanges(read.copy, this.#queue.slice(read.madeCount, before));
          read.madeCount = after;
          return await question(read.copy);
        } catch (error) {
          // A missing timer is no reason to discard the copy.
          if (read.madeCount !== after || !isKronError(error, "KRON_TIMER_NOT_FOUND")) await this.#close();
          if (tries === 1 || !isKronError(error, "KRON_SNAPSHOT_FAILED")) throw error;
        }
      }
    });
  }

  #inTurn<Result>(use: () => Promise<Result>): Promise<Result> {
    const result = this.#turn.then(use);
    this.#turn = result.catch(() => undefined);
    return result;
  }

  async #open(): Promise<{ readonly copy: Copy; madeCount: number }> {
    const copy = await this.#openCopy();
    const close = async () => (this.#read?.copy === copy ? this.#close() : undefined);
    systemClock().wakeAfter(readingMs, () => void this.#inTurn(close), false);
    return { copy, madeCount: 0 };
  }

  async #close(): Promise<void> {
    const copy = this.#read?.copy;
    this.#read = undefined;
    await copy?.close();
  }
}

/**
 * Applies the changes in batches as large as `timers` accepts, preserving each timer's order. A change is added to `made` once it and all
 * of its timer's earlier changes have been acknowledged.
 */
async function makeChanges(timers: TimerCalls, queue: readonly Queued[], made?: Set<Queued>): Promise<void> {
  let waiting: Promise<unknown>[] = [];
  let bytes = 0;
  // For each timer: its latest change, and the change that must be acknowledged before any more are sent.
  const latest = new Map<string, { readonly kind: Queued["kind"]; readonly answered: Promise<unknown> }>();
  const awaited = new Map<string, Promise<unknown>>();
  const send = (id: string, queued: Queued, make: () => Promise<unknown>): void => {
    const before = latest.get(id);
    // An unacknowledged `cancel` gets resent, which must not happen after a later `schedule`.
    if (queued.kind === "schedule" && before?.kind === "one") awaited.set(id, before.answered);
    const sent = awaited.get(id)?.then(make) ?? make();
    const answered = (before === undefined ? sent : Promise.all([before.answered, sent])).then(() => made?.add(queued));
    latest.set(id, { kind: queued.kind, answered });
    waiting.push(answered);
  };
  for (const queued of queue) {
    if (queued.kind === "schedule") {
      const { registration, callback } = queued;
      send(registration.id, queued, () => timers.schedule(registration, callback));
      bytes += registration.payloadBytes + registration.key.length;
    } else if (!queued.isRefused) {
      if (queued.kind === "many") await Promise.all(waiting);
      send(queued.kind === "one" ? queued.id : "", queued, () => unlessVoid(queued.make(timers)));
    }
    bytes += plainBytes;
    if (queued.kind !== "many" && bytes < bytesAtATime && waiting.length < callsAtATime) continue;
    await Promise.all(waiting);
    waiting = [];
    latest.clear();
    awaited.clear();
    bytes = 0;
  }
  await Promise.all(waiting);
}

async function existing(timers: TimerCalls, tenant: string | undefined, names: readonly string[]): Promise<string[]> {
  const get = (name: string) => timers.ask("timer.get", { id: lookupId(tenant || null, name) ?? name, orNull: true });
  const rows = await Promise.all(names.map(get));
  return names.filter((_, at) => rows[at] !== null);
}

/** Ignores errors from a timer that has finished since the call, or was never stored. */
async function unlessVoid(change: Promise<unknown>): Promise<void> {
  try {
    await change;
  } catch (error) {
    if (!isKronError(error, "KRON_TIMER_NOT_FOUND") && !isKronError(error, "KRON_TIMER_STATE")) throw error;
  }
}
