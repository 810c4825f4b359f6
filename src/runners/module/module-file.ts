/** What is known about one module: where its file is, and whether it can be loaded. */

import { existsSync, statSync } from "node:fs";
import { resolve, sep } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import type { ModuleTarget } from "../../core/model/definition.ts";
import { doubledMs } from "../../core/model/retry.ts";
import type { Clock } from "../../ports.ts";
import { pathOf } from "../../system/file-path.ts";

/** The version of a file that is not there. */
export const missingVersion = "missing";
const versionAgeMsMax = 1_000;
const waitMsMin = 1_000;
const waitMsMax = 300_000;

/** The module of a target. Times are monotonic. */
export class ModuleFile {
  readonly target: ModuleTarget;
  readonly url: string;
  /** The path of its file, for messages. */
  readonly path: string;
  /** Attempts after which its thread is replaced. */
  readonly maxRuns: number;
  /** The version that a thread has loaded last; undefined after a failure. */
  loadedVersion: string | undefined;
  #version = "";
  #versionReadAtMs = Number.NEGATIVE_INFINITY;
  #failure:
    | { readonly error: Error; readonly version: string; readonly count: number; readonly untilMs: number }
    | undefined;

  constructor(target: ModuleTarget, baseDir: string) {
    this.target = target;
    this.url = urlOf(target.path, baseDir);
    this.path = pathOf(this.url);
    this.maxRuns = target.isolate === "thread-per-run" ? 1 : target.maxRunsPerThread || Number.POSITIVE_INFINITY;
  }

  /** A text that changes when the file does. The file is checked at most once a second. */
  version(nowMs: number): string {
    if (nowMs - this.#versionReadAtMs < versionAgeMsMax) return this.#version;
    this.#versionReadAtMs = nowMs;
    this.#version = versionOf(this.url);
    return this.#version;
  }

  /** Notes that a thread has loaded this version. */
  noteLoaded(version: string): void {
    this.loadedVersion = version;
    if (this.#failure?.version === version) this.#failure = undefined;
  }

  /** Notes that this version could not be loaded. Returns the wait until it is tried again: 1 s, then twice as long, 5 minutes at most. */
  noteFailure(error: Error, version: string, nowMs: number): number {
    const before = this.#failure?.version === version ? this.#failure.count : 0;
    const waitMs = doubledMs(waitMsMin, before, waitMsMax);
    this.#failure = { error, version, count: before + 1, untilMs: nowMs + waitMs };
    this.loadedVersion = undefined;
    return waitMs;
  }

  /** The error with which attempts fail without a thread: after a failure, until its wait is over or the file has changed. */
  refusal(clock: Pick<Clock, "monotonicMs">): Error | undefined {
    if (this.#failure === undefined) return undefined;
    const { error, version, untilMs } = this.#failure;
    const nowMs = clock.monotonicMs();
    return nowMs < untilMs && this.version(nowMs) === version ? error : undefined;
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
