/** Warnings for the developer about timers that probably won't run as intended. */

import { resolve } from "node:path";
import type { KronSettings } from "../config/kron-options.ts";
import type { TargetSpec } from "../core/model/items/definition.ts";
import { formatDuration } from "../core/time/duration.ts";
import type { Registration } from "../engine/commands/registration.ts";
import type { RawOptions } from "../primitives/guards.ts";
import { lazily } from "../system/process/package-files.ts";
import { dependsOnZone, localZoneName } from "../system/zone-source.ts";

const importPreflight = lazily(() => import("../runners/preflight.ts"));

/** We don't warn about one-time timers that are due sooner than this, since a restart is unlikely to come first. */
const minDelayToWarnMs = 60_000;
/** Each file is checked once, up to this many files. */
const maxCheckedFiles = 1_000;

/**
 * Warns about likely mistakes in `schedule` calls: a callback that a restart would lose, a missing file, or a `cron`
 * with no time zone.
 */
export class ScheduleWarnings {
  readonly #settings: KronSettings;
  readonly #files = new Set<string>();
  #hasWarnedAboutCallbacks = false;
  #hasCheckedZone = false;

  constructor(settings: KronSettings) {
    this.#settings = settings;
  }

  /** Warns, once, if the process could exit before a one-time timer's callback is due. */
  checkCallback({ id, definition, atMs = 0, requestedAtMs }: Registration): void {
    const { schedule } = definition;
    const waitMs = schedule.kind === "after" ? schedule.afterMs : atMs - requestedAtMs;
    if (this.#hasWarnedAboutCallbacks || waitMs < minDelayToWarnMs) return;
    this.#hasWarnedAboutCallbacks = true;

    const [task] = id.split(":");
    const when = schedule.kind === "after" ? `after: "${formatDuration(schedule.afterMs)}"` : "at";
    this.#settings.logger.warn(
      { timerId: id },
      "Callbacks don't survive a restart, so this one-time timer would then wait until it's scheduled again. Instead, define " +
        `kron.task("${task}", …) at startup and call schedule("${id}", { task: "${task}", ${when}, payload: … })`,
    );
  }

  /** Warns, once, that a `cron` with no time zone runs in UTC if this machine is in a different zone. */
  checkZone(timerId: string, options: unknown): void {
    if (this.#hasCheckedZone) return;
    const { cron, timezone } = (options ?? {}) as RawOptions;
    if (typeof cron !== "string" || timezone !== undefined || !dependsOnZone(cron)) return;
    this.#hasCheckedZone = true;

    const local = localZoneName();
    if (local === "UTC") return;
    this.#settings.logger.warn(
      { timerId },
      `Cron expressions default to UTC, but this machine's time zone is ${local}. Set timezone: "${local}" (or "UTC") on the timer or in kron.configure()`,
    );
  }

  /** Warns about a missing file. It's not an error, because the file may still be deployed. */
  checkTarget({ id, definition: { target } }: Registration): void {
    if (target.kind !== "module" && target.kind !== "command") return;
    const file = target.kind === "module" ? target.path : `${target.command[0]}\n${target.cwd}`;
    if (this.#files.has(file) || this.#files.size >= maxCheckedFiles) return;
    this.#files.add(file);

    this.#checkFile(id, target).catch((err: unknown) => {
      // Kron's own files may have been replaced by an update that the app hasn't restarted for yet.
      this.#settings.logger.debug({ err, timerId: id }, "Cannot check a timer's files");
    });
  }

  async #checkFile(timerId: string, target: TargetSpec): Promise<void> {
    const { baseDir, logger } = this.#settings;
    const { findMissingDependency } = await importPreflight();
    const isRelative = target.kind === "module" && !target.path.startsWith("file:");
    const resolved = isRelative ? { ...target, path: resolve(baseDir, target.path) } : target;
    const missing = findMissingDependency(resolved, { baseDir, searchPath: process.env.PATH });
    if (missing !== undefined) logger.warn({ timerId }, `Timer "${timerId}" can't run yet: ${missing}`);
  }
}
