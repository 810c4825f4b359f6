/** Tests how crontab entries are converted to timers, and which differences from cron are reported. */

import * as assert from "uvu/assert";
import { parseCrontab } from "../../../bin/commands/config/crontab-lines.ts";
import {
  type CrontabSettings,
  type CrontabTimers,
  convertCrontab,
  type ValidateTimer,
} from "../../../bin/commands/config/crontab-timers.ts";
import { crontabDifferences } from "../../../bin/commands/config/import-crontab.ts";
import type { ScheduleOptions } from "../../../src/core/options/timer-options.ts";
import { parseRegistration } from "../../../src/engine/commands/registration.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("crontab conversion");

// Cron treats this literally, but Kron would expand it as a variable reference.
const reference = `\${env:HOME}`;

const settings: CrontabSettings = {
  zone: "Europe/Riga",
  home: "/home/ada",
  user: "ada",
  users: "reject",
  idPrefix: "cron:",
  runuser: "/usr/sbin/runuser",
  localUsers: new Set(["ada", "www-data", "mail"]),
  homeOf: (user) => (["ada", "www-data", "mail"].includes(user) ? `/home/${user}` : undefined),
  isDirectory: (path) => path !== "/absent",
};

const recurrences = new Recurrences(systemZones());
const check: ValidateTimer = (id, options) => parseRegistration(id, options, recurrences, 0);

function convert(text: string, overrides: Partial<CrontabSettings> = {}, isSystem = false): CrontabTimers {
  return convertCrontab(parseCrontab(text, isSystem).entries, { ...settings, ...overrides }, check);
}

function onlyOptions(text: string, overrides: Partial<CrontabSettings> = {}, isSystem = false): ScheduleOptions {
  const { timers, problems } = convert(text, overrides, isSystem);
  assert.equal(problems, []);
  const [timer] = timers;
  assert.ok(timer !== undefined && timers.length === 1);
  return timer.options;
}

test("converts an entry to a command timer with cron's semantics", () => {
  assert.equal(onlyOptions("*/5 1-3 * * mon  ./backup.sh --all"), {
    cron: "*/5 1-3 * * mon",
    timezone: "Europe/Riga",
    command: "./backup.sh --all",
    shell: true,
    cwd: "/home/ada",
    overlap: "allow",
    misfire: "skip",
    keepBackground: true,
    retry: false,
  });
});

test("converts cronie's random ranges to hashed ranges and drops its logging flags", () => {
  for (const [line, cron] of [
    ["0~59 3 * * * job", "H(0-59) 3 * * *"],
    ["~ ~5 20~ * mon~fri job", "H(0-59) H(0-5) H(20-28) * H(mon-fri)"],
    ["0~29/10,45 * * * ~ job", "H(0-29)/10,45 * * * H(0-6)"],
    ["-*/15 * * * * job", "*/15 * * * *"],
    ["-@daily -n job", "@daily"],
  ] as const) {
    const options = onlyOptions(line);
    assert.equal([options.cron, options.command], [cron, "job"]);
  }
  assert.is(onlyOptions("-0 3 * * * ada -n job -n", {}, true).command, "job -n");
});

test("passes variables to the command, except those that configure cron", () => {
  const text = `MAILTO=x\nCRON_TZ=UTC\nPATH=/opt/bin:$PATH\nREF="${reference}"\nHOME=/srv\n@daily job%in`;
  const options = onlyOptions(text);
  assert.equal(options.env, { PATH: "/opt/bin:$PATH", REF: `$${reference}`, HOME: "/srv" });
  assert.is(options.timezone, "UTC");
  assert.is(options.cwd, "/srv");
  assert.is(options.payload, "in\n");
  assert.is(options.cron, "@daily");
});

test("invokes a custom SHELL explicitly", () => {
  const { command, shell } = onlyOptions("SHELL=/bin/bash\n@daily echo $((1 + 2)) \\%");
  assert.equal(command, ["/bin/bash", "-c", "echo $((1 + 2)) %"]);
  assert.is(shell, undefined);
  assert.is(onlyOptions("SHELL=/bin/sh\n@daily x").shell, true);
});

test("rejects, ignores, or switches to a system crontab's users, depending on --users", () => {
  const text = "@daily ada own\n@daily www-data theirs\n@daily nobody-here x";
  const rejected = convert(text, {}, true);
  assert.is(rejected.timers.length, 1);
  assert.equal(
    rejected.problems.map(({ line, column }) => [line, column]),
    [
      [2, 8],
      [3, 8],
    ],
  );
  assert.match(rejected.problems[0]?.message ?? "", /runs as www-data, but Kron runs as ada/);

  const same = convert(text, { users: "same" }, true);
  assert.is(same.problems.length, 1, "unknown users are always rejected, since the crontab may have no user field");
  assert.is(same.timers[1]?.options.command, "theirs");

  const others = convert(text, { users: "runuser" }, true);
  assert.equal(
    others.problems.map(({ message }) => message),
    ["User nobody-here doesn't exist on this machine"],
  );
  const { command, env, cwd } = others.timers[1]?.options ?? {};
  assert.equal((command as string[]).slice(0, 5), ["/usr/sbin/runuser", "-u", "www-data", "--", "/bin/sh"]);
  assert.equal((command as string[]).slice(-3), ["/bin/sh", "-c", "theirs"]);
  assert.equal(env, { HOME: "/home/www-data", LOGNAME: "www-data", SHELL: "/bin/sh", PATH: "/usr/bin:/bin" });
  assert.is(cwd, "/");
});

test("an entry keeps its timer ID when its schedule, arguments, or position change", () => {
  type Known = NonNullable<Parameters<typeof convertCrontab>[3]>;
  const converted = (text: string, known?: Known, taken?: ReadonlySet<string>): Known => {
    const { timers, problems } = convertCrontab(parseCrontab(text, false).entries, settings, check, known, taken);
    assert.equal(problems, []);
    return new Map(timers.map(({ id, options }) => [id, check(id, options)]));
  };
  const schedulesOf = (known: Known): string[] =>
    [...known].map(
      ([id, { definition }]) => `${id} ${"expression" in definition.schedule ? definition.schedule.expression : ""}`,
    );
  const before = converted("0 1 * * * /x/play a\n0 2 * * * /x/play a\n0 3 * * * /x/play a");
  assert.equal(schedulesOf(before), ["cron:play 0 1 * * *", "cron:play-2 0 2 * * *", "cron:play-3 0 3 * * *"]);
  assert.equal(schedulesOf(converted("0 3 * * * /x/play a\n0 2 * * * /x/play a", before)), [
    "cron:play-3 0 3 * * *",
    "cron:play-2 0 2 * * *",
  ]);
  assert.equal(schedulesOf(converted("0 1 * * * /x/play b\n5 2 * * * /x/play a", before)), [
    "cron:play 0 1 * * *",
    "cron:play-2 5 2 * * *",
  ]);
  assert.equal(schedulesOf(converted("0 1 * * * /x/play a", undefined, new Set(["cron:play"]))), [
    "cron:play-2 0 1 * * *",
  ]);
  assert.equal(schedulesOf(converted("0 9 * * * /x/other", before)), ["cron:other 0 9 * * *"]);
});

test("matches cron where its parsing differs from Kron's, or reports the difference", () => {
  assert.is(onlyOptions("*/90 */30 * * * a").cron, "*/60 */24 * * *");
  assert.is(onlyOptions("5/15,7 * * * 1/2 a").cron, "5 * * * 1");
  assert.is(onlyOptions("* * * * * printf 'a\\\\nb' \\x \\% %c\\\\d").command, "printf 'a\\nb' \\x % ");
  const text =
    "0 0 31 2 * off\n0 0 * * 5#2 a\n0 0 * * fri-sun b\n0 0 * * mon-fri c\n* * * * * echo d\n@daily e &\n@daily f >>/x 2>&1\n@daily g >/dev/null";
  const crontab = parseCrontab(text, false);
  const converted = convertCrontab(crontab.entries, settings, check);
  assert.is(converted.timers.length, 7);
  const lines = Object.fromEntries(
    crontabDifferences(crontab, converted, settings).map((difference) => [difference.code, difference.lines]),
  );
  assert.equal(lines["never-due"], [1]);
  assert.equal(lines["parsed-differently"], [2, 3]);
  assert.equal(lines.background, []);
  assert.equal(lines.writes, [7]);
});

test("rejects a seconds field, but not a command that merely starts like a field", () => {
  for (const last of ["*", "?", "1-5", "*/2", "0,6", "MON-FRI"]) {
    for (const isSystem of [false, true]) {
      const { entries, problems } = parseCrontab(`0 0 3 * * ${last} ada report`, isSystem);
      assert.equal([entries, problems.map(({ column }) => column)], [[], [11]], last);
      assert.match(problems[0]?.hint ?? "", /seconds/);
    }
  }
  for (const command of ["7z a x", "2>/dev/null x", "mon -d", "MONITOR=1 x"]) onlyOptions(`0 3 * * * ${command}`);
});

test("detects mixed-up user and system crontabs from the user field", () => {
  assert.match(convert("@daily www-data run-parts /etc/x").problems[0]?.hint ?? "", /--system/);
  assert.is(convert("@daily mail -s hi ada").problems.length, 0, "mail is also a program");
  assert.match(
    convert("@daily rsync -a /home /backup", { users: "same" }, true).problems[0]?.message ?? "",
    /User rsync doesn't exist/,
  );
});

test("falls back to / when the home directory is missing", () => {
  assert.is(onlyOptions("HOME=/absent\n@daily a").cwd, "/");
});

test("leaves a background command as it's written", () => {
  assert.is(onlyOptions("@reboot server &").command, "server &");
});

test("reports cron expression errors with their line and column", () => {
  const { problems, timers } = convert("X=1\n  0 25 * * * a\n*/0 * * * * b\n0^59 * * * * c\n@dayly d\n@daily ok");
  assert.is(timers.length, 1);
  assert.equal(
    problems.map(({ line, column }) => [line, column]),
    [
      [2, 5],
      [3, 3],
      [4, 1],
      [5, 1],
    ],
  );
  assert.match(problems[3]?.hint ?? "", /@daily/);
});

test("names the variable that holds an invalid time zone", () => {
  const { problems } = convert("CRON_TZ=GMT+2\n@daily a");
  assert.is(problems[0]?.message, "Expected an IANA time zone, got CRON_TZ=GMT+2");
});

test("reports schedule() validation errors", () => {
  const { problems } = convert(`HOME=${"x".repeat(5_000)}\n@daily a`);
  assert.is(problems[0]?.line, 2);
  assert.match(problems[0]?.message ?? "", /cwd/);
});

test("rethrows errors other than validation errors", () => {
  const boom = new TypeError("boom");
  assert.throws(
    () =>
      convertCrontab(parseCrontab("@daily a", false).entries, settings, () => {
        throw boom;
      }),
    (error: unknown) => error === boom,
  );
});

test("lists the affected lines for each difference", () => {
  const text = [
    "MAILTO=ada",
    "PATH=/bin:$PATH",
    "*/7 * * * * uneven",
    "*/5 */2 * * * even\r",
    "@reboot r",
    "RANDOM_DELAY=5",
    "CRON_TZ=UTC",
    "TZ=UTC",
    "SHELL=/bin/bash",
    "0 0 * * * a%b",
  ].join("\n");
  const crontab = parseCrontab(text, false);
  const converted = convertCrontab(crontab.entries, settings, check);
  const lines = Object.fromEntries(
    crontabDifferences(crontab, converted, settings).map((difference) => [difference.code, difference.lines]),
  );
  for (const code of ["time-zone", "clock-changes", "overlap", "missed", "failure", "output", "environment"]) {
    assert.equal(lines[code], [], code);
  }
  assert.equal(lines.mail, [1]);
  assert.equal(lines["literal-value"], [2]);
  assert.equal(lines["uneven-step"], [3]);
  assert.equal(lines["carriage-return"], [4]);
  assert.equal(lines.reboot, [5]);
  for (const code of ["random-delay", "cron-tz", "tz", "shell", "percent"]) assert.equal(lines[code], [10], code);
  assert.is(lines.user, undefined);
});

test("reports how other users' entries will run", () => {
  const crontab = parseCrontab("@daily ada a\n@daily www-data b", true);
  for (const users of ["same", "runuser"] as const) {
    const userSettings = { ...settings, users };
    const converted = convertCrontab(crontab.entries, userSettings, check);
    const difference = crontabDifferences(crontab, converted, userSettings).find(({ code }) => code === "user");
    assert.equal(difference?.lines, [2]);
    assert.match(difference?.message ?? "", users === "same" ? /as ada/ : /runuser/);
  }
});

test.run();
