/** Tests `kron config print` and `kron sync`. */

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Kron } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { kron, kronJson, scratchDirectory } from "../command-line.ts";
import type { Result } from "../kron-batch.ts";
import { kronAsync } from "../kron-process.ts";

const test = suite("kron sync");

interface Fixture {
  readonly dataDir: string;
  readonly file: string;
}

function createFixture(config: object): Fixture {
  const directory = scratchDirectory();
  const file = join(directory, "kron.config.json");
  writeFileSync(file, JSON.stringify(config));
  return { dataDir: join(directory, "data"), file };
}

const backup = { cron: "0 3 * * *", timezone: "Europe/Riga", command: ["pg_dump"], env: { PGPASSWORD: "hunter2" } };

function sync({ dataDir, file }: Fixture, ...extraArgs: string[]): Result {
  return kron(["sync", "--config", file, "--data-dir", dataDir, ...extraArgs]);
}

const states = ({ dataDir }: Fixture): string[] =>
  (kronJson(["timer", "list", "--data-dir", dataDir]).timers as { id: string; state: string }[]).map(
    ({ id, state }) => `${id} ${state}`,
  );

test("config print shows each option's source and redacts secrets", () => {
  const { file } = createFixture({ concurrency: 5, drain: "1m", timers: { backup } });
  const printed = kron(["config", "print", "--config", file, "--drain", "10s"], { KRON_CONCURRENCY: "7" });
  assert.is(printed.exitCode, 0, printed.stderr);
  assert.match(printed.stdout, /concurrency\s+7\s+KRON_CONCURRENCY/);
  assert.match(printed.stdout, /drain\s+10s\s+--drain/);
  assert.match(printed.stdout, /durability\s+always\s+default/);
  assert.match(printed.stdout, /backup .*"PGPASSWORD":"\[redacted\]"/);
  assert.not.match(printed.stdout, /hunter2/);
  const json = kronJson(["config", "print", "--config", file]);
  assert.equal((json.options as Record<string, object>).concurrency, {
    value: 5,
    origin: "file",
    location: "concurrency",
  });
});

test("config print reports every error, as text or JSON", () => {
  const { file } = createFixture({ concurrensy: 5, timers: { a: { cron: "bad", command: ["x"] } } });
  const result = kron(["config", "print", "--config", file]);
  assert.is(result.exitCode, 2);
  assert.match(result.stderr, /^concurrensy: .*Did you mean concurrency/m);
  assert.match(result.stderr, /^timers\.a\.cron: /m);
  assert.match(result.stderr, /2 problems in /);
  const json = kron(["config", "print", "--config", file, "--json"]);
  assert.is(json.exitCode, 2);
  const { error } = JSON.parse(json.stderr) as { error: { code: string; details: { problems: { path: string }[] } } };
  assert.is(error.code, "KRON_CONFIG_INVALID");
  assert.equal(
    error.details.problems.map(({ path }) => path),
    ["concurrensy", "timers.a.cron"],
  );
});

test("timer add reschedules a one-time timer, but sync doesn't", () => {
  const once = { after: "1h", http: "https://example.org/" };
  const fixture = createFixture({ timers: { once } });
  const dueMs = (): number =>
    (kronJson(["timer", "list", "--data-dir", fixture.dataDir]).timers as [{ nextRunAtMs: number }])[0].nextRunAtMs;
  sync(fixture);
  const declaredMs = dueMs();
  writeFileSync(fixture.file, JSON.stringify({ timers: { once: { ...once, retry: false } } }));
  assert.match(sync(fixture).stdout, /done: 1 .*update/);
  assert.is(dueMs(), declaredMs);
  const add = ["timer", "add", "once", "--after", "1h", "--http", once.http, "--data-dir", fixture.dataDir];
  for (let call = 0; call < 2; call++) assert.is(kronJson(add).action, "updated");
  assert.ok(dueMs() > declaredMs);
});

test("creates, updates, and prunes timers", () => {
  const fixture = createFixture({ timers: { backup, poll: { every: "5m", http: "https://example.org/" } } });
  const dry = sync(fixture, "--dry-run");
  assert.is(dry.exitCode, 0, dry.stderr);
  assert.match(dry.stdout, /create\s+backup\s+0 3 \* \* \* Europe\/Riga/);
  assert.match(dry.stdout, /nothing was changed: 2 to create/);
  assert.throws(() => readFileSync(join(fixture.dataDir, "kron.lock")), /ENOENT/);

  assert.match(sync(fixture).stdout, /done: 2 created/);
  assert.match(sync(fixture).stdout, /done: 2 unchanged/);
  const changed = { ...backup, cron: "0 4 * * *", env: { PGPASSWORD: "sesame" } };
  writeFileSync(fixture.file, JSON.stringify({ timers: { backup: changed } }));
  const update = sync(fixture, "--no-prune");
  assert.match(update.stdout, /update\s+backup\s+cron: "0 3 \* \* \*" → "0 4 \* \* \*"; env\.PGPASSWORD: /);
  assert.match(update.stdout, /keep\s+poll\s+no longer declared; use --prune/);
  assert.not.match(update.stdout, /hunter2|sesame/);
  const json = kronJson(["sync", "--config", fixture.file, "--data-dir", fixture.dataDir]);
  assert.equal(json.steps, [
    { kind: "unchanged", id: "backup", adopts: false, isUncertain: false },
    { kind: "prune", id: "poll" },
  ]);
  assert.equal(states(fixture), ["backup scheduled", "poll cancelled"]);
  assert.is(kron(["doctor", "--data-dir", fixture.dataDir]).exitCode, 0);
});

test("an empty config prunes only with --allow-empty", () => {
  const fixture = createFixture({ timers: { backup } });
  sync(fixture);
  writeFileSync(fixture.file, "{}");
  const rejected = sync(fixture);
  assert.is(rejected.exitCode, 2);
  assert.match(rejected.stderr, /--allow-empty/);
  writeFileSync(fixture.file, "{");
  assert.is(sync(fixture, "--prune", "--allow-empty").exitCode, 2, "an invalid config prunes nothing");
  assert.equal(states(fixture), ["backup scheduled"]);
  writeFileSync(fixture.file, "{}");
  assert.is(sync(fixture, "--prune", "--allow-empty").exitCode, 0);
  assert.equal(states(fixture), ["backup cancelled"]);
  assert.is(sync(fixture).exitCode, 0, "there's nothing left to cancel");
});

test("a timer that moves between the file and an app's code keeps running", async () => {
  const nightly = { cron: "0 3 * * *", task: "mail" };
  const fixture = createFixture({ timers: { toCode: nightly, toFile: nightly } });
  const boot = async (id: string): Promise<Kron> => {
    const kron = new Kron({ dataDir: fixture.dataDir, logger: quiet });
    await kron.schedule(id, nightly);
    await kron.start();
    return kron;
  };
  await (await boot("toFile")).shutdown();
  sync(fixture);

  await using kron = await boot("toCode");
  assert.is((await kron.timers.nextRuns("toFile", 1)).length, 1);
  await kron.shutdown();

  writeFileSync(fixture.file, JSON.stringify({ timers: { toFile: nightly } }));
  sync(fixture);
  assert.equal(states(fixture), ["toCode scheduled", "toFile scheduled"]);
});

test("sends a running app the values that only a JavaScript file can hold", async () => {
  const { dataDir, file: jsonFile } = createFixture({});
  const file = jsonFile.replace(/json$/, "mjs");
  const timer = `{ task: "mail", every: Temporal.Duration.from("PT1H"), payload: [new URL("https://example.org/")] }`;
  writeFileSync(file, `export default { timers: { digest: ${timer} } };`);
  await using kron = new Kron({ dataDir, logger: quiet });
  await kron.start();

  const result = await kronAsync(["sync", "--config", file, "--data-dir", dataDir]);
  assert.is(result.exitCode, 0, result.stderr);
  const { every, payload } = (await kron.timers.get("digest"))?.options ?? {};
  assert.equal([every, payload], ["1h", ["https://example.org/"]]);
});

test("never changes an app's timers, or a directory whose runtime is unreachable", async () => {
  const fixture = createFixture({ timers: { mine: backup } });
  const runtime = new Kron({ dataDir: fixture.dataDir, logger: quiet, ipc: false });
  await runtime.schedule("code", { every: "1h" }, () => undefined);
  await runtime.start();
  const locked = sync(fixture);
  assert.is(locked.exitCode, 5, locked.stderr);
  await runtime.timers.pause("code");
  await runtime.shutdown();
  assert.is(sync(fixture, "--prune").exitCode, 0);
  writeFileSync(fixture.file, JSON.stringify({ timers: { code: backup } }));
  const rejected = sync(fixture, "--prune");
  assert.is(rejected.exitCode, 1);
  assert.match(rejected.stdout, /reject\s+code\s+an app already uses this ID/);
  assert.equal(states(fixture), ["code paused", "mine scheduled"]);
});

test("leaves paused timers paused and accounts for a pruned timer's due occurrences", async () => {
  const fixture = createFixture({ timers: { a: { every: "10ms", overlap: "skip", command: ["true"] }, b: backup } });
  sync(fixture);
  const runtime = new Kron({ dataDir: fixture.dataDir, logger: quiet });
  await runtime.start();
  await runtime.timers.pause("a");
  await runtime.timers.pause("b");
  await runtime.shutdown();
  writeFileSync(fixture.file, JSON.stringify({ timers: { b: { ...backup, cron: "0 5 * * *" } } }));
  assert.is(sync(fixture, "--prune").exitCode, 0);
  assert.equal(states(fixture), ["a cancelled", "b paused"]);
  const doctor = kron(["doctor", "--data-dir", fixture.dataDir]);
  assert.is(doctor.exitCode, 0, doctor.stdout);
});

test("applies changes through a live runtime", async () => {
  const fixture = createFixture({ timers: { backup, poll: { every: "1h", command: ["true"], payload: { n: 1 } } } });
  const runtime = new Kron({ dataDir: fixture.dataDir, logger: quiet });
  await runtime.start();
  try {
    const syncLive = async (...extraArgs: string[]): Promise<Result> =>
      await kronAsync(["sync", "--config", fixture.file, "--data-dir", fixture.dataDir, ...extraArgs]);
    assert.match((await syncLive("--dry-run")).stdout, /nothing was changed: 2 to create/);
    assert.is((await runtime.list()).length, 0);
    assert.is((await syncLive("--offline")).exitCode, 5, "--offline can't bypass the runtime");
    const created = await syncLive();
    assert.match(created.stdout, /done: 2 created/, created.stderr);
    assert.match((await syncLive()).stdout, /done: 2 unchanged/);
    writeFileSync(fixture.file, JSON.stringify({ timers: { backup: { ...backup, cron: "0 9 * * *" } } }));
    assert.match((await syncLive("--prune")).stdout, /update\s+backup\s+cron: .*\n.*prune\s+poll/);
    const states = (await runtime.list()).map(({ id, state }) => `${id} ${state}`);
    assert.equal(states, ["backup scheduled", "poll cancelled"]);
  } finally {
    await runtime.shutdown();
  }
});

test("fails if there's no config in the working directory", () => {
  const directory = scratchDirectory();
  const none = kron(["sync", "--data-dir", join(directory, "data")], { KRON_HOME: "" });
  assert.is(none.exitCode, 2);
  assert.match(none.stderr, /No config file found in the working directory/);
});

test("names the invalid flag or environment variable", () => {
  const printArgs = ["config", "print", "--data-dir", scratchDirectory()];
  assert.match(
    kron([...printArgs, "--drain", "soon"]).stderr,
    /^kron: Expected --drain to be a duration such as "30s"/,
  );
  assert.match(
    kron(printArgs, { KRON_TZ: "Europe/Rigga" }).stderr,
    /^kron: Expected KRON_TZ to be an IANA time zone, got/,
  );
});

for (const isRunning of [false, true]) {
  test(`sync only reports create for a cancelled one-time timer that it revives (${isRunning ? "online" : "offline"})`, async () => {
    const { dataDir, file } = createFixture({});
    await using runtime = new Kron({ dataDir, logger: quiet });
    if (isRunning) await runtime.start();
    const run = async (...args: string[]) => {
      const { exitCode, stdout, stderr } = await kronAsync([...args, "--json", "--data-dir", dataDir]);
      assert.is(exitCode, 0, stderr);
      return JSON.parse(stdout) as { steps: { kind: string }[]; timers: { state: string }[] };
    };
    const syncKinds = async (command: string, days: number, ...flags: string[]) => {
      const after = { after: `${days}d`, command: [command] };
      const at = { at: `2099-01-0${days}T00:00:00Z`, command: [command] };
      writeFileSync(file, JSON.stringify({ timers: { after, at, moved: at } }));
      return (await run("sync", "--config", file, ...flags)).steps.map(({ kind }) => kind);
    };
    const timerStates = async () => (await run("timer", "list")).timers.map(({ state }) => state);
    await syncKinds("old", 1);
    await run("timer", "update", "moved", "--at", "2099-06-01T00:00:00Z");
    for (const id of ["after", "at", "moved"]) await run("timer", "cancel", id);

    assert.equal((await syncKinds("new", 1, "--dry-run")).slice(0, 2), ["finished", "finished"]);
    assert.equal(await syncKinds("new", 1), ["finished", "finished", "finished"]);
    assert.equal(await timerStates(), ["cancelled", "cancelled", "cancelled"]);
    assert.equal(await syncKinds("new", 2), ["create", "create", "create"]);
    assert.equal(await timerStates(), ["scheduled", "scheduled", "scheduled"]);
  });
}

test.run();
