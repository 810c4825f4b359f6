/**
 * Validates a config file's timers with the same rules as `schedule`, collecting every problem instead of stopping at
 * the first.
 */

import { parseScheduleOptions, scheduleChoices } from "../core/options/options.ts";
import { targetChoices } from "../core/options/target-options.ts";
import type { DeclaredTimer } from "../core/plan/sync-plan.ts";
import { decodeValue } from "../core/values/encoded-value.ts";
import type { Recurrences } from "../engine/scheduling/recurrences.ts";
import { describe, quote } from "../primitives/describe.ts";
import { isKronError, type KronError } from "../primitives/errors.ts";
import { isPlainObject, type RawOptions } from "../primitives/guards.ts";
import type { DeclaredTimerOptions } from "./kron-options.ts";
import { withDefaultZone } from "./schedule-call.ts";

/** A configuration error and its location, such as `timers.backup.cron`. */
export interface ConfigProblem {
  readonly path: string;
  readonly message: string;
  readonly hint?: string;
}

/** A timer from a config file, with its original options and the file's defaults applied. */
export interface ConfiguredTimer extends DeclaredTimer {
  readonly options: DeclaredTimerOptions;
}

/** A config file's valid timers, and the problems with the rest. */
export interface ConfigTimers {
  readonly timers: readonly ConfiguredTimer[];
  readonly problems: readonly ConfigProblem[];
}

/**
 * Valid placeholders that stand in for a bad option while the others are checked. Options without a placeholder are
 * dropped instead.
 */
const placeholders: Readonly<Record<string, unknown>> = {
  cron: "* * * * *",
  every: "1d",
  after: "1d",
  at: 0,
  module: "./x.js",
  command: ["x"],
  http: "http://x",
  task: "x",
};
const callbackNames: ReadonlySet<string> = new Set(["fn", "callback", "func", "handler"]);
const callbackHint = "Callbacks can only be registered from code: kron.schedule(id, options, callback)";
/** More than the number of options a timer has. Guarantees that the validation loop terminates. */
const maxProblemsPerTimer = 40;

/** Parses a config file's timers. `zone` is the default time zone for `cron` timers. */
export function parseConfigTimers(value: unknown, zone: string | undefined, recurrences: Recurrences): ConfigTimers {
  const timers: ConfiguredTimer[] = [];
  const problems: ConfigProblem[] = [];
  if (value === undefined) return { timers, problems };
  if (!isPlainObject(value)) {
    const message = `Expected timers to be an object keyed by timer ID, got ${describe(value)}`;
    return { timers, problems: [{ path: "timers", message }] };
  }

  for (const [id, raw] of Object.entries(value)) {
    const options = withDefaultZone(raw, zone);
    const timerProblems = collectProblems(id, options, recurrences);
    problems.push(...timerProblems);
    if (timerProblems.length === 0) timers.push(toConfiguredTimer(id, options as DeclaredTimerOptions, recurrences));
  }

  return { timers, problems };
}

/** Returns `timers.backup`, or `timers["my backup"]` if the ID isn't a plain word. */
function timerPath(id: string): string {
  return /^[A-Za-z_][\w:-]*$/.test(id) ? `timers.${id}` : `timers[${quote(id)}]`;
}

function toConfiguredTimer(id: string, options: DeclaredTimerOptions, recurrences: Recurrences): ConfiguredTimer {
  const { definition, atMs, payload, tags, group } = parse(id, options, recurrences);
  return {
    id,
    definition,
    atMs,
    payload: decodeValue(payload),
    ...(tags !== undefined && { tags }),
    ...(group !== undefined && { group }),
    options,
  };
}

function parse(id: string, options: unknown, recurrences: Recurrences): ReturnType<typeof parseScheduleOptions> {
  return parseScheduleOptions(id, options, (schedule) => recurrences.compile(id, schedule));
}

/**
 * Collects all of a timer's problems. Parsing stops at the first error, so we replace the bad option and parse again.
 */
function collectProblems(id: string, options: unknown, recurrences: Recurrences): ConfigProblem[] {
  const path = timerPath(id);
  const problems: ConfigProblem[] = [];
  let rest = options;

  while (problems.length < maxProblemsPerTimer) {
    try {
      parse(id, rest, recurrences);
      break;
    } catch (error) {
      if (!isKronError(error)) throw error;

      const option = failedOption(error);
      const name = option.split(/[.[]/, 1)[0] ?? "";
      const isSet = isPlainObject(rest) && rest[name] !== undefined;
      const hint = callbackNames.has(name) ? callbackHint : error.hint;
      const location = isSet ? `${path}.${option}` : path;
      const problem = { path: location, message: error.message, ...(hint !== undefined && { hint }) };
      if (problems.some(({ path: where, message }) => where === problem.path && message === problem.message)) break;

      problems.push(problem);
      if (!isSet) break;
      rest = withoutBadOption(rest as RawOptions, name);
    }
  }

  if (problems.length === 0 && !targetChoices.some((name) => (options as RawOptions)[name] !== undefined)) {
    const message = "Missing target: set one of module, command, http, or task";
    problems.push({ path, message, hint: callbackHint });
  }
  return problems;
}

function withoutBadOption(raw: RawOptions, name: string): RawOptions {
  const { [name]: invalid, ...rest } = raw;

  for (const group of [scheduleChoices, targetChoices] as readonly (readonly string[])[]) {
    // For mutually exclusive options, keep the first to check next, and drop the others.
    const others: readonly string[] = group.filter((key) => key !== name && raw[key] !== undefined);
    if (!group.includes(name) || others.length === 0) continue;
    const remaining = Object.entries(rest).filter(([key]) => !others.includes(key));
    return { ...Object.fromEntries(remaining), [name]: invalid };
  }

  if (name === "shell" && typeof raw.command === "string") return { ...rest, shell: true };
  if (name === "command") return { ...rest, command: raw.shell === true ? "x" : placeholders.command };
  return name in placeholders ? { ...rest, [name]: placeholders[name] } : rest;
}

/** Returns the option that caused the error, or an empty string if it concerns the whole timer. */
function failedOption({ code, details }: KronError): string {
  if (code === "KRON_CRON_INVALID") return "cron";
  if (code === "KRON_ZONE_INVALID") return "timezone";
  if (code === "KRON_PAYLOAD_INVALID") return "payload";
  const option = details?.option;
  return typeof option === "string" ? option : "";
}
