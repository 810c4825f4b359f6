import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { InternalOptions } from "../../../src/config/kron-options.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import {
  exampleDirectory,
  exampleNow,
  fastSyncDisk,
  fingerprint,
  kron,
  kronJson,
  scratchDirectory,
} from "../command-line.ts";

const test = suite("timer inspection commands");

let dataDir = "";
const exampleArgs = (...args: string[]): string[] => [
  ...args,
  "--data-dir",
  dataDir,
  "--now",
  exampleNow,
  "--tz",
  "Europe/Riga",
];
const text = (...lines: string[]): string => `${lines.join("\n")}\n`;

test.before(async () => {
  dataDir = await exampleDirectory();
});

test("timer list prints a table sorted by ID", () => {
  const { exitCode, stdout, stderr } = kron(exampleArgs("timer", "list"));
  assert.is(stderr, `note: Kron isn't running in ${dataDir}; timers won't run until it starts\n`);
  assert.is(kron(exampleArgs("timer", "list", "--json")).stderr, "");
  assert.is(exitCode, 0);
  assert.snapshot(
    stdout,
    text(
      "TIMER    STATE      NEXT RUN                  IN       LAST RUN    OUTCOME    SCHEDULE                CONDITION",
      "fixed    scheduled  2026-03-30 07:00:00 EEST  2h       4h ago      SUCCEEDED  every 6h                -",
      "flaky    scheduled  2026-03-30 07:00:00 EEST  2h       7h 59m ago  DEAD       every 10h               dead",
      "gone     cancelled  -                         -        1d 1h ago   SUCCEEDED  every 1h                -",
      "nightly  scheduled  2026-03-31 03:30:00 EEST  22h 30m  1h 30m ago  SUCCEEDED  30 3 * * * Europe/Riga  -",
      "once     completed  -                         -        1d 3h ago   SUCCEEDED  after 5m                -",
      "paused   paused     -                         -        -           -          */5 * * * *             -",
    ),
  );
});

test("timer list --state filters by state", () => {
  assert.match(
    kron(exampleArgs("timer", "list", "--state", "paused,Completed")).stdout,
    /^TIMER.*\nonce .*\npaused .*\n$/,
  );
  assert.is(kron(exampleArgs("timer", "list", "--state", "dead")).stdout, "(no timers in that state)\n");
  const invalid = kron(exampleArgs("timer", "list", "--state", "payed"));
  assert.equal([invalid.exitCode, invalid.stdout], [2, ""]);
  assert.match(invalid.stderr, /^kron: Expected --state to be one of scheduled, .*, got "payed"\n$/);
});

test("timer list --condition finds a dead timer between its runs", () => {
  assert.match(kron(exampleArgs("timer", "list", "--condition", "dead")).stdout, /^TIMER.*\nflaky .* dead\n$/);
});

test("timer status looks in the tenant that --tenant names", () => {
  assert.is(kron(exampleArgs("timer", "show", "flaky", "--tenant", "acme")).exitCode, 3);
});

test("timer list --json includes each timer's state, options, and payload", () => {
  const { command, runtime, timers } = kronJson(exampleArgs("timer", "list"));
  assert.is(command, "timer list");
  assert.is((runtime as { state: string }).state, "stopped");
  const list = timers as Record<string, unknown>[];
  assert.equal(
    list.map(({ id }) => id),
    ["fixed", "flaky", "gone", "nightly", "once", "paused"],
  );
  const { options, createdAtMs, payload, ...nightly } = list[3] as Record<string, unknown>;
  assert.is(createdAtMs, Date.UTC(2026, 2, 28, 22));
  assert.equal(payload, { count: "1", bytes: { base64: "aGk=" }, text: "ü\u202e" });
  assert.is((options as { cron: string }).cron, "30 3 * * *");
  assert.equal([nightly.state, nightly.lastOutcome, nightly.nextRetryAtMs], ["scheduled", "SUCCEEDED", null]);
  assert.equal(kronJson(exampleArgs("timer", "list", "--state", "dead")).timers, []);
});

test("timer status shows a timer's details and escapes control characters", () => {
  const { exitCode, stdout } = kron(exampleArgs("timer", "status", "flaky"));
  assert.is(exitCode, 0);
  assert.snapshot(
    stdout,
    text(
      "timer:        flaky",
      "state:        scheduled",
      "condition:    dead",
      "schedule:     every 10h",
      "policies:     overlap skip; misfire once, no time limit; 2 attempts, exponential from 30s",
      "created:      2026-03-29 00:00:00 EET  1d 4h ago",
      "last_run:     2026-03-29 21:00:30 EEST  7h 59m ago",
      "duration:     0.0ms",
      "last_outcome: DEAD",
      "last_error:   Error: boom \\u001b[31mred\\nsecond line",
      "next_run:     2026-03-30 07:00:00 EEST  in 2h",
      "counts:       0 succeeded, 2 dead, 0 missed, 0 skipped",
      "retries_7d:   2",
    ),
  );
  const nightly = kron(exampleArgs("timer", "status", "nightly")).stdout;
  assert.match(nightly, /\n {14}At 03:30, in time zone Europe\/Riga\. /);
  assert.match(nightly, /\npayload: {6}\{"count":"1","bytes":\{"base64":"aGk="\},"text":"ü\\u202e"\}\n/);
  assert.equal(kronJson(exampleArgs("timer", "status", "nightly")).runs, []);
});

test("job status uses Kron for Python's labels", () => {
  const { stdout } = kron(exampleArgs("job", "status", "flaky"));
  assert.match(stdout, /^timer: {7}flaky\nstatus: {6}scheduled\n.*\nlast_status: DEAD\n/s);
});

test("timer history shows outcomes, newest first", () => {
  const { exitCode, stdout } = kron(exampleArgs("timer", "history", "nightly"));
  assert.is(exitCode, 0);
  assert.snapshot(
    stdout.replace(/run_\w{10}/g, "run_##########"),
    text(
      "FINISHED                  AGO         OUTCOME    SCHEDULED                 ATTEMPTS  DURATION  RUN             DETAIL",
      "2026-03-30 03:30:00 EEST  1h 30m ago  SUCCEEDED  2026-03-30 03:30:00 EEST         1     0.0ms  run_##########",
      "2026-03-29 04:00:00 EEST  1d 1h ago   SUCCEEDED  2026-03-29 04:00:00 EEST         1     0.0ms  run_##########  triggered manually",
      "2026-03-29 04:00:00 EEST  1d 1h ago   SUCCEEDED  2026-03-29 04:00:00 EEST         1     0.0ms  run_##########",
    ),
  );
  const flaky = kron(exampleArgs("timer", "history", "flaky", "--limit", "1")).stdout;
  assert.match(flaky, /\n.* DEAD .* 2 .* FAILED: Error: boom red second line, exitCode="2" stderr="bad .*\n$/);
  assert.is(kron(exampleArgs("timer", "history", "paused")).stdout, "(no run history)\n");
});

test("timer history --since and --until accept instants and durations", () => {
  const count = (...args: string[]): number =>
    (kronJson(exampleArgs("timer", "history", "nightly", ...args)).entries as unknown[]).length;
  assert.is(count("--since", "2h"), 1);
  assert.is(count("--until", "2h"), 2);
  assert.is(count("--since", "2026-03-29T00:00Z", "--until", "2026-03-30T00:29:59.999Z"), 2);
  assert.is(count("--since", "2026-03-30T00:30:00Z"), 1);
  const invalid = kron(exampleArgs("timer", "history", "nightly", "--since", "lately"));
  assert.is(invalid.exitCode, 2);
  assert.match(invalid.stderr, /Expected --since to be an instant/);
  assert.is(kron(exampleArgs("timer", "history", "nightly", "--limit", "0")).exitCode, 2);
});

test("timer next shows upcoming due times", () => {
  assert.is(
    kron(exampleArgs("timer", "next", "nightly", "-n", "2")).stdout,
    text("2026-03-31 03:30:00 EEST  in 22h 30m", "2026-04-01 03:30:00 EEST  in 1d 22h"),
  );
  assert.equal(kronJson(exampleArgs("timer", "next", "paused")).next, [], "a paused timer has no due times");
  assert.is((kronJson(exampleArgs("timer", "next", "nightly")).next as unknown[]).length, 10);
  const nightly = (env: Record<string, string>, ...extraArgs: string[]): string => {
    const args = ["timer", "next", "nightly", "-n", "1", "--data-dir", dataDir, "--now", exampleNow, ...extraArgs];
    return kron(args, env).stdout;
  };
  assert.is(nightly({ TZ: "America/New_York" }), "2026-03-30 20:30:00 EDT  in 22h 30m\n");
  assert.is(nightly({ TZ: "America/New_York" }, "--tz", "UTC"), "2026-03-31 00:30:00 UTC  in 22h 30m\n");
  assert.is(nightly({ TZ: "No/Where" }), "2026-03-31 00:30:00 UTC  in 22h 30m\n");
  const fixed = kron(exampleArgs("timer", "next", "fixed"));
  assert.is(fixed.stdout, "2026-03-30 07:00:00 EEST  in 2h\n");
  assert.match(fixed.stderr, /^note: only the next run time is known/);
  assert.is(kron(exampleArgs("timer", "next", "gone")).stdout, "(none)\n");
  assert.is(kron(exampleArgs("timer", "next", "gone", "-n", "x")).exitCode, 2);
});

test("an unknown ID exits with 3 and suggests the closest match", () => {
  for (const verb of ["status", "history", "next"]) {
    const { exitCode, stdout, stderr } = kron(exampleArgs("timer", verb, "nighly"));
    assert.equal([exitCode, stdout], [3, ""]);
    assert.is(stderr, text('kron: Timer "nighly" not found', 'hint: Did you mean "nightly"?'));
  }
  const noMatch = kron(exampleArgs("timer", "status", "\u001b[2J"));
  assert.is(noMatch.stderr, text('kron: Timer "\\u001b[2J" not found', "hint: Run `kron timer list` to see their IDs"));
});

test("a missing or empty directory exits with 3 and is left untouched", () => {
  const scratch = scratchDirectory();
  const missing = kron(["timer", "list", "--data-dir", join(scratch, "none")]);
  assert.is(missing.exitCode, 3);
  assert.match(missing.stderr, /^kron: Data directory not found: .*\nhint: Set its path with/);
  assert.not(existsSync(join(scratch, "none")));
  writeFileSync(join(scratch, "file"), "");
  assert.is(kron(["timer", "list", "--data-dir", join(scratch, "file")]).exitCode, 3);
  mkdirSync(join(scratch, "empty"));
  for (const args of [
    ["timer", "list"],
    ["doctor"],
    ["journal", "verify"],
    ["journal", "dump"],
    ["journal", "repair"],
  ]) {
    const { exitCode, stdout } = kron([...args, "--data-dir", join(scratch, "empty")]);
    assert.equal([exitCode, stdout], [3, ""], args.join(" "));
  }
  assert.equal(readdirSync(join(scratch, "empty")), []);
});

test("timer list says so when there are no timers", async () => {
  const runtime = new Kron({ dataDir: join(scratchDirectory(), "data"), logger: quiet, keepAlive: false });
  await runtime.start();
  await runtime.shutdown();
  const empty = (await runtime.runtime()).dataDir ?? "";
  assert.is(kron(["timer", "list", "--data-dir", empty]).stdout, "(no timers registered)\n");
  assert.is(kron(["timer", "list"], { KRON_HOME: empty }).stdout, "(no timers registered)\n");
});

test("read-only commands don't change any contents, timestamps, or permissions", () => {
  const before = fingerprint(dataDir);
  const commands = [
    ["timer", "list"],
    ["timer", "status", "nightly"],
    ["timer", "history", "flaky"],
    ["timer", "next", "nightly"],
  ];
  commands.push(["doctor"], ["journal", "verify"], ["journal", "dump"]);
  for (const args of commands) {
    for (const extraArgs of [[], ["--json"]]) {
      const { exitCode, stderr } = kron(exampleArgs(...args, ...extraArgs));
      assert.is(exitCode, 0, `${args.join(" ")}: ${stderr}`);
    }
  }
  assert.equal(fingerprint(dataDir), before);
});

test("timer history shows that an attempt was abandoned after ignoring its timeout", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const clock = new VirtualClock("2026-03-28T22:00:00Z");
  const runtime = new Kron({ dataDir, clock, disk: fastSyncDisk, logger: quiet } as InternalOptions);
  const ignoreAbort = () => new Promise(() => undefined);
  await runtime.schedule("deaf", { after: "1s", timeout: "1s", grace: "1s", retry: false }, ignoreAbort);
  await runtime.start();
  await clock.advance("10s");
  const stopped = runtime.shutdown({ drain: 0 }).catch((error) => error.code);
  await clock.advance("10s");
  assert.is(await stopped, "KRON_SHUTDOWN_TIMEOUT");
  const { stdout } = kron(["timer", "history", "deaf", "--data-dir", dataDir]);
  assert.match(stdout, / DEAD .* TIMED_OUT: KronError: Attempt 1 of run_\w+ timed out after 1000 ms, abandoned\n$/);
  const { entries } = kronJson(["timer", "history", "deaf", "--data-dir", dataDir]);
  const [{ failures }] = entries as [{ failures: { termination: string }[] }];
  assert.is(failures[0]?.termination, "abandoned");
});

test.run();
