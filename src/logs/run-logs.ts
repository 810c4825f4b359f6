/**
 * Assigns paths to run logs and enforces their retention limits.
 *
 * The directories of timers that have run are swept incrementally, about `filesPerStep` files at a time, so the scheduler is never blocked.
 * The first sweep covers every directory. As a result, limits can be exceeded for a few seconds.
 */

import { readdirSync, rmdirSync, statSync, unlinkSync } from "node:fs";
import { join, sep } from "node:path";
import type { CancelWait, Clock, Logger, OutputFile, OutputFiles, OutputLimits } from "../ports.ts";
import { isMissing, runLogFile, runLogsPath, runOfFile, timerFolder } from "./run-log-paths.ts";

interface RunLogsParts {
  readonly dataDir: string;
  readonly limits: OutputLimits;
  readonly clock: Clock;
  /** Returns the trusted wall-clock time. Deleted logs wouldn't come back if a clock step turned out to be a mistake. */
  readonly settledMs: () => number;
  readonly logger: Logger;
}

const filesPerStep = 64;
const stepPauseMs = 100;
const sweepPauseMs = 5_000;
const agePauseMs = 60 * 60 * 1_000;
/** How many directory names to cache, since most of them need a hash. */
const foldersMax = 10_000;

/** Manages the run logs in one data directory. */
export class RunLogs implements OutputFiles {
  readonly #path: string;
  readonly #limits: OutputLimits;
  readonly #clock: Clock;
  readonly #settledMs: () => number;
  readonly #logger: Logger;
  readonly #index: RunLogIndex;
  readonly #touched = new Set<string>();
  readonly #names = new Map<string, string>();
  #isListed = false;
  #hasToldTrouble = false;
  #isClosed = false;
  #cancelWait: CancelWait | undefined;
  #wakeMs = Number.POSITIVE_INFINITY;
  #nextAgeMs = 0;

  constructor({ dataDir, limits, clock, settledMs, logger }: RunLogsParts) {
    this.#path = runLogsPath(dataDir);
    this.#limits = limits;
    this.#clock = clock;
    this.#settledMs = settledMs;
    this.#logger = logger;
    this.#index = new RunLogIndex(this.#path, limits, (error) => this.#trouble(error));
  }

  fileOf(timerId: string, runId: string): OutputFile {
    const folder = this.#folderOf(timerId);
    // If there are too many to track, sweep the directories that exist instead. Most runs print nothing.
    if (this.#touched.size < foldersMax) this.#touched.add(folder);
    else this.#isListed = false;
    this.#wakeWithin(sweepPauseMs);
    // Faster than `join`. Every attempt needs a path, though few print anything.
    return { path: `${this.#path}${sep}${folder}${sep}${runLogFile(runId)}`, bytesMax: this.#limits.runBytes };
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

  #folderOf(timerId: string): string {
    const known = this.#names.get(timerId);
    if (known !== undefined) return known;
    if (this.#names.size >= foldersMax) this.#names.clear();
    const folder = timerFolder(timerId);
    this.#names.set(timerId, folder);
    return folder;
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
    const nowMs = this.#settledMs();
    if (!this.#isListed && this.#touched.size === 0) {
      for (const folder of this.#index.list()) this.#touched.add(folder);
      this.#isListed = true;
    }
    this.#touchAged(nowMs);
    let files = 0;
    for (const folder of this.#touched) {
      if (files >= filesPerStep) break;
      this.#touched.delete(folder);
      // An empty or missing directory counts as one file.
      files += 1 + this.#index.sweep(folder, nowMs);
    }
    if (files < filesPerStep && this.#index.isOverfull) this.#index.trim(filesPerStep - files);
    const isDone = this.#isListed && this.#touched.size === 0 && !this.#index.isOverfull;
    this.#wakeWithin(isDone ? agePauseMs : stepPauseMs);
  }

  /** Logs expire even if their timer never runs again. */
  #touchAged(nowMs: number): void {
    const monotonicMs = this.#clock.monotonicMs();
    if (monotonicMs < this.#nextAgeMs) return;
    this.#nextAgeMs = monotonicMs + agePauseMs;
    for (const folder of this.#index.aged(nowMs)) this.#touched.add(folder);
  }

  #trouble(err: unknown): void {
    if (!this.#hasToldTrouble) this.#logger.warn({ err }, "Cannot enforce the retention limits for run logs");
    this.#hasToldTrouble = true;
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
const keptShare = 0.9;

/** An in-memory index of all timers' logs. */
class RunLogIndex {
  readonly #path: string;
  readonly #limits: OutputLimits;
  readonly #onTrouble: (error: unknown) => void;
  /** Logs by directory, oldest first. */
  readonly #folders = new Map<string, RunLogEntry[]>();
  #bytes = 0;
  /** Logs to delete in order to get under the total limit, oldest last. */
  #surplus: { readonly folder: string; readonly entry: RunLogEntry }[] = [];

  constructor(path: string, limits: OutputLimits, onTrouble: (error: unknown) => void) {
    this.#path = path;
    this.#limits = limits;
    this.#onTrouble = onTrouble;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get isOverfull(): boolean {
    return this.#surplus.length > 0 || this.#bytes > this.#limits.bytes;
  }

  /** Lists all timer directories. */
  list(): string[] {
    return this.#namesIn(this.#path);
  }

  /** Returns the directories that have expired logs at `nowMs`. */
  aged(nowMs: number): string[] {
    const isAged = ([, logs]: [string, RunLogEntry[]]) => logs.some((log) => this.#isTooOld(log, nowMs));
    return [...this.#folders].filter(isAged).map(([folder]) => folder);
  }

  /** Rescans a directory and deletes logs over the age or count limit. Returns the number of files it checked. */
  sweep(folder: string, nowMs: number): number {
    const found = this.#namesIn(join(this.#path, folder))
      .filter((name) => runOfFile(name) !== undefined)
      // Run IDs increase, so the names sort by age.
      .sort()
      .flatMap((name) => this.#entryOf(folder, name));
    const surplus = found.length - this.#limits.runs;
    const kept = found.filter((log, index) => {
      const hasToGo = index < surplus || this.#isTooOld(log, nowMs);
      return !hasToGo || !this.#remove(folder, log.name);
    });
    this.#set(folder, kept);
    if (found.length > 0 && kept.length === 0) this.#removeFolder(folder);
    return found.length;
  }

  /** Deletes up to `filesMax` logs, oldest first, to get under the total limit. Returns how many it deleted. */
  trim(filesMax: number): number {
    if (this.#surplus.length === 0) this.#surplus = this.#findSurplus();
    let removed = 0;
    for (; removed < filesMax; removed += 1) {
      const next = this.#surplus.pop();
      if (next === undefined) break;
      const { folder, entry } = next;
      const kept = (this.#folders.get(folder) ?? []).filter(({ name }) => name !== entry.name);
      // A failure is reported, and the deletion is retried the next time the timer runs.
      this.#remove(folder, entry.name);
      this.#set(folder, kept);
      if (kept.length === 0) this.#removeFolder(folder);
    }
    return removed;
  }

  #findSurplus(): { folder: string; entry: RunLogEntry }[] {
    const all = [...this.#folders].flatMap(([folder, logs]) => logs.map((entry) => ({ folder, entry })));
    all.sort((a, b) => a.entry.modifiedMs - b.entry.modifiedMs);
    let excess = this.#bytes - this.#limits.bytes * keptShare;
    const count = all.findIndex(({ entry }) => {
      if (excess <= 0) return true;
      excess -= spaceOf(entry);
      return false;
    });
    return (count === -1 ? all : all.slice(0, count)).reverse();
  }

  #set(folder: string, logs: RunLogEntry[]): void {
    for (const log of this.#folders.get(folder) ?? []) this.#bytes -= spaceOf(log);
    for (const log of logs) this.#bytes += spaceOf(log);
    if (logs.length > 0) this.#folders.set(folder, logs);
    else this.#folders.delete(folder);
  }

  #isTooOld(log: RunLogEntry, nowMs: number): boolean {
    return nowMs - log.modifiedMs > this.#limits.ageMs;
  }

  #namesIn(path: string): string[] {
    try {
      return readdirSync(path);
    } catch (error) {
      // Nothing has been printed yet, or the directory was deleted.
      if (!isMissing(error)) this.#onTrouble(error);
      return [];
    }
  }

  #entryOf(folder: string, name: string): RunLogEntry[] {
    try {
      const { size, mtimeMs } = statSync(join(this.#path, folder, name));
      return [{ name, bytes: size, modifiedMs: mtimeMs }];
    } catch (error) {
      if (!isMissing(error)) this.#onTrouble(error);
      return [];
    }
  }

  #remove(folder: string, name: string): boolean {
    try {
      unlinkSync(join(this.#path, folder, name));
    } catch (error) {
      if (isMissing(error)) return true;
      this.#onTrouble(error);
      return false;
    }
    return true;
  }

  #removeFolder(folder: string): void {
    try {
      rmdirSync(join(this.#path, folder));
    } catch {
      // The directory isn't empty: a run has started printing, or someone added a file.
    }
  }
}

function spaceOf({ bytes }: RunLogEntry): number {
  return Math.ceil(bytes / blockBytes) * blockBytes;
}
