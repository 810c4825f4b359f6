/**
 * `kron import crontab`: converts each crontab to a configuration, then applies it like `kron sync` or prints it with
 * `--as-config`.
 */

import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import { homedir, userInfo } from "node:os";
import { basename, dirname, join, resolve } from "node:path";
import { parseConfigTimers } from "../../../src/config/config-timers.ts";
import { markFields } from "../../../src/core/state/sync-marks.ts";
import { voteName } from "../../../src/disk/files.ts";
import { parseRegistration } from "../../../src/engine/commands/registration.ts";
import type { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { ignoreErrors, isKronError } from "../../../src/primitives/errors.ts";
import { createDecoder } from "../../../src/system/decode-text.ts";
import { hostPath } from "../../../src/system/process/host-path.ts";
import { localZoneName } from "../../../src/system/zone-source.ts";
import { pluralize } from "../../../src/text/format.ts";
import { createRecurrences } from "../../connect/recurrences.ts";
import type { CommandContext, Options } from "../../context.ts";
import { CommandError, ExitCode, type ExitCodeValue } from "../../exit-codes.ts";
import { printResult } from "../../format/print-result.ts";
import { printable } from "../../format/printable.ts";
import { type Crontab, type CrontabEntry, type CrontabProblem, parseCrontab } from "./crontab-lines.ts";
import {
  type CrontabSettings,
  type CrontabTimer,
  type CrontabTimers,
  convertCrontab,
  type OtherUsersPolicy,
  type ValidateTimer,
} from "./crontab-timers.ts";
import { rejectEmptied, type SyncOptions, syncConfig } from "./sync.ts";
import { readMarks, withTimerStore } from "./timer-store.ts";

/** If the directory service takes longer than this, the user is treated as unknown. */
const getentTimeoutMs = 30_000;

/**
 * If neither `--prune` nor `--no-prune` is given, we prune, except with standard input, a PostgreSQL store, or a
 * cluster.
 */
type ImportCrontabOptions = SyncOptions &
  Options<"home" | "prefix", "user" | "system" | "skipInvalid" | "asConfig"> & { readonly users?: OtherUsersPolicy };

interface ConvertedCrontab {
  readonly source: CrontabSource;
  readonly timers: readonly CrontabTimer[];
  readonly problems: readonly CrontabProblem[];
  readonly differences: readonly CrontabDifference[];
  readonly hasTimersStored: boolean;
  /** The config file that was made from this crontab, if one has been synced. */
  readonly configFile: string | undefined;
}

/** Imports crontabs, or previews the changes. A directory in `files` is scanned the way cron scans /etc/cron.d. */
export async function importCrontab(
  context: CommandContext,
  files: readonly string[],
  options: ImportCrontabOptions,
): Promise<ExitCodeValue> {
  const recurrences = createRecurrences();
  const settings = resolveSettings(options, recurrences, context.zoneName);
  if ((files.length === 0) !== (options.user === true)) {
    throw new CommandError(
      ExitCode.USAGE,
      "Pass either crontab files (- for standard input) or --user to read `crontab -l`",
    );
  }

  const conversions = await convert(context, files, options.system === true, settings, recurrences);
  const invalid = conversions.filter(({ problems }) => problems.length > 0);
  if (invalid.length > 0 && options.skipInvalid !== true) return reportProblems(context, invalid, options.asConfig);

  const { output } = context;
  if (options.asConfig === true) {
    for (const problem of invalid.flatMap(({ problems }) => problems))
      output.message(`skipped: ${formatProblem(problem)}`);
    const name = conversions.length === 1 ? conversions[0]?.source.name : "crontab files";
    output.json({ name, timers: toConfigTimers(conversions.flatMap(({ timers }) => timers)) });
    return ExitCode.OK;
  }

  for (const conversion of conversions) await rejectMistakenImport(context, conversion, options);

  let exitCode: ExitCodeValue = ExitCode.OK;
  for (const conversion of conversions) {
    const { source, timers, problems, differences } = conversion;
    const config = { ...parseConfigTimers(toConfigTimers(timers), undefined, recurrences), source: source.name };

    const prune = shouldPrune(context, conversion, options);
    const fields = { entries: timers.map(({ id, entry: { line } }) => ({ id, line })), problems, differences };

    if (conversions.length > 1 && !output.options.isJson) output.line(`${printable(source.name)}:`);
    const code = await syncConfig(context, config, { ...options, prune }, fields);
    if (code !== ExitCode.OK) exitCode = code;
    if (!output.options.isJson) printNotes(context, conversion, conversions.length > 1);
  }

  return exitCode;
}

function shouldPrune(context: CommandContext, { source, problems }: ConvertedCrontab, options: SyncOptions): boolean {
  // When machines share their timers, the same name may refer to a different crontab on each one.
  const isShared = context.store !== undefined || existsSync(join(context.dataDir, voteName));
  const isSameCrontab = source.hasStableName && !isShared;
  // An invalid entry could correspond to any existing timer, so it isn't safe to prune.
  return (options.prune ?? isSameCrontab) && problems.length === 0;
}

/** Throws a `CommandError` if a config file has replaced the crontab, or if it's empty and would cancel its timers. */
async function rejectMistakenImport(
  context: CommandContext,
  conversion: ConvertedCrontab,
  options: SyncOptions,
): Promise<void> {
  const { source, timers, hasTimersStored, configFile } = conversion;
  if (configFile !== undefined && options.adopt !== true) {
    const message = `${printable(configFile)} has taken over the ${printable(source.name)}, and would cancel whatever this adds`;
    const hint = "Edit that file instead, and run kron sync. If you no longer use it, add --adopt";
    throw new CommandError(ExitCode.USAGE, message, hint);
  }

  if (timers.length > 0 || !hasTimersStored || source.isDeleted) return;
  const prune = shouldPrune(context, conversion, options);
  await rejectEmptied(context, { source: source.name, timers: [] }, { ...options, prune });
}

/** Converts the crontabs. Entries that were imported before keep their IDs. */
async function convert(
  context: CommandContext,
  files: readonly string[],
  isSystem: boolean,
  settings: CrontabSettings,
  recurrences: Recurrences,
): Promise<ConvertedCrontab[]> {
  const marks = await readMarks(context);
  const taken = new Set(marks.map((mark) => markFields(mark).id));
  const importedSources = [...new Set(marks.map((mark) => markFields(mark).source))];
  const validate: ValidateTimer = (id, options) => parseRegistration(id, options, recurrences, 0);

  const conversions: ConvertedCrontab[] = [];
  for (const source of readCrontabSources(files, settings.user, isSystem, importedSources)) {
    const ownIds = new Set(
      marks.map(markFields).flatMap(({ id, source: markedBy }) => (markedBy === source.name ? [id] : [])),
    );
    const existing =
      ownIds.size === 0
        ? undefined
        : await withTimerStore(context, { isDryRun: true }, (store) => store.getTimers(ownIds));

    const crontab = parseCrontab(source.text, source.isSystem);
    const converted = convertCrontab(
      crontab.entries,
      settings,
      validate,
      existing,
      new Set([...taken].filter((id) => !ownIds.has(id))),
    );

    for (const { id } of converted.timers) taken.add(id);
    const problems = [...crontab.problems, ...converted.problems].sort((a, b) => a.line - b.line);
    conversions.push({
      source,
      timers: converted.timers,
      problems,
      differences: crontabDifferences(crontab, converted, settings),
      hasTimersStored: ownIds.size > 0,
      configFile: marks.map(markFields).find(({ id }) => id === source.name)?.source,
    });
  }

  return conversions;
}

function toConfigTimers(timers: readonly CrontabTimer[]): object {
  return Object.fromEntries(timers.map(({ id, options }) => [id, options]));
}

function resolveSettings(
  options: ImportCrontabOptions,
  recurrences: Recurrences,
  requestedZone?: string,
): CrontabSettings {
  const { home = hostPath(homedir()), prefix = "cron:" } = options;
  const zone = requestedZone ?? localZoneName();
  // Validate the zone up front, so that it's reported once rather than for every entry.
  try {
    recurrences.compile("", { kind: "cron", expression: "@daily", timezone: zone, dst: "vixie", dayMatch: "or" });
  } catch (error) {
    if (!isKronError(error, "KRON_ZONE_INVALID") || requestedZone !== undefined) throw error;
    const message = `This machine's time zone isn't an IANA zone: TZ=${process.env.TZ ?? zone}`;
    throw new CommandError(ExitCode.USAGE, message, "Pass the crontab's time zone, such as --tz Europe/Riga");
  }

  const { username, uid } = userInfo();
  const runuser = ["/usr/sbin/runuser", "/sbin/runuser", "/usr/bin/runuser"].find((path) => existsSync(path));
  const users = options.users ?? (uid === 0 && runuser !== undefined ? "runuser" : "reject");
  const localUsers = readLocalHomes();

  return {
    zone,
    home,
    users,
    idPrefix: prefix,
    user: username,
    runuser: runuser ?? "runuser",
    localUsers,
    homeOf: createHomeLookup(localUsers),
    isDirectory,
  };
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

/** Reads each user's home directory from /etc/passwd. */
function readLocalHomes(): ReadonlyMap<string, string | undefined> {
  // Windows and some sandboxes don't have this file.
  return ignoreErrors(() => parsePasswd(readFileSync(hostPath("/etc/passwd"), "utf8"))) ?? new Map();
}

/**
 * Returns a home directory lookup that tries /etc/passwd, then `getent`, which also covers directory services such as
 * LDAP.
 */
function createHomeLookup(local: ReadonlyMap<string, string | undefined>): (user: string) => string | undefined {
  const cache = new Map<string, string | undefined>();
  return (user) => {
    if (local.has(user)) return local.get(user);
    if (!cache.has(user)) cache.set(user, lookUpHomeWithGetent(user));
    return cache.get(user);
  };
}

function lookUpHomeWithGetent(user: string): string | undefined {
  // `getent` would parse it as an option.
  if (user.startsWith("-")) return undefined;
  try {
    const output = execFileSync("getent", ["passwd", user], {
      timeout: getentTimeoutMs,
      stdio: ["ignore", "pipe", "ignore"],
    });
    return parsePasswd(output.toString("utf8")).get(user);
  } catch {
    // The user doesn't exist, or `getent` isn't installed.
    return undefined;
  }
}

/** Parses passwd(5) lines into a map from user name to home directory. */
function parsePasswd(lines: string): Map<string, string | undefined> {
  const fields = lines.split("\n").map((line) => line.split(":"));
  return new Map(fields.map(([user = "", , , , , home]) => [user, home]));
}

function reportProblems(
  context: CommandContext,
  invalid: readonly ConvertedCrontab[],
  isConfig = false,
): ExitCodeValue {
  const { output } = context;
  // Problems go to stdout, as in `kron doctor`, except with `--as-config`, where stdout is probably redirected to a
  // config file.
  const print = (text: string): void => (isConfig ? output.message(text) : output.line(text));

  let count = 0;
  for (const { source, problems } of invalid) {
    count += problems.length;
    printResult(context, { source: source.name, outcome: "rejected", problems }, () => {
      if (invalid.length > 1) print(`${printable(source.name)}:`);
      for (const problem of problems) print(formatProblem(problem));
    });
  }
  if (output.options.isJson) return ExitCode.USAGE;

  const location =
    invalid.length > 1 ? `${invalid.length} crontabs` : `the ${printable(invalid[0]?.source.name ?? "")}`;
  const hint = "Add --skip-invalid to import the valid entries";
  throw new CommandError(ExitCode.USAGE, `${pluralize(count, "problem")} in ${location}; nothing was changed`, hint);
}

function formatProblem({ line, column, message, hint }: CrontabProblem): string {
  return `line ${line}, column ${column}: ${printable(message)}${hint === undefined ? "" : ` (${printable(hint)})`}`;
}

/** Prints the skipped entries and the differences from cron. */
function printNotes(
  { output }: CommandContext,
  { problems, differences }: ConvertedCrontab,
  isOneOfMany: boolean,
): void {
  for (const problem of problems) output.message(`skipped: ${formatProblem(problem)}`);
  if (problems.length > 0) {
    const [entries, they] = problems.length === 1 ? ["1 entry", "it is"] : [`${problems.length} entries`, "they are"];
    output.line(`skipped: ${entries}; no timers will be removed until ${they} fixed`);
  }

  // The general differences are only printed when importing a single crontab.
  const relevant = isOneOfMany ? differences.filter(({ lines }) => lines.length > 0) : differences;
  output.line();
  if (relevant.length === 0) return;

  output.line("How this compares with cron:");
  for (const { lines, message } of relevant) {
    const noun = lines.length === 1 ? "line" : "lines";
    const where = lines.length === 0 ? "" : ` (${noun} ${lines.join(", ")})`;
    output.line(`  - ${message}${where}`);
  }
  if (isOneOfMany) output.line();
}

/** A crontab's contents, and the source name recorded on its timers. */
interface CrontabSource {
  readonly text: string;
  readonly name: string;
  /** Whether entries have a user field. */
  readonly isSystem: boolean;
  /** Whether this name will refer to the same crontab on the next import, which lets us detect removed entries. */
  readonly hasStableName: boolean;
  /** Whether it has been deleted from the directory that's being imported. */
  readonly isDeleted?: boolean;
}

const maxCrontabBytes = 1024 * 1024;
const crontabTimeoutMs = 30_000;
const standardInput = 0;

/**
 * Reads the given crontabs, or the current user's if `files` is empty. A file that was imported from a directory before
 * (per `importedSources`) and has since been deleted is treated as empty. Throws `CommandError`.
 */
function readCrontabSources(
  files: readonly string[],
  user: string,
  isSystem: boolean,
  importedSources: readonly string[],
): CrontabSource[] {
  if (files.length === 0) {
    return [
      {
        text: decodeCrontab(readUserCrontab(), "crontab -l"),
        name: `crontab of ${user}`,
        isSystem,
        hasStableName: true,
      },
    ];
  }

  return files.flatMap((file): CrontabSource[] => {
    if (file === "-") {
      const name = "standard input";
      return [
        {
          text: decodeCrontab(readBytes(standardInput, name), name),
          name: `crontab ${name}`,
          isSystem,
          hasStableName: false,
        },
      ];
    }

    const path = resolve(file);
    if (!isDirectory(path)) return [readCrontabFile(path, isSystem)];

    const present = readdirSync(path);
    // Like cron, skip subdirectories, and names with a dot, which are backups or package manager leftovers.
    const crontabs = present.filter((name) => /^[\w-]+$/.test(name) && !isDirectory(join(path, name)));
    const deleted = importedSources.filter(
      (name) => dirname(name) === `crontab ${path}` && !present.includes(basename(name)),
    );
    return [
      ...crontabs.sort().map((name) => readCrontabFile(join(path, name), isSystem)),
      ...deleted.map((name) => ({ text: "", name, isSystem, hasStableName: true, isDeleted: true })),
    ];
  });
}

function readCrontabFile(path: string, isSystem: boolean): CrontabSource {
  const hasUsers = isSystem || path === "/etc/crontab" || dirname(path) === "/etc/cron.d";
  return {
    text: decodeCrontab(readBytes(path, path), path),
    name: `crontab ${path}`,
    isSystem: hasUsers,
    hasStableName: true,
  };
}

function readBytes(file: number | string, name: string): Uint8Array {
  try {
    return readFileSync(file);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    const exitCode = code === "ENOENT" ? ExitCode.NOT_FOUND : ExitCode.FAILURE;
    throw new CommandError(exitCode, `Cannot read ${printable(name)}: ${message}`);
  }
}

function readUserCrontab(): Uint8Array {
  try {
    return execFileSync("crontab", ["-l"], {
      maxBuffer: maxCrontabBytes + 1,
      timeout: crontabTimeoutMs,
      stdio: ["ignore", "pipe", "pipe"],
    });
  } catch (error) {
    const { code, stderr, message } = error as NodeJS.ErrnoException & { readonly stderr?: Buffer };
    const reason = code === "ENOENT" ? "crontab isn't installed" : stderr?.toString("utf8").trim() || message;
    throw new CommandError(ExitCode.NOT_FOUND, `Cannot run crontab -l: ${printable(reason)}`);
  }
}

function decodeCrontab(bytes: Uint8Array, name: string): string {
  if (bytes.length > maxCrontabBytes) {
    throw new CommandError(
      ExitCode.USAGE,
      `${printable(name)} is too large (limit: ${pluralize(maxCrontabBytes, "byte")})`,
    );
  }
  // Cron runs a crontab with any bytes in its comments. The parser rejects them elsewhere.
  return createDecoder(bytes, { fatal: false }).decode(bytes);
}

/** A note on how Kron's behavior compares with cron's. `lines` is empty if it applies to the whole crontab. */
interface CrontabDifference {
  readonly code: string;
  readonly lines: readonly number[];
  readonly message: string;
}

/** Minutes per hour and hours per day. A step that doesn't divide these evenly produces uneven intervals. */
const fieldSpans = [60, 24] as const;

/** Lists the differences that apply to this crontab, general ones first. */
export function crontabDifferences(
  { variables, carriageReturnLines }: Crontab,
  { timers, neverDue }: Pick<CrontabTimers, "timers" | "neverDue">,
  settings: CrontabSettings,
): CrontabDifference[] {
  const entries = timers.map(({ entry }) => entry);
  const linesWithVariable = (name: string): number[] => linesOf(entries, (entry) => entry.variables.has(name));
  const linesAssigning = (test: (name: string, value: string) => boolean): number[] =>
    variables.filter(({ name, value }) => test(name, value)).map(({ line }) => line);

  const specific: CrontabDifference[] = [
    { code: "mail", lines: linesAssigning((name) => name.startsWith("MAIL")), message: messages.mailTo },
    { code: "cron-tz", lines: linesWithVariable("CRON_TZ"), message: messages.cronTz },
    { code: "tz", lines: linesWithVariable("TZ"), message: messages.tz },
    { code: "random-delay", lines: linesWithVariable("RANDOM_DELAY"), message: messages.randomDelay },
    { code: "shell", lines: linesOf(entries, hasOtherShell), message: messages.shell },
    {
      code: "literal-value",
      lines: linesAssigning((_name, value) => value.includes("$")),
      message: messages.literalValue,
    },
    { code: "reboot", lines: linesOf(entries, ({ expression }) => expression === "@reboot"), message: messages.reboot },
    { code: "percent", lines: linesOf(entries, ({ command }) => command.includes("%")), message: messages.percent },
    { code: "uneven-step", lines: linesOf(entries, hasUnevenStep), message: messages.unevenStep },
    { code: "never-due", lines: neverDue.map(({ line }) => line), message: messages.neverDue },
    { code: "parsed-differently", lines: linesOf(entries, differsFromDebianCron), message: messages.parsedDifferently },
    {
      code: "writes",
      lines: linesOf(entries, ({ command }) => redirectionPattern.test(command)),
      message: messages.writes,
    },
    { code: "user", lines: linesOfOtherUsers(entries, settings), message: otherUsersMessage(settings) },
    { code: "carriage-return", lines: carriageReturnLines, message: messages.carriageReturn },
  ];

  return [...generalDifferences(settings), ...specific.filter(({ lines }) => lines.length > 0)];
}

function generalDifferences({ zone, home }: CrontabSettings): CrontabDifference[] {
  const general = (code: string, message: string): CrontabDifference => ({ code, lines: [], message });
  return [
    general(
      "time-zone",
      `Times are in ${zone} unless the crontab sets CRON_TZ. Unlike cron, Kron keeps using that zone if the machine's zone changes`,
    ),
    general("clock-changes", messages.clockChanges),
    general("overlap", messages.overlap),
    general("missed", messages.missed),
    general("failure", messages.failure),
    general("output", messages.output),
    general("background", messages.background),
    general("environment", messages.environment),
    general("directory", `Commands start in ${home} unless the crontab sets HOME, as they do under cron`),
    general("granularity", messages.granularity),
  ];
}

const messages = {
  clockChanges:
    'Daylight saving time works as in Debian\'s cron (dst: "vixie"). Setting the clock manually never repeats a run',
  overlap:
    'overlap: "allow", because cron starts a run even if the previous one is still going. Kron normally defaults to "delay"',
  missed:
    'misfire: "skip", because cron skips runs that came due while the machine was off. Kron records them as missed; normally it would run the latest one',
  failure:
    "retry: false, because cron doesn't retry. A nonzero exit code marks the run as dead, whereas cron ignores it",
  output: "Output is stored with the run instead of being emailed; see `kron timer logs`",
  environment:
    "Commands inherit Kron's environment, including PATH, plus the crontab's variables. cron only sets HOME, LOGNAME, SHELL, PATH=/usr/bin:/bin, and the contents of /etc/environment. If you run `kron install-service` after importing, the service loads that file too",
  granularity: "Runs start at the top of the minute, subject to the `concurrency` limit",
  mailTo: "MAILTO and MAILFROM have no effect",
  cronTz: "CRON_TZ sets the time zone for these entries; Debian's cron only passes it to the commands",
  tz: "TZ is passed to the commands but doesn't affect when they run, as under cron",
  randomDelay: "RANDOM_DELAY has no effect; use the `jitter` option instead",
  shell: "These commands run in the crontab's SHELL instead of /bin/sh",
  literalValue: "A $ in a value is literal: neither cron nor Kron expands variables",
  reboot: "@reboot runs every time Kron starts, not just when the machine boots",
  percent:
    "% ends the command, and the rest of the line becomes its standard input. Use \\% for a literal percent sign, as under cron",
  unevenStep: "Steps restart every hour or day, as under cron; use `every` for evenly spaced runs",
  neverDue: "These dates never occur, so no timer is created",
  parsedDifferently:
    "Debian's cron interprets these schedules differently: it ignores everything after the 5 in 5#2 and 5/15, and rejects fri-sun. In Kron, 5#2 is the second Friday, fri-sun is Friday through Sunday, and 5/15 is 5",
  background:
    "keepBackground: true, because cron leaves a command's background processes running. Kron normally kills them",
  writes: "These commands write files, so run `kron install-service` after importing to turn off its sandbox",
  carriageReturn: "A trailing carriage return was removed; cron would have passed it to the command",
} as const;

function otherUsersMessage({ user, users }: CrontabSettings): string {
  return users === "runuser"
    ? "Other users' commands run through runuser, with only HOME, LOGNAME, SHELL, PATH, and the crontab's variables. This requires Kron to run as root"
    : `Other users' commands run as ${user}`;
}

function linesOfOtherUsers(entries: readonly CrontabEntry[], settings: CrontabSettings): number[] {
  return linesOf(entries, ({ user }) => user !== undefined && user !== settings.user);
}

function hasOtherShell({ variables }: CrontabEntry): boolean {
  const shell = variables.get("SHELL");
  return shell !== undefined && shell !== "" && shell !== "/bin/sh";
}

function hasUnevenStep({ expression }: CrontabEntry): boolean {
  return expression.split(/[ \t]+/, fieldSpans.length).some((field, at) => {
    const steps = [...field.matchAll(/\*\/(\d+)/g)].map(([, step]) => Number(step));
    return steps.some((step) => step > 0 && (fieldSpans[at] ?? 60) % step !== 0);
  });
}

/** Matches output redirection to a file. */
const redirectionPattern = />\s*(?![\s&>]|\/dev\/null)/;
/** Day and month names in order, for detecting a range that wraps around. */
const dayAndMonthNames = "sunmontuewedthufrisatjanfebmaraprmayjunjulaugsepoctnovdec";

function differsFromDebianCron({ expression }: CrontabEntry): boolean {
  if (expression.startsWith("@")) return false;
  const position = (end = ""): number => (/^\d/.test(end) ? Number(end) : dayAndMonthNames.indexOf(end.toLowerCase()));
  const ranges = [...expression.matchAll(/(\w+)-(\w+)/g)];
  return /[#?]|(?<![^\s,])\w+\//.test(expression) || ranges.some(([, from, to]) => position(from) > position(to));
}

function linesOf(entries: readonly CrontabEntry[], test: (entry: CrontabEntry) => boolean): number[] {
  return entries.filter(test).map(({ line }) => line);
}
