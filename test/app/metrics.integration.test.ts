import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match, not } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { VirtualClock } from "../../src/testing.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { KronProcess } from "../bin/kron-process.ts";
import { send } from "../server/http/http-rig.ts";
import { openIdleSockets } from "../support/idle-sockets.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("runtime metrics");
const startMs = Date.parse("2026-01-01T00:00:00Z");

function fail(): never {
  throw new Error("No");
}

/** Returns the value of a series, or undefined if it's absent. */
function seriesValue(exposition: string, series: string): number | undefined {
  const line = exposition.split("\n").find((entry) => entry.startsWith(`${series} `));
  return line === undefined ? undefined : Number(line.slice(series.length));
}

test("the last success time of a timer or task survives failures and a restart", async () => {
  const clock = new VirtualClock(startMs);
  const dataDir = freshDirectory();
  const earlyOnly = () => clock.nowMs() < startMs + 7_200_000 || fail();
  const secondsOf = (exposition: string) =>
    ['timer_last_success_timestamp_seconds{timer="own"}', 'task_last_success_timestamp_seconds{task="mail"}'].map(
      (series) => (seriesValue(exposition, `kron_${series}`) ?? 0) - startMs / 1_000,
    );
  for (const hours of ["3h", "1h"]) {
    await using kron = createKron({ dataDir, clock });
    kron.task("mail", earlyOnly);
    await kron.schedule("own", { cron: "0 * * * *", retry: false }, earlyOnly);
    await kron.schedule("named", { cron: "30 * * * *", task: "mail", retry: false });
    await kron.start();
    await clock.advance(hours);
    equal(secondsOf(await kron.metrics()), [3_600, 5_400], hours);
  }
});

test("has each task's duration, lateness, and failed attempts", async () => {
  const clock = new VirtualClock(startMs);
  await using kron = createKron({ clock });
  const hang = (signal: AbortSignal) => new Promise((_, reject) => signal.addEventListener("abort", reject));
  kron.task("mail", { maxAttempts: 2 }, fail);
  kron.task("pdf", { concurrency: 1, timeout: "20s", retry: false }, ({ signal }) => hang(signal));
  await kron.start();
  await kron.metrics();
  await kron.enqueueMany([{ task: "mail" }, { task: "pdf" }, { task: "pdf" }]);
  await clock.advance("5m");

  const exposition = await kron.metrics();
  const expected = {
    'kron_task_failed_attempts_total{task="mail",reason="error"}': 2,
    'kron_task_failed_attempts_total{task="mail",reason="timeout"}': 0,
    'kron_task_failed_attempts_total{task="pdf",reason="timeout"}': 2,
    'kron_task_attempt_seconds_bucket{task="pdf",le="15"}': 0,
    'kron_task_attempt_seconds_bucket{task="pdf",le="60"}': 2,
    'kron_task_attempt_seconds_sum{task="pdf"}': 40,
    'kron_task_lateness_seconds_count{task="mail"}': 1,
    'kron_task_lateness_seconds_sum{task="pdf"}': 20,
  };
  equal(Object.fromEntries(Object.keys(expected).map((name) => [name, seriesValue(exposition, name)])), expected);
});

test("only 200 tasks have histograms", async () => {
  await using kron = createKron({ clock: new VirtualClock(startMs) });
  for (let index = 0; index < 250; index++) kron.task(`task-${index}`, fail);
  await kron.start();

  const exposition = await kron.metrics();
  is(exposition.match(/^kron_task_attempt_seconds_count/gm)?.length, 200);
  is(exposition.match(/^kron_task_failed_attempts_total.*"error"/gm)?.length, 250);
});

test("counts each task's outcomes since the first scrape, and reports waiting jobs", async () => {
  const clock = new VirtualClock(startMs);
  await using kron = createKron({ clock });
  kron.task("mail", { retry: false }, ({ payload }) => payload === "fine" || fail());
  await kron.start();
  is(seriesValue(await kron.metrics(), 'kron_task_finished_total{task="mail",outcome="dead"}'), 0);
  await kron.enqueueMany([
    ...["fine", "fine", "bad"].map((payload) => ({ task: "mail", payload })),
    { task: "missing" },
  ]);
  await clock.advance("90s");
  const exposition = await kron.metrics();
  const series = [
    'kron_task_finished_total{task="mail",outcome="succeeded"}',
    'kron_task_finished_total{task="mail",outcome="dead"}',
    'kron_task_runs{task="missing",state="waiting"}',
    'kron_task_waiting_seconds{task="missing"}',
    'kron_events_total{type="RUN_SUCCEEDED"}',
  ];
  equal(
    series.map((entry) => seriesValue(exposition, entry)),
    [2, 1, 1, 90, 2],
  );
  not.match(exposition, /timer="|^process_/m);
});

test("a failing timer stays failing through missed occurrences, and a dead job is still reported after a restart", async () => {
  const clock = new VirtualClock(startMs);
  const dataDir = freshDirectory();
  const first = createKron({ clock, dataDir });
  first.task("mail", { retry: false }, fail);
  let count = 0;
  await first.schedule("broken", { cron: "0 * * * *", retry: false }, fail);
  // The first run dies, and the second succeeds on its retry.
  await first.schedule("fixed", { cron: "0 * * * *", retry: { maxAttempts: 2 } }, () => ++count === 4 || fail());
  await first.start();
  await first.enqueue("mail");
  await clock.advance("150m");
  await first.shutdown();
  await using second = createKron({ clock, dataDir });
  await second.start();
  await clock.advance("2h");
  const exposition = await second.metrics();
  const series = [
    'kron_timer_failing{timer="broken"}',
    'kron_timer_failing{timer="fixed"}',
    'kron_task_last_dead_timestamp_seconds{task="mail"}',
  ];
  equal(
    series.map((entry) => seriesValue(exposition, entry)),
    [1, 0, startMs / 1_000],
  );
});

test("a broken channel is reported until a delivery succeeds, even after its notification is dropped", async () => {
  const clock = new VirtualClock(startMs);
  await using kron = createKron({ clock, notify: [{ on: ["dead"], task: "page" }] });
  let isBroken = true;
  kron.task("page", () => {
    if (isBroken) throw Object.assign(new Error("No"), { name: "NonRetriableError" });
  });
  await kron.start();
  const healthAfter = async (id: string) => {
    await kron.schedule(id, { after: 0, retry: false }, fail);
    await clock.advance("1h");
    const { issues } = await kron.health();
    const failingSeconds = seriesValue(await kron.metrics(), 'kron_notification_failing_seconds{rule="1"}');
    return [failingSeconds, issues.filter(({ kind }) => kind === "notifications-failing").length];
  };
  equal(await healthAfter("a"), [3_590, 1]);
  isBroken = false;
  equal(await healthAfter("b"), [0, 0]);
});

test("exports at most maxTimers timers, preferring tagged ones and then failing ones", async () => {
  await using kron = createKron();
  await kron.start();
  for (const id of ["a", "b"]) await kron.schedule(id, { every: "1h" }, noop);
  await kron.schedule("failing", { every: "1h", retry: false }, fail);
  await kron.schedule("tagged", { every: "1h", tags: ["metrics"] }, noop);
  await (await kron.timers.trigger("failing")).finished();
  for (const [maxTimers, expected] of [
    [0, []],
    [1, ["tagged"]],
    [3, ["tagged", "failing", "a"]],
  ] as const) {
    const exposition = await kron.metrics({ maxTimers });
    equal(
      [...exposition.matchAll(/^kron_timer_failing\{timer="(\w+)"/gm)].map(([, id]) => id),
      expected,
    );
    equal(
      [seriesValue(exposition, "kron_timers_omitted"), seriesValue(exposition, "kron_timers_failing")],
      [4 - maxTimers, 1],
    );
  }
  is(await codeOf(() => kron.metrics({ maxTimers: -1 })), "KRON_OPTION_INVALID");
});

test("one tenant can't crowd out the series of the others", async () => {
  await using kron = createKron();
  await kron.start();
  const [noisy, quiet] = [kron.tenant("noisy"), kron.tenant("quiet")];
  // It takes five tenants' quotas to fill the task series.
  for (const [at, tenant] of [noisy, ...["a", "b", "c", "d"].map((name) => kron.tenant(name))].entries())
    await tenant.enqueueMany(Array.from({ length: 200 }, (_, index) => ({ task: `task${200 * at + index}` })));
  for (const id of ["a", "b", "c"]) await noisy.schedule(id, { every: "1h", task: "task0", tags: ["metrics"] });
  await quiet.schedule("d", { every: "1h", task: "mail" });
  await kron.schedule("e", { every: "1h", task: "report" });
  const exposition = await kron.metrics({ maxTimers: 3 });
  equal(
    [...exposition.matchAll(/^kron_timer_failing\{timer="(\w+)"/gm)].map(([, id]) => id),
    ["e", "a", "d"],
  );
  for (const task of ["mail", "report"])
    is(seriesValue(exposition, `kron_task_runs{task="${task}",state="waiting"}`), 0);
});

test("the metrics port rejects host names that a website could rebind, and isn't blocked by idle connections", async () => {
  const port = await freePort();
  await using kron = createKron({ metrics: `127.0.0.1:${port}` });
  await kron.start();
  using idle = await openIdleSockets({ host: "127.0.0.1", port }, 100);
  const statusFor = async (host: string) => (await send(port, "GET", "/metrics", { headers: { host } })).status;
  for (const host of ["localhost", "10.0.0.1:9464", "app:9464", "host.docker.internal"])
    is(await statusFor(host), 200, host);
  for (const host of ["evil.example:9464", "app.local.evil.example"]) is(await statusFor(host), 421, host);
  await until(() => idle.openCount() <= 64, "the oldest connections are closed");
});

test("an attached app serves the leader's metrics, and nothing else, until it shuts down", async () => {
  const dataDir = freshDirectory();
  const metrics = `127.0.0.1:${await freePort()}`;
  await using leader = createKron({ dataDir });
  await leader.schedule("t", { every: "1h" }, noop);
  await leader.start();
  const attached = createKron({ dataDir, metrics });
  await attached.start({ attach: true });
  const exposition = await (await fetch(`http://${metrics}/metrics`)).text();
  equal(
    ["kron_ready", "kron_leader", 'kron_timer_failing{timer="t"}'].map((entry) => seriesValue(exposition, entry)),
    [1, 0, 0],
  );
  match(exposition, /^process_cpu_seconds_total /m);
  const statusOf = async (path: string) => (await fetch(`http://${metrics}${path}`)).status;
  equal([await statusOf("/v1/timers"), await statusOf("/metrics?max_timers=x")], [404, 400]);
  const second = createKron({ metrics });
  is(await codeOf(() => second.start()), "KRON_LISTEN_FAILED");
  await attached.shutdown();
  await second.start();
  await second.shutdown();
  is(await codeOf(async () => createKron({ metrics: 9464 as never })), "KRON_OPTION_INVALID");
});

for (const args of [
  ["runtime", "start"],
  ["supervise", "app.mjs"],
]) {
  test(`kron ${args[0]} serves metrics on the --metrics address`, async () => {
    const cwd = scratchDirectory();
    writeFileSync(join(cwd, "app.mjs"), "setInterval(() => undefined, 1000);");
    const program = new KronProcess([...args, "--data-dir", freshDirectory(), "--metrics", "127.0.0.1:0"], { cwd });
    await program.waitForStderr(/ready/);
    const [url = ""] = /http:\/\/[\d.:]+\/metrics/.exec(program.stderr) ?? [];
    const exposition = await (await fetch(url)).text();
    equal(
      [
        seriesValue(exposition, "kron_ready"),
        seriesValue(exposition, "kron_leader"),
        seriesValue(exposition, "kron_timers"),
      ],
      [1, 1, 0],
    );
    program.child.kill("SIGTERM");
    is((await program.exited()).exitCode, 0);
  });
}

test.run();
