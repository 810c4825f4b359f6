/**
 * What `kron.config.{ts,js,mjs,json}` exports. `docs/config.md` describes it for users; how it is found, loaded and
 * checked is in `config-*.ts`.
 */

import type { LogLevel } from "../core/log-levels.ts";
import type { ScheduleOptions } from "../core/options/options.ts";
import type { DurationInput } from "../core/time/duration.ts";
import type { KronOptions } from "./kron-options.ts";
import type { TargetChoice } from "./schedule-call.ts";

/** Options of a runtime that a configuration may set, by the same names. */
export type RuntimeOptions = Pick<
  KronOptions,
  | "dataDir"
  | "baseDir"
  | "durability"
  | "profile"
  | "concurrency"
  | "maxWaiting"
  | "notify"
  | "checkpoint"
  | "history"
  | "output"
  | "threads"
  | "snapshot"
  | "segmentSize"
  | "metrics"
>;

/** A timer with a target in its definition: exactly one of `module`, `command`, `http` and `task`. */
export type DeclaredTimerOptions = ScheduleOptions & TargetChoice;

/** A configuration: options of the runtime, and timers. */
export interface KronConfig extends RuntimeOptions {
  /** The name of this configuration, if several declare timers in one data directory; default the path of its file. */
  readonly name?: string | undefined;
  /** The time zone of declared `cron` timers without their own; default `KRON_TZ`, else `"UTC"`. */
  readonly timezone?: string | undefined;
  /** The lowest level that is logged; default `"info"` for `kron runtime start`. */
  readonly logLevel?: LogLevel | undefined;
  /** How long running attempts may take to finish at a shutdown; default 10 s. */
  readonly drain?: DurationInput | undefined;
  /** Timers by their ids. */
  readonly timers?: Readonly<Record<string, DeclaredTimerOptions>> | undefined;
}

/** Returns `config`. It gives editors the types of a configuration. */
export function defineConfig(config: KronConfig): KronConfig {
  return config;
}
