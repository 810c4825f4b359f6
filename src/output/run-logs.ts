/**
 * Assigns paths to run logs and enforces their retention limits.
 *
 * The directories of timers that have run are swept incrementally, about `filesPerStep` files at a time, so the
 * scheduler is never blocked. A directory is queued when an attempt starts, so later output doesn't count toward the
 * limits until the next sweep. The first sweep covers every directory, and is repeated about once an hour.
 */

import { readdirSync, rmdirSync, statSync, unlinkSync } from "node:fs";
import { join, sep } from "node:path";
import type { CancelWait, Clock, Logger, OutputFile, OutputFiles, OutputLimits } from "../ports.ts";
import { ignoreErrors } from "../primitives/errors.ts";
import { isMissing, runIdOfFile, runLogFile, runLogsPath, timerDirectoryName } from "./run-log-paths.ts";

interface RunLogsDeps {
  readonly dataDir: string;
  readonly limits: OutputLimits;
  readonly clock: Clock;
  /**
   * Returns the trusted wall-clock time. Deleted logs wouldn't come back if a clock step turned out to be a mistake.
   */
  readonly trustedNowMs: () => number;
  readonly logger: Logger;
}

const filesPerStep = 64;
const stepDelayMs = 100;
const sweepDelayMs = 5_000;
const expiryIntervalMs = 60 * 60 * 1_000;
/** How many directory names to cache, since most of them need a hash. */
const maxDirectories = 10_000;

/** Manages the run logs in one data directory. */
export class RunLogs implements OutputFiles {
  readonly #path: string;
  readonly #limits: OutputLimits;
  readonly #clock: Clock;
  readonly #trustedNowMs: () => number;
  readonly #logger: Logger;
  readonly #index: RunLogIndex;
  readonly #sweepQueue = new Set<string>();
  readonly #directoryNames = new Map<string, string>();
  #isListed = false;
  #hasReportedError = false;
  #isClosed = false;
  #cancelWait: CancelWait | undefined;
  #wakeMs = Number.POSITIVE_INFINITY;
  #nextExpiryCheckMs = 0;

  constructor({ dataDir, limits, clock, trustedNowMs, logger }: RunLogsDeps) {
    this.#path = runLogsPath(dataDir);
    this.#limits = limits;
    this.#clock = clock;
    this.#trustedNowMs = trustedNowMs;
    this.#logger = logger;
    this.#index = new RunLogIndex(this.#path, limits, (error) => this.#reportError(error));
    this.#wakeWithin(sweepDelayMs);
  }

  fileFor(timerId: string, runId: string): OutputFile {
    const directory = this.#directoryOf(timerId);
    // If there are too many to track, sweep the directories that exist instead. Most runs print nothing.
    // Listing them waits for the queue to empty, so don't add to it until then.
    if (this.#isListed && this.#sweepQueue.size < maxDirectories) this.#sweepQueue.add(directory);
    else this.#isListed = false;
    this.#wakeWithin(sweepDelayMs);

    // Faster than `join`. Every attempt needs a path, though few print anything.
    return { path: `${this.#path}${sep}${directory}${sep}${runLogFile(runId)}`, maxBytes: this.#limits.runBytes };
  }

  /** The total size of all known logs, rounded up to whole disk blocks. */
  get bytes(): number {
    return this.#index.bytes;
  }

  /** Stops pruning old logs. */
  close(): void {
    this.#isClosed = true;
    this.#cancelWait?.();
  }

  #directoryOf(timerId: string): string {
    const cached = this.#directoryNames.get(timerId);
    if (cached !== undefined) return cached;

    if (this.#directoryNames.size >= maxDirectories) this.#directoryNames.clear();
    const directory = timerDirectoryName(timerId);
    this.#directoryNames.set(timerId, directory);
    return directory;
  }

  #wakeWithin(delayMs: number): void {
    const atMs = this.#clock.monotonicMs() + delayMs;
    if (this.#isClosed || atMs >= this.#wakeMs) return;

    this.#cancelWait?.();
    this.#wakeMs = atMs;
    this.#cancelWait = this.#clock.wakeAfter(delayMs, () => this.#step(), false);
  }

  #step(): void {
    this.#wakeMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#trustedNowMs();
    this.#queueExpired(nowMs);
    if (!this.#isListed && this.#sweepQueue.size === 0) {
      for (const directory of this.#index.list()) this.#sweepQueue.add(directory);
      this.#isListed = true;
    }

    let files = 0;
    for (const directory of this.#sweepQueue) {
      if (files >= filesPerStep) break;
      this.#sweepQueue.delete(directory);
      // An empty or missing directory counts as one file.
      files += 1 + this.#index.sweep(directory, nowMs);
    }

    // Trimming has its own budget, because under steady traffic, sweeps use up every step.
    if (this.#index.isOverLimit) this.#index.trim(filesPerStep);
    const isDone = this.#isListed && this.#sweepQueue.size === 0 && !this.#index.isOverLimit;
    this.#wakeWithin(isDone ? expiryIntervalMs : stepDelayMs);
  }

  /** Logs expire even if their timer never runs again. */
  #queueExpired(nowMs: number): void {
    const monotonicMs = this.#clock.monotonicMs();
    if (monotonicMs < this.#nextExpiryCheckMs) return;

    this.#nextExpiryCheckMs = monotonicMs + expiryIntervalMs;
    // The index is missing whatever was printed after a directory's last sweep.
    this.#isListed = false;
    for (const directory of this.#index.findExpired(nowMs)) this.#sweepQueue.add(directory);
  }

  #reportError(err: unknown): void {
    if (!this.#hasReportedError) this.#logger.warn({ err }, "Cannot enforce the retention limits for run logs");
    this.#hasReportedError = true;
  }
}

interface RunLogEntry {
  readonly name: string;
  readonly bytes: number;
  readonly modifiedMs: number;
}

/** Files occupy whole disk blocks, so even a tiny log counts as one. */
const blockBytes = 4_096;
/** Once the total limit is exceeded, prune down to this fraction of it. */
const pruneTargetFraction = 0.9;

/** An in-memory index of all timers' logs. */
class RunLogIndex {
  readonly #path: string;
  readonly #limits: OutputLimits;
  readonly #onError: (error: unknown) => void;
  /** Logs by directory, oldest first. */
  readonly #directories = new Map<string, RunLogEntry[]>();
  #bytes = 0;
  /** Logs to delete in order to get under the total limit, oldest last. */
  #surplus: { readonly directory: string; readonly entry: RunLogEntry }[] = [];

  constructor(path: string, limits: OutputLimits, onError: (error: unknown) => void) {
    this.#path = path;
    this.#limits = limits;
    this.#onError = onError;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isOverLimit(): boolean {
    return this.#surplus.length > 0 || this.#bytes > this.#limits.bytes;
  }

  /** Lists all timer directories. */
  list(): string[] {
    return this.#listDirectory(this.#path);
  }

  /** Returns the directories that have expired logs at `nowMs`. */
  findExpired(nowMs: number): string[] {
    const hasExpiredLogs = ([, logs]: [string, RunLogEntry[]]) => logs.some((log) => this.#isExpired(log, nowMs));
    return [...this.#directories].filter(hasExpiredLogs).map(([directory]) => directory);
  }

  /** Rescans a directory and deletes logs over the age or count limit. Returns the number of files it checked. */
  sweep(directory: string, nowMs: number): number {
    const logs = this.#listDirectory(join(this.#path, directory))
      .filter((name) => runIdOfFile(name) !== undefined)
      // Run IDs increase, so the names sort by age.
      .sort()
      .flatMap((name) => this.#entryOf(directory, name));

    const surplus = logs.length - this.#limits.runs;
    const retained = logs.filter((log, index) => {
      const shouldRemove = index < surplus || this.#isExpired(log, nowMs);
      return !shouldRemove || !this.#remove(directory, log.name);
    });

    this.#set(directory, retained);
    if (logs.length > 0 && retained.length === 0) this.#removeDirectory(directory);
    return logs.length;
  }

  /** Deletes up to `maxFiles` logs, oldest first, to get under the total limit. Returns how many it tried to delete. */
  trim(maxFiles: number): number {
    if (this.#surplus.length === 0) this.#surplus = this.#findSurplus();

    let removed = 0;
    for (; removed < maxFiles; removed += 1) {
      const next = this.#surplus.pop();
      if (next === undefined) break;

      const { directory, entry } = next;
      const retained = (this.#directories.get(directory) ?? []).filter(({ name }) => name !== entry.name);
      // A failure is reported, and the deletion is retried after the directory's next sweep.
      this.#remove(directory, entry.name);
      this.#set(directory, retained);
      if (retained.length === 0) this.#removeDirectory(directory);
    }
    return removed;
  }

  #findSurplus(): { directory: string; entry: RunLogEntry }[] {
    const all = [...this.#directories].flatMap(([directory, logs]) => logs.map((entry) => ({ directory, entry })));
    all.sort((a, b) => a.entry.modifiedMs - b.entry.modifiedMs);

    let excess = this.#bytes - this.#limits.bytes * pruneTargetFraction;
    const count = all.findIndex(({ entry }) => {
      if (excess <= 0) return true;
      excess -= diskUsageOf(entry);
      return false;
    });
    return (count === -1 ? all : all.slice(0, count)).reverse();
  }

  #set(directory: string, logs: RunLogEntry[]): void {
    for (const log of this.#directories.get(directory) ?? []) this.#bytes -= diskUsageOf(log);
    for (const log of logs) this.#bytes += diskUsageOf(log);
    if (logs.length > 0) this.#directories.set(directory, logs);
    else this.#directories.delete(directory);
  }

  #isExpired(log: RunLogEntry, nowMs: number): boolean {
    return nowMs - log.modifiedMs > this.#limits.ageMs;
  }

  #listDirectory(path: string): string[] {
    try {
      return readdirSync(path);
    } catch (error) {
      // Nothing has been printed yet, or the directory was deleted.
      if (!isMissing(error)) this.#onError(error);
      return [];
    }
  }

  #entryOf(directory: string, name: string): RunLogEntry[] {
    try {
      const { size, mtimeMs } = statSync(join(this.#path, directory, name));
      return [{ name, bytes: size, modifiedMs: mtimeMs }];
    } catch (error) {
      if (!isMissing(error)) this.#onError(error);
      return [];
    }
  }

  #remove(directory: string, name: string): boolean {
    try {
      unlinkSync(join(this.#path, directory, name));
    } catch (error) {
      if (isMissing(error)) return true;
      this.#onError(error);
      return false;
    }
    return true;
  }

  #removeDirectory(directory: string): void {
    // The directory may not be empty, if a run has started printing or someone added a file.
    ignoreErrors(() => rmdirSync(join(this.#path, directory)));
  }
}

function diskUsageOf({ bytes }: RunLogEntry): number {
  return Math.ceil(bytes / blockBytes) * blockBytes;
}
