/**
 * Converts crontab entries to timers that mimic cron. `crontabDifferences` in `import-crontab.ts` lists where they
 * differ.
 */

import type { ItemDefinition } from "../../../src/core/model/items/item-definition.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { parseCron } from "../../../src/core/time/cron-parse.ts";
import { commandName } from "../../../src/core/views/command-name.ts";
import { redactTarget } from "../../../src/core/views/redact.ts";
import { ignoreErrors, isKronError } from "../../../src/primitives/errors.ts";
import { type CrontabEntry, type CrontabProblem, splitCommand } from "./crontab-lines.ts";

/** How to handle system crontab entries that belong to another user. */
export type OtherUsersPolicy = "reject" | "same" | "runuser";

/** Everything the conversion depends on apart from the crontab itself. */
export interface CrontabSettings {
  /** The time zone for entries without `CRON_TZ`. */
  readonly zone: string;
  /** The working directory for entries without `HOME`. */
  readonly home: string;
  /** The user that Kron runs as. */
  readonly user: string;
  readonly users: OtherUsersPolicy;
  /** The path to `runuser`, which may not be on the crontab's PATH. */
  readonly runuser: string;
  /** The users in /etc/passwd. A command that starts with a user name suggests a system crontab. */
  readonly localUsers: Pick<ReadonlySet<string>, "has">;
  /** Returns a user's home directory, or undefined if the user doesn't exist. */
  readonly homeOf: (user: string) => string | undefined;
  readonly isDirectory: (path: string) => boolean;
  readonly idPrefix: string;
}

/** A timer and the entry that it came from. */
export interface CrontabTimer {
  readonly id: string;
  readonly options: ScheduleOptions;
  readonly entry: CrontabEntry;
}

/** Validates options the way `schedule(id, options)` does, and throws the same errors. */
export type ValidateTimer = (id: string, options: ScheduleOptions) => Omit<CrontabJob, "name">;

/** The converted timers, and the entries that couldn't be converted. */
export interface CrontabTimers {
  readonly timers: readonly CrontabTimer[];
  readonly problems: readonly CrontabProblem[];
  /** Entries with an impossible date such as February 31, which is a common way to disable one. */
  readonly neverDue: readonly CrontabEntry[];
}

/** Variables that configure cron itself and aren't passed to commands. */
const cronVariables: ReadonlySet<string> = new Set([
  "CRON_TZ",
  "MAILTO",
  "MAILFROM",
  "CONTENT_TYPE",
  "CONTENT_TRANSFER_ENCODING",
  "RANDOM_DELAY",
]);
const defaultShell = "/bin/sh";
const defaultPath = "/usr/bin:/bin";
/** The number of values in each field. A larger step matches only the first value, just like a step of this size. */
const fieldSizes = [60, 24, 31, 12, 7] as const;
/** The bounds of an open random range in each field. Days stop at 28 so that the job runs every month. */
const randomBounds = [
  [0, 59],
  [0, 23],
  [1, 28],
  [1, 12],
  [0, 6],
] as const;
/** Debian system users that share their name with a program. */
const programUserNames: ReadonlySet<string> = new Set(["backup", "list", "lp", "mail", "man", "news", "sync"]);

/**
 * Converts entries to timers, in order. `existing` holds the timers from an earlier import of this crontab, and `taken`
 * the IDs used by other sources.
 */
export function convertCrontab(
  entries: readonly CrontabEntry[],
  settings: CrontabSettings,
  validate: ValidateTimer,
  existing: ReadonlyMap<string, { readonly definition: ItemDefinition; readonly payload: unknown }> = new Map(),
  taken: ReadonlySet<string> = new Set(),
): CrontabTimers {
  const converted: { readonly job: CrontabJob; readonly options: ScheduleOptions; readonly entry: CrontabEntry }[] = [];
  const problems: CrontabProblem[] = [];
  const neverDue: CrontabEntry[] = [];

  for (const entry of entries) {
    const userProblem = checkUser(entry, settings);
    if (userProblem !== undefined) {
      problems.push(userProblem);
      continue;
    }

    const name = `${settings.idPrefix}${commandName(splitCommand(entry.command).shellText)}`;
    const options = entryToOptions(entry, settings);
    try {
      converted.push({ job: { name, ...validate(name, options) }, options, entry });
    } catch (error) {
      if (isNeverDue(entry.expression, error)) neverDue.push(entry);
      else problems.push(errorToProblem(entry, error));
    }
  }

  const ids = assignIds(
    converted.map(({ job }) => job),
    existing,
    taken,
  );
  const timers = converted.map(({ options, entry }, at) => ({ id: ids[at] as string, options, entry }));
  return { timers, problems, neverDue };
}

function entryToOptions(entry: CrontabEntry, settings: CrontabSettings): ScheduleOptions {
  const { variables } = entry;
  const { shellText: text, input } = splitCommand(entry.command);
  const shell = variables.get("SHELL") || defaultShell;

  const entryEnv = environmentOf(entry);
  const user = otherUser(entry, settings);
  const home = variables.get("HOME") || settings.home;
  const env = user === undefined ? entryEnv : { ...userVariables(user, settings), ...entryEnv };

  return {
    cron: hashRandomRanges(normalizeSteps(entry.expression)),
    timezone: variables.get("CRON_TZ") || settings.zone,
    ...(user === undefined ? plainCommand(text, shell) : { command: runuserCommand(user, settings, env, shell, text) }),
    // Kron may not be allowed into another user's home directory, so that command changes directory itself.
    cwd: user === undefined && settings.isDirectory(home) ? home : "/",
    ...(Object.keys(env).length > 0 && { env }),
    ...(input !== undefined && { payload: input }),
    // Match cron: background processes stay, runs may overlap, missed runs are skipped, and failures aren't retried.
    keepBackground: true,
    overlap: "allow",
    misfire: "skip",
    retry: false,
  };
}

/**
 * Rewrites steps to mean what they do in Debian's cron: `5/15` is just 5, and a step larger than the field matches only
 * its first value.
 */
function normalizeSteps(expression: string): string {
  return expression.replace(/(?<![^\s,])(\w+)\/\S+/g, "$1").replace(/\/(\d+)/g, (match, step, offset) => {
    const size = fieldSizes[fieldIndexAt(expression, offset)] ?? 1;
    return Number(step) > size ? `/${size}` : match;
  });
}

/**
 * cronie and OpenBSD pick one random value from `0~59` when they load the crontab. `H(0-59)` picks one based on the
 * timer's ID.
 */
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

/** The environment variables that cron sets for a user's commands. */
function userVariables(user: string, { homeOf }: CrontabSettings): Record<string, string> {
  return { HOME: homeOf(user) ?? "/", LOGNAME: user, SHELL: defaultShell, PATH: defaultPath };
}

/**
 * Builds a `runuser` command line. It passes on only the variables in `env`, because the runtime's environment may hold
 * secrets.
 */
function runuserCommand(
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
    // cron takes values literally, so escape anything that Kron would expand as an environment variable.
    if (!cronVariables.has(name)) env[name] = value.replace(/\$\{env:/g, "$$$&");
  }
  return env;
}

function otherUser({ user }: CrontabEntry, settings: CrontabSettings): string | undefined {
  return user === undefined || user === settings.user || settings.users === "same" ? undefined : user;
}

/** Validates the entry's user. Also detects a system crontab being parsed as a user crontab, and vice versa. */
function checkUser(
  { line, user, userColumn, column, expression, command }: CrontabEntry,
  settings: CrontabSettings,
): CrontabProblem | undefined {
  if (user === undefined) {
    const [word = ""] = command.split(/[ \t]/, 1);
    if (!settings.localUsers.has(word) || programUserNames.has(word)) return undefined;
    const message = `Expected a command, got the user name ${word}`;
    return {
      line,
      column: column + expression.length + 1,
      message,
      hint: "Add --system if each line has a user field",
    };
  }

  const position = { line, column: userColumn };
  if (user === settings.user) return undefined;
  if (settings.homeOf(user) === undefined) {
    const hint = "Remove --system if the lines have no user field";
    return { ...position, message: `User ${user} doesn't exist on this machine`, hint };
  }
  if (settings.users !== "reject") return undefined;

  const message = `This entry runs as ${user}, but Kron runs as ${settings.user}`;
  const hint = "Use --users runuser if Kron runs as root, or --users same to run everything as Kron's user";
  return { ...position, message, hint };
}

function isNeverDue(expression: string, error: unknown): boolean {
  if (!isKronError(error, "KRON_CRON_INVALID") || error.details?.field !== "dayOfMonth") return false;
  // If it's a syntax error after all, the original error already reports that.
  return ignoreErrors(() => parseCron(normalizeSteps(expression), 0).kind === "fields") ?? false;
}

function errorToProblem({ line, column, variables }: CrontabEntry, error: unknown): CrontabProblem {
  if (!isKronError(error)) throw error;
  // The default zone has already been validated, so the bad one must come from CRON_TZ.
  const isVariable = error.code === "KRON_ZONE_INVALID";
  const offset = error.code === "KRON_CRON_INVALID" ? error.details?.offset : undefined;
  return {
    line,
    column: column + (typeof offset === "number" ? offset : 0),
    message: isVariable ? `Expected an IANA time zone, got CRON_TZ=${variables.get("CRON_TZ")}` : error.message,
    ...(error.hint !== undefined && { hint: error.hint }),
  };
}

// Crontab entries have no IDs, so a re-import has to match them to existing timers. We match on command and schedule
// first, then on program name and schedule, then on command alone. Unmatched entries become new timers.

interface CrontabJob {
  /** The ID without the suffix that distinguishes entries for the same program. */
  readonly name: string;
  readonly definition: ItemDefinition;
  readonly payload: unknown;
}

/**
 * Assigns each job an ID, in order. `existing` holds this crontab's existing timers, and `taken` the IDs used by other
 * sources.
 */
function assignIds(
  jobs: readonly CrontabJob[],
  existing: ReadonlyMap<string, Omit<CrontabJob, "name">>,
  taken: ReadonlySet<string>,
): string[] {
  const ids = new Map<CrontabJob, string>();
  const used = new Set([...taken, ...existing.keys()]);
  const unmatched = new Map(
    [...existing].map(([id, timer]) => [id, { ...timer, name: id.replace(/-(\d+|[0-9a-f]{8})$/, "") }]),
  );
  for (const keyOf of [exactKey, scheduleAndNameKey, commandKey]) {
    const byKey = new Map<string, string[]>();
    for (const [id, timer] of unmatched) byKey.set(keyOf(timer), [...(byKey.get(keyOf(timer)) ?? []), id]);
    for (const job of jobs) {
      const id = ids.has(job) ? undefined : byKey.get(keyOf(job))?.shift();
      if (id === undefined) continue;
      ids.set(job, id);
      unmatched.delete(id);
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
  return `${scheduleKey(job)}\n${commandKey(job)}`;
}

function commandKey({ definition: { target }, payload }: CrontabJob): string {
  // The runtime never returns secrets, so compare the redacted forms.
  const redactedTarget = redactTarget(target);
  return JSON.stringify([redactedTarget.kind === "command" ? redactedTarget.command : redactedTarget, payload]);
}

function scheduleAndNameKey(job: CrontabJob): string {
  return `${scheduleKey(job)}\n${job.name}`;
}

function scheduleKey({ definition: { schedule } }: CrontabJob): string {
  return schedule.kind === "cron" ? schedule.expression : schedule.kind;
}
