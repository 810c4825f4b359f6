/** The state of one module as a target: its waiting attempts, its speed, and whether it can be loaded. */

import { existsSync, statSync } from "node:fs";
import { resolve, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { KronError } from "../core/errors.ts";
import { doubledMs } from "../core/retry.ts";
import type { ModuleTarget } from "../core/target.ts";
import { pathOf } from "../system/file-path.ts";
import type { ModuleJob } from "./module-job.ts";
import { batchMax } from "./module-protocol.ts";

/** The version of a file that is not there. */
export const missingVersion = "missing";
const versionAgeMsMax = 1_000;
/** The queue may hold this number of ended attempts, or as many as are waiting, before it is compacted. */
const endedMax = 1_024;

/** The waiting attempts of one target, oldest first. The limit on concurrent attempts bounds their number. */
export class ModuleQueue {
  readonly target: ModuleTarget;
  readonly url: string;
  /** The path of its file, for messages. */
  readonly path: string;
  /** Identifies its function in a thread. */
  readonly key: string;
  readonly batchSize = new BatchSize();
  readonly quarantine = new Quarantine();
  /** Whether a thread has loaded its current version. */
  isProven = false;
  /** Batches under way. */
  batchCount = 0;
  /** Batches whose threads still load the module. */
  loadingCount = 0;
  #jobs: ModuleJob[] = [];
  #head = 0;
  #waitingCount = 0;
  #version = "";
  #versionReadAtMs = Number.NEGATIVE_INFINITY;

  constructor(target: ModuleTarget, baseDir: string) {
    this.target = target;
    this.url = urlOf(target.path, baseDir);
    this.path = pathOf(this.url);
    this.key = `${this.url}\n${target.export}`;
  }

  get waitingCount(): number {
    return this.#waitingCount;
  }

  /** Entries in the queue, including attempts that ended while they waited. */
  get queuedCount(): number {
    return this.#jobs.length - this.#head;
  }

  add(job: ModuleJob): void {
    // Ended attempts are otherwise removed only when a thread becomes free.
    if (this.queuedCount > 2 * this.#waitingCount + endedMax) this.#compact();
    this.#jobs.push(job);
    this.#waitingCount += 1;
  }

  /** Returns attempts to the front of the queue, in their order. */
  addFirst(jobs: readonly ModuleJob[]): void {
    this.#jobs = [...jobs, ...this.#jobs.slice(this.#head)];
    this.#head = 0;
    this.#waitingCount += jobs.length;
  }

  /** Notes that a waiting attempt has ended. Its entry stays for now. */
  forget(): void {
    this.#waitingCount -= 1;
  }

  /** The next `countMax` attempts. */
  take(countMax: number): ModuleJob[] {
    const jobs: ModuleJob[] = [];
    while (jobs.length < countMax && this.#head < this.#jobs.length) {
      const job = this.#jobs[this.#head] as ModuleJob;
      this.#head += 1;
      if (!job.isOver) jobs.push(job);
    }
    if (this.#head > 1_024 || this.#head === this.#jobs.length) {
      this.#jobs = this.#jobs.slice(this.#head);
      this.#head = 0;
    }
    this.#waitingCount -= jobs.length;
    return jobs;
  }

  #compact(): void {
    this.#jobs = this.#jobs.slice(this.#head).filter((job) => !job.isOver);
    this.#head = 0;
  }

  /** A text that changes when the file does. The file is checked at most once a second. */
  version(nowMs: number): string {
    if (nowMs - this.#versionReadAtMs < versionAgeMsMax) return this.#version;
    this.#versionReadAtMs = nowMs;
    const version = versionOf(this.url);
    if (version !== this.#version) this.isProven = false;
    this.#version = version;
    return version;
  }
}

/** The path of a module's file, which may not exist. */
export function modulePath(path: string, baseDir: string): string {
  return pathOf(urlOf(path, baseDir));
}

/**
 * The URL of the module. If its file was deleted with the folder of an earlier release, it is the same file in the
 * current release: the part of the path that differs from `baseDir` is replaced. For example, `/srv/41/jobs/mail.js`
 * becomes `/srv/42/jobs/mail.js` when `baseDir` is `/srv/42` and `/srv/41` was deleted.
 */
function urlOf(path: string, baseDir: string): string {
  const url = path.startsWith("file:") ? path : pathToFileURL(resolve(baseDir, path)).href;
  const before = pathOf(url).split(sep);
  const base = resolve(baseDir).split(sep);
  const release = base.findIndex((name, at) => name !== before[at]);
  const isBeside = release > 0 && base.every((name, at) => at === release || name === before[at]);
  if (!isBeside || existsSync(before.slice(0, release + 1).join(sep))) return url;
  const now = [...base, ...before.slice(base.length)].join(sep);
  return existsSync(now) ? pathToFileURL(now).href : url;
}

function versionOf(url: string): string {
  try {
    const { mtimeMs, size, ino } = statSync(fileURLToPath(url));
    return `${mtimeMs}-${size}-${ino}`;
  } catch {
    // Loading it fails with the reason.
    return missingVersion;
  }
}

/** The longest time that a batch should take. */
const batchMs = 5;
/** A module whose attempts take longer than this is sent one at a time. */
const quickMs = 1;
const weight = 0.3;

/** The recent durations of a module's attempts. */
export class BatchSize {
  #meanMs: number | undefined;
  #sizeMax = 1;

  /** Whether attempts are short enough that a thread may get a second batch before its first one ends. */
  get isQuick(): boolean {
    return this.#sizeMax >= 8;
  }

  /** Maximum number of attempts in the next batch. */
  get size(): number {
    return this.#sizeMax;
  }

  /** Notes that a batch of `count` attempts has taken `tookMs` in all. */
  note(count: number, tookMs: number): void {
    if (count === 0) return;
    const meanMs = tookMs / count;
    this.#meanMs = this.#meanMs === undefined ? meanMs : this.#meanMs + (meanMs - this.#meanMs) * weight;
    const fitting = this.#meanMs > quickMs ? 1 : Math.floor(batchMs / Math.max(this.#meanMs, batchMs / batchMax));
    // Grows step by step, as one short attempt says little about the next. Shrinks at once.
    this.#sizeMax = Math.max(1, Math.min(fitting, this.#sizeMax * 2));
  }

  /** Notes that an attempt is still running after `tookMs`, so the attempts behind it were taken back. */
  noteSlow(tookMs: number): void {
    this.#meanMs = Math.max(this.#meanMs ?? 0, tookMs);
    this.#sizeMax = 1;
  }
}

const delayMsMin = 1_000;
const delayMsMax = 300_000;

/**
 * After a module could not be loaded, its attempts fail at once for a while, without using a thread. The module is
 * tried again when that time is over, or as soon as its file has changed. Times are monotonic.
 */
export class Quarantine {
  #error: KronError | undefined;
  #untilMs = 0;
  #failures = 0;
  #version = "";

  /**
   * The error for attempts now, or undefined when the module may be tried. `version` is called only when it is needed.
   */
  refusal(nowMs: number, version: () => string): KronError | undefined {
    if (this.#error === undefined || nowMs >= this.#untilMs) return undefined;
    if (version() !== this.#version) {
      this.loaded();
      return undefined;
    }
    return this.#error;
  }

  /** Milliseconds until the module is tried again, 0 when it may be now. */
  waitMs(nowMs: number): number {
    return this.#error === undefined ? 0 : Math.max(0, this.#untilMs - nowMs);
  }

  /**
   * This version of the module could not be loaded. The wait is 1 s, doubles with each failure, and is 5 minutes at
   * most.
   */
  failed(error: KronError, nowMs: number, version: string): void {
    if (version !== this.#version) this.#failures = 0;
    this.#version = version;
    this.#error = error;
    this.#untilMs = nowMs + doubledMs(delayMsMin, this.#failures, delayMsMax);
    this.#failures += 1;
  }

  /** The module was loaded, or has changed. */
  loaded(): void {
    this.#error = undefined;
    this.#failures = 0;
  }
}
