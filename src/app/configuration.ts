/** A `Kron`'s options, which `configure()` can change until they're in use, and which `createTestKron` overrides. */

import {
  changedOptions,
  type Environment,
  type KronOptions,
  type KronSettings,
  parseKronOptions,
  readEnvironment,
} from "../config/kron-options.ts";
import { optionError } from "../core/options/option-parser.ts";
import { KronError } from "../primitives/errors.ts";
import type { BeforeStart } from "./before-start.ts";
import type { StartOptions } from "./call-arguments.ts";
import { Calls } from "./calls.ts";
import { registerInternals } from "./kron-internals.ts";
import { Lifecycle, type LifecycleDeps } from "./lifecycle.ts";
import { createOutbox } from "./outbox/create-outbox.ts";
import type { Outbox, OutboxDeps } from "./outbox/outbox.ts";
import { ScheduleWarnings } from "./schedule-warnings.ts";

/** The parts of a `Kron` that depend on its settings, and are only good for one start. */
export interface Parts {
  readonly lifecycle: Lifecycle;
  readonly calls: Calls;
  readonly outbox: Outbox | undefined;
  readonly warnings: ScheduleWarnings;
}

type ConfigurationDeps = Pick<LifecycleDeps, "kron" | "recurrences" | "events" | "tasks"> & Pick<OutboxDeps, "toJobs">;

/** Set once `createTestKron` has taken over an instance. */
interface TestMode {
  /** The timers that the app declared before its first test, which every test starts with. */
  readonly timers: BeforeStart;
  /** The options that `configure` leaves as the test has them. */
  readonly overrides: ReadonlySet<string>;
}

/** A test must not reach the app's storage, ports, or alert channels. */
const externalOptions: readonly string[] = [
  "dataDir",
  "store",
  "allow",
  "cluster",
  "outbox",
  "role",
  "metrics",
  "notify",
  "ipc",
  "keepAlive",
];

/** Owns a `Kron`'s options, and replaces its `parts` when they change. */
export class Configuration {
  readonly #deps: ConfigurationDeps;
  #options: KronOptions;
  #environment: Environment;
  #parts: Parts;
  #test: TestMode | undefined;

  constructor(options: KronOptions, deps: ConfigurationDeps) {
    this.#deps = deps;
    this.#environment = readEnvironment(options);
    const settings = parseKronOptions(options, undefined, this.#environment);
    this.#options = { ...options };
    this.#parts = this.#assemble(settings);
  }

  /** Don't keep these, since `configure()`, `start()`, and each test may replace them. */
  get parts(): Parts {
    return this.#parts;
  }

  get isTest(): boolean {
    return this.#test !== undefined;
  }

  /** Implements `kron.configure()`. */
  change(options: KronOptions): void {
    const changes = changedOptions(this.#options, options);
    // An option that's explicitly undefined changes nothing, but may still be invalid.
    const merged = { ...options, ...this.#options, ...changes };
    const environment = readEnvironment(merged);
    const settings = parseKronOptions(merged, undefined, environment);

    const names = Object.keys(changes).filter((name) => name !== "middleware" && !this.#test?.overrides.has(name));
    for (const name of names) this.#requireUnused(name);
    if (names.length > 0) {
      this.#environment = environment;
      this.#reassemble(settings, this.#parts.lifecycle.beforeStart);
    }

    this.#options = merged;
    this.#parts.lifecycle.setMiddleware(settings.middleware);
  }

  /** An app that uses other storage than its CLI would seem to have lost its jobs. */
  checkEnvironment(options: StartOptions): void {
    const { dataDir } = Object(options) as StartOptions;
    const current = readEnvironment({ ...this.#options, ...(dataDir !== undefined && { dataDir }) });
    const late = (Object.keys(current) as (keyof Environment)[]).find(
      (name) => current[name] && !this.#environment[name],
    );
    if (late !== undefined) {
      const hint = "Load your .env file before Kron is imported, for example with node --env-file";
      throw optionError(late, `${late} was set after this Kron instance was created`, hint);
    }

    if (dataDir !== undefined && this.#environment.KRON_STORE !== undefined)
      this.#reassemble(parseKronOptions(this.#options, undefined, current), this.#parts.lifecycle.beforeStart);
  }

  #requireUnused(option: string): void {
    if (!this.#isInUse(option)) return;
    const hint =
      this.#test === undefined
        ? "Call configure() before you define or start anything. If you've just edited it, restart the process"
        : `Call configure() before createTestKron(), or pass ${option} to both`;
    throw optionError(option, `It's too late to change the ${option} option`, hint);
  }

  #isInUse(option: string): boolean {
    const { state, admission, beforeStart } = this.#parts.lifecycle;
    // A producer can write rows without starting.
    if (state !== "new" || !admission.isIdle || this.#parts.outbox?.isInUse) return true;
    if (option === "timezone" || option === "clock") return beforeStart.ids.size > 0;
    return (option === "baseDir" || option === "threads") && this.#deps.tasks.hasUnloadedModules;
  }

  #assemble(settings: KronSettings): Parts {
    const { kron, recurrences, events, tasks, toJobs } = this.#deps;
    const outbox = createOutbox(settings, { tasks, recurrences, toJobs }, () => this.#parts);
    const lifecycle = new Lifecycle(settings, { kron, recurrences, events, tasks, outbox });
    const calls = new Calls(lifecycle, tasks, outbox);

    registerInternals(kron, lifecycle, calls, (options) => this.#resetForTest(options));
    return { lifecycle, calls, outbox, warnings: new ScheduleWarnings(settings) };
  }

  /** Starts over with other settings. The tasks, listeners, and handles stay. */
  #reassemble(settings: KronSettings, queued: BeforeStart, nowMs?: number): void {
    this.#parts.lifecycle.discard();
    this.#parts = this.#assemble(settings);
    this.#parts.lifecycle.beforeStart.copyFrom(queued, nowMs);
  }

  #resetForTest(options: KronOptions): void {
    const { state, beforeStart } = this.#parts.lifecycle;
    if (state !== "new" && (state !== "stopped" || this.#test === undefined)) {
      const hint =
        "Call createTestKron() before you import the module that starts Kron, and shutdown() after each test";
      throw new KronError("KRON_ALREADY_STARTED", "This Kron instance has already been started", { hint });
    }

    const own = Object.entries(this.#options).filter(([name]) => !externalOptions.includes(name));
    const settings = parseKronOptions({ ...Object.fromEntries(own), ...options });
    const overrides = new Set([...externalOptions, "logger", ...Object.keys(options)]);
    this.#test = { timers: this.#test?.timers ?? beforeStart, overrides };
    this.#deps.tasks.restoreStopped();
    this.#reassemble(settings, this.#test.timers, settings.clock.nowMs());
  }
}
