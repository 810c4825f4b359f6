/** Runs commands as real processes, and checks their input, environment, output and results. */

import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { maxDetailsBytes } from "../../src/core/model/runs/logged-error.ts";
import { encodeValue } from "../../src/core/values/encoded-value.ts";
import { suite } from "../support/suite.ts";
import {
  createCommandRunner,
  createTargetRig,
  failureOf,
  resultOf,
  type SpecOverrides,
  specOf,
  start,
} from "./target-rig.ts";

const test = suite("command runner");
const rig = createTargetRig();
const { runner, reaper } = createCommandRunner(rig);
let runCount = 0;

test.after(async () => {
  await runner.close();
  reaper.close();
  rig.dispose();
});

/** Runs a command under a new run ID. `printed()` returns its log. */
async function run(options: object, overrides: SpecOverrides = {}) {
  runCount += 1;
  const runId = `run_${runCount}`;
  const outcome = await start(runner, specOf(options, { runId, ...overrides })).outcome;
  return { outcome, printed: () => rig.printed(runId), runId };
}

const shell = (text: string, overrides: object = {}) => ({ command: text, shell: true, ...overrides });
const reference = (name: string) => `\${env:${name}}`;
const script = (text: string) => ({ command: [process.execPath, "-e", text] });

test("exit code 0 succeeds, with the tail of stdout as the result", async () => {
  const { outcome, printed } = await run({ command: ["printf", "%s|%s", "a b", "$HOME"] });
  assert.equal(resultOf(outcome), { exitCode: 0, stdout: "a b|$HOME" });
  assert.is(printed(), "a b|$HOME");
});

test("a nonzero exit code fails, with the code, the last error line and the tail of stderr", async () => {
  const { outcome, printed } = await run(shell("echo to-stdout; echo first >&2; echo 'disk is full' >&2; exit 3"));
  const { code, message, details, termination } = failureOf(outcome);
  assert.is(code, "KRON_COMMAND_FAILED");
  assert.match(message, /failed with exit code 3: "disk is full"/);
  for (const command of [["/bin/sh", "-c", "exit 4"], "exit 4"])
    assert.match(
      failureOf((await run({ command, shell: command === "exit 4" })).outcome).message,
      /^Command "sh" failed/,
    );
  assert.equal(details, { exitCode: 3, signal: null, stderr: "first\ndisk is full\n" });
  assert.is(termination, undefined);
  assert.match(printed() ?? "", /to-stdout/);
  assert.match(printed() ?? "", /first\ndisk is full/);
});

test("the failure message quotes the reason, not a stack frame or the Node.js version", async () => {
  const long = `certificate ${"very ".repeat(20)}expired`;
  for (const [source, reason] of [
    [`throw Object.assign(new TypeError("${long}\\nmore"), { body: "x".repeat(3000) })`, `TypeError: ${long}`],
    ["require('not-there')", "Error: Cannot find module 'not-there'"],
    ["console.error(new Error('caught')); process.exitCode = 1", "Error: caught"],
    ["process.emitWarning('old'); console.log('API returned 503'); process.exitCode = 2", "API returned 503"],
    ["console.error('  indented'); process.exitCode = 2", "indented"],
  ] as const) {
    assert.match(failureOf((await run(script(source))).outcome).message, `: "${reason}"`);
  }
});

test("a failure names the program, but not its command line", async () => {
  const failureMessage = async (options: object) => failureOf((await run(options)).outcome).message;
  const text = "PASS='a hunter2' false -phunter2";
  for (const options of [
    { command: ["false", "-c", "hunter2"] },
    shell(text),
    { command: ["/bin/sh", "-c", text] },
    shell(text, { cwd: "/nowhere" }),
    { command: [text] },
  ]) {
    const message = await failureMessage(options);
    assert.match(message, '"false"');
    assert.not.match(message, "hunter2");
  }
});

test("the failure message redacts the command's environment variables", async () => {
  rig.variables.SECRET = "s3cret-value";
  const env = { A: "hunter2", B: reference("SECRET"), LEVEL: "1" };
  const { message } = failureOf((await run(shell('echo "denied: $A $B $LEVEL" >&2; exit 3', { env }))).outcome);
  assert.match(message, "denied: [redacted] [redacted] 1");
});

test("an external signal fails the attempt and is reported", async () => {
  const killed = failureOf((await run(shell("kill -KILL $$"))).outcome);
  assert.equal(killed.details, { exitCode: null, signal: "SIGKILL", stderr: "" });
  assert.match(killed.hint, /out of memory/);
  assert.is(killed.termination, undefined);
  const terminated = failureOf((await run(shell("kill -TERM $$"))).outcome);
  assert.is(terminated.details.signal, "SIGTERM");
  assert.is(terminated.termination, undefined);
});

test("a missing program is named in the failure", async () => {
  // The error would be EACCES if PATH had a directory that this user can't access, as it may after `su`.
  const env = { PATH: rig.directory };
  const { outcome, printed } = await run({ command: ["no-such-program-anywhere", "x"], env });
  const { code, message, details } = failureOf(outcome);
  assert.is(code, "KRON_COMMAND_FAILED");
  assert.match(message, /"no-such-program-anywhere"/);
  assert.is(details.cause, "ENOENT");
  assert.is(printed(), undefined);
  const unsplit = failureOf((await run({ command: ["pg_dump --file x.sql"], env })).outcome);
  assert.match(unsplit.hint, /shell: true/);
});

test("a file that isn't executable is named in the failure", async () => {
  writeFileSync(join(rig.directory, "plain.sh"), "#!/bin/sh\n", { mode: 0o600 });
  const { details, message } = failureOf((await run({ command: ["./plain.sh"] })).outcome);
  assert.is(details.cause, "EACCES");
  assert.match(message, /plain\.sh/);
});

test("a missing working directory is distinguished from a missing program", async () => {
  const { message, hint, details } = failureOf((await run({ command: ["true"], cwd: "no/such/folder" })).outcome);
  assert.match(message, /working directory .*no\/such\/folder/);
  assert.match(hint, /cwd/);
  assert.is(details.cause, "ENOENT");
});

test("an unreadable working directory fails the attempt instead of throwing", async () => {
  const loop = join(rig.directory, "loop");
  symlinkSync("loop", loop);
  assert.match(failureOf((await run({ command: ["true"], cwd: loop })).outcome).message, /working directory .*loop/);
});

test("an oversized environment fails the attempt instead of throwing", async () => {
  // A timer's own variables always fit, but the ones inherited from the parent process may not.
  rig.variables.LARGE = "x".repeat(200_000);
  try {
    const { details, hint } = failureOf((await run({ command: ["true"] })).outcome);
    assert.is(details.cause, "E2BIG");
    assert.match(hint, /payload/);
  } finally {
    delete rig.variables.LARGE;
  }
});

test("relative directories and programs resolve against the base directory", async () => {
  mkdirSync(join(rig.directory, "jobs"));
  writeFileSync(join(rig.directory, "jobs", "hello.sh"), "#!/bin/sh\npwd\n");
  chmodSync(join(rig.directory, "jobs", "hello.sh"), 0o700);
  const { outcome } = await run({ command: ["./hello.sh"], cwd: "jobs" });
  assert.match(String(resultOf(outcome).stdout), /\/jobs\n$/);
  assert.match(String(resultOf((await run({ command: ["jobs/hello.sh"] })).outcome).stdout), /kron-run-\w+\n$/);
});

test("passes the run's details in environment variables", async () => {
  const text = "env | grep ^KRON_ | grep -v -e KRON_SPAWN_MARK -e KRON_BASE_SEED | sort";
  const { outcome, runId } = await run(shell(text), {
    attempt: 2,
    missedCount: 3,
    isManual: true,
    timerId: "tägl:ich",
  });
  assert.equal(String(resultOf(outcome).stdout).trim().split("\n"), [
    "KRON_ATTEMPT=2",
    "KRON_DUE_AT=2026-03-29T01:00:00.001Z",
    "KRON_FENCING_TOKEN=7",
    "KRON_IDEMPOTENCY_KEY=t:2026-03-29T01:00:00.000Z",
    "KRON_IS_MANUAL=1",
    "KRON_MAX_ATTEMPTS=3",
    "KRON_MISSED_COUNT=3",
    `KRON_RUN_ID=${runId}`,
    "KRON_SCHEDULED_AT=2026-03-29T01:00:00.000Z",
    "KRON_STARTED_AT=2026-03-29T01:00:00.002Z",
    "KRON_TIMER_ID=tägl:ich",
  ]);
});

test("passes the parent's environment plus the target's variables, but not Kron's secrets", async () => {
  Object.assign(rig.variables, {
    SHARED: "runtime",
    KRON_TOKEN: "t",
    KRON_TOKEN_FILE: "f",
    KRON_CLUSTER_TOKEN: "c",
    KRON_SUPERVISED: "s",
  });
  const text =
    'echo "$SHARED $OWN $PASSWORD $LITERAL [$KRON_TOKEN$KRON_TOKEN_FILE$KRON_CLUSTER_TOKEN$KRON_SUPERVISED]"';
  rig.variables.SECRET = "s3cret";
  const env = { OWN: "target", PASSWORD: `pre-${reference("SECRET")}`, LITERAL: `$${reference("SECRET")}` };
  const { outcome } = await run(shell(text, { env }));
  assert.is(resultOf(outcome).stdout, `runtime target pre-s3cret ${reference("SECRET")} []\n`);
});

test("a reference to an unset variable or a Kron secret fails before the command starts", async () => {
  for (const name of ["NOT_SET_ANYWHERE", "KRON_TOKEN", "KRON_CLUSTER_TOKEN"]) {
    const { outcome, printed } = await run(shell("echo ran", { env: { X: reference(name) } }));
    const { code, message, hint } = failureOf(outcome);
    assert.is(code, "KRON_OPTION_INVALID");
    assert.match(message, new RegExp(name));
    assert.match(message, name.startsWith("KRON_") ? /private/ : /not set/);
    assert.match(hint, /env\.X/);
    assert.is(printed(), undefined);
  }
});

test("writes string and byte payloads to stdin as is, and other payloads as a line of JSON", async () => {
  const cat = { command: ["cat"] };
  assert.is(resultOf((await run(cat)).outcome).stdout, "");
  assert.is(resultOf((await run(cat, { payload: "no newline" })).outcome).stdout, "no newline");
  assert.is(resultOf((await run(cat, { payload: Buffer.from([65, 0, 66]) })).outcome).stdout, "A\u0000B");
  const payload = { a: [1, "ü"], big: 2n ** 60n, bytes: Buffer.from("hi") };
  assert.is(
    resultOf((await run(cat, { payload })).outcome).stdout,
    '{"a":[1,"ü"],"big":"1152921504606846976","bytes":"aGk="}\n',
  );
});

test("a large payload that's never read doesn't fail or block the command", async () => {
  const { outcome } = await run({ command: ["true"] }, { payload: "x".repeat(8 * 1024 * 1024) });
  assert.is(resultOf(outcome).exitCode, 0);
});

test("creates no log file if there is no output", async () => {
  const { printed } = await run({ command: ["true"] });
  assert.is(printed(), undefined);
});

test("all attempts of a run share one log file, each under its own header", async () => {
  await run(shell("printf one"), { runId: "run_many", attempt: 1 });
  await run(shell("printf two"), { runId: "run_many", attempt: 2, startedAtMs: 1_774_746_030_000 });
  const text = readFileSync(join(rig.directory, "logs/runs/t/run_many.log"), "latin1");
  assert.is(text, '\u001e{"attempt":1,"at":1774746000002}\none\n\u001e{"attempt":2,"at":1774746030000}\ntwo');
});

test("binary output reaches the log byte for byte, and the result as text", async () => {
  const { outcome, runId } = await run(script("process.stdout.write(Buffer.from([0, 255, 254, 10, 195]))"));
  assert.is(resultOf(outcome).stdout, "\u0000\ufffd\ufffd\n\ufffd");
  const log = readFileSync(join(rig.directory, `logs/runs/t/${runId}.log`));
  assert.equal([...log.subarray(log.indexOf(10) + 1)], [0, 255, 254, 10, 195]);
});

test("long output is truncated to its tail, with a count of the dropped bytes", async () => {
  const { outcome } = await run(script('process.stdout.write("ä".repeat(4000) + "!")'));
  const { stdout, stdoutTruncatedBytes } = resultOf(outcome);
  assert.is(stdout, `${"ä".repeat(2047)}!`);
  assert.is(stdoutTruncatedBytes, 8_001 - 4_096);
});

test("failure details fit in the journal whatever the output", async () => {
  for (const character of ["x", "ä", "\\u00ff"]) {
    const text = `process.stderr.write(Buffer.from("${character}".repeat(9000), "latin1")); process.exitCode = 2`;
    const { details } = failureOf((await run(script(text))).outcome);
    assert.is(details.exitCode, 2);
    assert.ok(String(details.stderr).length >= 512);
    assert.is(details.stderrTruncatedBytes, 9_000 - 1_536);
    assert.ok(encodeValue(details, "details", maxDetailsBytes));
  }
});

test("passes a shell command to the shell unchanged", async () => {
  assert.is(resultOf((await run(shell("for i in 1 2; do echo $i; done | tr '\\n' -"))).outcome).stdout, "1-2-");
});

test.run();
