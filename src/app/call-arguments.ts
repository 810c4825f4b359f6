/** Validates the arguments to `Kron`'s methods. */

import {
  optionError,
  parseBoolean,
  parseDataDir,
  parseDrain,
  parseDrainOptions,
  rejectGeneratorFunction,
  validateOptions,
} from "../core/options/option-parser.ts";
import type { DurationInput } from "../core/time/duration.ts";
import { dataDirectory } from "../disk/ownership.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { moduleEnqueue } from "../handler/module-enqueue.ts";
import type { Callback } from "../handler/run-context.ts";
import { describe } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { isPlainObject } from "../primitives/guards.ts";
import type { Supervision } from "../supervisor/supervision.ts";
import { findAppHome } from "../system/process/app-home.ts";

/** Options for `start`. */
export interface StartOptions {
  /** The data directory. Defaults to the one passed to `configure` or the constructor. */
  readonly dataDir?: string | undefined;
  /**
   * Attach to the process that holds the data directory instead of opening it. Handlers still run in this process.
   * With `"auto"`, the first process opens the directory, the others attach, and one of them takes over when it exits.
   * Defaults to false, but an app run by `kron supervise` attaches to its supervisor regardless, unless it specifies a
   * different data directory.
   */
  readonly attach?: boolean | "auto" | undefined;
  /**
   * Shut down gracefully on SIGINT (Ctrl-C) and SIGTERM, then exit with code 0, or 1 if the shutdown failed. A SIGINT
   * during the shutdown exits immediately, with code 130. If your app also listens for the signal, it's responsible for
   * exiting. Pass `{ drain: "5m" }` instead of `true` to change the 5-second drain timeout. Defaults to false.
   */
  readonly signals?: boolean | DrainOptions | undefined;
  /**
   * Runs once the storage is open and your timers are stored, before this process runs anything. Use it to pause or
   * cancel something before it can fire. Other processes may still run it. Its calls are ordinary, durable
   * ones, but it can't wait for a job to finish. If it throws, so does `start()`. Only the first `start()` runs its
   * `setup`. A later one logs a warning if the first had none.
   */
  readonly setup?: (() => unknown) | undefined;
}

/** Options for `kron.drain`, `task.stop`, and the `signals` option of `start`. */
export interface DrainOptions {
  /** How long running attempts get to finish before their signals are aborted. Defaults to 5 seconds. */
  readonly drain?: DurationInput | undefined;
}

/** Options for `shutdown`. */
export interface ShutdownOptions extends DrainOptions {
  /** An alias of `drain` for compatibility with Kron for Python. A bare number here means seconds. */
  readonly timeout?: DurationInput | undefined;
}

/** Validated `start` options. */
export interface StartSettings {
  readonly dataDir: string;
  readonly attach: boolean | "auto";
  readonly signals: { readonly drainMs: number } | false;
  readonly setup: StartOptions["setup"];
}

const startNames: ReadonlySet<string> = new Set(["dataDir", "attach", "signals", "setup"]);
const shutdownNames: ReadonlySet<string> = new Set(["drain", "timeout"]);

/**
 * Validates `start`'s options. `defaultDir` is the directory passed to the constructor. Throws `KRON_OPTION_INVALID`.
 */
export function parseStartOptions(
  options: unknown,
  defaultDir: string | undefined,
  supervision: Supervision | undefined,
): StartSettings {
  const raw = validateOptions(options, "the start options", "", startNames);
  const { dataDir, signals: rawSignals = false } = raw;
  const requestedDir = dataDir === undefined ? defaultDir : parseDataDir(dataDir, "dataDir");
  const signals = parseSignals(rawSignals);
  const attach = parseAttach(raw.attach);
  const setup = parseSetup(raw.setup);

  // Attach to the supervisor even if its directory was named explicitly.
  if (
    supervision !== undefined &&
    (requestedDir === undefined || dataDirectory(requestedDir) === supervision.dataDir)
  ) {
    return { dataDir: supervision.dataDir, attach: true, signals, setup };
  }

  const inheritedDir = process.env.KRON_HOME ? undefined : findAppHome();
  return { dataDir: dataDirectory(requestedDir ?? inheritedDir), attach, signals, setup };
}

function parseAttach(value: unknown = false): StartSettings["attach"] {
  if (typeof value === "boolean" || value === "auto") return value;
  throw optionError("attach", `Expected attach to be true, false, or "auto", got ${describe(value)}`);
}

function parseSetup(value: unknown): StartSettings["setup"] {
  rejectGeneratorFunction(value, "setup");
  if (value === undefined || typeof value === "function") return value as StartSettings["setup"];
  throw optionError("setup", `Expected setup to be a function, got ${describe(value)}`);
}

function parseSignals(value: unknown): StartSettings["signals"] {
  if (isPlainObject(value)) return { drainMs: parseDrainOptions(value) };
  return parseBoolean(value, "signals") && { drainMs: parseDrainOptions({}) };
}

/** Returns `shutdown`'s drain timeout in milliseconds. Throws `KRON_OPTION_INVALID` or `KRON_DURATION_INVALID`. */
export function parseShutdownOptions(options: unknown): number {
  const { drain, timeout } = validateOptions(options, "the shutdown options", "", shutdownNames);
  if (timeout === undefined) return parseDrain(drain, "drain");
  if (drain !== undefined) throw optionError("timeout", "Pass either drain or timeout, not both", "Remove timeout");

  // A numeric string, such as one from an environment variable, also means seconds.
  const seconds = typeof timeout === "string" && /^[\d.]+$/.test(timeout.trim()) ? Number(timeout) : timeout;
  const isSeconds = typeof seconds === "number" && Number.isFinite(seconds);
  return parseDrain(isSeconds ? `${Math.round(seconds * 1_000) / 1_000}s` : seconds, "timeout");
}

/** Checks that a `callback` is passed if and only if the timer needs one. Throws `KRON_OPTION_INVALID`. */
export function checkCallback({ definition }: Registration, callback: Callback | undefined): Callback | undefined {
  const { kind } = definition.target;
  if (kind === "callback" && typeof callback !== "function") {
    throw new KronError("KRON_OPTION_INVALID", `Expected a function, got ${describe(callback)}`, {
      hint: 'Pass a handler, as in schedule(id, { every: "10s" }, async (context) => { … }), or set module, command, http or task',
    });
  }

  if (kind === "callback" || callback === undefined) return callback;
  throw new KronError("KRON_OPTION_INVALID", `Pass either a handler or \`${kind}\`, not both`, {
    hint: `Remove ${kind} or the function`,
  });
}

/** The error for a call that can't be made before `start()`. */
export function notStartedError(): KronError {
  if (moduleEnqueue() !== undefined) {
    const hint = "To use another job's result, enqueue a follow-up with dependsOn";
    return new KronError("KRON_NOT_STARTED", "A module's copy of Kron isn't started, so it can only enqueue", { hint });
  }

  const hint =
    "Call await kron.start() first. In a script next to your running app, call " +
    'await kron.configure({ role: "producer" }).start() so that it runs no jobs, and end with await kron.shutdown(). ' +
    "If your app isn't running, use a command instead, such as `kron jobs cancel`";
  return new KronError("KRON_NOT_STARTED", "Kron hasn't been started", { hint });
}

/** The error for a start that was interrupted by a shutdown. */
export function stoppedEarlyError(cause?: unknown): KronError {
  return new KronError("KRON_STOPPED", "Kron was shut down before it finished starting", { cause });
}
