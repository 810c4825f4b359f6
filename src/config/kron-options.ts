/** The options of a runtime, checked once when it is created. */

import { availableParallelism } from "node:os";
import { resolve } from "node:path";
import { defaultRetention, type Retention } from "../core/model/history.ts";
import type { LogLevel } from "../core/model/run-details.ts";
import { type NotifyOptions, readNotify } from "../core/options/notify-options.ts";
import {
  asInCode,
  mebi,
  type NetworkAddress,
  optionError,
  parseAddress,
  type RawOptions,
  readChoice,
  readCount,
  readFlag,
  readOptions,
  readSize,
  readText,
  type SizeInput,
} from "../core/options/option-parser.ts";
import type { HistoryOptions, ScheduleOptions } from "../core/options/options.ts";
import { readRetention } from "../core/options/policy-options.ts";
import { type DurationInput, parseDuration } from "../core/time/duration.ts";
import type { DeclaredRules } from "../engine/maintenance/alert-scheduler.ts";
import type { CheckpointTriggers, Clock, Disk, Durability, Logger, OutputLimits, Random } from "../ports.ts";
import { describe } from "../primitives/describe.ts";
import { type Middleware, parseMiddleware } from "../runners/middleware.ts";
import { parseLogger } from "../system/logger.ts";
import { systemClock, systemRandom } from "../system/system.ts";
import { systemZones } from "../system/zone-source.ts";
import type { TargetChoice } from "./schedule-call.ts";
import {
  type OutboxOptions,
  type OutboxSettings,
  readOutbox,
  readStore,
  type StoreOptions,
  type StoreSettings,
} from "./store-options.ts";

/** The options of a runtime. */
export interface KronOptions {
  /** The data directory, relative to the working directory; default `KRON_HOME`, else `.kron`. */
  readonly dataDir?: string | undefined;
  /**
   * A PostgreSQL database in place of a data directory: its URL, or `StoreOptions`. All processes with the same store
   * run each timer once between them. See [PostgreSQL](docs/operations/postgres.md).
   */
  readonly store?: string | StoreOptions | undefined;
  /**
   * The PostgreSQL database of your application, if timers are kept in files: its URL, or `OutboxOptions`. Needed for
   * `kron.within`. With `store`, it defaults to the store's database.
   */
  readonly outbox?: string | OutboxOptions | undefined;
  /**
   * When a change is acknowledged; default `"always"`: after a sync to disk. `"group:5ms"` (1 ms to 1 min): the same,
   * but one sync for all changes in that time. `"everysec"`: after the write; a failure of the machine may lose up to 2
   * s.
   */
  readonly durability?: string | undefined;
  /** `"edge"` is for SD cards: smaller files, and fewer heartbeats between nodes of a cluster; default `"standard"`. */
  readonly profile?: "standard" | "edge" | undefined;
  /**
   * The most attempts of this process at a time, from 1 to 60,000; default 64. With more than one process, a callback
   * or task runs in the least busy one. Tasks and timers can set a lower `concurrency`.
   */
  readonly concurrency?: number | undefined;
  /**
   * How many runs of one timer may wait, from 0; default as many as memory allows. Then `trigger` rejects with
   * `KRON_QUEUE_FULL`. A waiting run uses about 400 bytes plus its payload.
   */
  readonly maxWaiting?: number | undefined;
  /** How long Kron waits after the start for the callback of a timer; default 5 s. Then the timer is orphaned. */
  readonly orphanAfter?: DurationInput | undefined;
  /** Whether waiting for timers keeps the process running; default true. */
  readonly keepAlive?: boolean | undefined;
  /**
   * Who is told when a run is dead, missed, late or slow, and when it has recovered. The rules are kept with the
   * timers, so they stay after a start without this option; `[]` removes them. Up to 20 rules. See
   * [Notifications](docs/guide/notifications.md).
   */
  readonly notify?: readonly NotifyOptions[] | undefined;
  /** When Kron writes a checkpoint by itself. */
  readonly checkpoint?: CheckpointOptions | undefined;
  /** How much history is kept, unless a timer says otherwise. */
  readonly history?: HistoryOptions | undefined;
  /** How much output of modules and commands is kept. */
  readonly output?: OutputOptions | undefined;
  /** Threads in which modules run at a time, from 1 to 256; default the number of cores, at most 4. */
  readonly threads?: number | undefined;
  /** With `"process"` no module runs in this process, so that its crash does not end it; default `"thread"`. */
  readonly isolate?: "thread" | "process" | undefined;
  /** The directory from which relative paths of `module`, `command` and `cwd` start; default the working directory. */
  readonly baseDir?: string | undefined;
  /** The time zone of `cron` timers without their own; default `KRON_TZ`, else `"UTC"`. */
  readonly timezone?: string | undefined;
  /**
   * The format of snapshots: `"lmdb"`, a plain `"file"`, or `"auto"` (the default), which uses LMDB from 4 MiB on if it
   * works.
   */
  readonly snapshot?: "auto" | "lmdb" | "file" | undefined;
  /** The largest segment of the journal, from 64 KiB to 1 GiB; default 64 MiB, with profile `"edge"` 8 MiB. */
  readonly segmentSize?: SizeInput | undefined;
  /**
   * Whether the `kron` command and other programs of the same user can connect to the runtime; default true, but false
   * with the option `disk`.
   */
  readonly ipc?: boolean | undefined;
  /** An address such as `"127.0.0.1:9464"` at which `GET /metrics` gives the metrics for Prometheus, without a token; default none. */
  readonly metrics?: string | undefined;
  /** Functions that wrap every attempt of a task or callback in this process, outermost first. Default: none. */
  readonly middleware?: readonly Middleware[] | undefined;
  /**
   * A pino-compatible logger, or `false` to turn logging off. The default writes to stderr: text on a terminal and in the systemd journal,
   * JSON otherwise.
   */
  readonly logger?: Logger | false | undefined;
  /** The clock; a virtual one in tests (`kron-scheduler/testing`). */
  readonly clock?: Clock | undefined;
  /** The file system; another one in tests of Kron itself. Setting it changes the default of `ipc` to false. */
  readonly disk?: Disk | undefined;
}

/** Kron writes a checkpoint when the first of these limits is reached. */
export interface CheckpointOptions {
  /** Changes, from 1; default 3,000,000. */
  readonly records?: number | undefined;
  /** Growth of the journal, from 64 KiB; default 64 MiB, with profile `"edge"` 8 MiB. */
  readonly size?: SizeInput | undefined;
  /** Time since the first change, from 1 ms; default 10 minutes. */
  readonly every?: DurationInput | undefined;
}

/** How much output of modules and commands is kept. Each run has a file. */
export interface OutputOptions {
  /** Output of one run; the rest is dropped. From 4 KiB to 1 GiB; default 1 MiB. */
  readonly runSize?: SizeInput | undefined;
  /** Runs of one timer whose output is kept, from 1 to 1,000; default 20. */
  readonly runs?: number | undefined;
  /** Older output is removed; default 7 days. */
  readonly age?: DurationInput | undefined;
  /** Output of all timers together, from 4 KiB; default 64 MiB. The oldest goes first. */
  readonly size?: SizeInput | undefined;
}

/** The options of a runtime with all defaults. Without `disk` the real file system is loaded when the runtime opens. */
export interface KronSettings {
  readonly dataDir: string | undefined;
  readonly store: StoreSettings | undefined;
  /** With `store`, the same database. */
  readonly outbox: OutboxSettings | undefined;
  readonly durability: Durability;
  readonly profile: "standard" | "edge";
  readonly concurrency: number;
  readonly maxWaiting: number;
  readonly orphanAfterMs: number;
  readonly keepAlive: boolean;
  readonly notify: DeclaredRules;
  readonly checkpoint: CheckpointTriggers;
  readonly retention: Retention;
  readonly outputLimits: OutputLimits;
  readonly threads: number;
  readonly hostModules: boolean;
  /** An absolute path. */
  readonly baseDir: string;
  readonly timezone: string | undefined;
  readonly snapshot: "auto" | "lmdb" | "file";
  readonly segmentBytes: number | undefined;
  readonly ipc: boolean;
  readonly metrics: NetworkAddress | undefined;
  readonly middleware: readonly Middleware[];
  readonly logger: Logger;
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk | undefined;
}

/** The names of all options of a runtime. */
export const kronOptionNames: ReadonlySet<string> = new Set([
  "dataDir",
  "store",
  "outbox",
  "durability",
  "profile",
  "concurrency",
  "maxWaiting",
  "orphanAfter",
  "keepAlive",
  "notify",
  "checkpoint",
  "history",
  "output",
  "threads",
  "isolate",
  "baseDir",
  "timezone",
  "snapshot",
  "segmentSize",
  "ipc",
  "metrics",
  "middleware",
  "logger",
  "clock",
  "disk",
]);
const checkpointNames: ReadonlySet<string> = new Set(["records", "size", "every"]);
const outputNames: ReadonlySet<string> = new Set(["runSize", "runs", "age", "size"]);
const clockMethods = ["nowMs", "monotonicMs", "wakeAfter"] as const;
const groupMsMax = 60_000;
const runsMax = 60_000;
const waitingMax = 1_000_000_000;
const threadsMax = 256;
const threadsDefaultMax = 4;
const outputBytesMin = 4_096;
const journalBytesMin = 64 * 1024;
const segmentBytesMax = 1024 * mebi;

/** Checks the options. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID` with the name of the wrong option. */
export function checkKronOptions(options: KronOptions, named = asInCode): KronSettings {
  const raw: RawOptions = readOptions(options, "the runtime options", "", kronOptionNames);
  const profile = readChoice(raw.profile ?? "standard", named("profile"), ["standard", "edge"]);
  const store = "store" in raw ? readStoreAlone(raw) : undefined;
  return {
    dataDir: raw.dataDir === undefined ? undefined : readText(raw.dataDir, named("dataDir")),
    store,
    outbox: raw.outbox === undefined ? store : readOutbox(raw.outbox),
    durability: readDurability(raw.durability, named("durability")),
    profile,
    concurrency: readCount(raw.concurrency ?? 64, named("concurrency"), 1, runsMax),
    maxWaiting:
      raw.maxWaiting === undefined ? Number.POSITIVE_INFINITY : readCount(raw.maxWaiting, "maxWaiting", 0, waitingMax),
    orphanAfterMs: parseDuration(options.orphanAfter ?? 5_000, "orphanAfter", { minMs: 0 }),
    keepAlive: readFlag(raw.keepAlive ?? true, "keepAlive"),
    notify: { source: "application", rules: raw.notify === undefined ? undefined : readNotify(raw.notify) },
    checkpoint: readCheckpoint(raw.checkpoint ?? {}, profile),
    retention: { ...defaultRetention, ...(raw.history !== undefined && readRetention(raw.history)) },
    outputLimits: readOutput(raw.output ?? {}),
    hostModules: readChoice(raw.isolate ?? "thread", "isolate", ["thread", "process"]) === "process",
    threads: readCount(raw.threads ?? Math.min(threadsDefaultMax, availableParallelism()), "threads", 1, threadsMax),
    baseDir: resolve(raw.baseDir === undefined ? "." : readText(raw.baseDir, "baseDir")),
    timezone: readZone(raw.timezone),
    snapshot: readChoice(raw.snapshot ?? "auto", "snapshot", ["auto", "lmdb", "file"]),
    segmentBytes:
      raw.segmentSize === undefined
        ? undefined
        : readSize(raw.segmentSize, "segmentSize", journalBytesMin, segmentBytesMax),
    ipc: readFlag(raw.ipc ?? raw.disk === undefined, "ipc"),
    metrics: raw.metrics === undefined ? undefined : readMetricsAddress(raw.metrics, named("metrics")),
    middleware: parseMiddleware(raw.middleware),
    logger: parseLogger(raw.logger),
    clock: raw.clock === undefined ? systemClock() : parseClock(raw.clock),
    random: systemRandom(),
    disk: options.disk,
  };
}

/** The same settings, for a process that has them from a configuration. Its rules for notifications then stay beside those of applications. */
export function ofConfiguration(settings: KronSettings): KronSettings {
  return { ...settings, notify: { ...settings.notify, source: "configuration" } };
}

/** An undefined `store` is an error: after a missing variable, each machine would run all timers from files of its own. */
function readStoreAlone({ store, dataDir }: RawOptions): StoreSettings {
  const settings = readStore(store);
  if (dataDir === undefined) return settings;
  const hint = "Write new Kron(url ? { store: url } : { dataDir })";
  throw optionError("store", "Expected dataDir or store, got both", hint);
}

function readMetricsAddress(value: unknown, what: string): NetworkAddress {
  const text = typeof value === "string" ? value : describe(value);
  return parseAddress(text, what, "Write 127.0.0.1:9464, or 0.0.0.0:9464 for other machines");
}

function parseClock(value: unknown): Clock {
  const missing = clockMethods.find((name) => typeof Object(value)[name] !== "function");
  if (missing === undefined) return value as Clock;
  const hint = "Pass new VirtualClock(), from kron-scheduler/testing";
  throw optionError("clock", `Expected clock to have a method ${missing}(), got none`, hint);
}

function readCheckpoint(value: unknown, profile: "standard" | "edge"): CheckpointTriggers {
  const { records, size, every } = readOptions(value, "checkpoint", "checkpoint.", checkpointNames);
  const bytesDefault = profile === "edge" ? 8 * mebi : 64 * mebi;
  return {
    records: readCount(records ?? 3_000_000, "checkpoint.records", 1),
    bytes: readSize(size ?? bytesDefault, "checkpoint.size", journalBytesMin),
    everyMs: parseDuration(every ?? 600_000, "checkpoint.every", { minMs: 1 }),
  };
}

function readOutput(value: unknown): OutputLimits {
  const { runSize, runs, age, size } = readOptions(value, "output", "output.", outputNames);
  return {
    runBytes: readSize(runSize ?? mebi, "output.runSize", outputBytesMin, 1024 * mebi),
    runs: readCount(runs ?? 20, "output.runs", 1, 1_000),
    ageMs: parseDuration(age ?? "7d", "output.age", { minMs: 1 }),
    bytes: readSize(size ?? 64 * mebi, "output.size", outputBytesMin),
  };
}

function readDurability(value: unknown, what: string): Durability {
  if (value === undefined || value === "always") return { kind: "always" };
  if (value === "everysec") return { kind: "everysec" };
  if (typeof value === "string" && value.startsWith("group:")) {
    const ms = parseDuration(value.slice("group:".length), what, { minMs: 1, maxMs: groupMsMax });
    return { kind: "group", ms };
  }
  const expected = `Expected ${what} to be "always", "group:<duration>" or "everysec", got ${describe(value)}`;
  throw optionError(what, expected, 'Write "group:5ms", for instance');
}

function readZone(given: unknown): string | undefined {
  if (given !== undefined) return systemZones().get(readText(given, "timezone")).name;
  return process.env.KRON_TZ ? systemZones().get(process.env.KRON_TZ, "KRON_TZ").name : undefined;
}

// What `kron.config.{ts,js,mjs,json}` exports. `docs/guide/config.md` describes it for users; how it is found, loaded and
// checked is in `read-config.ts`.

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
