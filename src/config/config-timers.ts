/** Reads the timers of a configuration with the checks of `schedule`, and collects all problems. */

import { copyPayload } from "../core/model/payload.ts";
import { isPlainObject, type RawOptions } from "../core/options/option-parser.ts";
import { parseScheduleOptions, scheduleChoices } from "../core/options/options.ts";
import { targetChoices } from "../core/options/target-options.ts";
import type { DeclaredTimer } from "../core/plan/sync-plan.ts";
import type { Recurrences } from "../engine/scheduling/recurrences.ts";
import { describe, quote } from "../primitives/describe.ts";
import { isKronError, type KronError } from "../primitives/errors.ts";
import type { DeclaredTimerOptions } from "./kron-options.ts";
import { withZone } from "./schedule-call.ts";

/** An error in a configuration, and its place: `timers.backup.cron`. */
export interface ConfigProblem {
  readonly path: string;
  readonly message: string;
  readonly hint?: string;
}

/** A timer of a configuration, with its original options and the defaults of the configuration. */
export interface ConfiguredTimer extends DeclaredTimer {
  readonly options: DeclaredTimerOptions;
}

/** The timers of a configuration, or its errors. */
export interface ConfigTimers {
  readonly timers: readonly ConfiguredTimer[];
  readonly problems: readonly ConfigProblem[];
}

/** Valid values that replace wrong options while the other options are checked. Options without one are left out instead. */
const substitutes: Readonly<Record<string, unknown>> = {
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
const callbackHint = "Callbacks belong to applications: kron.schedule(id, options, callback)";
/** A timer has no more options than this, so the checks end. */
const problemsPerTimerMax = 40;

/** Reads the timers of a configuration; `zone` is for `cron` timers without their own. */
export function readConfigTimers(value: unknown, zone: string | undefined, recurrences: Recurrences): ConfigTimers {
  const timers: ConfiguredTimer[] = [];
  const problems: ConfigProblem[] = [];
  if (value === undefined) return { timers, problems };
  if (!isPlainObject(value)) {
    const message = `Expected timers to be an object of timers by their ids, got ${describe(value)}`;
    return { timers, problems: [{ path: "timers", message }] };
  }
  for (const [id, raw] of Object.entries(value)) {
    const options = withZone(raw, zone);
    const found = judge(id, options, recurrences);
    problems.push(...found);
    if (found.length === 0) timers.push(timerOf(id, options as DeclaredTimerOptions, recurrences));
  }
  return { timers, problems };
}

/** `timers.backup`, or `timers["my backup"]` if the id is not a plain word. */
function timerPath(id: string): string {
  return /^[A-Za-z_][\w:-]*$/.test(id) ? `timers.${id}` : `timers[${quote(id)}]`;
}

function timerOf(id: string, options: DeclaredTimerOptions, recurrences: Recurrences): ConfiguredTimer {
  const { definition, atMs, payload, tags } = parse(id, options, recurrences);
  return { id, definition, atMs, payload: copyPayload(payload), ...(tags !== undefined && { tags }), options };
}

function parse(id: string, options: unknown, recurrences: Recurrences): ReturnType<typeof parseScheduleOptions> {
  return parseScheduleOptions(id, options, (schedule) => recurrences.compile(id, schedule));
}

/** Collects all problems of a timer: after each error of `schedule`, it replaces the wrong option and checks again. */
function judge(id: string, options: unknown, recurrences: Recurrences): ConfigProblem[] {
  const path = timerPath(id);
  const problems: ConfigProblem[] = [];
  let rest = options;
  while (problems.length < problemsPerTimerMax) {
    try {
      parse(id, rest, recurrences);
      break;
    } catch (error) {
      if (!isKronError(error)) throw error;
      const option = optionOf(error);
      const name = option.split(/[.[]/, 1)[0] ?? "";
      const isThere = isPlainObject(rest) && rest[name] !== undefined;
      const hint = callbackNames.has(name) ? callbackHint : error.hint;
      const place = isThere ? `${path}.${option}` : path;
      const problem = { path: place, message: error.message, ...(hint !== undefined && { hint }) };
      if (problems.some(({ path: where, message }) => where === problem.path && message === problem.message)) break;
      problems.push(problem);
      if (!isThere) break;
      rest = without(rest as RawOptions, name);
    }
  }
  if (problems.length === 0 && !targetChoices.some((name) => (options as RawOptions)[name] !== undefined)) {
    const message = "Expected one of module, command, http and task, got none";
    problems.push({ path, message, hint: callbackHint });
  }
  return problems;
}

function without(raw: RawOptions, name: string): RawOptions {
  const { [name]: wrong, ...rest } = raw;
  for (const group of [scheduleChoices, targetChoices] as readonly (readonly string[])[]) {
    // If several exclude each other, the first is checked next, and the others are left out.
    const others: readonly string[] = group.filter((one) => one !== name && raw[one] !== undefined);
    if (!group.includes(name) || others.length === 0) continue;
    const kept = Object.entries(rest).filter(([one]) => !others.includes(one));
    return { ...Object.fromEntries(kept), [name]: wrong };
  }
  if (name === "shell" && typeof raw.command === "string") return { ...rest, shell: true };
  if (name === "command") return { ...rest, command: raw.shell === true ? "x" : substitutes.command };
  return name in substitutes ? { ...rest, [name]: substitutes[name] } : rest;
}

/** The option with the error; empty if the error is about the timer as a whole. */
function optionOf({ code, details }: KronError): string {
  if (code === "KRON_CRON_INVALID") return "cron";
  if (code === "KRON_ZONE_INVALID") return "timezone";
  if (code === "KRON_PAYLOAD_INVALID") return "payload";
  const option = details?.option;
  return typeof option === "string" ? option : "";
}
