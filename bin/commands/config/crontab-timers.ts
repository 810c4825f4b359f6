/** Makes a timer of each entry of a crontab, with the same times and the same behaviour as under cron. */

import type { TimerDefinition } from "../../../src/core/model/definition.ts";
import type { ScheduleOptions } from "../../../src/core/options/options.ts";
import { parseCron } from "../../../src/core/time/cron-parse.ts";
import { commandName } from "../../../src/core/views/command-name.ts";
import { redactTarget } from "../../../src/core/views/redact.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { shellWord } from "../../format/printable.ts";
import { type CrontabEntry, type CrontabProblem, endsInBackground, splitCommand } from "./crontab-lines.ts";

/** What to do about users in a crontab of the system. */
export type UserChoice = "refuse" | "same" | "runuser";

/** The settings besides the crontab. */
export interface CrontabSettings {
  /** The zone for entries without `CRON_TZ`. */
  readonly zone: string;
  /** The directory of commands without `HOME`. */
  readonly home: string;
  /** The user whose commands Kron runs. */
  readonly user: string;
  readonly users: UserChoice;
  /** The path of `runuser`, as the PATH of a crontab may not include it. */
  readonly runuser: string;
  /** The users in /etc/passwd. A command that begins with one of them may be meant for that user. */
  readonly localUsers: Pick<ReadonlySet<string>, "has">;
  /** The home directory of another user; undefined if there is no such user. */
  readonly homeOf: (user: string) => string | undefined;
  /** Whether commands can start there. */
  readonly isDirectory: (path: string) => boolean;
  /** The beginning of all ids. */
  readonly idPrefix: string;
}

/** A timer and its entry. */
export interface CrontabTimer {
  readonly id: string;
  readonly options: ScheduleOptions;
  readonly entry: CrontabEntry;
}

/** Reads options as `schedule(id, options)` does, and throws the same errors. */
export type CheckTimer = (id: string, options: ScheduleOptions) => Omit<CrontabJob, "name">;

/** Timers, and the errors of other entries. */
export interface CrontabTimers {
  readonly timers: readonly CrontabTimer[];
  readonly problems: readonly CrontabProblem[];
  /** Entries whose dates never come, such as 31 February, which is a usual way to switch one off. */
  readonly neverDue: readonly CrontabEntry[];
}

/** Variables for cron itself, not for commands. */
const cronVariables: ReadonlySet<string> = new Set([
  ...["CRON_TZ", "MAILTO", "MAILFROM", "CONTENT_TYPE", "CONTENT_TRANSFER_ENCODING", "RANDOM_DELAY"],
]);
const defaultShell = "/bin/sh";
const defaultPath = "/usr/bin:/bin";
/** The sizes of the fields. A greater step only matches the first value, like a step of that size. */
const fieldSizes = [60, 24, 31, 12, 7] as const;
/** The bounds of an open random range in each field. Days stop at 28 so that the job runs every month. */
const randomBounds = [
  [0, 59],
  [0, 23],
  [1, 28],
  [1, 12],
  [0, 6],
] as const;
/** Users of Debian with the names of programs. */
const programs: ReadonlySet<string> = new Set(["backup", "list", "lp", "mail", "man", "news", "sync"]);

/** Makes a timer of each entry, in order. `known`: existing timers of this crontab; `taken`: ids of others. */
export function crontabTimers(
  entries: readonly CrontabEntry[],
  settings: CrontabSettings,
  check: CheckTimer,
  known: ReadonlyMap<string, { readonly definition: TimerDefinition; readonly payload: unknown }> = new Map(),
  taken: ReadonlySet<string> = new Set(),
): CrontabTimers {
  const made: { readonly job: CrontabJob; readonly options: ScheduleOptions; readonly entry: CrontabEntry }[] = [];
  const problems: CrontabProblem[] = [];
  const neverDue: CrontabEntry[] = [];
  for (const entry of entries) {
    const wrongUser = judgeUser(entry, settings);
    if (wrongUser !== undefined) {
      problems.push(wrongUser);
      continue;
    }
    const name = `${settings.idPrefix}${commandName(splitCommand(entry.command).shellText)}`;
    const options = optionsOf(entry, settings);
    try {
      made.push({ job: { name, ...check(name, options) }, options, entry });
    } catch (error) {
      if (isNeverDue(entry.expression, error)) neverDue.push(entry);
      else problems.push(problemOf(entry, error));
    }
  }
  const ids = crontabIds(
    made.map(({ job }) => job),
    known,
    taken,
  );
  const timers = made.map(({ options, entry }, at) => ({ id: ids[at] as string, options, entry }));
  return { timers, problems, neverDue };
}

function optionsOf(entry: CrontabEntry, settings: CrontabSettings): ScheduleOptions {
  const { variables } = entry;
  const { shellText, input } = splitCommand(entry.command);
  const shell = variables.get("SHELL") || defaultShell;
  const text = endsInBackground(shellText) ? leftBehind(shellText, shell) : shellText;
  const own = environmentOf(entry);
  const user = otherUser(entry, settings);
  const home = variables.get("HOME") || settings.home;
  const env = user === undefined ? own : { ...userVariables(user, settings), ...own };
  return {
    cron: hashRandomRanges(stepsOfCron(entry.expression)),
    timezone: variables.get("CRON_TZ") || settings.zone,
    ...(user === undefined ? plainCommand(text, shell) : { command: commandOfUser(user, settings, env, shell, text) }),
    // Another user may have access to a home directory that Kron's own has not, so the command itself changes to it.
    cwd: user === undefined && settings.isDirectory(home) ? home : "/",
    ...(Object.keys(env).length > 0 && { env }),
    ...(input !== undefined && { payload: input }),
    // As in cron: a run starts even if the one before still runs. Missed runs are not made up for, and failed ones not retried.
    overlap: "allow",
    misfire: "skip",
    retry: false,
  };
}

/** Converts steps to their meaning in Debian's cron: `5/15` is 5, and a step beyond the end of the field only matches the first value. */
function stepsOfCron(expression: string): string {
  return expression.replace(/(?<![^\s,])(\w+)\/\S+/g, "$1").replace(/\/(\d+)/g, (whole, step, offset) => {
    const size = fieldSizes[fieldIndexAt(expression, offset)] ?? 1;
    return Number(step) > size ? `/${size}` : whole;
  });
}

/** cronie and OpenBSD pick one random value from `0~59` when they load the crontab. `H(0-59)` picks one based on the timer's ID. */
function hashRandomRanges(expression: string): string {
  return expression.replace(/(\w*)~(\w*)/g, (_, from: string, to: string, offset: number) => {
    const [min, max] = randomBounds[fieldIndexAt(expression, offset)] ?? [];
    return `H(${from || min}-${to || Math.max(Number(from) || 0, max ?? 0)})`;
  });
}

function fieldIndexAt(expression: string, offset: number): number {
  return expression.slice(0, offset).split(/[ \t]+/).length - 1;
}

function plainCommand(text: string, shell: string): Pick<ScheduleOptions, "command" | "shell"> {
  return shell === defaultShell ? { command: text, shell: true } : { command: [shell, "-c", text] };
}

/** The command of a background job. It gets its own session, so that it survives the end of the job and of Kron. Its output is dropped. */
function leftBehind(text: string, shell: string): string {
  return `$(command -v setsid) ${shellWord(shell)} -c ${shellWord(text)} >/dev/null 2>&1`;
}

/** The variables that cron sets for the commands of a user. */
function userVariables(user: string, { homeOf }: CrontabSettings): Record<string, string> {
  return { HOME: homeOf(user) ?? "/", LOGNAME: user, SHELL: defaultShell, PATH: defaultPath };
}

/** With only these variables, as those of the runtime may be secrets. */
function commandOfUser(
  user: string,
  { runuser }: CrontabSettings,
  env: Readonly<Record<string, string>>,
  shell: string,
  text: string,
): string[] {
  const variables = Object.keys(env).map((name) => `${name}="$${name}"`);
  const script = `cd "$HOME" 2>/dev/null; exec /usr/bin/env -i ${variables.join(" ")} "$0" "$@"`;
  return [runuser, "-u", user, "--", defaultShell, "-c", script, shell, "-c", text];
}

function environmentOf({ variables }: CrontabEntry): Record<string, string> {
  const env: Record<string, string> = {};
  for (const [name, value] of variables) {
    // cron takes this literally, so it must not become a reference to a variable of the runtime.
    if (!cronVariables.has(name)) env[name] = value.replace(/\$\{env:/g, "$$$&");
  }
  return env;
}

function otherUser({ user }: CrontabEntry, settings: CrontabSettings): string | undefined {
  return user === undefined || user === settings.user || settings.users === "same" ? undefined : user;
}

/** Also detects a file that was read as the other kind, with or without a user in each line. */
function judgeUser(
  { line, user, userColumn, column, expression, command }: CrontabEntry,
  settings: CrontabSettings,
): CrontabProblem | undefined {
  if (user === undefined) {
    const [word = ""] = command.split(/[ \t]/, 1);
    if (!settings.localUsers.has(word) || programs.has(word)) return undefined;
    const message = `Expected a command, got ${word}, which is a user`;
    return {
      line,
      column: column + expression.length + 1,
      message,
      hint: "Add --system for a crontab with a user in each line",
    };
  }
  const place = { line, column: userColumn };
  if (user === settings.user) return undefined;
  if (settings.homeOf(user) === undefined) {
    const hint = "Remove --system for a crontab without users";
    return { ...place, message: `Expected a user of this machine, got ${user}`, hint };
  }
  if (settings.users !== "refuse") return undefined;
  const message = `Expected commands of ${settings.user}, who runs Kron here, got one of ${user}`;
  const hint = "Use --users runuser where Kron runs as root, or --users same to run them all as that user";
  return { ...place, message, hint };
}

function isNeverDue(expression: string, error: unknown): boolean {
  if (!isKronError(error, "KRON_CRON_INVALID") || error.details?.field !== "dayOfMonth") return false;
  try {
    return parseCron(stepsOfCron(expression), 0).kind === "fields";
  } catch {
    // The expression does not follow the grammar, and the first error says so.
    return false;
  }
}

function problemOf({ line, column, variables }: CrontabEntry, error: unknown): CrontabProblem {
  if (!isKronError(error)) throw error;
  // The zone of the machine was checked before.
  const isVariable = error.code === "KRON_ZONE_INVALID";
  const offset = error.code === "KRON_CRON_INVALID" ? error.details?.offset : undefined;
  return {
    line,
    column: column + (typeof offset === "number" ? offset : 0),
    message: isVariable ? `Expected an IANA time zone in the line CRON_TZ=${variables.get("CRON_TZ")}` : error.message,
    ...(error.hint !== undefined && { hint: error.hint }),
  };
}

// Finds the timer of each entry, as a crontab has no ids. An entry belongs to the timer with the same command and times, otherwise to one
// with the same program and times, otherwise to one with the same command. The rest are new.

interface CrontabJob {
  /** The id, without the number that tells jobs of one program apart. */
  readonly name: string;
  readonly definition: TimerDefinition;
  readonly payload: unknown;
}

/** An id for each of `jobs`, in their order. `known` are the timers of the same crontab, `taken` the ids of others. */
function crontabIds(
  jobs: readonly CrontabJob[],
  known: ReadonlyMap<string, Omit<CrontabJob, "name">>,
  taken: ReadonlySet<string>,
): string[] {
  const ids = new Map<CrontabJob, string>();
  const used = new Set([...taken, ...known.keys()]);
  const left = new Map(
    [...known].map(([id, timer]) => [id, { ...timer, name: id.replace(/-(\d+|[0-9a-f]{8})$/, "") }]),
  );
  for (const keyOf of [exactKey, placeKey, commandKey]) {
    const byKey = new Map<string, string[]>();
    for (const [id, timer] of left) byKey.set(keyOf(timer), [...(byKey.get(keyOf(timer)) ?? []), id]);
    for (const job of jobs) {
      const id = ids.has(job) ? undefined : byKey.get(keyOf(job))?.shift();
      if (id === undefined) continue;
      ids.set(job, id);
      left.delete(id);
    }
  }
  return jobs.map((job) => {
    let id = ids.get(job) ?? job.name;
    for (let number = 2; !ids.has(job) && used.has(id); number += 1) id = `${job.name}-${number}`;
    used.add(id);
    return id;
  });
}

function exactKey(job: CrontabJob): string {
  return `${timesOf(job)}\n${commandKey(job)}`;
}

function commandKey({ definition: { target }, payload }: CrontabJob): string {
  // A runtime does not return secrets, so they are left out on both sides.
  const shown = redactTarget(target);
  return JSON.stringify([shown.kind === "command" ? shown.command : shown, payload]);
}

function placeKey(job: CrontabJob): string {
  return `${timesOf(job)}\n${job.name}`;
}

function timesOf({ definition: { schedule } }: CrontabJob): string {
  return schedule.kind === "cron" ? schedule.expression : schedule.kind;
}
