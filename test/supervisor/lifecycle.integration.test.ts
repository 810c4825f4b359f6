/** The lifecycle of an app under `kron supervise`, from startup to exit. */

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { kron, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { libraryPath } from "../support/library-path.ts";
import { suite } from "../support/suite.ts";
import { killAllSupervisors, nextEvent, Supervised } from "./supervised.ts";

const test = suite("supervisor lifecycle");

test("callbacks run in the app, and the supervisor serves CLI commands", async () => {
  const supervised = await Supervised.ready("plain", ["--concurrency", "7"]);
  const attached = await supervised.kron();
  const succeeded = nextEvent(attached, "RUN_SUCCEEDED");
  await attached.timers.trigger("job");
  assert.is((await succeeded).result, supervised.appPid);
  const listed = kronJson(["timer", "list", "--data-dir", supervised.dataDir]) as { timers: { id: string }[] };
  assert.equal(
    listed.timers.map(({ id }) => id),
    ["job", "short"],
  );
  const { runtime } = kronJson(["runtime", "status", "--data-dir", supervised.dataDir]) as { runtime: Status };
  assert.equal([runtime.mode, runtime.pid, runtime.concurrency], ["supervised", supervised.pid, 7]);
  const { pid, instance, state, callbacks, restarts } = runtime.apps[0] ?? {};
  assert.equal([pid, instance, state, callbacks, restarts], [supervised.appPid, 0, "ready", 2, 0]);
  await supervised.stop();
  supervised.assertHealthy();
});

test("the app receives its supervisor's address but doesn't pass it on to child processes", async () => {
  const supervised = await Supervised.ready();
  assert.ok(
    supervised.lines.some((line) => line.endsWith("variable removed: true")),
    "the variable is removed once Kron is loaded",
  );
  await supervised.stop();
});

test("prefixes output with the instance name, and logs it unchanged", async () => {
  const supervised = await Supervised.ready("plain", ["-i", "2"]);
  for (const name of ["app-0", "app-1"]) await supervised.line(new RegExp(`^${name} \\| started$`));
  await supervised.stop();
  const logged = readFileSync(join(supervised.dataDir, "logs", "app.log"), "utf8");
  assert.is(logged.split("\n").filter((line) => line === "started").length, 2);
});

test("restarts a killed app, and immediately retries its interrupted runs", async () => {
  const supervised = await Supervised.ready();
  const attached = await supervised.kron();
  await supervised.startRun("wait");
  const lost = nextEvent(attached, "RUN_LOST");
  const retried = nextEvent(attached, "RUN_SUCCEEDED");
  process.kill(supervised.appPid, "SIGKILL");
  const { error } = await lost;
  assert.match(error?.message ?? "", /The app.* exited before the attempt finished/);
  assert.is((await retried).attempt, 2);
  assert.is(supervised.appPids.length, 2);
  await supervised.stop();
  supervised.assertHealthy();
});

test("the supervisor reports a callback that throws", async () => {
  const supervised = await Supervised.ready();
  const runId = await supervised.startRun("fail");
  const [line] = await supervised.line(/^\{.*RUN_FAILED.*\}$/);
  const { timerId, attempt, error, ...others } = JSON.parse(line) as Record<string, unknown>;
  assert.equal([timerId, others.runId, attempt], ["job", runId, 1]);
  assert.match(String(error), /^TypeError: no such card\n +at /);
  await supervised.stop();
});

test("a shutdown lets active runs finish, then stops the app", async () => {
  const supervised = await Supervised.ready("drain");
  await supervised.startRun("slow");
  await supervised.stop();
  const drained = supervised.lines.findIndex((line) => line.includes("| drained"));
  assert.ok(drained > 0, supervised.lines.join("\n"));
  assert.is(historyOf(supervised, "job")[0]?.outcome, "SUCCEEDED");
  supervised.assertHealthy();
});

test("kron runtime shutdown stops the supervisor like SIGTERM", async () => {
  const supervised = await Supervised.ready();
  assert.is(kron(["runtime", "shutdown", "--data-dir", supervised.dataDir]).exitCode, 0);
  assert.equal(await supervised.exited, { code: 0, signal: null });
  supervised.assertAllGone();
});

test("rejects a missing app or an invalid option before opening the data directory", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const missing = kron(["supervise", "none.js", "--data-dir", dataDir]);
  assert.equal([missing.exitCode, /App not found: .*none\.js/.test(missing.stderr)], [2, true]);
  const invalid = kron(["supervise", "-i", "x", "none.js", "--data-dir", dataDir]);
  assert.equal([invalid.exitCode, /--instances/.test(invalid.stderr)], [2, true]);
  assert.not.ok(existsSync(dataDir));
});

test("a second supervisor on the same directory reports which process holds it", async () => {
  const supervised = await Supervised.ready();
  const second = Supervised.start("plain", [], { directory: supervised.directory });
  assert.is((await second.exited).code, 5);
  assert.ok(
    second.lines.some((line) => line.includes(`already in use by process ${supervised.pid}`)),
    second.lines.join("\n"),
  );
  await supervised.stop();
});

test("an app with its own data directory runs an independent scheduler there", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "own.mjs");
  const body = `import { Kron } from ${JSON.stringify(libraryPath)};
    const kron = new Kron({ dataDir: ${JSON.stringify(join(directory, "own"))}, snapshot: "file" });
    await kron.start();
    console.log("own", (await kron.runtime()).dataDir);
    process.send("ready");
    process.once("SIGTERM", () => kron.shutdown());`;
  writeFileSync(script, body);
  const supervised = Supervised.start("x", [], { directory, script });
  const [, ownDataDir] = await supervised.line(/\| own (\S+)/);
  assert.is(ownDataDir, join(directory, "own"));
  await supervised.line(/is ready/);
  await supervised.stop();
});

test("shows the error from a script that throws", async () => {
  const directory = scratchDirectory();
  const script = join(directory, "broken.mjs");
  writeFileSync(script, "console.log(process.argv.slice(2).join());\nthrow new Error('deliberate failure');\n");
  const supervised = Supervised.start("x", ["--restart", "never"], { directory, script });
  assert.is((await supervised.exited).code, 1);
  assert.ok(supervised.lines.some((line) => line.startsWith("app-0 ! ") && line.includes("deliberate failure")));
});

test.after(killAllSupervisors);
test.run();

interface Status {
  readonly mode: string;
  readonly concurrency: number;
  readonly pid: number;
  readonly apps: readonly {
    readonly pid: number;
    readonly instance: number;
    readonly state: string;
    readonly callbacks: number;
    readonly restarts: number;
  }[];
}

function historyOf({ dataDir }: Supervised, timer: string): readonly { readonly outcome: string }[] {
  const { entries } = kronJson(["timer", "history", timer, "--data-dir", dataDir]) as {
    entries?: readonly { readonly outcome: string }[];
  };
  return entries ?? [];
}
