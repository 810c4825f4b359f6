/** End-to-end tests of notifications and `kron notify test`. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { DeadJob, Kron, Notification } from "../../src/index.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { HookServer } from "../support/hook-server.ts";
import { activeJobs } from "../support/inspect.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { NonRetriableError } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";

const test = suite("notification delivery");

function failCharge(): never {
  throw new Error("Card declined");
}

async function notificationsOf(kron: Kron) {
  return kron.list({ prefix: "kron:notify:" });
}

test("two replicas report a dead job once, using the attached replica's rules", async () => {
  const hook = await HookServer.start();
  const dataDir = freshDirectory();
  const replicas = [
    createKron({ dataDir }),
    createKron({ dataDir, notify: [{ on: ["dead", "recovered"], http: hook.url, batchWindow: 0 }] }),
  ] as const;
  const deadJobs: DeadJob[] = [];
  for (const [index, kron] of replicas.entries()) {
    kron.task("charge", { maxAttempts: 1, onDead: "alert" }, failCharge);
    kron.task<DeadJob>("alert", ({ payload }) => void deadJobs.push(payload));
    await kron.start({ attach: index === 1 });
  }
  await (await replicas[0].enqueue("charge", { order: 42 }, { id: "charge:42" })).finished();
  const jobs = await listAll(replicas[1], { prefix: "kron:" });
  for (const { id } of jobs) await replicas[1].jobs.finished(id);
  assert.equal([jobs.length, hook.notifications.map(({ event }) => event)], [2, ["dead"]]);
  assert.equal(
    deadJobs.map(({ payload, error }) => [payload, error.message]),
    [[{ order: 42 }, "Card declined"]],
  );
  for (const kron of replicas.toReversed()) await kron.shutdown();
});

test("a rule whose variable isn't set causes a warning at every start", async () => {
  const dataDir = freshDirectory();
  const variables: unknown[] = [];
  const warn = (fields: { variable?: string }): void => void (fields.variable && variables.push(fields.variable));
  for (let n = 0; n < 2; n++) {
    const logger = { debug: noop, info: noop, error: noop, warn };
    const kron = createKron({ dataDir, logger, notify: [{ http: ["$", "{env:UNSET_HOOK}"].join("") }] });
    await kron.start();
    await kron.shutdown();
  }
  assert.equal(variables, ["UNSET_HOOK", "UNSET_HOOK"]);
});

test("notification rules and failing state survive a snapshot", async () => {
  const hook = await HookServer.start();
  const dataDir = freshDirectory();
  const first = createKron({ dataDir, notify: [{ on: ["dead", "recovered"], http: hook.url, batchWindow: 0 }] });
  await first.schedule("t", { every: "1h", retry: false }, failCharge);
  await first.start();
  await (await first.timers.trigger("t")).finished();
  await hook.waitForCalls(1);
  await first.checkpoint();
  await first.shutdown();
  const second = createKron({ dataDir });
  await second.schedule("t", { every: "1h", retry: false }, noop);
  await second.start();
  await second.timers.trigger("t");
  await hook.waitForCalls(2);
  await second.shutdown();
  assert.equal(
    hook.notifications.map(({ event }) => event),
    ["dead", "recovered"],
  );
});

test("a failing webhook's URL never appears in a view, log or error", async () => {
  const hook = await HookServer.start();
  hook.respond = (response) => void response.writeHead(500).end(hook.url);
  const seen: unknown[] = [];
  const log = (...line: unknown[]): void => void seen.push(line);
  const dataDir = freshDirectory();
  const kron = createKron({
    dataDir,
    notify: [
      { on: ["dead", "recovered"], http: hook.url, batchWindow: 0 },
      { on: ["late"], command: ["sh", "-c", `false ${hook.url}`] },
    ],
    logger: { debug: log, info: log, warn: log, error: log },
  });
  await kron.schedule("t", { after: 0, retry: false, heartbeat: hook.url }, failCharge);
  await kron.start();
  const { id } = await until(
    async () => (await notificationsOf(kron)).find(({ state }) => state === "retrying"),
    "the notification is retrying",
  );
  assert.is(await codeOf(() => kron.timers.update(id, { timeout: "1m" })), "KRON_TIMER_STATE");
  seen.push(await kron.list(), await activeJobs(kron), await kron.timers.history("t"));
  for (const command of [["journal", "dump"], ["export"], ["timer", "status", "t"], ["notify", "test"]]) {
    seen.push(await kronAsync([...command, "--data-dir", dataDir]));
  }
  hook.respond = (response) => void response.end();
  await kron.shutdown();
  const output = JSON.stringify(seen);
  for (const part of [
    "RULES_DECLARED",
    "; heartbeat",
    "failed: The webhook request",
    '"exitCode":1,"stdout":"rule 1, webhook: The webhook request failed with status',
  ]) {
    assert.match(output, part);
  }
  assert.not.match(output, /s3cret|127\.0\.0\.1/);
});

test("a dead notification keeps its text when it's retried", async () => {
  const kron = createKron({ notify: [{ on: ["dead", "recovered"], task: "page", batchWindow: 0 }] });
  const texts: string[] = [];
  kron.task<Notification>("page", ({ payload }) => {
    if (texts.push(payload.text) === 1) throw new NonRetriableError("Pager is unreachable");
  });
  await kron.schedule("t", { after: 0, retry: false }, failCharge);
  await kron.start();
  await kron.jobs.finished("t");
  const [{ id } = assert.unreachable() as never] = await notificationsOf(kron);
  await kron.jobs.finished(id);
  await kron.jobs.retry(id);
  await kron.jobs.finished(id);
  await kron.shutdown();
  assert.equal(
    texts.map((text) => text.split("\n")[0]),
    ["Kron: t has failed", "Kron: t has failed"],
  );
});

test("kron notify test uses the config file's rules when Kron isn't running", async () => {
  const hook = await HookServer.start();
  const directory = scratchDirectory();
  const config = join(directory, "kron.config.json");
  const saveStdin = [process.execPath, "-e", "process.stdin.pipe(fs.createWriteStream('got.json'))"];
  const notify = [{ http: hook.url, format: "discord", name: "shop" }, { command: saveStdin }, { task: "page" }];
  writeFileSync(config, JSON.stringify({ dataDir: ".kron", notify }));
  const { exitCode, stdout } = await kronAsync(["notify", "test", "--config", config]);
  assert.equal(
    [exitCode, stdout.split("\n")],
    [
      1,
      [
        "rule 1, webhook: delivered",
        `rule 2, command ${process.execPath}: delivered`,
        "rule 3, task page: No process handles this task right now",
        "",
      ],
    ],
  );
  assert.match(hook.calls[0]?.body ?? "", '{"content":"shop: this is a test.');
  assert.is(JSON.parse(readFileSync(join(directory, "got.json"), "utf8")).event, "test");
});

test.run();
