/** `kron import crontab`: converts each crontab to a configuration. The code of `kron sync` applies it, or `--as-config` prints it. */

import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { homedir, userInfo } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { readConfigTimers } from "../../../src/config/config-timers.ts";
import { readRegistration } from "../../../src/engine/commands/registration.ts";
import type { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { localZoneName } from "../../../src/system/zone-source.ts";
import { counted } from "../../../src/text/format.ts";
import { withStorage } from "../../connect/connect.ts";
import { makeRecurrences } from "../../connect/recurrences.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { answer } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import {
  type Crontab,
  type CrontabEntry,
  type CrontabProblem,
  endsInBackground,
  readCrontab,
  splitCommand,
} from "./crontab-lines.ts";
import {
  type CheckTimer,
  type CrontabSettings,
  type CrontabTimer,
  type CrontabTimers,
  crontabTimers,
  type UserChoice,
} from "./crontab-timers.ts";
import { type SyncOptions, syncConfig } from "./sync.ts";
import { withTimerStore } from "./timer-store.ts";

/** If a directory service does not answer in this time, the user counts as unknown. */
const getentMsMax = 30_000;

/** Without `prune` and `--no-prune`, timers whose entries were removed from a file are cancelled. */
type ImportCrontabOptions = SyncOptions &
  Options<"home" | "prefix", "user" | "system" | "skipInvalid" | "asConfig"> & { readonly users?: UserChoice };

interface Reading {
  readonly source: CrontabSource;
  readonly timers: readonly CrontabTimer[];
  readonly problems: readonly CrontabProblem[];
  readonly differences: readonly CrontabDifference[];
}

/** Imports crontabs, or prints the changes. `files` may have directories, whose files are read as by cron. */
export async function importCrontab(
  context: CommandContext,
  files: readonly string[],
  options: ImportCrontabOptions,
): Promise<ExitCodeValue> {
  const recurrences = makeRecurrences();
  const settings = settingsOf(options, recurrences, context.zoneName);
  if ((files.length === 0) !== (options.user === true)) {
    throw new CommandError(ExitCode.USAGE, "Expected either files, - for standard input, or --user for `crontab -l`");
  }
  const readings = await convert(context, files, options.system === true, settings, recurrences);
  const wrong = readings.filter(({ problems }) => problems.length > 0);
  if (wrong.length > 0 && options.skipInvalid !== true) return reportProblems(context, wrong, options.asConfig);
  const { output } = context;
  if (options.asConfig === true) {
    for (const problem of wrong.flatMap(({ problems }) => problems)) output.message(`skipped: ${problemText(problem)}`);
    const name = readings.length === 1 ? readings[0]?.source.name : "crontab files";
    output.json({ name, timers: declared(readings.flatMap(({ timers }) => timers)) });
    return ExitCode.OK;
  }
  let exitCode: ExitCodeValue = ExitCode.OK;
  for (const reading of readings) {
    const { source, timers, problems, differences } = reading;
    const config = { ...readConfigTimers(declared(timers), undefined, recurrences), source: source.name };
    // An entry that cannot be read may belong to any timer, so none is cancelled then.
    const prune = (options.prune ?? source.isLasting) && problems.length === 0;
    const facts = { entries: timers.map(({ id, entry: { line } }) => ({ id, line })), problems, differences };
    if (readings.length > 1 && !output.options.isJson) output.line(`${printable(source.name)}:`);
    const code = await syncConfig(context, config, { ...options, prune }, facts);
    if (code !== ExitCode.OK) exitCode = code;
    if (!output.options.isJson) printNotes(context, reading, readings.length > 1);
  }
  return exitCode;
}

/** Converts the crontabs. An entry that has a timer from an earlier import keeps its id. */
async function convert(
  context: CommandContext,
  files: readonly string[],
  isSystem: boolean,
  settings: CrontabSettings,
  recurrences: Recurrences,
): Promise<Reading[]> {
  const marks = await withStorage(context, async (storage) => (await storage.openMarks()).read());
  const taken = new Set([...marks.values()].flatMap((ids) => [...ids.keys()]));
  const check: CheckTimer = (id, own) => readRegistration(id, own, recurrences, 0);
  const readings: Reading[] = [];
  for (const source of crontabSources(files, settings.user, isSystem, [...marks.keys()])) {
    const own = new Set(marks.get(source.name)?.keys());
    const known = own.size === 0 ? undefined : await withTimerStore(context, true, (store) => store.recorded(own));
    const crontab = readCrontab(source.text, source.isSystem);
    const made = crontabTimers(
      crontab.entries,
      settings,
      check,
      known,
      new Set([...taken].filter((id) => !own.has(id))),
    );
    for (const { id } of made.timers) taken.add(id);
    const problems = [...crontab.problems, ...made.problems].sort((a, b) => a.line - b.line);
    readings.push({ source, timers: made.timers, problems, differences: crontabDifferences(crontab, made, settings) });
  }
  return readings;
}

function declared(timers: readonly CrontabTimer[]): object {
  return Object.fromEntries(timers.map(({ id, options }) => [id, options]));
}

function settingsOf(options: ImportCrontabOptions, recurrences: Recurrences, named?: string): CrontabSettings {
  const { home = homedir(), prefix = "cron:" } = options;
  const zone = named ?? localZoneName();
  // Reports a wrong zone once, not for each entry.
  try {
    recurrences.compile("", { kind: "cron", expression: "@daily", timezone: zone, dst: "vixie", dayMatch: "or" });
  } catch (error) {
    if (!isKronError(error, "KRON_ZONE_INVALID") || named !== undefined) throw error;
    const message = `Expected this machine to have an IANA time zone, got TZ=${process.env.TZ ?? zone}`;
    throw new CommandError(ExitCode.USAGE, message, "Name the zone of the crontab, such as --tz Europe/Riga");
  }
  const { username, uid } = userInfo();
  const runuser = ["/usr/sbin/runuser", "/sbin/runuser", "/usr/bin/runuser"].find((path) => existsSync(path));
  const users = options.users ?? (uid === 0 && runuser !== undefined ? "runuser" : "refuse");
  const localUsers = localHomes();
  return {
    zone,
    home,
    users,
    idPrefix: prefix,
    user: username,
    runuser: runuser ?? "runuser",
    localUsers,
    homeOf: homesOfUsers(localUsers),
    isDirectory: (path) => statSync(path, { throwIfNoEntry: false })?.isDirectory() === true,
  };
}

/** The home directories of the users in /etc/passwd. */
function localHomes(): ReadonlyMap<string, string | undefined> {
  try {
    return homesIn(readFileSync("/etc/passwd", "utf8"));
  } catch {
    // Windows and sandboxes have no such file. Then no user is known.
    return new Map();
  }
}

/** Finds the home directory of a user: in /etc/passwd, or with `getent`, which also knows users of a directory service such as LDAP. */
function homesOfUsers(local: ReadonlyMap<string, string | undefined>): (user: string) => string | undefined {
  const others = new Map<string, string | undefined>();
  return (user) => {
    if (local.has(user)) return local.get(user);
    if (!others.has(user)) others.set(user, homeByGetent(user));
    return others.get(user);
  };
}

function homeByGetent(user: string): string | undefined {
  // `getent` would take this for an option.
  if (user.startsWith("-")) return undefined;
  try {
    const output = execFileSync("getent", ["passwd", user], {
      timeout: getentMsMax,
      stdio: ["ignore", "pipe", "ignore"],
    });
    return homesIn(output.toString("utf8")).get(user);
  } catch {
    // `getent` does not know the user, or does not exist here.
    return undefined;
  }
}

/** Reads lines of passwd(5). */
function homesIn(lines: string): Map<string, string | undefined> {
  const fields = lines.split("\n").map((line) => line.split(":"));
  return new Map(fields.map(([user = "", , , , , home]) => [user, home]));
}

function reportProblems(context: CommandContext, wrong: readonly Reading[], isConfig = false): ExitCodeValue {
  const { output } = context;
  // The problems are the result, as in `kron doctor`. But they must not end in the file of a configuration.
  const print = (text: string): void => (isConfig ? output.message(text) : output.line(text));
  let count = 0;
  for (const { source, problems } of wrong) {
    count += problems.length;
    answer(context, { source: source.name, outcome: "refused", problems }, () => {
      if (wrong.length > 1) print(`${printable(source.name)}:`);
      for (const problem of problems) print(problemText(problem));
    });
  }
  if (output.options.isJson) return ExitCode.USAGE;
  const place = wrong.length > 1 ? `${wrong.length} crontabs` : `the ${printable(wrong[0]?.source.name ?? "")}`;
  const hint = "Add --skip-invalid to import the other entries";
  throw new CommandError(ExitCode.USAGE, `${counted(count, "problem")} in ${place}, nothing was changed`, hint);
}

function problemText({ line, column, message, hint }: CrontabProblem): string {
  return `line ${line}, column ${column}: ${printable(message)}${hint === undefined ? "" : ` (${printable(hint)})`}`;
}

/** Prints the skipped entries, and the differences from cron. */
function printNotes({ output }: CommandContext, { problems, differences }: Reading, isOneOfMany: boolean): void {
  for (const problem of problems) output.message(`skipped: ${problemText(problem)}`);
  if (problems.length > 0) {
    const [entries, they] = problems.length === 1 ? ["1 entry", "it is"] : [`${problems.length} entries`, "they are"];
    output.line(`skipped: ${entries}; no timers are removed until ${they} corrected`);
  }
  // Differences for all entries are printed once if there is only one crontab.
  const shown = isOneOfMany ? differences.filter(({ lines }) => lines.length > 0) : differences;
  output.line();
  if (shown.length === 0) return;
  output.line("Compared with cron:");
  for (const { lines, message } of shown) {
    const where = lines.length === 0 ? "" : ` (${lines.length === 1 ? "line" : "lines"} ${lines.join(", ")})`;
    output.line(`  - ${message}${where}`);
  }
  if (isOneOfMany) output.line();
}

/** The text of a crontab, and the name under which its timers are marked. */
interface CrontabSource {
  readonly text: string;
  readonly name: string;
  /** Whether the lines have a user before the command. */
  readonly isSystem: boolean;
  /** Whether the next import will have the same crontab under this name, so that removed entries can be recognised. */
  readonly isLasting: boolean;
}

const bytesMax = 1024 * 1024;
const crontabMsMax = 30_000;
const standardInput = 0;

/** Reads the crontabs; without `files` that of the user. Missing files in `marked` count as empty. Throws `CommandError`. */
function crontabSources(
  files: readonly string[],
  user: string,
  isSystem: boolean,
  marked: readonly string[],
): CrontabSource[] {
  if (files.length === 0) {
    return [{ text: decoded(listed(), "crontab -l"), name: `crontab of ${user}`, isSystem, isLasting: true }];
  }
  return files.flatMap((file): CrontabSource[] => {
    if (file === "-") {
      const name = "standard input";
      return [
        { text: decoded(bytesOf(standardInput, name), name), name: `crontab ${name}`, isSystem, isLasting: false },
      ];
    }
    const path = resolve(file);
    if (statSync(path, { throwIfNoEntry: false })?.isDirectory() !== true) return [crontabFile(path, isSystem)];
    // As in cron: a file with a dot in its name is a backup, or from a package manager.
    const present = readdirSync(path).filter((name) => /^[\w-]+$/.test(name));
    const gone = marked.filter((name) => dirname(name) === `crontab ${path}` && !present.includes(basename(name)));
    return [
      ...present.sort().map((name) => crontabFile(join(path, name), isSystem)),
      ...gone.map((name) => ({ text: "", name, isSystem, isLasting: true })),
    ];
  });
}

function crontabFile(path: string, isSystem: boolean): CrontabSource {
  const hasUsers = isSystem || path === "/etc/crontab" || dirname(path) === "/etc/cron.d";
  return { text: decoded(bytesOf(path, path), path), name: `crontab ${path}`, isSystem: hasUsers, isLasting: true };
}

function bytesOf(file: number | string, name: string): Uint8Array {
  try {
    return readFileSync(file);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const exitCode = code === "ENOENT" ? ExitCode.NOT_FOUND : ExitCode.FAILURE;
    throw new CommandError(exitCode, `Cannot read ${printable(name)}: ${message}`);
  }
}

function listed(): Uint8Array {
  try {
    return execFileSync("crontab", ["-l"], {
      maxBuffer: bytesMax + 1,
      timeout: crontabMsMax,
      stdio: ["ignore", "pipe", "pipe"],
    });
  } catch (error) {
    const { code, stderr, message } = error as NodeJS.ErrnoException & { readonly stderr?: Buffer };
    const why = code === "ENOENT" ? "there is no command crontab" : stderr?.toString("utf8").trim() || message;
    throw new CommandError(ExitCode.NOT_FOUND, `Expected crontab -l to print a crontab: ${printable(why)}`);
  }
}

function decoded(bytes: Uint8Array, name: string): string {
  if (bytes.length > bytesMax) {
    throw new CommandError(ExitCode.USAGE, `Expected at most ${counted(bytesMax, "byte")} in ${printable(name)}`);
  }
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    // The decoder gives no further reason.
    throw new CommandError(ExitCode.USAGE, `Expected ${printable(name)} to be UTF-8`);
  }
}

// The differences between cron and Kron, for the entries of a crontab.

/** A difference. `lines` are the entries that it concerns; none if it concerns all. */
interface CrontabDifference {
  readonly code: string;
  readonly lines: readonly number[];
  readonly message: string;
}

/** The spans in which a step must go round evenly: minutes of an hour, hours of a day. */
const evenSpans = [60, 24] as const;

/** The differences. Those for every entry come first. */
export function crontabDifferences(
  { variables, returnLines }: Crontab,
  { timers, neverDue }: Pick<CrontabTimers, "timers" | "neverDue">,
  settings: CrontabSettings,
): CrontabDifference[] {
  const entries = timers.map(({ entry }) => entry);
  const having = (name: string): number[] => linesOf(entries, (entry) => entry.variables.has(name));
  const setting = (test: (name: string, value: string) => boolean): number[] =>
    variables.filter(({ name, value }) => test(name, value)).map(({ line }) => line);
  const some: CrontabDifference[] = [
    { code: "mail", lines: setting((name) => name.startsWith("MAIL")), message: texts.mailTo },
    { code: "cron-tz", lines: having("CRON_TZ"), message: texts.cronTz },
    { code: "tz", lines: having("TZ"), message: texts.tz },
    { code: "random-delay", lines: having("RANDOM_DELAY"), message: texts.randomDelay },
    { code: "shell", lines: linesOf(entries, hasOtherShell), message: texts.shell },
    { code: "literal-value", lines: setting((_name, value) => value.includes("$")), message: texts.literalValue },
    { code: "reboot", lines: linesOf(entries, ({ expression }) => expression === "@reboot"), message: texts.reboot },
    { code: "percent", lines: linesOf(entries, ({ command }) => command.includes("%")), message: texts.percent },
    { code: "uneven-step", lines: linesOf(entries, hasUnevenStep), message: texts.unevenStep },
    { code: "never-due", lines: neverDue.map(({ line }) => line), message: texts.neverDue },
    { code: "other-reading", lines: linesOf(entries, isReadOtherwise), message: texts.otherReading },
    { code: "background", lines: linesOf(entries, isLeftBehind), message: texts.background },
    { code: "writes", lines: linesOf(entries, ({ command }) => redirection.test(command)), message: texts.writes },
    { code: "user", lines: otherUsers(entries, settings), message: userText(settings) },
    { code: "carriage-return", lines: returnLines, message: texts.carriageReturn },
  ];
  return [...general(settings), ...some.filter(({ lines }) => lines.length > 0)];
}

function general({ zone, home }: CrontabSettings): CrontabDifference[] {
  const all = (code: string, message: string): CrontabDifference => ({ code, lines: [], message });
  return [
    all(
      "time-zone",
      `Times are in ${zone}, or in the CRON_TZ of the crontab. They stay so if the machine changes its zone; with cron they would not`,
    ),
    all("clock-changes", texts.clockChanges),
    all("overlap", texts.overlap),
    all("missed", texts.missed),
    all("failure", texts.failure),
    all("output", texts.output),
    all("environment", texts.environment),
    all("directory", `Commands start in ${home}, or in the HOME that the crontab sets, as under cron`),
    all("granularity", texts.granularity),
  ];
}

const texts = {
  clockChanges:
    'Clock changes are handled as in Debian\'s cron (dst: "vixie"); a clock that is set by hand never repeats a run',
  overlap:
    'overlap: "allow", as cron starts a run even if the one before has not ended; Kron\'s own default is "delay"',
  missed:
    'misfire: "skip", as cron skips due times that passed while the machine was off; they are recorded as missed. Kron\'s own default runs the latest one',
  failure: "retry: false, as cron has no retries. A run whose exit code is not 0 is dead; cron ignores the code",
  output: "Output is not mailed, but kept with the run: see `kron run logs`",
  environment:
    "Commands get the environment of the runtime, with its PATH, and the variables of the crontab. Under cron they get only HOME, LOGNAME, SHELL, PATH=/usr/bin:/bin and /etc/environment. A service of `kron install-service` also reads that file",
  granularity: "Runs start at second 0 of the minute, and at most as many at a time as the option concurrency allows",
  mailTo: "MAILTO and MAILFROM have no effect",
  cronTz: "CRON_TZ is the time zone of these entries; Debian's cron only passes it to the commands",
  tz: "TZ is set for the commands, but does not affect when they run, as under cron",
  randomDelay: "RANDOM_DELAY has no effect; use the option jitter",
  shell: "SHELL executes the command, started by Kron's shell",
  literalValue: "A $ in a value stays as it is: neither cron nor Kron inserts variables",
  reboot: "@reboot means each start of the runtime, not only of the machine",
  percent: "% ends the command, and what follows is its standard input; \\% is a percent sign, as under cron",
  unevenStep: "Steps begin again with each hour or day, as under cron; for equal intervals use `every`",
  neverDue: "These dates never occur, so there is no timer for them",
  otherReading:
    "Debian's cron reads these times differently: it ignores what follows the 5 in 5#2 and 5/15, and refuses fri-sun. For Kron, 5#2 is the second Friday, fri-sun is Friday to Sunday, and 5/15 is 5",
  background: "Background processes continue after the command, and after Kron, has ended; their output is not kept",
  writes: "These commands write files; a service of `kron install-service` allows that for jobs of a crontab",
  carriageReturn: "A carriage return at the end of the line was removed; cron would pass it to the command",
} as const;

function userText({ user, users }: CrontabSettings): string {
  return users === "runuser"
    ? "Commands of other users are executed with runuser, for which Kron must run as root, with the same variables as under cron"
    : `Commands of other users are executed as ${user}`;
}

function otherUsers(entries: readonly CrontabEntry[], settings: CrontabSettings): number[] {
  return linesOf(entries, ({ user }) => user !== undefined && user !== settings.user);
}

function hasOtherShell({ variables }: CrontabEntry): boolean {
  const shell = variables.get("SHELL");
  return shell !== undefined && shell !== "" && shell !== "/bin/sh";
}

function hasUnevenStep({ expression }: CrontabEntry): boolean {
  return expression.split(/[ \t]+/, evenSpans.length).some((field, at) => {
    const steps = [...field.matchAll(/\*\/(\d+)/g)].map(([, step]) => Number(step));
    return steps.some((step) => step > 0 && (evenSpans[at] ?? 60) % step !== 0);
  });
}

/** A `>` to a file. */
const redirection = />\s*(?![\s&>]|\/dev\/null)/;
/** The names in their order, to recognise a range that goes around the end. */
const names = "sunmontuewedthufrisatjanfebmaraprmayjunjulaugsepoctnovdec";

function isReadOtherwise({ expression }: CrontabEntry): boolean {
  if (expression.startsWith("@")) return false;
  const place = (end = ""): number => (/^\d/.test(end) ? Number(end) : names.indexOf(end.toLowerCase()));
  const ranges = [...expression.matchAll(/(\w+)-(\w+)/g)];
  return /[#?]|(?<![^\s,])\w+\//.test(expression) || ranges.some(([, from, to]) => place(from) > place(to));
}

function isLeftBehind({ command }: CrontabEntry): boolean {
  return endsInBackground(splitCommand(command).shellText);
}

function linesOf(entries: readonly CrontabEntry[], test: (entry: CrontabEntry) => boolean): number[] {
  return entries.filter(test).map(({ line }) => line);
}
