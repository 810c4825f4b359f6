import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";

const test = suite("kron explain");
const now = ["--now", "2026-03-01T12:00:00Z"];
const text = (...lines: string[]): string => `${lines.join("\n")}\n`;

test("prints a description, the fields, the next runs, and DST effects", () => {
  const { exitCode, stdout, stderr } = kron([
    "explain",
    "30 2,3 * * MON-SUN",
    "--tz",
    "Europe/Riga",
    "--limit",
    "3",
    ...now,
  ]);
  assert.equal([exitCode, stderr], [0, ""]);
  assert.snapshot(
    stdout,
    text(
      "At 02:30 and 03:30, in time zone Europe/Riga. When clocks change, skipped times run once, right after the change, and repeated times run only the first time.",
      "",
      "second:       0",
      "minute:       30",
      "hour:         2,3",
      "day of month: every",
      "month:        every",
      "day of week:  every",
      "year:         every",
      "",
      "next 3 runs in Europe/Riga:",
      "  2026-03-02 02:30:00 EET  in 12h 30m",
      "  2026-03-02 03:30:00 EET  in 13h 30m",
      "  2026-03-03 02:30:00 EET  in 1d 12h",
      "",
      "clock changes that affect it in the next year:",
      "  2026-03-29  EET to EEST: 03:30:00 does not exist; there is one run at 04:00:00 instead",
      "  2026-10-25  EEST to EET: 03:30:00 occurs twice; it runs the first time only",
    ),
  );
});

test("explains where an interval is measured from", () => {
  const expected = "Every 15m, measured from the end of each run (or from its due time, with a non-default overlap).\n";
  assert.is(kron(["explain", "15m"]).stdout, expected);
});

test("follows the --dst policy", () => {
  const changes = (...args: string[]): unknown =>
    (
      kronJson(["explain", ...args, "--tz", "Europe/Riga", "-n", "0", ...now]).clockChanges as {
        effect: string;
        count: number;
      }[]
    ).map(({ effect, count }) => `${count} ${effect}`);
  assert.equal(changes("*/15 * * * *"), ["4 skipped", "4 run twice"]);
  assert.equal(changes("*/15 * * * *", "--dst", "fixed"), ["4 shifted", "4 run once"]);
  assert.equal(changes("30 3 * * *", "--dst", "skip"), ["1 skipped", "1 run once"]);
  assert.equal(changes("30 3 * * *", "--dst", "wildcard"), ["1 skipped", "1 run twice"]);
  assert.equal(changes("0 12 * * *"), []);
  const many = kron(["explain", "*/15 * * * *", "--tz", "Europe/Riga", ...now]).stdout;
  assert.match(many, /: 4 due times starting at 03:00:00 do not exist; they are skipped\n/);
  assert.match(many, /: 4 due times starting at 03:00:00 occur twice; they run both times\n$/);
});

test("--json includes the version, time zone, and due times", () => {
  const { command, timezone, next, dayMatch } = kronJson(["explain", "0 9 * * MON", "-n", "1", ...now]);
  assert.equal([command, timezone, dayMatch], ["explain", "UTC", "or"]);
  assert.equal(next, [{ atMs: Date.UTC(2026, 2, 2, 9), local: "2026-03-02 09:00:00 +00:00", inMs: 21 * 3_600_000 }]);
});

test("notes that a cron expression is in UTC unless --tz or KRON_TZ is set", () => {
  const riga = { TZ: "Europe/Riga" };
  const note = "note: the expression is interpreted in UTC; add --tz Europe/Riga to use local time\n";
  assert.is(kron(["explain", "0 9 * * *"], riga).stderr, note);
  assert.is(kron(["explain", "*/5 * * * *"], riga).stderr, "");
  const add = ["timer", "add", "t", "--cron", "0 9 * * *", "--task", "t", "--data-dir", scratchDirectory()];
  assert.match(kron(add, riga).stderr, note);
  assert.match(kron(["timer", "list", ...add.slice(-2)], riga).stdout, / EES?T .* 0 9 \* \* \* UTC/);
  const { stdout, stderr } = kron(add, { ...riga, KRON_TZ: "Asia/Kolkata" });
  assert.match(stdout, /^t: updated, due \S+ 09:00:00 IST/);
  assert.not.match(stderr, "UTC");
  assert.match(kron(add, { KRON_TZ: "Mars" }).stderr, /^kron: Expected KRON_TZ to be an IANA time zone, got "Mars"/);
});

test("shows L, W, and # day expressions", () => {
  const { fields } = kronJson(["explain", "0 0 9 L-2,LW,15W 1-6 FRI#2,SUNL,MON-WED 2027-2031/2", ...now]);
  assert.equal(fields, {
    second: "0",
    minute: "0",
    hour: "9",
    "day of month": "L-2,15W,LW",
    month: "1-6",
    "day of week": "MON-WED,FRI#2,SUNL",
    year: "2027-2031/2",
  });
});

test("supports @reboot and H", () => {
  assert.is(kron(["explain", "@reboot"]).stdout, "Once each time Kron starts.\n");
  const minute = (id: string): unknown =>
    (kronJson(["explain", "H H * * *", "--timer", id]).fields as { minute: string }).minute;
  assert.is(minute("a"), minute("a"));
  assert.is.not(minute("a"), minute("b"));
});

test("underlines the error in an invalid expression and exits with 2", () => {
  const invalid = kron(["explain", "0 25 * * *"]);
  assert.equal([invalid.exitCode, invalid.stdout], [2, ""]);
  assert.is(
    invalid.stderr,
    text(
      "  0 25 * * *",
      "    ^^",
      'kron: Invalid hour field: expected hour from 0 to 23, got "25" in cron expression "0 25 * * *"',
    ),
  );
  assert.match(
    kron(["explain", "0 9 * * MOM"]).stderr,
    /^ {2}0 9 \* \* MOM\n {10}\^\^\^\nkron: .*\nhint: Did you mean MON\?\n$/,
  );
  assert.match(kron(["explain", "\u001b 25 * * *"]).stderr, /^ {2}\\u001b 25 \* \* \*\n {2}\^{6}\n/);
  const json = kron(["explain", "0 25 * * *", "--json"]);
  const { version, exitCode, error } = JSON.parse(json.stderr) as Record<string, unknown>;
  assert.equal([json.exitCode, json.stdout, version, exitCode], [2, "", 1, 2]);
  assert.equal((error as { details: unknown }).details, { field: "hour", offset: 2, length: 2 });
});

test("rejects invalid options", () => {
  for (const args of [
    ["--tz", "Europe/Rigga"],
    ["--dst", "never"],
    ["--day-match", "xor"],
    ["--limit", "-3"],
    ["--now", "then"],
  ]) {
    const { exitCode, stdout, stderr } = kron(["explain", "0 9 * * *", ...args]);
    assert.equal([exitCode, stdout], [2, ""], args.join(" "));
    assert.match(stderr, new RegExp(`^kron: Expected ${args[0]} to be `));
  }
});

test.run();
