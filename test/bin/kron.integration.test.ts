import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { CommandError, ExitCode, exitCodeOf, hintOf } from "../../bin/exit-codes.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";
import { exampleDirectory, kron } from "./command-line.ts";

const test = suite("CLI basics");

test("--version prints the package version", () => {
  const { version } = JSON.parse(readFileSync(repositoryPath("package.json"), "utf8")) as { version: string };
  assert.equal(kron(["--version"]), { exitCode: 0, stdout: `${version}\n`, stderr: "" });
  assert.equal(kron(["-V"]).stdout, `${version}\n`);
});

test("help --all lists commands, exit codes, and examples", () => {
  const { exitCode, stdout, stderr } = kron(["help", "--all"]);
  assert.equal([exitCode, stderr], [0, ""]);
  for (const word of [
    "\n  job ",
    "journal",
    "doctor",
    "explain",
    "Exit codes:\n  0  Success",
    "Examples:",
    "--data-dir",
  ]) {
    assert.ok(stdout.includes(word), word);
  }
  const timer = kron(["timer", "--help"]).stdout;
  for (const word of ["list", "status", "history", "next"]) assert.ok(timer.includes(word), word);
  assert.match(kron(["timer", "history", "--help"]).stdout, /--since <when>(.|\n)*Global options:(.|\n)*--tz <zone>/);
});

test("usage errors exit with 2 and suggest a fix", () => {
  const cases: [string[], RegExp][] = [
    [["jbo"], /^kron: Unknown command: kron jbo\nhint: Did you mean job\?\n$/],
    [["timer", "lst"], /Unknown command: kron timer lst\nhint: Did you mean list\?/],
    [["timer", "tirgger", "a"], /Did you mean trigger\?/],
    [["timer", "get", "a"], /Did you mean status\?/],
    [["token", "delete", "a"], /Did you mean revoke\?/],
    [["show", "a"], /Did you mean `kron timer status` or `kron job status`\?/],
    [
      ["list"],
      /hint: Did you mean `kron timer list`, `kron job list`, `kron queue list`, `kron task list`, or `kron token list`\?\n$/,
    ],
    [["rm", "a"], /hint: Did you mean `kron timer remove` or `kron job remove`\?\n$/],
    [["-v"], /Unknown option: -v\nhint: Did you mean -V\?\n$/],
    [["explain", "5", "4", "*", "*", "*"], /got 5\nhint: Quote any argument that contains spaces\n$/],
    [["timer", "status", "a", "b"], /got 2\nhint: This command takes one timer at a time/],
    [
      ["enqueue", "mail", "--every", "1h"],
      /hint: That option belongs to timers: kron timer add <id> --task <task> --every/,
    ],
    [["timer", "add", "a", "--expect", "1h"], /hint: Did you mean --expect-within\?/],
    [["timer", "list", "all"], /got 1\nhint: Run `kron help timer list` for usage\n$/],
    [["frobnicate"], /hint: Run `kron help` for usage/],
    [["timer", "list", "--jsno"], /Unknown option: --jsno\nhint: Did you mean --json\?/],
    [["timer", "list", "--sate", "dead"], /Unknown option: --sate\nhint: Did you mean --state\?/],
    [["timer", "list", "--wide"], /hint: Run `kron help timer list` for usage/],
    [
      ["timer", "list", "--state", "dead,pausd"],
      /--state to be one of scheduled, .*, got "pausd"\nhint: Did you mean paused\?/,
    ],
    [["job", "list", "--state", "runing"], /Did you mean running\?/],
    [["events", "--type", "run_faled"], /Did you mean RUN_FAILED\?/],
    [["timer", "add", "x", "--overlap", "skp"], /--overlap to be one of delay, .*\nhint: Did you mean skip\?/],
    [["import", "--on-conflict", "replce"], /Did you mean replace\?/],
    [["explain", "* * * * *", "--dst", "vixi"], /Did you mean vixie\?/],
    [["supervise", "a.js", "--restart", "on-fail"], /--restart to be one of always, on-failure, never/],
    [["supervise", "a.js", "--port", "8080"], /Unknown option: --port\nhint: Put the program's own options after --/],
    [["supervise", "a.js", "--max-memory-restart=1G"], /hint: Use --max-memory\n/],
    [["start", "a.js"], /Did you mean `kron supervise a.js`\?/],
    [["timer", "add", "a", "--every", "1h", "pg_dump", "-Fc"], /Unknown option: -Fc\nhint: .* after --/],
    [["help", "timer", "lst"], /Did you mean list\?/],
    [["help", "--foo"], /Run `kron help help` for usage/],
    [["timer", "status"], /^kron: Missing required argument "timer"\nhint: Run `kron help timer status` for usage\n$/],
    [["timer", "status", "a", "b"], /Too many arguments/],
    [["timer", "history", "a", "--limit"], /argument missing/],
    [["job"], /Usage: kron job /],
    [["log"], /Usage: kron journal /],
    [["cluster", "status", "--store", "postgres://127.0.0.1:1/app"], /kron cluster status doesn't support --store/],
    [[], /Usage: kron/],
    [["timer", "list", "--now", "soon"], /Expected --now to be an instant/],
  ];
  for (const [args, expected] of cases) {
    const { exitCode, stdout, stderr } = kron(args);
    assert.equal([exitCode, stdout], [2, ""], args.join(" "));
    assert.match(stderr, expected);
  }
});

test("usage errors are JSON with --json", () => {
  for (const args of [["jbo"], ["timer", "list", "--sate", "dead"], ["job"], ["job", "list", "--state", "x"]]) {
    const { exitCode, stdout, stderr } = kron([...args, "--json"]);
    assert.equal([exitCode, stdout], [2, ""], args.join(" "));
    const report = JSON.parse(stderr) as { exitCode: number; error: { message: string } };
    assert.is(report.exitCode, 2);
    assert.match(report.error.message, /^Expected |^Unknown |requires a subcommand$/);
  }
});

test("color respects the terminal, --no-color, NO_COLOR, and FORCE_COLOR", async () => {
  const dataDir = await exampleDirectory();
  const doctorArgs = ["doctor", "--data-dir", dataDir];
  const hasColor = (args: string[], env: Record<string, string> = {}): boolean =>
    kron(args, env).stdout.includes("\u001b[");
  assert.not(hasColor(doctorArgs), "no terminal");
  assert.ok(hasColor(doctorArgs, { FORCE_COLOR: "1" }));
  assert.not(hasColor([...doctorArgs, "--no-color"], { FORCE_COLOR: "1" }));
  assert.not(hasColor(doctorArgs, { FORCE_COLOR: "1", NO_COLOR: "1" }));
  assert.not(hasColor(doctorArgs, { FORCE_COLOR: "0" }));
});

test("permission errors get a hint", () => {
  assert.is(hintOf(new CommandError(ExitCode.FAILURE, "x", "y")), "y");
  assert.match(hintOf(Object.assign(new Error("EACCES: permission denied"), { code: "EACCES" })) ?? "", "owner");
  assert.is(hintOf(new TypeError("x")), undefined);
});

test("maps each error to its exit code", () => {
  assert.is(exitCodeOf(new KronError("KRON_DIR_LOCKED", "x")), ExitCode.LOCKED);
  assert.is(exitCodeOf(new KronError("KRON_JOURNAL_CORRUPT", "x")), ExitCode.PROBLEMS);
  assert.is(exitCodeOf(new KronError("KRON_SHUTDOWN_TIMEOUT", "x")), ExitCode.INCOMPLETE);
  assert.is(exitCodeOf(new KronError("KRON_DATA_VERSION", "x")), ExitCode.FAILURE);
  assert.is(exitCodeOf(new CommandError(ExitCode.UNREACHABLE, "x")), ExitCode.UNREACHABLE);
  assert.is(exitCodeOf(new TypeError("x")), ExitCode.FAILURE);
});

test.run();
