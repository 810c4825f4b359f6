import { chmodSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("kron import crontab");

const crontab = `SHELL=/bin/bash
MAILTO=ada
*/7 * * * *  /usr/local/bin/poll.sh
0 3 * * mon  pg_dump shop%input
@reboot      echo up
`;

interface Fixture {
  readonly file: string;
  readonly dataDir: string;
}

function createFixture(text: string): Fixture {
  const directory = scratchDirectory();
  const file = join(directory, "crontab.txt");
  writeFileSync(file, text);
  return { file, dataDir: join(directory, "data") };
}

const importArgs = ({ dataDir }: Fixture, ...extraArgs: string[]): string[] => [
  ...["import", "crontab", "--data-dir", dataDir, "--home", "/srv", "--tz", "Europe/Riga", ...extraArgs],
];

test("imports entries as timers, reports differences from cron, and is idempotent", () => {
  const fixture = createFixture(crontab);
  const dry = kron(importArgs(fixture, fixture.file, "--dry-run"));
  assert.is(dry.exitCode, 0, dry.stderr);
  assert.match(dry.stdout, /nothing was changed: 3 to create/);
  const imported = kron(importArgs(fixture, fixture.file));
  assert.match(imported.stdout, /create\s+cron:poll\.sh\s+\*\/7 \* \* \* \* Europe\/Riga/);
  assert.match(imported.stdout, /done: 3 created/);
  assert.match(imported.stdout, /overlap: "allow".*\n.*misfire: "skip"/);
  assert.match(imported.stdout, /MAILTO.*\(line 2\)/);
  assert.match(imported.stdout, /run in the crontab's SHELL.*\(lines 3, 4, 5\)/);
  const again = kronJson(importArgs(fixture, fixture.file));
  assert.is((again.counts as Record<string, number>).unchanged, 3);
  const codes = (again.differences as { code: string }[]).map(({ code }) => code);
  for (const code of ["time-zone", "mail", "shell", "reboot", "percent", "uneven-step"])
    assert.ok(codes.includes(code));

  const exported = kron(["export", "--data-dir", fixture.dataDir]).stdout.split("\n");
  const { options } = JSON.parse(exported.find((line) => line.includes("pg_dump shop")) ?? "{}");
  assert.equal(options.command, ["/bin/bash", "-c", "pg_dump shop"]);
  assert.equal([options.payload, options.cwd, options.overlap], ["input\n", "/srv", "allow"]);
  assert.equal([options.misfire.mode, options.retry], ["skip", false]);
  assert.is(kron(["doctor", "--data-dir", fixture.dataDir]).exitCode, 0);
});

test("reimporting updates and prunes timers to match the crontab", () => {
  const fixture = createFixture(crontab);
  kron(importArgs(fixture, fixture.file));
  writeFileSync(fixture.file, crontab.replace("*/7", "*/5").replace(/@reboot.*\n/, ""));
  const noPrune = kron(importArgs(fixture, fixture.file, "--no-prune", "--dry-run"));
  assert.match(noPrune.stdout, /keep\s+cron:echo /);
  const fromStdin = kron(importArgs(fixture, "-", "--dry-run"), {}, "@daily other\n");
  assert.not.match(fromStdin.stdout, /prune/, "stdin may be a different crontab each time");
  const changed = kron(importArgs(fixture, fixture.file));
  assert.match(changed.stdout, /update\s+cron:poll\.sh\s+cron: "\*\/7 \* \* \* \*" → "\*\/5 \* \* \* \*"/);
  assert.match(changed.stdout, /prune\s+cron:echo$/m);
  writeFileSync(fixture.file, "0 25 * * *  /usr/local/bin/poll.sh\n");
  const typo = kron(importArgs(fixture, fixture.file, "--skip-invalid"));
  assert.match(
    typo.stdout,
    /done: 2 kept\nskipped: 1 entry; no timers will be removed until it is fixed/,
    "a typo doesn't remove any timers",
  );
  writeFileSync(fixture.file, "# nothing\n");
  assert.match(kron(importArgs(fixture, fixture.file, "--allow-empty")).stdout, /done: 2 pruned/);
});

test("reports every error with its line and column, and changes nothing", () => {
  const fixture = createFixture("0 25 * * * a\n@daily ok\n* * * *\n@dayly c\n");
  const rejected = kron(importArgs(fixture, fixture.file));
  assert.is(rejected.exitCode, 2);
  assert.match(rejected.stdout, /^line 1, column 3: Invalid hour field/m);
  assert.match(rejected.stdout, /^line 3, column 8: Expected 5 fields/m);
  assert.match(rejected.stdout, /^line 4, column 1: .*Did you mean @daily/m);
  assert.match(rejected.stderr, /3 problems .*nothing was changed\nhint: .*--skip-invalid/);
  assert.is(kron(["timer", "list", "--data-dir", fixture.dataDir]).exitCode, 3, "no data directory was created");
  const json = kronJson(importArgs(fixture, fixture.file), 2);
  assert.equal((json.problems as object[]).length, 3);
  const rest = kron(importArgs(fixture, fixture.file, "--skip-invalid"));
  assert.is(rest.exitCode, 0, rest.stderr);
  assert.match(rest.stdout, /done: 1 created/);
  assert.match(rest.stdout, /skipped: 3 entries/);
});

test("reads from stdin, `crontab -l`, and system crontabs", () => {
  const fixture = createFixture("");
  const piped = kron(importArgs(fixture, "-", "--dry-run"), {}, "@daily from-pipe\n");
  assert.match(piped.stdout, /create\s+cron:from-pipe /, piped.stderr);

  const tools = scratchDirectory();
  writeFileSync(join(tools, "crontab"), '#!/bin/sh\n[ "$1" = -l ] && echo "@daily from-user"\n');
  chmodSync(join(tools, "crontab"), 0o755);
  const path = { PATH: `${tools}${delimiter}${process.env.PATH ?? ""}` };
  assert.match(kron(importArgs(fixture, "--user", "--dry-run"), path).stdout, /create\s+cron:from-user /);
  writeFileSync(join(tools, "crontab"), '#!/bin/sh\necho "no crontab for ada" >&2\nexit 1\n');
  const none = kron(importArgs(fixture, "--user"), path);
  assert.is(none.exitCode, 3);
  assert.match(none.stderr, /no crontab for ada/);
  const { stderr } = kron(importArgs(fixture, "--user"), { PATH: scratchDirectory() });
  assert.match(stderr, /^kron: Cannot run crontab -l: crontab isn't installed\n/);

  writeFileSync(fixture.file, "17 * * * * kron-no-such-user run-parts /etc/cron.hourly\n");
  const other = kron(importArgs(fixture, fixture.file, "--system"));
  assert.is(other.exitCode, 2);
  assert.match(other.stdout, /line 1, column 12: User kron-no-such-user doesn't exist/);
  writeFileSync(fixture.file, "17 * * * * nobody run-parts /etc/cron.hourly\n");
  assert.match(kron(importArgs(fixture, fixture.file, "--system", "--users", "same")).stdout, /cron:cron\.hourly /);
});

test("finds users known only to getent, such as LDAP users", () => {
  const tools = scratchDirectory();
  const passwdLine = "kron-from-ldap:x:70001:70001::/home/kron-from-ldap:/bin/sh";
  writeFileSync(join(tools, "getent"), `#!/bin/sh\n[ "$1 $2" = "passwd kron-from-ldap" ] && echo "${passwdLine}"\n`);
  chmodSync(join(tools, "getent"), 0o755);
  const fixture = createFixture("17 * * * * kron-from-ldap sync.sh\n18 * * * * kron-no-such-user sync.sh\n");
  const path = { PATH: `${tools}${delimiter}${process.env.PATH ?? ""}` };
  const { stdout, stderr } = kron(
    importArgs(fixture, fixture.file, "--system", "--users", "runuser", "--as-config"),
    path,
  );
  assert.is(stdout, "", "problems stay out of the generated config");
  assert.match(stderr, /User kron-no-such-user doesn't exist/);
  assert.not.match(stderr, /User kron-from-ldap/);
  const configured = kron(
    importArgs(fixture, fixture.file, "--system", "--users", "runuser", "--skip-invalid", "--as-config"),
    path,
  );
  assert.match(configured.stdout, /"HOME": ?"\/home\/kron-from-ldap"/);
  assert.match(configured.stderr, /^skipped: line 2/);
});

test("treats each file in a directory as a separate crontab", () => {
  const fixture = createFixture("");
  const directory = scratchDirectory();
  writeFileSync(join(directory, "a"), "@daily sync.sh\n");
  writeFileSync(join(directory, "b"), "0 5 * * * sync.sh\n");
  writeFileSync(join(directory, "b.bak"), "@daily old\n");
  const { timers } = JSON.parse(kron(importArgs(fixture, directory, "--as-config")).stdout);
  assert.equal(Object.keys(timers), ["cron:sync.sh", "cron:sync.sh-2"], "a single config holds them all");
  assert.match(
    kron(importArgs(fixture, directory)).stdout,
    /\/a:\n(.|\n)*cron:sync\.sh (.|\n)*\/b:\n(.|\n)*cron:sync\.sh-2 /,
  );
  rmSync(join(directory, "a"));
  assert.match(kron(importArgs(fixture, directory)).stdout, /done: 1 unchanged(.|\n)*prune\s+cron:sync\.sh$/m);
});

test("importing a directory keeps the timers from a file that it skips", () => {
  const fixture = createFixture("");
  const directory = scratchDirectory();
  const file = join(directory, "app.cron");
  writeFileSync(file, "@daily sync.sh\n");
  for (const path of [file, directory]) assert.is(kron(importArgs(fixture, path)).exitCode, 0);
  const { timers } = kronJson(["timer", "list", "--state", "scheduled", "--data-dir", fixture.dataDir]);
  assert.is((timers as unknown[]).length, 1);
});

test("importing a directory skips its subdirectories", () => {
  const directory = scratchDirectory();
  mkdirSync(join(directory, "disabled"));
  writeFileSync(join(directory, "a"), "@daily sync.sh\n");
  assert.match(kron(importArgs(createFixture(""), directory)).stdout, /done: 1 created/);
});

test("--as-config prints an equivalent config", () => {
  const fixture = createFixture(crontab);
  const config = kron(importArgs(fixture, fixture.file, "--as-config"));
  assert.is(config.exitCode, 0, config.stderr);
  const path = join(scratchDirectory(), "kron.config.json");
  writeFileSync(path, config.stdout);
  kron(importArgs(fixture, fixture.file));
  const synced = kron(["sync", "--config", path, "--data-dir", fixture.dataDir]);
  assert.match(synced.stdout, /done: 3 unchanged/, synced.stderr);
});

test("rejects conflicting or invalid options", () => {
  const fixture = createFixture(crontab);
  for (const [args, expected] of [
    [[], /either crontab files \(- .* or --user/],
    [[fixture.file, "--user"], /either crontab files/],
    [[fixture.file, "--users", "root"], /--users to be one of reject, same, runuser/],
    [[fixture.file, "--tz", "Mars"], /time zone/],
    [[`${fixture.file}.absent`], /Cannot read/],
  ] as const) {
    const result = kron(importArgs(fixture, ...args));
    assert.ok(result.exitCode === 2 || result.exitCode === 3, result.stdout);
    assert.match(result.stderr, expected);
  }
  const plain = ["import", "crontab", "--data-dir", fixture.dataDir, fixture.file];
  assert.match(kron(plain, { TZ: "GMT+2" }, " ").stderr, /This machine's time zone .*: TZ=GMT\+2\n.*--tz/);
  writeFileSync(fixture.file, Buffer.from("0 3 * * * echo Büro\n", "latin1"));
  assert.match(kron(importArgs(fixture, fixture.file)).stdout, /line 1, .*isn't valid UTF-8/);
});

test("kron import still accepts JSON Lines files", () => {
  const fixture = createFixture('{"kind":"export","format":1}\n');
  const result = kron(["import", fixture.file, "--data-dir", fixture.dataDir, "--dry-run"]);
  assert.match(result.stdout, /would be imported: 0 created/, result.stderr);
});

test("an empty crontab cancels its timers only with --allow-empty", () => {
  const fixture = createFixture("");
  assert.is(kron(importArgs(fixture, fixture.file)).exitCode, 0, "there's nothing to cancel yet");
  writeFileSync(fixture.file, crontab);
  kron(importArgs(fixture, fixture.file));

  writeFileSync(fixture.file, "# nothing\n");
  assert.is(kron(importArgs(fixture, fixture.file)).exitCode, 2);
  assert.match(kron(importArgs(fixture, fixture.file, "--allow-empty")).stdout, /done: 3 pruned/);
});

test("a crontab that a config file has taken over is refused, until it's adopted again", () => {
  const fixture = createFixture(crontab);
  const path = join(scratchDirectory(), "kron.config.json");
  writeFileSync(path, kron(importArgs(fixture, fixture.file, "--as-config")).stdout);
  kron(["sync", "--config", path, "--data-dir", fixture.dataDir]);

  writeFileSync(fixture.file, `${crontab}0 4 * * * date\n`);
  const refused = kron(importArgs(fixture, fixture.file));
  assert.is(refused.exitCode, 2);
  assert.match(refused.stderr, path);

  assert.match(kron(importArgs(fixture, fixture.file, "--adopt")).stdout, /done: 1 created, 3 unchanged/);
  assert.match(kron(importArgs(fixture, fixture.file)).stdout, /done: 4 unchanged/);
});

test.run();
