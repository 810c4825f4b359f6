/** The log of a runtime on standard error: lines of JSON for programs, and short lines for a terminal or the journal of systemd. */

import type { EventEmitter } from "node:events";
import { isKronError } from "../../src/core/errors.ts";
import type { LogLevel } from "../../src/core/log-levels.ts";
import { formatInstant, parseInstant } from "../../src/core/time/instant.ts";
import type { KronEvents, RunEventType } from "../../src/engine/events.ts";
import type { Logger } from "../../src/ports.ts";
import { defaultLogger, journalPriorities, type LogLine, logFormat, stderrLogger } from "../../src/system/logger.ts";
import { ExitCode, type ExitCodeValue } from "../exit-codes.ts";
import { jsonText } from "../output.ts";
import { printable } from "../text/printable.ts";
import { neverWaitForOutput } from "./terminal.ts";
import { type DisplayZone, localTime } from "./times.ts";

const fieldCharactersMax = 300;
/** The format of `formatInstant`. */
const instantPattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;

const runLevels: Readonly<Record<RunEventType, LogLine["level"]>> = {
  RUN_DUE: "debug",
  RUN_STARTED: "debug",
  RUN_CLAIMED: "debug",
  RUN_RELEASED: "info",
  RUN_SUCCEEDED: "debug",
  RUN_FAILED: "warn",
  RUN_TIMED_OUT: "warn",
  RUN_LOST: "warn",
  RUN_LEASE_EXPIRED: "warn",
  RUN_RETRYING: "info",
  RUN_DEAD: "error",
  RUN_CANCELLED: "info",
};

/** The logger of a runtime, a server or a worker; `zone` is for times on a terminal. From now on, output never holds up the process. */
export function runtimeLogger(level: LogLevel, zone: DisplayZone): Logger {
  const logger = formattingLogger(level, zone);
  neverWaitForOutput((lines) => logger.warn({ lines }, "Output was dropped, as it was not read in time"));
  return logger;
}

function formattingLogger(level: LogLevel, zone: DisplayZone): Logger {
  const format = logFormat(process.env);
  if (format === "json") return defaultLogger({ KRON_LOG_LEVEL: level, KRON_LOG_FORMAT: format });
  // The journal adds the time and level to each line.
  const beginning = (line: LogLine): string =>
    format === "journal"
      ? journalPriorities[line.level]
      : `${localTime(line.atMs, zone, true)} ${line.level.toUpperCase().padEnd(5)} `;
  return stderrLogger(level, (line) => beginning(line) + lineForPeople(line, zone));
}

/** A line for people, without its line feed. */
function lineForPeople({ fields, message }: LogLine, zone: DisplayZone): string {
  const parts = Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name}=${fieldText(value, zone)}`);
  return [printable(message), ...parts].join(" ");
}

/** Logs the events of the runtime. */
export function logEvents(kron: EventEmitter<KronEvents>, logger: Logger): void {
  kron.on("run", ({ type, timerId, runId, attempt, durationMs, error, reason }) => {
    const fields = { timerId, runId, attempt, durationMs, error: error?.message, code: error?.code, reason };
    logger[runLevels[type]](present(fields), type);
  });
  kron.on("missed", ({ type, timerId, count, reason, firstAtMs, lastAtMs }) => {
    const times = { first: formatInstant(firstAtMs), last: formatInstant(lastAtMs) };
    logger.warn({ timerId, count, reason, ...times }, type);
  });
  kron.on("timer", ({ type, timerId }) => logger.info({ timerId }, type));
  kron.on("pause", ({ type, tenant, untilMs, reason }) => {
    logger.warn(present({ tenant, until: untilMs && formatInstant(untilMs), reason }), type);
  });
  kron.on("clock", ({ deltaMs }) => logger.warn({ deltaMs }, "The clock was set, or the machine slept"));
  kron.on("writable", (isWritable) => {
    if (isWritable) logger.info({}, "The disk accepts changes again");
    else logger.error({}, "The disk is full or refuses changes; new work is refused meanwhile");
  });
}

/** Waits for the shutdown of `what`, which gives the number of attempts that it had to stop. Logs the result, and returns the exit code. */
export async function logShutdown(logger: Logger, what: string, shutdown: Promise<number>): Promise<ExitCodeValue> {
  const again = "they run again after the next start";
  try {
    const attempts = await shutdown;
    if (attempts === 0) logger.info({}, `The ${what} has stopped`);
    else logger.warn({ attempts }, `The ${what} has stopped. Some attempts took too long; ${again}`);
    return attempts === 0 ? ExitCode.OK : ExitCode.INCOMPLETE;
  } catch (error) {
    if (!isKronError(error, "KRON_SHUTDOWN_TIMEOUT")) throw error;
    logger.warn({ ...error.details }, `Some attempts did not stop in time; ${again}`);
    return ExitCode.INCOMPLETE;
  }
}

/** The `fields` that are not undefined. */
export function present(fields: Readonly<Record<string, unknown>>): object {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined));
}

function fieldText(value: unknown, zone: DisplayZone): string {
  if (typeof value === "string" && instantPattern.test(value)) {
    return `"${localTime(parseInstant(value, "a field"), zone, true)}"`;
  }
  const text = value instanceof Error ? value.message : typeof value === "string" ? value : jsonText(value);
  const shown = printable(text).slice(0, fieldCharactersMax);
  return /^[\w.:@/+-]+$/.test(shown) ? shown : JSON.stringify(shown);
}
