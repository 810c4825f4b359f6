/**
 * Keeps the promise that what's removed or has expired is gone from storage within a day. This file decides when a node
 * erases, `erasure-pass.ts` does it, and `cluster-erasure.ts` waits for the other nodes.
 *
 * A pass runs 23 hours after the earliest removal or expiry, on demand, and whenever the log has an `ERASURE_STARTED`
 * that no finished pass covers. That's how followers keep up with their leader, and how a crashed pass is repeated.
 */

import type { Erasure, ErasureProgress, Leftover } from "../../contract/results/erasure-results.ts";
import { requireErased } from "../../contract/text/erasure-text.ts";
import { erasureFormat } from "../../core/model/format.ts";
import { doubledMs } from "../../core/model/items/retry.ts";
import { retentionMsOf } from "../../core/model/runs/history.ts";
import { eraseDelayMs, type Staleness } from "../../core/state/staleness.ts";
import { hourMs, minuteMs } from "../../core/time/units.ts";
import type { ClusterControl } from "../../engine/cluster-control.ts";
import type { CancelWait, Clock, Progress } from "../../ports.ts";
import { isKronError, KronError } from "../../primitives/errors.ts";
import { type ReportSnapshotNotice, writeError } from "../../snapshot/errors.ts";
import { lazily } from "../../system/process/package-files.ts";
import { maxWaitMs } from "../../system/system.ts";
import { eraseCluster, type NodeErasure, serveErasure, withUndeleted } from "./cluster-erasure.ts";
import type { PassDeps, PassResult } from "./erasure-pass.ts";
import { deleteSetAsideFiles, listSetAsideFiles } from "./set-aside-files.ts";

const loadPass = lazily(() => import("./erasure-pass.ts"));

const minRetryMs = minuteMs;
const maxRetryMs = 4 * hourMs;

export interface EraserDeps extends Omit<PassDeps, "progress"> {
  /** The app's clock, which may be virtual. */
  readonly clock: Clock;
  readonly cluster?: ClusterControl | undefined;
  readonly report: ReportSnapshotNotice;
  readonly progress?: Progress | undefined;
}

/** Schedules and serializes one node's passes. */
export class Eraser {
  /** Set while a pass is running. */
  progress: ErasureProgress | undefined;
  readonly #deps: EraserDeps;
  readonly #staleness: Staleness;
  /** Settles after the last pass that's running or waiting to. */
  #queue: Promise<unknown> = Promise.resolve();
  #queuedCount = 0;
  /** The pass that has yet to start, which covers everyone who asks until then. */
  #waitingPass: Promise<PassResult> | undefined;
  #last: PassResult = { erasureRecord: 0, left: [] };
  /** The latest `ERASURE_STARTED` that a pass has tried to cover. */
  #triedRecord = 0;
  /** How many passes in a row have had to be repeated. */
  #retryCount = 0;
  #retryAtMs: number | undefined;
  #wake: { readonly atMs: number; readonly cancel: CancelWait } | undefined;
  #isClosed = false;

  constructor(deps: EraserDeps) {
    this.#deps = deps;
    this.#staleness = deps.engine.state.staleness;
    this.#staleness.openedAtMs = deps.clock.nowMs();
    if (deps.cluster !== undefined) serveErasure(deps.cluster, this);
  }

  get isBusy(): boolean {
    return this.#queuedCount > 0;
  }

  get status(): NodeErasure {
    const { erasureRecord } = this.#staleness;
    return { erasureRecord, isBusy: this.isBusy || erasureRecord > this.#triedRecord, last: this.#last };
  }

  /** Sets the timer for the next pass. Cheap enough to call after every batch of entries. */
  schedule(): void {
    const { clock, engine } = this.#deps;
    if (this.#isClosed || this.isBusy || engine.state.format < erasureFormat) return;

    const atMs = this.#dueAtMs;
    if (atMs >= (this.#wake?.atMs ?? Number.POSITIVE_INFINITY)) return;

    const onWake = (): void => {
      this.#wake = undefined;
      if (this.#dueAtMs > clock.nowMs()) this.schedule();
      else if (!this.isBusy) this.start();
    };
    this.#wake?.cancel();
    const waitMs = Math.min(Math.max(0, atMs - clock.nowMs()), maxWaitMs);
    this.#wake = { atMs, cancel: clock.wakeAfter(waitMs, onWake, false) };
  }

  /** Starts a pass in the background, and returns the number of the last record before it. A failure is reported. */
  start(): number {
    const requireFiles = ({ left }: PassResult): void =>
      requireErased({ left: left.filter(({ kind }) => kind === "files") });
    this.#runPass()
      .then(requireFiles)
      .catch((cause: unknown) => {
        if (!this.#isClosed && !isKronError(cause, "KRON_STOPPED"))
          this.#deps.report({ kind: "erasure-failed", cause });
      });
    return this.#deps.engine.state.recordCount;
  }

  /** Like `erase`, but resolves to undefined if there's nothing to erase. */
  async eraseIfStale(): Promise<Erasure | undefined> {
    const { engine, history, historyWriter, clock } = this.#deps;
    if (engine.state.format < erasureFormat) {
      // The first write upgrades the data. Until then, an app that has removed nothing mustn't fail.
      const hasRemoval = this.#staleness.youngestRemovedMs < retentionMsOf(true, undefined, history.retention.ageMs);
      return hasRemoval ? this.#erase() : undefined;
    }

    await historyWriter.loadStaleness();
    // A running pass has taken the times, and may yet fail.
    await this.#queue;
    const isStale = this.#staleness.hasRemoval || this.#staleness.sinceMs(history.retention.ageMs) < clock.nowMs();
    if (isStale) return this.#erase();

    const left = await (await loadPass()).deleteExpiredOutput(this.#deps);
    return left.length > 0 ? this.#erase() : undefined;
  }

  /** Compacts and erases, on every node, and checks every row of this one's. Rejects with a disk or database error. */
  erase(): Promise<Erasure> {
    this.#staleness.suspectEveryRow();
    return this.#erase();
  }

  async #erase(): Promise<Erasure> {
    const { clock } = this.#deps;
    const startedAtMs = clock.nowMs();
    const { left, repliesExpireAtMs } = await this.#eraseEverywhere();
    return { startedAtMs, finishedAtMs: clock.nowMs(), left, ...(repliesExpireAtMs && { repliesExpireAtMs }) };
  }

  /** Deletes even the recent ones, which a pass would leave. Returns the names of those that are left. */
  deleteSetAsideFiles(): string[] {
    const { directory, disk } = this.#deps;
    return deleteSetAsideFiles(directory, disk, listSetAsideFiles(directory, disk));
  }

  /**
   * Resolves once no pass is running or overdue, so that a process that only runs for a moment still erases. Never rejects:
   * a failure is reported.
   */
  async finishOverdue(): Promise<void> {
    const { engine, historyWriter, clock } = this.#deps;
    if (this.#isClosed || engine.state.format < erasureFormat) return;

    // A pass reports this failure too.
    await historyWriter.loadStaleness().catch(() => undefined);
    if (!this.isBusy && this.#dueAtMs <= clock.nowMs()) this.start();
    await this.#queue;
  }

  /** Stops scheduling passes. A running one stops at its next step, once the checkpointer has closed. */
  close(): void {
    this.#isClosed = true;
    this.#wake?.cancel();
  }

  async #eraseEverywhere(): Promise<Omit<PassResult, "erasureRecord">> {
    const { engine, checkpointer, cluster, clock } = this.#deps;
    if (engine.state.format < erasureFormat) {
      await checkpointer.compact();
      return { left: [{ kind: "format" }] };
    }
    if (cluster === undefined) return await this.#eraseHere();

    const result = await eraseCluster(cluster, () => this.#eraseHere());
    // Otherwise, the next `checkpoint()` would find nothing to erase here, and succeed.
    if (result.left.length > 0) this.#staleness.add({ removedAtMs: clock.nowMs() });
    return result;
  }

  async #eraseHere(): Promise<PassResult> {
    const names = this.deleteSetAsideFiles();
    return withUndeleted(await this.#runPass(), names);
  }

  get #dueAtMs(): number {
    if (this.#staleness.erasureRecord > this.#triedRecord) return 0;
    return this.#retryAtMs ?? this.#staleness.sinceMs(this.#deps.history.retention.ageMs) + eraseDelayMs;
  }

  #runPass(): Promise<PassResult> {
    if (this.#waitingPass !== undefined) return this.#waitingPass;

    this.#queuedCount += 1;
    const pass = this.#queue
      .then(() => {
        this.#waitingPass = undefined;
        return this.#pass();
      })
      .finally(() => {
        this.#queuedCount -= 1;
        this.schedule();
      });
    this.#waitingPass = pass;
    this.#queue = pass.catch(() => undefined);
    return pass;
  }

  async #pass(): Promise<PassResult> {
    if (this.#isClosed) throw new KronError("KRON_STOPPED", "Kron has been shut down");

    const { clock, history } = this.#deps;
    this.#triedRecord = this.#staleness.erasureRecord;
    let isDone = false;
    try {
      const { runPass } = await loadPass();
      this.#last = await runPass({ ...this.#deps, progress: this.#trackProgress() }, (record) => {
        this.#triedRecord = record;
      });

      // A follower can't erase what has expired until its log has moved on.
      const isStillDue = this.#staleness.sinceMs(history.retention.ageMs) + eraseDelayMs <= clock.nowMs();
      isDone = !isStillDue && !this.#last.left.some(isStorageFailure);
      return this.#last;
    } catch (error) {
      throw writeError(this.#deps.directory, error);
    } finally {
      this.progress = undefined;
      this.#retryAtMs = isDone ? undefined : clock.nowMs() + doubledMs(minRetryMs, this.#retryCount, maxRetryMs);
      this.#retryCount = isDone ? 0 : this.#retryCount + 1;
    }
  }

  #trackProgress(): Progress {
    return {
      begin: (phase, unit, total) => {
        this.progress = { phase, unit, done: 0, total: total ?? 0 };
        this.#deps.progress?.begin(phase, unit, total);
      },
      add: (count, unit) => {
        if (this.progress !== undefined) this.progress = { ...this.progress, done: this.progress.done + count };
        this.#deps.progress?.add(count, unit);
      },
    };
  }
}

function isStorageFailure({ kind }: Leftover): boolean {
  return kind === "files" || kind === "tables";
}
