/** Whoever can write to a store can define any timer. A process only executes what it declared, or what it allows. */

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron, KronOptions } from "../../src/index.ts";
import { systemClock } from "../../src/system/system.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { HookServer } from "../support/hook-server.ts";
import { codeOf, createKron, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("postgres targets");
test.skipRest(postgresMissing);
const stores = new Stores(test);

const allow = ["command", "module", "http"] as const;
const yearly = { cron: "0 0 1 1 *", retry: false } as const;
const storeUrl = (): string => `${stores.url}?schema=${stores.schema}`;

/** Joins the latest store with other options than the app's. */
async function joinStore(options: KronOptions): Promise<Kron> {
  const kron = createKron({ dataDir: undefined, store: { url: storeUrl(), lease: "1h" }, ...options });
  await kron.start();
  return kron;
}

/** Runs a timer, and returns its error code or outcome. */
async function outcomeOf(kron: Kron, id: string, payload?: unknown): Promise<string> {
  const { state, error } = await (await kron.timers.trigger(id, { payload })).finished();
  return String(error?.code ?? state);
}

/** Returns a target of each kind, and a function that lists the ones that have executed. */
async function createTargets() {
  const directory = scratchDirectory();
  const hook = await HookServer.start();
  const module = join(directory, "job.mjs");
  writeFileSync(
    module,
    `import fs from "node:fs"; fs.writeFileSync("${directory}/module", ""); export default () => {};`,
  );

  const targets = {
    command: { command: ["touch", `${directory}/command`] },
    module: { module },
    http: { http: hook.url },
  };
  const listExecuted = () =>
    allow.filter((kind) => (kind === "http" ? hook.calls[0] : existsSync(join(directory, kind))));
  return { targets, listExecuted, hook };
}

// With a custom clock, the engine shares the app's thread.
for (const [where, options] of Object.entries({ "its own thread": {}, "the app's thread": { clock: systemClock() } })) {
  test(`an engine in ${where} only executes the targets that its process declared`, async () => {
    const { targets, listExecuted } = await createTargets();
    const app = stores.createFactory(options)();
    await app.schedule("early", { ...yearly, command: ["cat"], payload: "declared" });
    await app.start();

    const intruder = await joinStore({ role: "producer", allow });
    for (const kind of allow) {
      await intruder.schedule(kind, { ...yearly, ...targets[kind] });
      is(await outcomeOf(intruder, kind), "KRON_FORBIDDEN");
    }
    equal(listExecuted(), []);

    is(await outcomeOf(intruder, "early"), "completed");
    is(await outcomeOf(intruder, "early", "forged"), "KRON_FORBIDDEN");
    for (const change of [
      { env: { LD_PRELOAD: "x" } },
      { cwd: "/" },
      { shell: true, command: "cat" },
      { payload: "forged" },
    ]) {
      await intruder.schedule("early", { ...yearly, command: ["cat"], payload: "declared", ...change });
      is(await outcomeOf(intruder, "early"), "KRON_FORBIDDEN", JSON.stringify(change));
    }

    for (const kind of allow) {
      await app.schedule(kind, { ...yearly, ...targets[kind], declare: true });
      is(await outcomeOf(intruder, kind), "completed");
    }
    equal(listExecuted(), allow);
    await intruder.shutdown();
    await app.shutdown();
  });
}

test("a declared timer still runs after a release reorders its payload's keys", async () => {
  const create = stores.createFactory();
  for (const payload of [
    { a: 1, b: [{ c: new Date(0), d: 2 }] },
    { b: [{ d: 2, c: new Date(0) }], a: 1 },
  ]) {
    const app = create();
    await app.schedule("report", { ...yearly, command: ["cat"], payload });
    await app.start();
    is(await outcomeOf(app, "report"), "completed");
    await app.shutdown();
  }
});

test("a timer that wouldn't run after a restart is rejected at once, unless its kind is allowed", async () => {
  const { targets, hook } = await createTargets();
  const create = stores.createFactory({ allow: ["command"] });
  const [first, second] = [create(), create()];
  await first.start();

  is(await codeOf(() => first.schedule("http", { ...yearly, ...targets.http })), "KRON_FORBIDDEN");
  is(await codeOf(() => first.schedule("ping", { ...yearly, heartbeat: hook.url }, noop)), "KRON_FORBIDDEN");
  await first.schedule("command", { ...yearly, ...targets.command });
  await first.shutdown();

  await second.start();
  is(await outcomeOf(second, "command", "any payload"), "completed");
  await second.shutdown();
  is(await codeOf(() => createKron({ allow })), "KRON_OPTION_INVALID");
});

test("a run that the previous release refuses is retried by the one that declared it", async () => {
  const create = stores.createFactory();
  const [previous, next] = [create(), create()];
  await previous.start();
  await next.schedule("migrate", { after: 0, command: ["true"], retry: { base: "1h" } });
  await next.start();
  await until(async () => (await next.status("migrate"))?.state === "retrying", "the previous release has refused it");

  await previous.shutdown();
  await next.jobs.promote("migrate");
  is((await next.jobs.finished("migrate")).state, "completed");
  await next.shutdown();
});

test("heartbeats and notifications only go where the leader's own options say", async () => {
  const [own, forged] = [await HookServer.start(), await HookServer.start()];
  const refusals: unknown[] = [];
  const warn = (fields: object) => void (Object(fields).code === "KRON_FORBIDDEN" && refusals.push(fields));
  const rule = { on: ["dead"], batchWindow: 0 } as const;
  const app = stores.createFactory({ notify: [{ ...rule, http: own.url }], logger: { ...quiet, warn } })();
  app.task("note", noop);
  await app.schedule("own", { ...yearly, task: "note", heartbeat: own.url });
  await app.start();

  await app.schedule("fails", { ...yearly, command: ["false"], declare: true });
  await Promise.all([outcomeOf(app, "own"), outcomeOf(app, "fails")]);
  await own.waitForCalls(3);

  const leak = `${forged.url}?secret=\${env:HOME}`;
  const intruder = await joinStore({ allow, notify: [{ ...rule, http: leak }] });
  await intruder.schedule("forged", { ...yearly, task: "note", heartbeat: leak });
  await Promise.all([outcomeOf(app, "forged"), outcomeOf(app, "fails")]);
  const isRefused = async () => (await app.list({ prefix: "kron:notify:" })).some(({ state }) => state === "retrying");
  await until(async () => forged.calls.length > 0 || (refusals.length > 0 && (await isRefused())), "both are refused");
  await intruder.shutdown();
  await app.shutdown();

  // With no leader, this command would otherwise send to the stored rules itself.
  const { stderr } = await kronAsync(["notify", "test", "--store", storeUrl()]);
  equal(forged.calls, []);
  match(stderr, "config file");
});

test("kron runtime start runs its config file's timers after a restart, and others only with --allow", async () => {
  stores.createFactory();
  const cwd = scratchDirectory();
  const timers = { declared: { ...yearly, command: ["sh", "-c", "cat >> out"], payload: "x" } };
  writeFileSync(join(cwd, "kron.config.json"), JSON.stringify({ timers }));
  const client = await joinStore({ role: "producer", allow });

  for (const [flags, expected] of [
    [["--allow", "command"], "completed"],
    [[], "KRON_FORBIDDEN"],
  ] as const) {
    const runtime = new KronProcess(["runtime", "start", "--store", storeUrl(), ...flags], { cwd });
    await runtime.waitForStderr(/ready/);
    await client.schedule("added", { ...yearly, command: ["true"] });
    equal([await outcomeOf(client, "declared"), await outcomeOf(client, "added")], ["completed", expected]);
    runtime.child.kill("SIGTERM");
    await runtime.exited();
  }
  await client.shutdown();
  is(readFileSync(join(cwd, "out"), "utf8").match(/x/g)?.length, 2);
});

test.run();
