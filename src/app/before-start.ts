import type { TimerCalls } from "../attach/runtime.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { profileLimits } from "../journal/format/limits.ts";
import { isKronError } from "../primitives/errors.ts";
import type { Callback } from "../runners/callback-context.ts";
import { systemClock } from "../system/system.ts";

/** An in-memory copy of the stored state. */
type StateCopy = TimerCalls & { close(): Promise<void> };

/** A change's scope. A change to many timers is applied on its own, because ordering is only guaranteed per timer. */
export type ChangeScope = { readonly kind: "one"; readonly id: string } | { readonly kind: "many" };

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

  /**
   * Applies the queued changes. Rejects with the first error, and then retains every change, because the next start may
   * use a different directory.
   */
  async applyTo(runtime: TimerCalls): Promise<void> {
    await this.#withLock(() => this.#close());
    await applyChanges(runtime, this.#queue);
  }

  /** Queues the changes that `other` has, as if they had been made at `nowMs`. */
  copyFrom(other: BeforeStart, nowMs: number): void {
    const times = { requestedAtMs: nowMs, requestedMonotonicMs: undefined };
    this.#queue = other.#queue.map((queued) =>
      queued.kind === "schedule" ? { ...queued, registration: { ...queued.registration, ...times } } : queued,
    );
  }

  /** Call once a start has succeeded. */
  clear(): void {
    this.#queue = [];
  }

  /** Brings the copy up to `before` queued changes and calls `run`, after which it counts as having `after` changes. */
  #queryCopy<Result>(before: number, after: number, run: (timers: TimerCalls) => Promise<Result>): Promise<Result> {
    return this.#withLock(async () => {
      for (let tries = maxTries; ; tries -= 1) {
        this.#loaded ??= await this.#open();
        const loaded = this.#loaded;

        try {
          await applyChanges(loaded.copy, this.#queue.slice(loaded.appliedCount, before));
          loaded.appliedCount = after;
          return await run(loaded.copy);
        } catch (error) {
          // A missing timer is no reason to discard the copy.
          if (loaded.appliedCount !== after || !isGone(error)) await this.#close();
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

/** Applies the changes in order, in batches as large as a runtime accepts. */
async function applyChanges(timers: TimerCalls, queue: readonly QueuedChange[]): Promise<void> {
  const inFlight: Promise<unknown>[] = [];
  let changedIds = new Set<string>();
  let bytes = 0;

  const endBatch = async (): Promise<void> => {
    await Promise.all(inFlight.splice(0));
    changedIds = new Set();
    bytes = 0;
  };

  for (const queued of queue) {
    if (queued.kind !== "schedule" && queued.isRejected) continue;

    // An `update` takes several steps, which a later `schedule` could overtake.
    if (queued.kind === "many" || (queued.kind === "schedule" && changedIds.has(queued.registration.id)))
      await endBatch();
    if (queued.kind === "one") changedIds.add(queued.id);

    inFlight.push(applyChange(timers, queued));
    bytes += changeOverheadBytes;
    if (queued.kind === "schedule")
      bytes += (queued.registration.payload?.length ?? 0) + queued.registration.key.length;
    if (queued.kind === "many" || bytes >= maxBatchBytes || inFlight.length >= maxBatchCalls) await endBatch();
  }

  await endBatch();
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
    if (!isGone(error)) throw error;
  }
}

function isGone(error: unknown): boolean {
  return isKronError(error) && /^KRON_(JOB|TIMER)_(NOT_FOUND|STATE)$/.test(error.code);
}
