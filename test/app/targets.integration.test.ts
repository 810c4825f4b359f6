/** End-to-end tests of command and HTTP targets. */

import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { startTestServer, type TestServer } from "../runners/http-server.ts";
import { codeOf, createKron, freshDirectory, nextRun, removeDirectories } from "../support/runtimes.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { outcomeOf, withKron } from "./target-runs.ts";

const test = suite("command and HTTP targets");
let server: TestServer;

test.before(async () => {
  server = await startTestServer();
});

test.after(async () => {
  await server.close();
  removeDirectories();
});

test("a successful command records its exit code and output", async () => {
  await withKron({}, async (kron, dataDir) => {
    const entry = await outcomeOf(kron, "Backup:1", { command: ["echo", "hello"] });
    assert.is(entry.outcome, "SUCCEEDED");
    assert.equal(entry.result, { exitCode: 0, stdout: "hello\n" });
    const [directory = ""] = readdirSync(join(dataDir, "logs", "runs"));
    assert.match(directory, /^backup_1~/);
    const log = readFileSync(join(dataDir, "logs", "runs", directory, `${entry.runId}.log`), "utf8");
    assert.match(log, /"attempt":1,"at":\d+\}\nhello\n$/);
  });
});

test("a failed command is retried, and each failure records its exit details", async () => {
  await withKron({}, async (kron, dataDir) => {
    const entry = await outcomeOf(kron, "t", {
      command: 'echo "attempt $KRON_ATTEMPT" >&2; exit $((KRON_ATTEMPT - 1 ? 0 : 7))',
      shell: true,
      retry: { maxAttempts: 3, base: 1 },
    });
    assert.is(entry.outcome, "SUCCEEDED");
    assert.is(entry.attempts, 2);
    const [failure] = entry.failures;
    assert.is(failure?.error.code, "KRON_COMMAND_FAILED");
    assert.equal(failure?.error.details, { exitCode: 7, signal: null, stderr: "attempt 1\n" });
    const log = readFileSync(join(dataDir, "logs", "runs", "t", `${entry.runId}.log`), "utf8");
    assert.is(log.split(/[^\n]*"attempt":\d,[^\n]*\n/).join(""), "attempt 1\n\nattempt 2\n");
  });
});

test("a missing program uses up its attempts and is marked dead", async () => {
  await withKron({}, async (kron) => {
    const entry = await outcomeOf(kron, "t", { command: ["no-such-program"], retry: { maxAttempts: 2, base: 1 } });
    assert.is(entry.outcome, "DEAD");
    assert.is(entry.failures.length, 2);
    assert.match(entry.failures[1]?.error.message ?? "", /no-such-program/);
    assert.is(entry.failures[1]?.error.details?.cause, "ENOENT");
  });
});

test("a timeout terminates a command, and kills one that ignores the signal", async () => {
  await withKron({}, async (kron) => {
    const terminated = await outcomeOf(kron, "polite", { command: ["sleep", "300"], timeout: 300 });
    assert.equal(
      [terminated.failures[0]?.outcome, terminated.failures[0]?.termination],
      ["TIMED_OUT", "process-terminated"],
    );
    assert.is(terminated.failures[0]?.error.details?.signal, "SIGTERM");
    const ignoresSigterm = {
      command: "trap '' TERM; while :; do sleep 1; done",
      shell: true,
      timeout: "2s",
      grace: 100,
    };
    const killed = await outcomeOf(kron, "rude", ignoresSigterm);
    assert.equal([killed.failures[0]?.outcome, killed.failures[0]?.termination], ["TIMED_OUT", "process-killed"]);
    assert.is(killed.failures[0]?.error.code, "KRON_RUN_TIMEOUT");
  });
});

test("cancelling a timer with abort or shutting down stops its command", async () => {
  const dataDir = freshDirectory();
  const pidOf = (name: string): number => {
    const path = join(dataDir, "..", name);
    return existsSync(path) ? Number(readFileSync(path, "utf8")) : 0;
  };
  const kron = createKron({ dataDir, baseDir: join(dataDir, "..") });
  await kron.start();
  for (const id of ["cancelled", "stopped"]) {
    await kron.schedule(id, { after: 0, command: `echo $$ > ${id}.pid; exec sleep 300`, shell: true });
    await until(() => pidOf(`${id}.pid`) > 0, "the command is running");
  }
  await kron.timers.cancel("cancelled", { abort: true });
  await until(() => !isAlive(pidOf("cancelled.pid")), "the cancelled command has exited");
  assert.ok(isAlive(pidOf("stopped.pid")));
  await kron.shutdown({ drain: 0 }).catch(() => undefined);
  assert.is(isAlive(pidOf("stopped.pid")), false);
});

test("relative paths resolve against baseDir, which defaults to the working directory", async () => {
  const baseDir = freshDirectory();
  mkdirSync(join(baseDir, "jobs"), { recursive: true });
  writeFileSync(join(baseDir, "jobs", "run.sh"), "#!/bin/sh\npwd\n", { mode: 0o700 });
  await withKron({ baseDir }, async (kron) => {
    const entry = await outcomeOf(kron, "t", { command: ["./run.sh"], cwd: "jobs" });
    assert.is((entry.result as { stdout: string }).stdout, `${join(baseDir, "jobs")}\n`);
  });
  await withKron({}, async (kron) => {
    const entry = await outcomeOf(kron, "t", { command: ["pwd"] });
    assert.is((entry.result as { stdout: string }).stdout, `${process.cwd()}\n`);
  });
});

test("a failed HTTP request is retried with the same body and idempotency key", async () => {
  let count = 0;
  server.on("/flaky", (_request, response) => {
    count += 1;
    response.writeHead(count === 1 ? 503 : 200, { "content-type": "application/json" }).end(`{"count":${count}}`);
  });
  await withKron({}, async (kron) => {
    const entry = await outcomeOf(kron, "hook", {
      http: { url: `${server.url}/flaky`, method: "POST" },
      payload: { a: 1 },
      retry: { maxAttempts: 2, base: 1 },
    });
    assert.is(entry.outcome, "SUCCEEDED");
    assert.equal((entry.result as { body: unknown }).body, { count: 2 });
    assert.is(entry.failures[0]?.error.code, "KRON_HTTP_FAILED");
    assert.equal(entry.failures[0]?.error.details, { status: 503, body: '{"count":1}' });
    const [first, second] = server.received.slice(-2);
    assert.equal([first?.body, second?.body], ['{"a":1}', '{"a":1}']);
    assert.type(first?.headers["idempotency-key"], "string");
    assert.is(first?.headers["idempotency-key"], second?.headers["idempotency-key"]);
    assert.equal([first?.headers["x-kron-attempt"], second?.headers["x-kron-attempt"]], ["1", "2"]);
  });
});

test("a timeout aborts an HTTP request", async () => {
  server.on("/silent", () => undefined);
  await withKron({}, async (kron) => {
    const entry = await outcomeOf(kron, "t", { http: `${server.url}/silent`, timeout: 200 });
    assert.is(entry.failures[0]?.outcome, "TIMED_OUT");
    assert.is(entry.failures[0]?.termination, undefined);
  });
});

test("creates no logs directory if there are only callbacks", async () => {
  await withKron({}, async (kron, dataDir) => {
    const entry = nextRun(kron, "RUN_SUCCEEDED");
    await kron.schedule("t", { after: 0 }, () => undefined);
    await entry;
    assert.is(existsSync(join(dataDir, "logs")), false);
  });
});

test("validates the output and baseDir options", async () => {
  for (const output of [
    { runs: 0 },
    { runs: 1_001 },
    { runSize: 100 },
    { size: "1KB" },
    { size: -1 },
    { age: "x" },
    { x: 1 },
    5,
  ]) {
    const code = await codeOf(() => new Kron({ output: output as object }));
    assert.is(code, "age" in Object(output) ? "KRON_DURATION_INVALID" : "KRON_OPTION_INVALID", JSON.stringify(output));
  }
  assert.is(await codeOf(() => new Kron({ baseDir: "" })), "KRON_OPTION_INVALID");
  assert.is(await codeOf(() => new Kron({ output: { runs: 1, runSize: "4KB", size: "1GB", age: "1h" } })), "none");
});

test.run();
