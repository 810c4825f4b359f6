/**
 * Calls of a `Kron` before its start. Changes wait in one queue. The start makes all of them, in their order and before any run begins.
 *
 * Reads are answered from a copy of the files (`files-engine.ts`), in which the changes before them are made first.
 *
 * A start that begins again leaves out the changes that were answered. Otherwise a `cancel` and a `schedule` of a one-shot would run it
 * twice. But if it repeats a change, it also repeats the later ones of that timer, so that the last one counts.
 */

import type { InputOf, OutputOf } from "../api/contract/operations.ts";
import { lookupId } from "../core/model/ids.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { isKronError } from "../primitives/errors.ts";
import type { Callback } from "../runners/callback-context.ts";
import { systemClock } from "../system/system.ts";
import type { Runtime, TimerCalls } from "./runtime.ts";

/** A copy of the files. */
type Copy = TimerCalls & { close(): Promise<void> };

/** What a change is about. One of many timers is made alone, as only the changes of one timer keep their order by themselves. */
export type ChangeOf = { readonly kind: "one"; readonly id: string } | { readonly kind: "many" };

/** A change that waits. */
type Queued =
  | { readonly kind: "schedule"; readonly registration: Registration; readonly callback: Callback | undefined }
  | (ChangeOf & { readonly make: (timers: TimerCalls) => Promise<unknown>; isRefused: boolean });

/** Bytes of changes at a time, as a runtime refuses changes when too many wait for its disk. */
const bytesAtATime = 32 << 20;
const plainBytes = 256;
/** Half of the number that a connection to another process accepts. */
const callsAtATime = 50_000;
/** Tries if another process changes the files meanwhile. */
const triesMax = 4;
/** How long files that were read are used for further calls. */
const readingMs = 1_000;

/** Reads and changes before the start. */
export class BeforeStart {
  #queue: Queued[] = [];
  /** The changes that the current start has made. */
  #made = new Set<Queued>();
  readonly #openCopy: () => Promise<Copy>;
  /** The copy, and how many changes of the queue it has. */
  #read: { readonly copy: Copy; madeCount: number } | undefined;
  /** The end of the latest use of the copy. Each one waits for the one before. */
  #turn: Promise<unknown> = Promise.resolve();

  constructor(openCopy: () => Promise<Copy>) {
    this.#openCopy = openCopy;
  }

  /** Timers that were scheduled. */
  get timerCount(): number {
    return new Set(this.#queue.flatMap((one) => (one.kind === "schedule" ? one.registration.id : []))).size;
  }

  /** Needs no files, as most applications make no other call before the start. */
  schedule(registration: Registration, callback: Callback | undefined): void {
    this.#queue.push({ kind: "schedule", registration, callback });
  }

  /** Resolves with the result of the change in the copy. If the copy refuses it, the start leaves it out. */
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
   * As `change`, for a selection. The change is made again later. It then leaves out the `ids` that are gone. With a `limit` or a `cursor` it
   * keeps to the timers of its answer, as it would otherwise change the next ones.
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

  /** Answers a read as if the runtime had started. */
  ask<Answer>(question: (timers: TimerCalls) => Promise<Answer>): Promise<Answer> {
    return this.#ask(this.#queue.length, this.#queue.length, question);
  }

  /** Makes the changes that this start has not made yet. Rejects with the first error. */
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

  /** After a start that has failed, all changes stay: the next one may be in another directory. */
  endStart(hasSucceeded: boolean): void {
    if (hasSucceeded) this.#queue = [];
    this.#made = new Set();
  }

  /** Asks the copy when it has `before` changes. It has `after` of them then. */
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
          // The answer that there is no such timer needs no new copy.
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
 * Makes the changes, as many at a time as `timers` accepts. It keeps the order of the changes of each timer. It adds a change to `made`
 * when that change and all earlier ones of its timer are answered.
 */
async function makeChanges(timers: TimerCalls, queue: readonly Queued[], made?: Set<Queued>): Promise<void> {
  let waiting: Promise<unknown>[] = [];
  let bytes = 0;
  // By timer: its latest change, and the one that must be answered before its next changes are sent.
  const latest = new Map<string, { readonly kind: Queued["kind"]; readonly answered: Promise<unknown> }>();
  const awaited = new Map<string, Promise<unknown>>();
  const send = (id: string, queued: Queued, make: () => Promise<unknown>): void => {
    const before = latest.get(id);
    // A `cancel` without an answer is made again, which must not happen after a later `schedule`.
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

/** The timer may have ended since the call, or was never on disk. */
async function unlessVoid(change: Promise<unknown>): Promise<void> {
  try {
    await change;
  } catch (error) {
    if (!isKronError(error, "KRON_TIMER_NOT_FOUND") && !isKronError(error, "KRON_TIMER_STATE")) throw error;
  }
}
