/** The warnings that a runtime logs for the developer: about attempts that fail, and timers that will not run as they were meant. */

import { resolve } from "node:path";
import type { KronSettings } from "../config/kron-options.ts";
import type { TargetSpec } from "../core/model/definition.ts";
import type { RawOptions } from "../core/options/option-parser.ts";
import { formatDuration } from "../core/time/duration.ts";
import type { Registration } from "../engine/commands/registration.ts";
import type { KronEvents, RunEvent } from "../engine/events/events.ts";
import type { Logger } from "../ports.ts";
import type { KronError } from "../primitives/errors.ts";
import { lazily } from "../system/process/package-files.ts";
import { dependsOnZone, localZoneName } from "../system/zone-source.ts";

/** Lines are written synchronously, which blocks all other work. */
const linesPerSecondMax = 10;
const errorCharsMax = 2_000;

/** Logs failures. */
export class FailureLog {
  readonly #logger: Logger;
  #second = 0;
  /** Failures in that second. */
  #count = 0;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Logs an error event without a listener. */
  unheard<Name extends keyof KronEvents>(name: Name, event: KronEvents[Name][0]): void {
    if (name === "run") this.note(event as RunEvent);
    if (name !== "error") return;
    const { code, hint, message } = event as KronError;
    this.#logger.error({ code, hint }, message);
  }

  /** Logs a failure, and ignores other events. */
  note(event: RunEvent): void {
    const { type, timerId, runId, attempt, atMs, error } = event;
    if (type !== "RUN_FAILED" && type !== "RUN_TIMED_OUT") return;
    const second = Math.floor(atMs / 1_000);
    if (second !== this.#second) this.#count = 0;
    this.#second = second;
    this.#count += 1;
    if (this.#count <= linesPerSecondMax) {
      const text = (error?.stack ?? error?.message)?.slice(0, errorCharsMax);
      this.#logger.warn({ type, timerId, runId, attempt, error: text }, messageOf(event));
    } else if (this.#count === linesPerSecondMax + 1) {
      this.#logger.warn({}, "More attempts fail than are logged; see the history of their timers");
    }
  }
}

/** `charge: attempt 1 of 3 failed, next in 30s`. */
function messageOf({ type, timerId, attempt, maxAttempts = 0, atMs, retryAtMs }: RunEvent): string {
  // Interrupted attempts come in addition to `maxAttempts`.
  const which = attempt <= maxAttempts ? `attempt ${attempt} of ${maxAttempts}` : `attempt ${attempt}`;
  const what = type === "RUN_TIMED_OUT" ? "timed out" : "failed";
  if (retryAtMs === undefined) return `${timerId}: ${which} ${what}, no further attempt`;
  const leftMs = Math.max(0, retryAtMs - atMs);
  return `${timerId}: ${which} ${what}, next in ${formatDuration(leftMs < 1_000 ? leftMs : Math.round(leftMs / 1_000) * 1_000)}`;
}

const missingHereCode = lazily(() => import("../runners/preflight.ts"));

/** For a one-shot that is due earlier, a restart of the application is only a short pause. */
const waitMsMin = 60_000;
/** Each file is checked once, up to this number. */
const filesMax = 1_000;

/** Logs a warning for a callback that may end before its one-shot is due, for missing files, and for a `cron` without a zone. */
export class ScheduleNotes {
  readonly #settings: KronSettings;
  readonly #files = new Set<string>();
  #hasNotedCallbacks = false;
  #hasCheckedZone = false;

  constructor(settings: KronSettings) {
    this.#settings = settings;
  }

  /** Warns once if the process may end before the callback of a one-shot is due. */
  noteCallback({ id, definition, atMs = 0, askedAtMs }: Registration): void {
    const { schedule } = definition;
    const waitMs = schedule.kind === "after" ? schedule.afterMs : atMs - askedAtMs;
    if (this.#hasNotedCallbacks || waitMs < waitMsMin) return;
    this.#hasNotedCallbacks = true;
    const [task] = id.split(":");
    const when = schedule.kind === "after" ? `after: "${formatDuration(schedule.afterMs)}"` : "at";
    this.#settings.logger.warn(
      { timerId: id },
      "A callback ends with its process: after a restart this one-shot waits until it is scheduled again. Give the function a name " +
        `at each start, kron.task("${task}", …), and write schedule("${id}", { task: "${task}", ${when}, payload: … })`,
    );
  }

  /** Warns once that `cron` is read in UTC, if it has no zone and this machine has another one. */
  noteZone(timerId: string, options: unknown): void {
    if (this.#hasCheckedZone) return;
    const { cron, timezone } = (options ?? {}) as RawOptions;
    if (typeof cron !== "string" || timezone !== undefined || !dependsOnZone(cron)) return;
    this.#hasCheckedZone = true;
    const local = localZoneName();
    if (local === "UTC") return;
    this.#settings.logger.warn(
      { timerId },
      `Kron reads cron expressions in UTC, but this machine is in ${local}. Give the timer or new Kron() timezone: "${local}", or "UTC"`,
    );
  }

  /** Warns about a missing file. It may still be deployed, so this is no error. */
  noteTarget({ id, definition: { target } }: Registration): void {
    if (target.kind !== "module" && target.kind !== "command") return;
    const file = target.kind === "module" ? target.path : `${target.command[0]}\n${target.cwd}`;
    if (this.#files.has(file) || this.#files.size >= filesMax) return;
    this.#files.add(file);
    this.#checkFile(id, target).catch((err: unknown) => {
      // An update of Kron has replaced its files, and the application still has to restart.
      this.#settings.logger.debug({ err, timerId: id }, "The files of a timer could not be checked");
    });
  }

  async #checkFile(timerId: string, target: TargetSpec): Promise<void> {
    const { baseDir, logger } = this.#settings;
    const { missingHere } = await missingHereCode();
    const isRelative = target.kind === "module" && !target.path.startsWith("file:");
    const found = isRelative ? { ...target, path: resolve(baseDir, target.path) } : target;
    const missing = missingHere(found, { baseDir, searchPath: process.env.PATH });
    if (missing !== undefined) logger.warn({ timerId }, `Timer "${timerId}" cannot run yet: ${missing}`);
  }
}
