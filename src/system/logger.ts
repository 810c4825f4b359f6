/**
 * The default logger. It writes to stderr: text on a terminal or in the systemd journal, and otherwise JSON lines with
 * pino's fields and levels, which log collectors already understand.
 */

import { fstatSync } from "node:fs";
import { isatty } from "node:tty";
import { inspect } from "node:util";
import { maxLinkedErrors, messageWithCauses, traceOf } from "../core/model/runs/logged-error.ts";
import { type LogLevel, logLevels, logRanks } from "../core/model/runs/run-details.ts";
import { optionError } from "../core/options/option-parser.ts";
import { redactText } from "../core/views/redact-text.ts";
import type { Logger } from "../ports.ts";
import { quote, unsafeOnTerminal } from "../primitives/describe.ts";
import { ignoreErrors, isError } from "../primitives/errors.ts";
import { backgroundOf, colorDepth, toneCode } from "../text/palette.ts";
import { runInRootContext } from "./async-context.ts";
import { packageFile } from "./process/package-files.ts";
import { writeStdio } from "./process/standard-streams.ts";
import { systemClock } from "./system.ts";

export interface LogLine {
  readonly level: "debug" | "info" | "warn" | "error";
  readonly fields: object;
  readonly message: string;
  /** The wall-clock time at which it was logged. */
  readonly atMs: number;
}

/** The output format: JSON, text, or text for the systemd journal. */
export type LogFormat = (typeof logFormats)[number];

const logFormats = ["json", "text", "journal"] as const;

/** Formats a line, without the trailing newline. */
export type LineFormat = (line: LogLine) => string;

const stderr = 2;

/**
 * Returns the logger for a `logger` option: the default one for `undefined`, a silent one for `false`, or the caller's
 * own. Its methods never throw. Throws `KRON_OPTION_INVALID` for any other value.
 */
export function parseLogger(option: unknown): Logger {
  if (option === false) return createDefaultLogger({ KRON_LOG_LEVEL: "silent" });
  if (option === undefined) return neverThrowing(createDefaultLogger());

  const missing = ["debug", "info", "warn", "error"].find((method) => typeof Object(option)[method] !== "function");
  if (missing === undefined) return neverThrowing(option as Logger);

  const message = `logger must be a pino-compatible logger, but it has no ${missing}() method`;
  throw optionError("logger", message, "Pass pino(), or false to turn logging off");
}

/**
 * Creates a logger that writes to stderr. `KRON_LOG_LEVEL` sets the minimum level: `trace`, `debug`, `info`, `warn`
 * (the default), `error`, `fatal`, or `silent`. An unknown level logs a warning and falls back to `warn`.
 * `KRON_LOG_FORMAT` overrides the format that `logFormat` would detect.
 */
export function createDefaultLogger(environment: Readonly<Record<string, string | undefined>> = process.env): Logger {
  const requested = environment.KRON_LOG_LEVEL || "warn";
  const level = logLevels.find((candidate) => candidate === requested.toLowerCase());
  const logger = createStderrLogger(level ?? "warn", lineFormat(environment));

  if (level === undefined)
    logger.warn({ expected: logLevels }, `Unknown KRON_LOG_LEVEL ${quote(requested)}; using "warn"`);
  const { KRON_LOG_FORMAT: format } = environment;
  if (format && parseLogFormat(format) === undefined)
    logger.warn({ expected: logFormats }, `Unknown KRON_LOG_FORMAT ${quote(format)}; ignoring it`);

  return logger;
}

/** Returns the format from `KRON_LOG_FORMAT`, or else the one that suits wherever stderr is going. */
export function logFormat(environment: Readonly<Record<string, string | undefined>>): LogFormat {
  const format = parseLogFormat(environment.KRON_LOG_FORMAT);
  if (format !== undefined) return format;
  if (isJournalStream(environment.JOURNAL_STREAM)) return "journal";
  return isatty(stderr) ? "text" : "json";
}

function parseLogFormat(name: string | undefined): LogFormat | undefined {
  return logFormats.find((candidate) => candidate === name?.toLowerCase());
}

/** Creates a logger that writes lines at `level` or above to stderr. */
export function createStderrLogger(level: LogLevel, format: LineFormat): Logger {
  const clock = systemClock();
  const isLevelEnabled = (lineLevel: LogLine["level"]): boolean => logRanks[lineLevel] >= logRanks[level];
  const log = (lineLevel: LogLine["level"]) => (fields: object, message: string) => {
    if (!isLevelEnabled(lineLevel)) return;
    writeNow(`${format({ level: lineLevel, fields, message, atMs: clock.nowMs() })}\n`);
  };

  return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error"), isLevelEnabled };
}

/**
 * Wraps `logger` so that it never throws. We often log from places, such as the journal's commit callback, where an
 * exception would take the runtime down just because the output was closed.
 */
export function neverThrowing(logger: Logger): Logger {
  const log = (level: LogLine["level"]) => (fields: object, message: string) => {
    try {
      runInRootContext(() => logger[level](fields, message));
    } catch {
      // The logger itself failed, so there's nowhere to report this.
    }
  };

  const isLevelEnabled = (level: LogLine["level"]): boolean => {
    try {
      return logger.isLevelEnabled?.(level) !== false;
    } catch {
      // Treat a broken logger as disabled.
      return false;
    }
  };

  return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error"), isLevelEnabled };
}

function writeNow(text: string): void {
  // Whatever was reading stderr may have closed it.
  ignoreErrors(() => writeStdio(stderr, Buffer.from(text)));
}

/** The systemd journal's prefix for each level. See sd-daemon(3). */
export const journalPriorities: Readonly<Record<LogLine["level"], string>> = {
  debug: "<7>",
  info: "<6>",
  warn: "<4>",
  error: "<3>",
};

function lineFormat(environment: Readonly<Record<string, string | undefined>>): LineFormat {
  const format = logFormat(environment);
  const kron = packageFile("../", () => import.meta.url) ?? "/kron-scheduler/";
  if (format === "json") return (line) => jsonLine(line, kron);

  const isJournal = format === "journal";
  const depth = isJournal ? "none" : colorDepth(environment, isatty(stderr), undefined);

  return (line) => {
    const [first = "", ...others] = formatLogLine(line, { directory: process.cwd(), kron });
    const prefix = isJournal ? journalPriorities[line.level] : "";
    const tone = line.level === "error" ? "bad" : "warn";
    const code = depth === "none" ? "" : toneCode(tone, depth, backgroundOf(environment));
    const headline =
      code === "" || line.level === "info" || line.level === "debug" ? first : `\u001b[${code}m${first}\u001b[0m`;
    return [headline, ...others].map((text) => `${prefix}${text}`).join("\n");
  };
}

/** Whether stderr is the journal stream that systemd identified by device and inode. See systemd.exec(5). */
function isJournalStream(stream: string | undefined): boolean {
  if (stream === undefined) return false;
  // stderr may be closed.
  const stats = ignoreErrors(() => fstatSync(stderr, { bigint: true }));
  return stats !== undefined && stream === `${stats.dev}:${stats.ino}`;
}

function jsonLine({ level, fields, message, atMs }: LogLine, kron: string): string {
  const line = { level: logRanks[level], time: atMs, name: "kron", pid: process.pid };
  const { error } = fields as Readonly<Record<string, unknown>>;
  const errorField = typeof error === "string" && { error: appFrames(error.split("\n"), kron).join("\n") };

  try {
    return JSON.stringify({ ...line, ...fields, ...errorField, msg: message }, jsonValue);
  } catch {
    // The fields contain a cycle.
    return JSON.stringify({ ...line, fields: inspect(fields), msg: message });
  }
}

function jsonValue(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  return errorJson(value, new Set());
}

/** Expands an error, with its cause and inner errors. One that repeats, or is too far down, is only its message. */
function errorJson(value: unknown, seen: Set<Error>): unknown {
  if (!isError(value)) return value;
  if (seen.has(value) || seen.size === maxLinkedErrors) return value.message;
  seen.add(value);

  const { name, message, stack, cause, errors, suppressed, error } = value as AggregateError & SuppressedError;
  return Object.assign({ type: value.constructor.name, message, stack }, value, {
    cause: errorJson(cause, seen),
    ...(Array.isArray(errors) && { errors: errors.slice(0, maxLinkedErrors).map((inner) => errorJson(inner, seen)) }),
    ...(name === "SuppressedError" && { suppressed: errorJson(suppressed, seen), error: errorJson(error, seen) }),
  });
}

/**
 * The directories used to tidy stack traces. Paths are shown relative to `directory`, and frames under `kron` are
 * omitted.
 */
interface LogDirectories {
  readonly directory: string;
  readonly kron: string;
}

/** Fields that the message or error already covers, or that only machines need. */
const omittedFields: ReadonlySet<string> = new Set([
  "error",
  "err",
  "type",
  "timerId",
  "jobId",
  "runId",
  "attempt",
  "hint",
]);
/** Error codes that may indicate a bug in Kron: misuse of a Node.js API, or an internal error. */
const bugCodePattern = /^(ERR_|KRON_INTERNAL$)/;
const framePattern = /^\s+at /;
const frameLocation = /([^/\\():\s]+:\d+):\d+\)?$/;

/**
 * Formats `line` as text. The first line has the message, the error, and its location in the application:
 * `charge: attempt 1 of 3 failed, retrying in 30s: Error: payment gateway down (app.mjs:12)`. Stack frames follow, then
 * any hint.
 */
export function formatLogLine({ fields, message }: LogLine, directories: LogDirectories): string[] {
  const { error, err = error, hint, jobId, timerId = jobId } = fields as Readonly<Record<string, unknown>>;
  const { code, hint: errorHint = hint } = Object(err) as Readonly<Record<string, unknown>>;
  const [reason = "", ...stack] = formatError(err).split("\n");

  const mayBeBug = code === undefined || bugCodePattern.test(String(code));
  const frames = appFrames(stack, directories.kron, { mayBeBug }).map((frame) =>
    frame.replace("file://", "").replace(`${directories.directory}/`, ""),
  );
  const location = frameLocation.exec(frames.find((frame) => framePattern.test(frame)) ?? "")?.[1];

  // People can tell a run's task and queue from its ID.
  const extraFields = formatFields("attempt" in fields ? { ...fields, task: undefined, queue: undefined } : fields);
  const namesTimer = message.startsWith(`${timerId}: `) || message.includes(`"${timerId}"`);
  const first = [
    namesTimer ? message : `${timerId ?? "kron"}: ${message}`,
    reason === "" ? "" : `: ${reason}`,
    location === undefined ? "" : ` (${location})`,
    extraFields === "" ? "" : ` ${extraFields}`,
  ].join("");

  const hints = typeof errorHint === "string" ? [`  hint: ${errorHint}`] : [];
  // Only the first line starts at the margin, so that an error's text can't pass for another log line.
  const indented = frames.map((frame) => frame.replace(/^(?=\S)/, "  "));
  return [first, ...indented, ...hints].map((text) => text.replace(unsafeOnTerminal, "·"));
}

/** Formats a line's fields as `name=value`, omitting those that the message or error already covers. */
export function formatFields(fields: object): string {
  const visible = Object.entries(fields).filter(([name, value]) => !omittedFields.has(name) && value !== undefined);
  return visible.map(([name, value]) => `${name}=${formatValue(value)}`).join(" ");
}

/** Returns an error's message and causes, for a line of text. */
export function loggedMessageOf(error: Error): string {
  return redactText(messageWithCauses(error));
}

function formatError(error: unknown): string {
  if (isError(error)) return traceOf({ name: error.name, message: loggedMessageOf(error), stack: error.stack });
  if (error === undefined || error === null) return "";
  return typeof error === "string" ? error : formatValue(error);
}

/**
 * Strips Kron's and Node's frames from a stack. If no others remain, the error may be a bug in Kron, so they're kept.
 * That doesn't apply to most errors with a code, such as a full disk.
 */
function appFrames(stack: readonly string[], kron: string, { mayBeBug = true } = {}): readonly string[] {
  const isInternal = (frame: string): boolean =>
    framePattern.test(frame) && (frame.includes(kron) || frame.includes("node:"));
  const appOnly = stack.filter((frame) => !isInternal(frame));
  return !mayBeBug || appOnly.some((frame) => framePattern.test(frame)) ? appOnly : stack;
}

function formatValue(value: unknown): string {
  if (isError(value)) return inspect(loggedMessageOf(value));
  if (typeof value === "string" && /^[^\s"]+$/.test(value)) return value;
  return inspect(value, { breakLength: Number.POSITIVE_INFINITY });
}
