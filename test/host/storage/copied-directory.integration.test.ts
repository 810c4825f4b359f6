/** A copy of the data doesn't contact the original's webhooks and heartbeats. */

import { once } from "node:events";
import { cpSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import type { Kron, KronOptions } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { scratchDirectory } from "../../bin/command-line.ts";
import { KronProcess, kronAsync } from "../../bin/kron-process.ts";
import { HookServer } from "../../support/hook-server.ts";
import { activeJobs } from "../../support/inspect.ts";
import { createKron } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("copied directory");

const reference = `\${env:NO_SUCH_HEARTBEAT}`;

/** Creates a data directory with a notification rule, an undelivered notification and two heartbeats. */
async function createOriginal() {
  const root = scratchDirectory();
  const hook = await HookServer.start();
  const [original, copy] = [join(root, "original"), join(root, "copy")];
  const notify = [{ on: ["dead", "recovered"], http: hook.url, batchWindow: "1h" }] as const;
  const monitored = { every: "1h", task: "import", heartbeat: hook.url, payload: { n: 1 } };
  const kron = createApp({ dataDir: original, notify });
  await kron.schedule("monitored", monitored);
  await kron.schedule("portable", { ...monitored, heartbeat: reference });
  await kron.start();
  await (await kron.enqueue("import")).finished();
  await kron.shutdown();
  return { root, original, copy, notify, monitored };
}

function createApp(options: KronOptions) {
  const kron = createKron({ logger: quiet, ...options });
  kron.task("import", { retry: false }, () => Promise.reject(new Error("No stock")));
  return kron;
}

/**
 * Starts a runtime and lets a job die. Returns each undelivered notification's failure count, and each timer's
 * heartbeat.
 */
async function hooksAfterFailure(kron: ReturnType<typeof createApp>) {
  await kron.start();
  await (await kron.enqueue("import")).finished();
  const notifications = await kron.list({ prefix: "kron:notify:", state: "scheduled" });
  const timers = await kron.list({ state: "scheduled", task: "import" });
  await kron.shutdown();
  equal(
    timers.map(({ payload }) => payload),
    [{ n: 1 }, { n: 1 }],
  );
  return {
    counts: notifications.map(({ payload }) => (payload as { count: number }).count),
    heartbeats: timers.map(({ options }) => options.heartbeat),
  };
}

const removed = { counts: [], heartbeats: [undefined, reference] };
const retained = { counts: [2], heartbeats: ["http://[redacted]", reference] };

test("a copied directory drops inherited rules, notifications and heartbeat URLs", async () => {
  const { original, copy } = await createOriginal();
  cpSync(original, copy, { recursive: true });
  equal(await hooksAfterFailure(createApp({ dataDir: copy })), removed);
  equal(await hooksAfterFailure(createApp({ dataDir: original })), retained);
});

test("a restored backup drops inherited rules, notifications and heartbeat URLs", async () => {
  const { root, original, copy } = await createOriginal();
  is((await kronAsync(["backup", join(root, "backup"), "--data-dir", original])).exitCode, 0);
  is((await kronAsync(["restore", join(root, "backup"), "--data-dir", copy])).exitCode, 0);
  equal(await hooksAfterFailure(createApp({ dataDir: copy })), removed);
});

test("a copy keeps the rules and heartbeats that it declares itself, across restarts", async () => {
  const { original, copy, notify, monitored } = await createOriginal();
  cpSync(original, copy, { recursive: true });
  const kron = createApp({ dataDir: copy, notify });
  await kron.schedule("monitored", monitored);
  equal(await hooksAfterFailure(kron), retained);
  equal(await hooksAfterFailure(createApp({ dataDir: copy })), { ...retained, counts: [3] });
});

test("a renamed directory, or a copy without kron.origin, keeps everything", async () => {
  const { root, original, copy } = await createOriginal();
  cpSync(original, copy, { recursive: true });
  rmSync(join(copy, "kron.origin"));
  renameSync(original, join(root, "renamed"));
  for (const dataDir of [copy, join(root, "renamed")]) equal(await hooksAfterFailure(createApp({ dataDir })), retained);
});

test("a copy doesn't start as the original while kron.origin is unreadable", async () => {
  const { original, copy } = await createOriginal();
  cpSync(original, copy, { recursive: true });
  const path = join(copy, "kron.origin");
  rmSync(path);
  mkdirSync(path);
  await using kron = createApp({ dataDir: copy });
  is(await kron.start().catch(({ code }) => code), "KRON_DIR_UNUSABLE");
  rmSync(path, { recursive: true });
  cpSync(join(original, "kron.origin"), path);
  equal(await hooksAfterFailure(createApp({ dataDir: copy })), removed);
});

test("a copy doesn't retry a delivery that was failing", async () => {
  const root = scratchDirectory();
  const original = createApp({
    dataDir: join(root, "original"),
    notify: [{ on: ["dead", "recovered"], http: "http://127.0.0.1:1/", batchWindow: 0 }],
  });
  await original.start();
  await original.enqueue("import");
  await until(async () => (await original.list({ state: "retrying" })).length > 0, "a failed delivery");
  await original.shutdown();
  cpSync(join(root, "original"), join(root, "copy"), { recursive: true });
  await using copy = createApp({ dataDir: join(root, "copy") });
  await copy.start();
  equal(await activeJobs(copy), []);
  equal(
    (await copy.list({ prefix: "kron:notify:" })).map(({ state }) => state),
    ["cancelled"],
  );
});

test("a copy doesn't send the failures that piled up behind a failing delivery", async () => {
  const root = scratchDirectory();
  const original = createApp({
    dataDir: join(root, "original"),
    notify: [{ on: ["dead", "recovered"], http: "http://127.0.0.1:1/", batchWindow: 0 }],
  });
  await original.start();
  await original.enqueue("import");
  await until(async () => (await original.list({ state: "retrying" })).length > 0, "a failed delivery");
  await (await original.enqueue("import")).finished();
  await original.shutdown();
  cpSync(join(root, "original"), join(root, "copy"), { recursive: true });
  await using copy = createApp({ dataDir: join(root, "copy"), notify: [{ http: "http://127.0.0.1:2/" }] });
  await copy.start();
  equal(
    (await copy.list({ prefix: "kron:notify:" })).map(({ state }) => state),
    ["cancelled"],
  );
});

test("a copy doesn't send a notification that became due while it was stopped", async () => {
  const { original, copy } = await createOriginal();
  cpSync(original, copy, { recursive: true });
  await using kron = createApp({ dataDir: copy, clock: new VirtualClock(Date.now() + 2 * 3_600_000) });
  await kron.start();
  const [notification] = await kron.list({ prefix: "kron:notify:" });
  equal([notification?.state, notification?.lastOutcome], ["cancelled", "CANCELLED"]);
});

/** Creates a directory with HTTP timers that are all overdue by the time of `later`. One has a job that's retrying. */
async function createCaller() {
  const root = scratchDirectory();
  const paths: string[] = [];
  const server = createServer(({ url = "" }, response) => {
    paths.push(url.slice(1));
    response.writeHead(paths.length === 1 ? 500 : 200).end();
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  const urlOf = (path: string): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}/${path}`;

  const original = join(root, "original");
  await using kron = createKron({ dataDir: original, logger: quiet });
  await kron.schedule("declared", { every: "1h", http: urlOf("declared") });
  await kron.start();
  await kron.schedule("once", { after: "1h", http: urlOf("once") });
  await kron.schedule("retrying", { every: "30d", http: urlOf("retrying"), retry: { maxAttempts: 2, base: "10m" } });
  await kron.timers.trigger("retrying");
  await until(async () => (await kron.timers.get("retrying"))?.state === "retrying", "a failed request");
  await kron.schedule("hourly", { every: "1h", http: urlOf("hourly") });

  const later = { logger: quiet, clock: new VirtualClock(Date.now() + 90 * 60_000) };
  return { root, original, later, urlOf, called: () => paths.slice(1).sort() };
}

test("a copy pauses the requests that it inherited, with a critical issue, and sends those that it declares", async () => {
  const { root, original, later, urlOf, called } = await createCaller();
  const dataDir = join(root, "copy");
  cpSync(original, dataDir, { recursive: true });
  await using first = createKron({ dataDir, ...later });
  await first.schedule("declared", { every: "1h", http: urlOf("own") });
  await first.start();
  await later.clock.advance("1s");
  await until(async () => (await first.timers.get("declared"))?.succeededCount === 1, "its own request");
  await first.shutdown();
  equal(called(), ["own"]);

  await using kron = createKron({ dataDir, ...later });
  await kron.start();
  const critical = async () =>
    (await kron.health()).issues.flatMap(({ severity, timerId }) => (severity === "critical" ? timerId : [])).sort();
  // The timer with a held retry is also reported as failing.
  equal(await critical(), ["hourly", "once", "retrying", "retrying"]);

  await kron.timers.resume("once");
  await kron.timers.cancel("retrying");
  await later.clock.advance("1m");
  await until(async () => (await kron.timers.get("once"))?.state === "completed", "the resumed request");
  equal([called(), await critical()], [["once", "own"], ["hourly"]]);
});

/** Copies a directory whose monthly command has failed once. Its retry is due in an hour, and succeeds. */
async function copyRetrying(prepare: (original: Kron) => Promise<unknown> = async () => undefined) {
  const root = scratchDirectory();
  const [original, dataDir, marker] = [join(root, "original"), join(root, "copy"), join(root, "bank-is-up")];
  const command = [process.execPath, "-e", "require('node:fs').statSync(process.argv[1])", marker];
  const payroll = { cron: "0 23 31 * *", command, retry: { maxAttempts: 5, base: "1h" } };

  const before = new VirtualClock("2026-01-31T22:59:00Z");
  await using kron = createKron({ dataDir: original, clock: before, logger: quiet });
  await kron.schedule("payroll", payroll);
  await kron.start();
  await before.advance("2m");
  await prepare(kron);
  await kron.shutdown();
  mkdirSync(marker);
  cpSync(original, dataDir, { recursive: true });

  const clock = new VirtualClock("2026-02-01T06:00:00Z");
  return { dataDir, payroll, clock, createCopy: () => createKron({ dataDir, clock, logger: quiet }) };
}

async function attemptsOf(kron: Kron, timer: string) {
  const { items } = await kron.jobs.list({ timer });
  return items.filter(({ attempts }) => attempts > 0).map(({ state, attempts }) => [state === "completed", attempts]);
}

test("a copy holds a timer's overdue retry, across restarts, until the timer is resumed", async () => {
  const { dataDir, clock, createCopy } = await copyRetrying();
  for (const isResumed of [false, true]) {
    await using kron = createCopy();
    await kron.start();
    await clock.advance("1h");
    equal(await attemptsOf(kron, "payroll"), [[false, 1]]);
    const [job] = (await kron.jobs.list({ timer: "payroll", state: "waiting" })).items;
    equal(job?.delays, [{ kind: "pause", scope: "timer" }]);
    equal(
      (await kron.health()).issues.map(({ kind }) => kind),
      ["inherited", "failing"],
    );
    if (!isResumed) continue;

    await kron.timers.resume("payroll");
    await clock.advance("1m");
    equal(await attemptsOf(kron, "payroll"), [[true, 2]]);
  }
  is((await kronAsync(["doctor", "--data-dir", dataDir])).exitCode, 0);
});

test("a server holds the retry too, although it starts runs as soon as it leads", async () => {
  const { dataDir } = await copyRetrying();
  const server = new KronProcess(["server", "start", "--data-dir", dataDir, "--http", `127.0.0.1:${await freePort()}`]);
  try {
    await using kron = createKron({ dataDir, role: "producer" });
    await kron.start();
    await until(async () => (await kron.timers.get("payroll"))?.state === "paused", "the timer is paused");
    equal(await attemptsOf(kron, "payroll"), [[false, 1]]);
  } finally {
    server.child.kill("SIGTERM");
    await server.exited();
  }
});

test("a copy that declares the timer runs its retry", async () => {
  const { payroll, clock, createCopy } = await copyRetrying();
  await using kron = createCopy();
  await kron.schedule("payroll", payroll);
  await kron.start();
  equal(
    (await kron.health()).issues.filter(({ kind }) => kind === "inherited"),
    [],
  );
  await clock.advance("1m");
  equal(await attemptsOf(kron, "payroll"), [[true, 2]]);
});

test("a copy holds the retry of a timer that was already paused, and a declaration doesn't undo that pause", async () => {
  const { dataDir, payroll, clock, createCopy } = await copyRetrying((original) => original.timers.pause("payroll"));
  await using kron = createCopy();
  await kron.schedule("payroll", payroll);
  await kron.start();
  await clock.advance("1h");
  equal([(await kron.timers.get("payroll"))?.state, await attemptsOf(kron, "payroll")], ["paused", [[false, 1]]]);

  await kron.timers.resume("payroll");
  await clock.advance("1m");
  equal(await attemptsOf(kron, "payroll"), [[true, 2]]);
  await kron.shutdown();
  is((await kronAsync(["doctor", "--data-dir", dataDir])).exitCode, 0);
});

test("resuming an inherited timer runs what came due in the meantime, unless it's told not to", async () => {
  const { root, original, later, called } = await createCaller();
  for (const [name, options, expected] of [
    ["skipping", { catchUp: false }, []],
    ["default", {}, ["hourly"]],
  ] as const) {
    cpSync(original, join(root, name), { recursive: true });
    await using kron = createKron({ dataDir: join(root, name), ...later });
    await kron.start();
    await kron.timers.resume("hourly", options);
    await later.clock.advance("1s");
    const hasOutcome = async () => {
      const timer = await kron.timers.get("hourly");
      return timer !== undefined && timer.succeededCount + timer.missedCount === 1;
    };
    await until(hasOutcome, "the overdue occurrence has an outcome");
    equal(called(), expected);
  }
});

test("a config file's timers run in a copy, apart from those that were paused or that it no longer has", async () => {
  const root = scratchDirectory();
  const [original, copy] = [join(root, "original"), join(root, "copy")];
  const timer = { every: "1h", command: [process.execPath, "--version"] };
  const writeConfig = (timers: object) =>
    writeFileSync(join(root, "kron.config.json"), JSON.stringify({ name: "office", timers }));
  const sync = (dataDir: string) =>
    kronAsync(["sync", "--no-prune", "--config", join(root, "kron.config.json"), "--data-dir", dataDir]);

  writeConfig({ kept: timer, paused: timer, dropped: timer });
  is((await sync(original)).exitCode, 0);
  await using first = createKron({ dataDir: original, logger: quiet });
  await first.start();
  await first.timers.pause("paused");
  await first.shutdown();
  cpSync(original, copy, { recursive: true });

  await using kron = createKron({ dataDir: copy, logger: quiet, ipc: true });
  await kron.start();
  const pausedIds = async () => (await kron.list({ state: "paused" })).map(({ id }) => id).sort();
  equal(await pausedIds(), ["dropped", "kept", "paused"]);

  writeConfig({ kept: timer, paused: timer });
  is((await sync(copy)).exitCode, 0);
  equal(await pausedIds(), ["dropped", "paused"]);
});

test("a restore says that it pauses them, and doesn't with --as-original", async () => {
  const { root, original, later, called } = await createCaller();
  const [backup, copy, recovered] = [join(root, "backup"), join(root, "copy"), join(root, "recovered")];
  await kronAsync(["backup", backup, "--data-dir", original]);
  match((await kronAsync(["restore", backup, "--data-dir", copy])).stderr, "--as-original");
  await using paused = createKron({ dataDir: copy, ...later });
  await paused.start();
  is((await paused.timers.get("hourly"))?.state, "paused");

  is((await kronAsync(["restore", backup, "--data-dir", recovered, "--as-original"])).exitCode, 0);
  await using kron = createKron({ dataDir: recovered, ...later });
  await kron.start();
  await later.clock.advance("1s");
  await until(() => called().length === 3, "the overdue requests");
  equal(called(), ["hourly", "once", "retrying"]);
});

test.run();
