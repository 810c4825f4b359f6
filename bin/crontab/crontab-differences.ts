/** The differences between cron and Kron, for the entries of a crontab. */

import { type Crontab, type CrontabEntry, endsInBackground, splitCommand } from "./crontab-lines.ts";
import type { CrontabSettings, CrontabTimers } from "./crontab-timers.ts";

/** A difference. `lines` are the entries that it concerns; none if it concerns all. */
export interface CrontabDifference {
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
