/** Checks the arguments of a runtime's methods first. */

import { parseTimerId } from "../core/model/ids.ts";
import { checkPayload, loggedPayload } from "../core/model/payload.ts";
import {
  optionError,
  readDrain,
  readFlag,
  readOptions,
  readText,
  readTriggerOptions,
} from "../core/options/option-parser.ts";
import type { DurationInput } from "../core/time/duration.ts";
import type { Registration } from "../engine/commands/registration.ts";
import { dataDirectory } from "../journal/fs/ownership.ts";
import { describe } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import type { Callback } from "../runners/callback-context.ts";
import type { Supervision } from "../supervisor/supervision.ts";

/** The options of `start`. */
export interface StartOptions {
  /** The data directory; default the one of the constructor. */
  readonly dataDir?: string | undefined;
  /**
   * Joins the process that holds the directory instead of opening it. Callbacks run in this process. Default false; an
   * application of `kron supervise` always joins its supervisor.
   */
  readonly attach?: boolean | undefined;
  /**
   * Shuts down at SIGINT (Ctrl-C) and SIGTERM, and ends the process when running attempts have ended: with 0, or 1 if the
   * shutdown failed. A second signal ends it at once, with 130 or 143. If the application listens to the signal as well,
   * it ends the process itself. Default false.
   */
  readonly signals?: boolean | undefined;
}

/** The options of `shutdown`. */
export interface ShutdownOptions {
  /** How long running attempts may take to finish before their signal is aborted; default 10 s. */
  readonly drain?: DurationInput | undefined;
  /** `drain` as Kron for Python writes it: here a number is seconds. */
  readonly timeout?: DurationInput | undefined;
}

/** The checked options of a start. */
export interface StartSettings {
  readonly dataDir: string;
  readonly attaches: boolean;
  readonly signals: boolean;
}

const startNames: ReadonlySet<string> = new Set(["dataDir", "attach", "signals"]);
const shutdownNames: ReadonlySet<string> = new Set(["drain", "timeout"]);

/** Accepts any text, as an invalid id is just not found. Throws `KRON_ID_INVALID`. */
export function readId(id: unknown): string {
  return typeof id === "string" ? id : parseTimerId(id);
}

/** The options of `trigger`, with a copy of the payload; undefined for that of the timer. Throws `KRON_OPTION_INVALID`, `KRON_PAYLOAD_INVALID`. */
export function readTrigger(options: unknown): ReturnType<typeof readTriggerOptions> {
  const { payload, by } = readTriggerOptions(options);
  if (payload !== undefined) checkPayload(payload, "payload");
  return { payload: loggedPayload(payload), by };
}

/** Reads the options of `start`. `ownDir` is the directory of the constructor. Throws `KRON_OPTION_INVALID`. */
export function readStart(
  options: unknown,
  ownDir: string | undefined,
  supervision: Supervision | undefined,
): StartSettings {
  const raw = readOptions(options, "the start options", "", startNames);
  const { dataDir, attach = false, signals: asked = false } = raw;
  const given = dataDir === undefined ? ownDir : readText(dataDir, "dataDir");
  const signals = readFlag(asked, "signals");
  const attaches = readFlag(attach, "attach");
  // The directory of the supervisor is used, also if its name is repeated.
  if (supervision !== undefined && (given === undefined || dataDirectory(given) === supervision.dataDir)) {
    return { dataDir: supervision.dataDir, attaches: true, signals };
  }
  return { dataDir: dataDirectory(given), attaches, signals };
}

/** The drain of `shutdown`, in milliseconds. Throws `KRON_OPTION_INVALID` and `KRON_DURATION_INVALID`. */
export function readShutdown(options: unknown): number {
  const { drain, timeout } = readOptions(options, "the options of shutdown()", "", shutdownNames);
  if (timeout === undefined) return readDrain(drain, "drain");
  if (drain !== undefined) throw optionError("timeout", "Expected drain or timeout, got both", "Leave out timeout");
  // Digits as text, as from a variable of the environment, are seconds too.
  const seconds = typeof timeout === "string" && /^[\d.]+$/.test(timeout.trim()) ? Number(timeout) : timeout;
  const isSeconds = typeof seconds === "number" && Number.isFinite(seconds);
  return readDrain(isSeconds ? `${Math.round(seconds * 1_000) / 1_000}s` : seconds, "timeout");
}

/** Checks that there is a `callback` exactly when the timer needs one. Throws `KRON_OPTION_INVALID`. */
export function checkCallback({ definition }: Registration, callback: Callback | undefined): Callback | undefined {
  const { kind } = definition.target;
  if (kind === "callback" && typeof callback !== "function") {
    throw new KronError("KRON_OPTION_INVALID", `Expected a function, got ${describe(callback)}`, {
      hint: 'Write schedule(id, { every: "10s" }, async (context) => { … }), or name a module, command, http or task',
    });
  }
  if (kind === "callback" || callback === undefined) return callback;
  throw new KronError("KRON_OPTION_INVALID", `Expected no third argument together with ${kind}, got one`, {
    hint: `Leave out ${kind} or the function`,
  });
}

/** The error of a call after the shutdown. */
export function stopped(): KronError {
  return new KronError("KRON_STOPPED", "The runtime has been shut down", {
    hint: "Create another one with new Kron()",
  });
}

/** The error of a start that a shutdown has ended. */
export function stoppedEarly(cause?: unknown): KronError {
  return new KronError("KRON_STOPPED", "The runtime was shut down before it had started", { cause });
}

/** The error of a shutdown that had to abandon `runs`. */
export function shutdownTimeout(runs: readonly string[]): KronError {
  const names = runs.slice(0, 5).join(", ") + (runs.length > 5 ? ` and ${runs.length - 5} more` : "");
  return new KronError("KRON_SHUTDOWN_TIMEOUT", `Expected all runs to stop, but had to abandon ${names}`, {
    hint: "Pass context.signal on to what the callback waits for, or raise drain",
    details: { runs },
  });
}
