/**
 * The default logger. It writes to stderr: text on a terminal and in the systemd journal, otherwise lines of JSON with
 * the fields and levels of pino, which log collectors know.
 */

import { fstatSync } from "node:fs";
import { isatty } from "node:tty";
import { inspect } from "node:util";
import { type LogLevel, logLevels, logRanks } from "../core/model/run-details.ts";
import { optionError } from "../core/options/option-parser.ts";
import type { Logger } from "../ports.ts";
import { quote, unsafeOnTerminal } from "../primitives/describe.ts";
import { backgroundOf, colourDepth, toneCode } from "../text/palette.ts";
import { outsideRequests } from "./async-context.ts";
import { ownFile } from "./process/package-files.ts";
import { writeStandard } from "./process/standard-streams.ts";
import { systemClock } from "./system.ts";

/** One log line. */
export interface LogLine {
  readonly level: "debug" | "info" | "warn" | "error";
  readonly fields: object;
  readonly message: string;
  /** Wall-clock time at which it was logged. */
  readonly atMs: number;
}

/** The format of lines: JSON, text, or text for the systemd journal. */
export type LogFormat = (typeof logFormats)[number];

const logFormats = ["json", "text", "journal"] as const;

/** Formats a line, without the line feed at its end. */
export type LineFormat = (line: LogLine) => string;

const stderr = 2;

/**
 * Returns the logger for a `logger` option: the default one for `undefined`, a silent one for `false`, or the caller's own. The result never
 * throws. Throws `KRON_OPTION_INVALID` for any other value.
 */
export function parseLogger(option: unknown): Logger {
  if (option === false) return defaultLogger({ KRON_LOG_LEVEL: "silent" });
  if (option === undefined) return unfailing(defaultLogger());
  const missing = ["debug", "info", "warn", "error"].find((method) => typeof Object(option)[method] !== "function");
  if (missing === undefined) return unfailing(option as Logger);
  const message = `logger must be a pino-compatible logger, but it has no ${missing}() method`;
  throw optionError("logger", message, "Pass pino(), or false to turn logging off");
}

/**
 * A logger that writes to stderr. `KRON_LOG_LEVEL` sets the lowest level: `trace`, `debug`, `info`, `warn` (the default), `error`, `fatal`
 * or `silent`. An unknown level is reported, and counts as `warn`. `KRON_LOG_FORMAT` sets the `LogFormat`, which is otherwise chosen by
 * `logFormat`.
 */
export function defaultLogger(environment: Readonly<Record<string, string | undefined>> = process.env): Logger {
  const wanted = environment.KRON_LOG_LEVEL || "warn";
  const level = logLevels.find((one) => one === wanted.toLowerCase());
  const logger = stderrLogger(level ?? "warn", lineFormat(environment));
  if (level === undefined)
    logger.warn({ expected: logLevels }, `KRON_LOG_LEVEL is ${quote(wanted)}, which is not a level; using "warn"`);
  const { KRON_LOG_FORMAT: format } = environment;
  if (format && givenFormat(format) === undefined)
    logger.warn({ expected: logFormats }, `KRON_LOG_FORMAT is ${quote(format)}, which is not a format`);
  return logger;
}

/** The format in `KRON_LOG_FORMAT`, or otherwise the one that suits the destination of stderr. */
export function logFormat(environment: Readonly<Record<string, string | undefined>>): LogFormat {
  const format = givenFormat(environment.KRON_LOG_FORMAT);
  if (format !== undefined) return format;
  if (isJournalStream(environment.JOURNAL_STREAM)) return "journal";
  return isatty(stderr) ? "text" : "json";
}

function givenFormat(name: string | undefined): LogFormat | undefined {
  return logFormats.find((one) => one === name?.toLowerCase());
}

/** A logger that writes lines of at least `level` to stderr. */
export function stderrLogger(level: LogLevel, format: LineFormat): Logger {
  const clock = systemClock();
  const isLevelEnabled = (lineLevel: LogLine["level"]): boolean => logRanks[lineLevel] >= logRanks[level];
  const log = (lineLevel: LogLine["level"]) => (fields: object, message: string) => {
    if (!isLevelEnabled(lineLevel)) return;
    writeNow(`${format({ level: lineLevel, fields, message, atMs: clock.nowMs() })}\n`);
  };
  return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error"), isLevelEnabled };
}

/**
 * `logger`, but it never throws. Many lines are logged where an error would end the runtime, such as in the journal's callback, only
 * because the output was closed.
 */
export function unfailing(logger: Logger): Logger {
  const log = (level: LogLine["level"]) => (fields: object, message: string) => {
    try {
      outsideRequests(() => logger[level](fields, message));
    } catch {
      // The logger itself has failed, so the error cannot be logged.
    }
  };
  const isLevelEnabled = (level: LogLine["level"]): boolean => {
    try {
      return logger.isLevelEnabled?.(level) !== false;
    } catch {
      // As above.
      return false;
    }
  };
  return { debug: log("debug"), info: log("info"), warn: log("warn"), error: log("error"), isLevelEnabled };
}

function writeNow(text: string): void {
  try {
    writeStandard(stderr, Buffer.from(text));
  } catch {
    // The reader of stderr has closed it.
  }
}

/** The prefix of each level for the journal of systemd: sd-daemon(3). */
export const journalPriorities: Readonly<Record<LogLine["level"], string>> = {
  debug: "<7>",
  info: "<6>",
  warn: "<4>",
  error: "<3>",
};

function lineFormat(environment: Readonly<Record<string, string | undefined>>): LineFormat {
  const format = logFormat(environment);
  const kron = ownFile("../", () => import.meta.url) ?? "/kron-scheduler/";
  if (format === "json") return (line) => jsonLine(line, kron);
  const isJournal = format === "journal";
  const depth = isJournal ? "none" : colourDepth(environment, isatty(stderr), undefined);
  return (line) => {
    const [first = "", ...others] = logText(line, { directory: process.cwd(), kron });
    const prefix = isJournal ? journalPriorities[line.level] : "";
    const code =
      depth === "none" ? "" : toneCode(line.level === "error" ? "bad" : "warn", depth, backgroundOf(environment));
    const shown =
      code === "" || line.level === "info" || line.level === "debug" ? first : `\u001b[${code}m${first}\u001b[0m`;
    return [shown, ...others].map((text) => `${prefix}${text}`).join("\n");
  };
}

/** Whether stderr is the stream that systemd has named by device and inode: systemd.exec(5). */
function isJournalStream(stream: string | undefined): boolean {
  if (stream === undefined) return false;
  try {
    const { dev, ino } = fstatSync(stderr, { bigint: true });
    return stream === `${dev}:${ino}`;
  } catch {
    // stderr was closed.
    return false;
  }
}

function jsonLine({ level, fields, message, atMs }: LogLine, kron: string): string {
  const line = { level: logRanks[level], time: atMs, name: "kron", pid: process.pid };
  const { error } = fields as Readonly<Record<string, unknown>>;
  const own = typeof error === "string" && { error: appFrames(error.split("\n"), kron, true).join("\n") };
  try {
    return JSON.stringify({ ...line, ...fields, ...own, msg: message }, jsonValue);
  } catch {
    // JSON has no cycles.
    return JSON.stringify({ ...line, fields: inspect(fields), msg: message });
  }
}

function jsonValue(_key: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (!(value instanceof Error)) return value;
  const { message, stack, cause } = value;
  return Object.assign({ type: value.constructor.name, message, stack, cause }, value);
}

/**
 * The directories for paths in messages: the working directory, to which they are relative, and that of Kron's own files, whose frames are
 * left out.
 */
interface LogPlaces {
  readonly directory: string;
  readonly kron: string;
}

/** Fields that the message or the error already contains, or that only programs need. */
const shownMembers: ReadonlySet<string> = new Set(["error", "err", "type", "timerId", "runId", "attempt", "hint"]);
/** Codes of errors that may be faults of Kron: wrong calls of Node.js, and errors without a code of their own. */
const faultCode = /^(ERR_|KRON_INTERNAL$)/;
const framePattern = /^\s+at /;
const framePlace = /([^/\\():\s]+:\d+):\d+\)?$/;

/**
 * The text of `line`, as lines. The first has the message, the error and its place in the application:
 * `charge: attempt 1 of 3 failed, next in 30s: Error: payment gateway down (app.mjs:12)`. The frames follow, then a hint.
 */
export function logText({ fields, message }: LogLine, places: LogPlaces): string[] {
  const { error, err = error, hint, timerId } = fields as Readonly<Record<string, unknown>>;
  const { code, hint: advice = hint } = Object(err) as Readonly<Record<string, unknown>>;
  const [reason = "", ...stack] = errorText(err).split("\n");
  const frames = appFrames(stack, places.kron, code === undefined || faultCode.test(String(code))).map((frame) =>
    frame.replace("file://", "").replace(`${places.directory}/`, ""),
  );
  const place = framePlace.exec(frames.find((frame) => framePattern.test(frame)) ?? "")?.[1];
  const more = fieldsText(fields);
  const namesTimer = message.startsWith(`${timerId}: `) || message.includes(`"${timerId}"`);
  const first = [
    namesTimer ? message : `${timerId ?? "kron"}: ${message}`,
    reason === "" ? "" : `: ${reason}`,
    place === undefined ? "" : ` (${place})`,
    more === "" ? "" : ` ${more}`,
  ].join("");
  const hints = typeof advice === "string" ? [`  hint: ${advice}`] : [];
  return [first, ...frames, ...hints].map((text) => text.replace(unsafeOnTerminal, "·"));
}

/** The fields of a line as `name=value`, without those that its message or error contains. */
export function fieldsText(fields: object): string {
  const shown = Object.entries(fields).filter(([name, value]) => !shownMembers.has(name) && value !== undefined);
  return shown.map(([name, value]) => `${name}=${valueText(value)}`).join(" ");
}

function errorText(error: unknown): string {
  if (error instanceof Error) return error.stack ?? String(error);
  return error === undefined || error === null ? "" : typeof error === "string" ? error : valueText(error);
}

/**
 * The stack of the error without the frames of Kron and Node.js. If there are no others, the error may be a fault of Kron, and they are
 * kept. But most errors with a code, such as that of a full disk, are none.
 */
function appFrames(stack: readonly string[], kron: string, mayBeFault: boolean): readonly string[] {
  const isOwn = (frame: string): boolean =>
    framePattern.test(frame) && (frame.includes(kron) || frame.includes("node:"));
  const kept = stack.filter((frame) => !isOwn(frame));
  return !mayBeFault || kept.some((frame) => framePattern.test(frame)) ? kept : stack;
}

function valueText(value: unknown): string {
  if (value instanceof Error) return inspect(value.message);
  if (typeof value === "string" && /^[^\s"]+$/.test(value)) return value;
  return inspect(value, { breakLength: Number.POSITIVE_INFINITY });
}
