import type { Runtime, TimerCalls } from "../attach/runtime.ts";
import { ClientSession, clientIdBytes, type PendingCall } from "../core/model/request-id.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { profileLimits } from "../journal/format/limits.ts";
import { isKronError } from "../primitives/errors.ts";
import type { Callback } from "../runners/callback-context.ts";
import { randomId, systemClock, systemRandom } from "../system/system.ts";

/** An in-memory copy of the stored state. */
type StateCopy = TimerCalls & { close(): Promise<void> };

/** A change's scope. A change to many timers is applied on its own, because ordering is only guaranteed per timer. */
export type ChangeScope = { readonly kind: "one"; readonly id: string } | { readonly kind: "many" };

/** A queued change. */
type QueuedChange =
  | { readonly kind: "schedule"; readonly registration: Registration; readonly callback: Callback | undefined }
  | (ChangeScope & { readonly apply: (timers: TimerCalls) => Promise<unknown>; isRejected: boolean });

/** The batch size in bytes. The journal rejects changes when too many are waiting for the disk. */
const maxBatchBytes = profileLimits.edge.maxPendingBytes / 2;
const changeOverheadBytes = 256;
/** Few enough that a session can retain all of their results. */
const maxBatchCalls = 5_000;
/** How many times to try reading if another process is changing the files. */
const maxTries = 4;
/** How long a loaded copy is reused for further calls. */
const copyTtlMs = 1_000;

/** Queues changes and serves reads until the runtime starts. */
export class BeforeStart {
  #queue: QueuedChange[] = [];
  /** The changes that the current start has applied. */
  #applied = new Set<QueuedChange>();
  /**
   * The changes that the current start has sent without getting a response. Its next attempt resends them with the same
   * request IDs.
   */
  readonly #unanswered = new Map<QueuedChange, PendingCall>();
  #session: ClientSession | undefined;
  readonly #openCopy: () => Promise<StateCopy>;
  /** The copy, and how many of the queued changes it includes. */
  #loaded: { readonly copy: StateCopy; appliedCount: number } | undefined;
  /** Serializes access to the copy. */
  #lastAccess: Promise<unknown> = Promise.resolve();

  constructor(openCopy: () => Promise<StateCopy>) {
    this.#openCopy = openCopy;
  }

  /** The number of distinct timers scheduled so far. */
  get timerCount(): number {
    return new Set(this.#queue.flatMap((queued) => (queued.kind === "schedule" ? queued.registration.id : []))).size;
  }

  /** Doesn't read any files, since most apps make no other calls before starting. */
  schedule(registration: Registration, callback: Callback | undefined): void {
    this.#queue.push({ kind: "schedule", registration, callback });
  }

  /** Queues a change and resolves to its result on the copy. If the copy rejects the change, the start skips it. */
  change<Result>(apply: (timers: TimerCalls) => Promise<Result>, scope: ChangeScope): Promise<Result> {
    const queued = { ...scope, apply, isRejected: true };
    const count = this.#queue.push(queued);
    return this.#queryCopy(count - 1, count, async (copy) => {
      const result = await apply(copy);
      queued.isRejected = false;
      return result;
    });
  }

  /** Serves a read as if the runtime had started. */
  query<Result>(run: (timers: TimerCalls) => Promise<Result>): Promise<Result> {
    return this.#queryCopy(this.#queue.length, this.#queue.length, run);
  }

  /** Applies the changes that this start hasn't applied yet. Rejects with the first error. */
  async applyTo(runtime: TimerCalls & Pick<Runtime, "register" | "canLoseResponses">): Promise<void> {
    await this.#withLock(() => this.#close());

    const applied = this.#applied;
    const callbacks = new Map<string, Callback>();
    for (const queued of applied) {
      if (queued.kind !== "schedule") continue;
      if (queued.callback === undefined) callbacks.delete(queued.registration.id);
      else callbacks.set(queued.registration.id, queued.callback);
    }

    const remaining = this.#queue.filter((queued) => !applied.has(queued));
    if (callbacks.size > 0) await runtime.register(callbacks);

    const needsRequestId = (queued: QueuedChange) => runtime.canLoseResponses || this.#unanswered.has(queued);
    const apply = (queued: QueuedChange) =>
      needsRequestId(queued) ? this.#applyOnce(runtime, queued) : applyChange(runtime, queued);
    await applyChanges(apply, remaining, applied);
  }

  async #applyOnce(runtime: TimerCalls, queued: QueuedChange): Promise<void> {
    this.#session ??= new ClientSession(randomId(systemRandom(), clientIdBytes), systemClock());
    const call = this.#unanswered.get(queued) ?? this.#session.begin();
    this.#unanswered.set(queued, call);

    const withRequestId: TimerCalls = {
      schedule: (registration, callback) => runtime.schedule(registration, callback, call.requestId),
      execute: (name, input, callerTenant) => runtime.execute(name, input, callerTenant, call.requestId),
    };
    await applyChange(withRequestId, queued);

    this.#unanswered.delete(queued);
    call.acknowledge();
  }

  /** A failed start retains every change, because the next start may use a different directory. */
  onStartSettled(hasSucceeded: boolean): void {
    if (hasSucceeded) this.#queue = [];
    this.#applied = new Set();
    this.#unanswered.clear();
    this.#session = undefined;
  }

  /** Brings the copy up to `before` queued changes and calls `run`, after which it counts as having `after` changes. */
  #queryCopy<Result>(before: number, after: number, run: (timers: TimerCalls) => Promise<Result>): Promise<Result> {
    return this.#withLock(async () => {
      for (let tries = maxTries; ; tries -= 1) {
        this.#loaded ??= await this.#open();
        const loaded = this.#loaded;

        try {
          await applyChanges(
            (queued) => applyChange(loaded.copy, queued),
            this.#queue.slice(loaded.appliedCount, before),
          );
          loaded.appliedCount = after;
          return await run(loaded.copy);
        } catch (error) {
          // A missing timer is no reason to discard the copy.
          if (loaded.appliedCount !== after || !isKronError(error, "KRON_TIMER_NOT_FOUND")) await this.#close();
          if (tries === 1 || !isKronError(error, "KRON_SNAPSHOT_FAILED")) throw error;
        }
      }
    });
  }

  #withLock<Result>(use: () => Promise<Result>): Promise<Result> {
    const result = this.#lastAccess.then(use);
    this.#lastAccess = result.catch(() => undefined);
    return result;
  }

  async #open(): Promise<{ readonly copy: StateCopy; appliedCount: number }> {
    const copy = await this.#openCopy();
    const close = async () => (this.#loaded?.copy === copy ? this.#close() : undefined);
    systemClock().wakeAfter(copyTtlMs, () => void this.#withLock(close), false);
    return { copy, appliedCount: 0 };
  }

  async #close(): Promise<void> {
    const copy = this.#loaded?.copy;
    this.#loaded = undefined;
    await copy?.close();
  }
}

/**
 * Applies the changes in batches as large as a runtime accepts, preserving each timer's order. A change is added to
 * `applied` once it and all of its timer's earlier changes have been acknowledged.
 */
async function applyChanges(
  apply: (queued: QueuedChange) => Promise<unknown>,
  queue: readonly QueuedChange[],
  applied?: Set<QueuedChange>,
): Promise<void> {
  let inFlight: Promise<unknown>[] = [];
  let bytes = 0;
  // For each timer: its latest change, and the change that must be acknowledged before any more are sent.
  const latest = new Map<string, { readonly kind: QueuedChange["kind"]; readonly acknowledged: Promise<unknown> }>();
  const barriers = new Map<string, Promise<unknown>>();

  const send = (id: string, queued: QueuedChange): void => {
    const previous = latest.get(id);
    // An unacknowledged `cancel` gets resent, which must not happen after a later `schedule`.
    if (queued.kind === "schedule" && previous?.kind === "one") barriers.set(id, previous.acknowledged);

    const sent = barriers.get(id)?.then(() => apply(queued)) ?? apply(queued);
    const acknowledged = (previous === undefined ? sent : Promise.all([previous.acknowledged, sent])).then(() =>
      applied?.add(queued),
    );
    latest.set(id, { kind: queued.kind, acknowledged });
    inFlight.push(acknowledged);
  };

  for (const queued of queue) {
    if (queued.kind === "schedule") {
      const { registration } = queued;
      send(registration.id, queued);
      bytes += (registration.payload?.length ?? 0) + registration.key.length;
    } else if (!queued.isRejected) {
      if (queued.kind === "many") await Promise.all(inFlight);
      send(queued.kind === "one" ? queued.id : "", queued);
    }

    bytes += changeOverheadBytes;
    if (queued.kind !== "many" && bytes < maxBatchBytes && inFlight.length < maxBatchCalls) continue;

    await Promise.all(inFlight);
    inFlight = [];
    latest.clear();
    barriers.clear();
    bytes = 0;
  }

  await Promise.all(inFlight);
}

function applyChange(timers: TimerCalls, queued: QueuedChange): Promise<unknown> {
  if (queued.kind === "schedule") return timers.schedule(queued.registration, queued.callback);
  return ignoreIfGone(queued.apply(timers));
}

/** Ignores errors from a timer that has finished since the call, or was never stored. */
async function ignoreIfGone(change: Promise<unknown>): Promise<void> {
  try {
    await change;
  } catch (error) {
    if (!isKronError(error, "KRON_TIMER_NOT_FOUND") && !isKronError(error, "KRON_TIMER_STATE")) throw error;
  }
}
