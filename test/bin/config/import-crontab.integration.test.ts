import { chmodSync, rmSync, writeFileSync } from "node:fs";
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

interface Place {
  readonly file: string;
  readonly dataDir: string;
}

function place(text: string): Place {
  const directory = scratchDirectory();
  const file = join(directory, "crontab.txt");
  writeFileSync(file, text);
  return { file, dataDir: join(directory, "data") };
}

const asked = ({ dataDir }: Place, ...more: string[]): string[] => [
  ...["import", "crontab", "--data-dir", dataDir, "--home", "/srv", "--tz", "Europe/Riga", ...more],
];

test("imports entries as timers, reports differences from cron, and is idempotent", () => {
  const at = place(crontab);
  const dry = kron(asked(at, at.file, "--dry-run"));
  assert.is(dry.exitCode, 0, dry.stderr);
  assert.match(dry.stdout, /nothing was changed: 3 to create/);
  const made = kron(asked(at, at.file));
  assert.match(made.stdout, /create\s+cron:poll\.sh\s+\*\/7 \* \* \* \* Europe\/Riga/);
  assert.match(made.stdout, /done: 3 created/);
  assert.match(made.stdout, /overlap: "allow".*\n.*misfire: "skip"/);
  assert.match(made.stdout, /MAILTO.*\(line 2\)/);
  assert.match(made.stdout, /run in the crontab's SHELL.*\(lines 3, 4, 5\)/);
  const again = kronJson(asked(at, at.file));
  assert.is((again.counts as Record<string, number>).unchanged, 3);
  const codes = (again.differences as { code: string }[]).map(({ code }) => code);
  for (const code of ["time-zone", "mail", "shell", "reboot", "percent", "uneven-step"])
    assert.ok(codes.includes(code));

  const exported = kron(["export", "--data-dir", at.dataDir]).stdout.split("\n");
  const { options } = JSON.parse(exported.find((line) => line.includes("pg_dump")) ?? "{}");
  assert.equal(options.command, ["/bin/bash", "-c", "pg_dump shop"]);
  assert.equal([options.payload, options.cwd, options.overlap], ["input\n", "/srv", "allow"]);
  assert.equal([options.misfire.mode, options.retry.maxAttempts], ["skip", 1]);
  assert.is(kron(["doctor", "--data-dir", at.dataDir]).exitCode, 0);
});

test("reimporting updates and prunes timers to match the crontab", () => {
  const at = place(crontab);
  kron(asked(at, at.file));
  writeFileSync(at.file, crontab.replace("*/7", "*/5").replace(/@reboot.*\n/, ""));
  const kept = kron(asked(at, at.file, "--no-prune", "--dry-run"));
  assert.match(kept.stdout, /keep\s+cron:echo /);
  const held = kron(asked(at, "-", "--dry-run"), {}, "@daily other\n");
  assert.not.match(held.stdout, /prune/, "stdin may be a different crontab each time");
  const changed = kron(asked(at, at.file));
  assert.match(changed.stdout, /update\s+cron:poll\.sh\s+cron: "\*\/7 \* \* \* \*" → "\*\/5 \* \* \* \*"/);
  assert.match(changed.stdout, /prune\s+cron:echo$/m);
  writeFileSync(at.file, "0 25 * * *  /usr/local/bin/poll.sh\n");
  const typo = kron(asked(at, at.file, "--skip-invalid"));
  assert.match(
    typo.stdout,
    /done: 2 kept\nskipped: 1 entry; no timers will be removed until it is fixed/,
    "a typo doesn't remove any timers",
  );
  writeFileSync(at.file, "# nothing\n");
  assert.match(kron(asked(at, at.file)).stdout, /done: 2 pruned/);
});

test("reports every error with its line and column, and changes nothing", () => {
  const at = place("0 25 * * * a\n@daily ok\n* * * *\n@dayly c\n");
  const refused = kron(asked(at, at.file));
  assert.is(refused.exitCode, 2);
  assert.match(refused.stdout, /^line 1, column 3: Invalid hour field/m);
  assert.match(refused.stdout, /^line 3, column 8: Expected 5 fields/m);
  assert.match(refused.stdout, /^line 4, column 1: .*Did you mean @daily/m);
  assert.match(refused.stderr, /3 problems .*nothing was changed\nhint: .*--skip-invalid/);
  assert.is(kron(["timer", "list", "--data-dir", at.dataDir]).exitCode, 3, "no data directory was created");
  const json = kronJson(asked(at, at.file), 2);
  assert.equal((json.problems as object[]).length, 3);
  const rest = kron(asked(at, at.file, "--skip-invalid"));
  assert.is(rest.exitCode, 0, rest.stderr);
  assert.match(rest.stdout, /done: 1 created/);
  assert.match(rest.stdout, /skipped: 3 entries/);
});

test("reads from stdin, `crontab -l`, and system crontabs", () => {
  const at = place("");
  const piped = kron(asked(at, "-", "--dry-run"), {}, "@daily from-pipe\n");
  assert.match(piped.stdout, /create\s+cron:from-pipe /, piped.stderr);

  const tools = scratchDirectory();
  writeFileSync(join(tools, "crontab"), '#!/bin/sh\n[ "$1" = -l ] && echo "@daily from-user"\n');
  chmodSync(join(tools, "crontab"), 0o755);
  const path = { PATH: `${tools}${delimiter}${process.env.PATH ?? ""}` };
  assert.match(kron(asked(at, "--user", "--dry-run"), path).stdout, /create\s+cron:from-user /);
  writeFileSync(join(tools, "crontab"), '#!/bin/sh\necho "no crontab for ada" >&2\nexit 1\n');
  const none = kron(asked(at, "--user"), path);
  assert.is(none.exitCode, 3);
  assert.match(none.stderr, /no crontab for ada/);
  const { stderr } = kron(asked(at, "--user"), { PATH: scratchDirectory() });
  assert.match(stderr, /^kron: Cannot run crontab -l: crontab isn't installed\n/);

  writeFileSync(at.file, "17 * * * * kron-no-such-user run-parts /etc/cron.hourly\n");
  const other = kron(asked(at, at.file, "--system"));
  assert.is(other.exitCode, 2);
  assert.match(other.stdout, /line 1, column 12: User kron-no-such-user doesn't exist/);
  writeFileSync(at.file, "17 * * * * nobody run-parts /etc/cron.hourly\n");
  assert.match(kron(asked(at, at.file, "--system", "--users", "same")).stdout, /cron:cron\.hourly /);
});

test("finds users known only to getent, such as LDAP users", () => {
  const tools = scratchDirectory();
  const answer = "kron-from-ldap:x:70001:70001::/home/kron-from-ldap:/bin/sh";
  writeFileSync(join(tools, "getent"), `#!/bin/sh\n[ "$1 $2" = "passwd kron-from-ldap" ] && echo "${answer}"\n`);
  chmodSync(join(tools, "getent"), 0o755);
  const at = place("17 * * * * kron-from-ldap sync.sh\n18 * * * * kron-no-such-user sync.sh\n");
  const path = { PATH: `${tools}${delimiter}${process.env.PATH ?? ""}` };
  const { stdout, stderr } = kron(asked(at, at.file, "--system", "--users", "runuser", "--as-config"), path);
  assert.is(stdout, "", "problems stay out of the generated config");
  assert.match(stderr, /User kron-no-such-user doesn't exist/);
  assert.not.match(stderr, /User kron-from-ldap/);
  const configured = kron(asked(at, at.file, "--system", "--users", "runuser", "--skip-invalid", "--as-config"), path);
  assert.match(configured.stdout, /"HOME": ?"\/home\/kron-from-ldap"/);
  assert.match(configured.stderr, /^skipped: line 2/);
});

test("treats each file in a directory as a separate crontab", () => {
  const at = place("");
  const directory = scratchDirectory();
  writeFileSync(join(directory, "a"), "@daily sync.sh\n");
  writeFileSync(join(directory, "b"), "0 5 * * * sync.sh\n");
  writeFileSync(join(directory, "b.bak"), "@daily old\n");
  const { timers } = JSON.parse(kron(asked(at, directory, "--as-config")).stdout);
  assert.equal(Object.keys(timers), ["cron:sync.sh", "cron:sync.sh-2"], "a single config holds them all");
  assert.match(kron(asked(at, directory)).stdout, /\/a:\n(.|\n)*cron:sync\.sh (.|\n)*\/b:\n(.|\n)*cron:sync\.sh-2 /);
  rmSync(join(directory, "a"));
  assert.match(kron(asked(at, directory)).stdout, /done: 1 unchanged(.|\n)*prune\s+cron:sync\.sh$/m);
});

test("--as-config prints an equivalent config", () => {
  const at = place(crontab);
  const config = kron(asked(at, at.file, "--as-config"));
  assert.is(config.exitCode, 0, config.stderr);
  const path = join(scratchDirectory(), "kron.config.json");
  writeFileSync(path, config.stdout);
  kron(asked(at, at.file));
  const synced = kron(["sync", "--config", path, "--data-dir", at.dataDir]);
  assert.match(synced.stdout, /done: 3 unchanged/, synced.stderr);
});

test("rejects conflicting or invalid options", () => {
  const at = place(crontab);
  for (const [args, told] of [
    [[], /either crontab files \(- .* or --user/],
    [[at.file, "--user"], /either crontab files/],
    [[at.file, "--users", "root"], /--users to be one of refuse, same, runuser/],
    [[at.file, "--tz", "Mars"], /time zone/],
    [[`${at.file}.absent`], /Cannot read/],
  ] as const) {
    const result = kron(asked(at, ...args));
    assert.ok(result.exitCode === 2 || result.exitCode === 3, result.stdout);
    assert.match(result.stderr, told);
  }
  const plain = ["import", "crontab", "--data-dir", at.dataDir, at.file];
  assert.match(kron(plain, { TZ: "GMT+2" }, " ").stderr, /This machine's time zone .*: TZ=GMT\+2\n.*--tz/);
  writeFileSync(at.file, Buffer.from([0xff, 0xfe]));
  assert.match(kron(asked(at, at.file)).stderr, /isn't valid UTF-8/);
});

test("kron import still accepts JSON Lines files", () => {
  const at = place('{"kind":"export","format":1}\n');
  const result = kron(["import", at.file, "--data-dir", at.dataDir, "--dry-run"]);
  assert.match(result.stdout, /would be imported: 0 created/, result.stderr);
});

test.run();
