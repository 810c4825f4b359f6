import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../scripts/harness/quiet.ts";
import { LocalRuntime } from "../src/app/runtimes/local-runtime.ts";
import defaultExport, {
  kron as defaultKron,
  isKronError,
  Kron,
  type KronOptions,
  type RunContext,
} from "../src/index.ts";
import { activeJobs, runIdOf } from "./support/inspect.ts";
import { codeOf, freshDirectory, nextRun, noop, removeDirectories } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";

const test = suite("Kron");
/** Uses the unbundled source, because these tests compare classes and patch methods. */
const createKron = (options: KronOptions = {}): Kron =>
  new Kron({ dataDir: freshDirectory(), logger: quiet, snapshot: "file", ...options });

test.after(removeDirectories);

test("a timer runs and survives a restart", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  assert.equal(await first.schedule("t", { every: "10ms", payload: { a: 1 } }, ({ payload }) => payload), {
    id: "t",
    action: "queued",
  });
  const done = nextRun(first, "RUN_SUCCEEDED");
  await first.start();
  await done;
  const before = await first.status("t");
  assert.equal(before?.payload, { a: 1 });
  assert.equal((await first.timers.history("t")).at(-1)?.result, { a: 1 });
  await first.shutdown();

  const second = createKron({ dataDir });
  await second.start();
  assert.equal(await second.schedule("t", { every: "10ms", payload: { a: 1 } }, noop), {
    id: "t",
    action: "unchanged",
  });
  assert.ok(Number((await second.status("t"))?.succeededCount) >= 1);
  assert.equal(
    (await second.list()).map(({ id }) => id),
    ["t"],
  );
  await second.shutdown();
});

test("before start(), timers can only be defined, and after shutdown(), timer calls reject", async () => {
  const kron = createKron();
  for (const call of [() => kron.timers.trigger("t"), () => kron.jobs.retry("t")]) {
    assert.is(await codeOf(call), "KRON_NOT_STARTED");
  }
  await kron.schedule("t", { after: "1h" }, noop);
  assert.equal([kron.state, (await kron.runtime()).timers], ["new", 1]);
  await kron.shutdown();
  await kron.start();
  await kron.start();
  assert.is((await kron.status("t"))?.state, "scheduled");
  await kron.shutdown();
  await kron.shutdown();
  for (const call of [
    () => kron.status("t"),
    () => kron.timers.pause("t"),
    () => kron.schedule("t", { after: 1 }, noop),
  ]) {
    assert.is(await codeOf(call), "KRON_STOPPED");
  }
  assert.is(await codeOf(() => kron.start()), "KRON_STOPPED");
  assert.is(kron.state, "stopped");
});

test("start() can be called more than once", async () => {
  const kron = createKron();
  const first = kron.start();
  await kron.start();
  assert.is(kron.state, "running", "the second call waits for the first");
  await first;
  await kron.shutdown();
});

test("a second instance can't use a directory until the first shuts down", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  const second = createKron({ dataDir });
  await first.start();
  await second.schedule("t", { after: "1h" }, noop);
  assert.is(await codeOf(() => second.start()), "KRON_DIR_LOCKED");
  assert.is(second.state, "new");
  await first.shutdown();
  await second.start();
  assert.equal(
    (await second.list()).map(({ id }) => id),
    ["t"],
    "timers scheduled before the failed start are preserved",
  );
  await second.shutdown();
});

test("resolves the data directory from start(), then the option, then KRON_HOME, then .kron", async () => {
  const before = { home: process.env.KRON_HOME, cwd: process.cwd() };
  const [argument, option, home, cwd] = [
    freshDirectory(),
    freshDirectory(),
    freshDirectory(),
    mkdtempSync(join(tmpdir(), "kron-cwd-")),
  ];
  const resolveDataDir = async (options: KronOptions, dataDir?: string): Promise<string | undefined> => {
    const kron = new Kron({ logger: quiet, ...options });
    await kron.start(dataDir === undefined ? {} : { dataDir });
    await kron.shutdown();
    return (await kron.runtime()).dataDir;
  };
  try {
    process.chdir(cwd);
    process.env.KRON_HOME = home;
    assert.is(await resolveDataDir({ dataDir: option }, argument), argument);
    assert.is(await resolveDataDir({ dataDir: option }), option);
    assert.is(await resolveDataDir({}), home);
    process.env.KRON_HOME = "";
    assert.is(await resolveDataDir({}), join(process.cwd(), ".kron"));
  } finally {
    process.chdir(before.cwd);
    rmSync(cwd, { recursive: true });
    if (before.home === undefined) delete process.env.KRON_HOME;
    else process.env.KRON_HOME = before.home;
  }
});

test("rejects invalid arguments with an error code and remains usable", async () => {
  const kron = createKron();
  const untyped = (value: unknown) => value as never;
  const codes: [() => unknown, string][] = [
    [() => kron.schedule("", { after: 1 }, noop), "KRON_ID_INVALID"],
    [() => kron.schedule("t", untyped({}), noop), "KRON_OPTION_INVALID"],
    [() => kron.schedule("t", { after: 1 }, untyped("not a function")), "KRON_OPTION_INVALID"],
    [() => kron.schedule("t", { cron: "61 * * * *" }, noop), "KRON_CRON_INVALID"],
    [() => kron.schedule("t", { cron: "* * * * *", timezone: "Mars/Olympus" }, noop), "KRON_ZONE_INVALID"],
    [() => kron.start(untyped({ dataDir: 7 })), "KRON_OPTION_INVALID"],
    [() => kron.start(untyped({ datadir: "x" })), "KRON_OPTION_INVALID"],
    [() => kron.shutdown({ drain: -1 }), "KRON_DURATION_INVALID"],
    [() => kron.shutdown({ drain: Number.NaN }), "KRON_DURATION_INVALID"],
    [() => kron.shutdown({ drain: 1, timeout: 5 }), "KRON_OPTION_INVALID"],
    [() => new Kron({ concurrency: 0 }), "KRON_OPTION_INVALID"],
    [() => new Kron({ durability: "sometimes" }), "KRON_OPTION_INVALID"],
    [() => new Kron(untyped({ dir: "x" })), "KRON_OPTION_INVALID"],
  ];
  for (const [call, code] of codes) assert.is(await codeOf(call), code, String(call));
  await kron.start();
  await kron.schedule("t", { every: "1h" }, noop);
  for (const [call, code] of [
    [() => kron.timers.history("t", { limit: 0 }), "KRON_OPTION_INVALID"],
    [() => kron.timers.history("t", untyped({ sinceMs: 1 })), "KRON_OPTION_INVALID"],
    [() => kron.timers.history("t", { since: "last week" }), "KRON_OPTION_INVALID"],
    [() => kron.timers.history("u"), "KRON_TIMER_NOT_FOUND"],
    [() => kron.timers.nextRuns("u"), "KRON_TIMER_NOT_FOUND"],
    [() => kron.timers.nextRuns("t", Number.POSITIVE_INFINITY), "KRON_OPTION_INVALID"],
    [() => kron.timers.trigger("t", { payload: untyped(() => 1) }), "KRON_PAYLOAD_INVALID"],
    [() => kron.timers.trigger("t", untyped({ to: "ada@example.org" })), "KRON_OPTION_INVALID"],
    [() => kron.timers.trigger("t", untyped("ada@example.org")), "KRON_OPTION_INVALID"],
    [() => kron.timers.cancel("t", untyped({ aborted: true })), "KRON_OPTION_INVALID"],
    [() => kron.timers.cancel("t", untyped({ abort: 1 })), "KRON_OPTION_INVALID"],
    [() => kron.timers.cancel(untyped(undefined)), "KRON_ID_INVALID"],
    [() => kron.timers.trigger(untyped(undefined)), "KRON_ID_INVALID"],
    [() => kron.status(untyped(7)), "KRON_ID_INVALID"],
    [() => kron.jobs.list(untyped(null)), "KRON_OPTION_INVALID"],
    [() => kron.timers.cancel("u"), "KRON_TIMER_NOT_FOUND"],
  ] as const) {
    assert.is(await codeOf(call), code, String(call));
  }
  assert.is(await kron.status("u"), undefined);
  await kron.shutdown();
});

test("works with every durability mode and profile", async () => {
  for (const options of [
    { durability: "always" },
    { durability: "group:2ms" },
    { durability: "everysec" },
    { profile: "edge" },
  ] as const) {
    const kron = createKron(options);
    await kron.start();
    await kron.schedule("t", { after: "1h" }, noop);
    assert.is((await kron.timers.pause("t")).changed, true);
    await kron.shutdown();
  }
});

test("history() honors limit, since, and until, and nextRuns() lists due times", async () => {
  const kron = createKron();
  await kron.start();
  await kron.schedule("t", { every: "1h", overlap: "allow" }, ({ payload }) => payload);
  for (let n = 0; n < 5; n++) {
    const done = nextRun(kron, "RUN_SUCCEEDED");
    await kron.timers.trigger("t", { payload: n });
    await done;
  }
  assert.equal(
    (await kron.timers.history("t", { limit: 2 })).map(({ result }) => result),
    [4, 3],
  );
  const third = (await kron.timers.history("t"))[2]?.finishedAtMs ?? 0;
  const since = await kron.timers.history("t", { since: new Date(third) });
  const before = await kron.timers.history("t", { until: new Date(third - 1).toISOString() });
  assert.ok(since.length >= 3 && since.every(({ finishedAtMs }) => finishedAtMs >= third));
  assert.is(since.length + before.length, 5);
  assert.is((await kron.timers.history("t", { since: third })).length, since.length);
  assert.is((await kron.timers.history("t", { since: "yesterday" })).length, 5);
  assert.is((await kron.timers.history("t", { since: "2h" })).length, 5);
  assert.equal(await kron.timers.history("t", { until: "2h" }), []);
  assert.is((await kron.timers.history("t", { until: third }))[0]?.finishedAtMs, third);
  assert.is((await kron.timers.history("t", { until: "today" })).length, 5);
  const next = await kron.timers.nextRuns("t", 3);
  assert.equal([next.length, Number(next[1]) - Number(next[0])], [3, 3_600_000]);
  assert.is((await kron.timers.nextRuns("t")).length, 10);
  assert.equal(await kron.timers.nextRuns("t", 0), []);
  await kron.shutdown();
});

test("shutdown waits for active attempts and starts no new ones", async () => {
  const kron = createKron();
  await kron.start();
  let release = (): void => undefined;
  let isDone = false;
  await kron.schedule("t", { every: "1h", overlap: "allow" }, async () => {
    await new Promise<void>((resolve) => {
      release = resolve;
    });
    isDone = true;
  });
  await kron.timers.trigger("t");
  const closed = kron.shutdown();
  assert.is(kron.state, "draining");
  assert.is((await (await kron.timers.trigger("t")).get())?.state, "waiting");
  assert.is((await kron.status("t"))?.state, "running", "reads still work");
  release();
  await closed;
  assert.ok(isDone);
});

test("shutdown aborts attempts after the drain timeout, and the next start retries them", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  const options = { every: "1h", overlap: "allow", retry: { base: 0 } } as const;
  await kron.schedule(
    "t",
    options,
    ({ signal }) => new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
  );
  await kron.timers.trigger("t");
  await kron.shutdown({ drain: 20 });
  const again = createKron({ dataDir });
  const done = nextRun(again, "RUN_SUCCEEDED");
  await again.schedule("t", options, noop);
  await again.start();
  await done;
  assert.equal(
    (await again.timers.history("t"))[0]?.failures.map(({ outcome }) => outcome),
    ["LOST"],
  );
  await again.shutdown();
});

test("shutdown abandons and lists attempts that ignore the abort, and still releases the directory", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.start();
  await kron.schedule("stubborn", { every: "1h", retry: false }, () => new Promise(() => undefined));
  const runId = runIdOf(await kron.timers.trigger("stubborn"));
  try {
    await kron.shutdown({ drain: 0 });
    assert.unreachable();
  } catch (error) {
    assert.ok(isKronError(error, "KRON_SHUTDOWN_TIMEOUT"));
    assert.equal(error.details?.runs, [`stubborn/${runId}`]);
  }
  const again = createKron({ dataDir });
  await again.start();
  assert.equal(
    (await again.timers.history("stubborn"))[0]?.failures.map(({ outcome }) => outcome),
    ["LOST"],
  );
  await again.shutdown();
});

test("await using shuts Kron down", async () => {
  let disposed: Kron;
  {
    await using kron = createKron();
    disposed = kron;
    await kron.start();
    assert.is(kron.state, "running");
  }
  assert.is(disposed.state, "stopped");
});

test("on() rejects unknown events with a suggestion", () => {
  const kron = createKron();
  const listen = (name: string) => () => (kron as unknown as NodeJS.EventEmitter).on(name, noop);
  const hintOf = (act: () => unknown): string | undefined => {
    try {
      act();
      return "accepted";
    } catch (error) {
      return isKronError(error, "KRON_OPTION_INVALID") ? error.hint : String(error);
    }
  };
  assert.is(hintOf(listen("RUN_SUCCEEDED")), 'Listen for "run" and check each event\'s type');
  assert.is(hintOf(listen("mised")), "Did you mean missed?");
  assert.is(hintOf(listen("nonsense")), "See docs/guide/events.md");
  for (const name of ["run", "error", "shutdown", "removeListener"]) assert.is(hintOf(listen(name)), "accepted");
  assert.is(kron.listenerCount("run"), 1);
});

test("logs a listener's error without failing the call", async () => {
  const logged: string[] = [];
  const kron = createKron({ logger: { ...quiet, error: (_fields, message) => logged.push(message) } });
  kron.on("timer", () => {
    throw new Error("listener");
  });
  await kron.start();
  assert.is((await kron.schedule("t", { every: "1h" }, noop)).action, "created");
  assert.equal(logged, ["An event listener threw an error"]);
  await kron.shutdown();
});

test("a handler's log lines reach listeners and the logger, and its progress reaches listeners", async () => {
  const lines: string[] = [];
  const kron = createKron({ logger: { ...quiet, info: (_fields, message) => lines.push(message) } });
  const events: unknown[] = [];
  kron.on("log", ({ level, message, fields }) => events.push([level, message, fields]));
  kron.on("job:progress", ({ fraction, note }) => events.push([fraction, note]));
  await kron.start();
  const done = nextRun(kron, "RUN_SUCCEEDED");
  await kron.schedule("t", { after: 0 }, ({ log, progress }: RunContext) => {
    log.info("hello", { n: 1 });
    log.info("bare");
    progress(0.5, "half");
    progress(1);
  });
  await done;
  assert.equal(events, [
    ["info", "hello", { n: 1 }],
    ["info", "bare", undefined],
    [0.5, "half"],
    [1, undefined],
  ]);
  assert.equal(lines, ["The engine has started", "hello", "bare"]);
  await kron.shutdown();
});

test("shutdown() wins if it's called just before start() resolves", async () => {
  const kron = createKron();
  for (let n = 0; n < 50; n++) await kron.schedule(`t${n}`, { after: "1h" }, noop);
  const { schedule } = LocalRuntime.prototype;
  const isStoringTimers = new Promise<void>((resolve) => {
    LocalRuntime.prototype.schedule = function (...args) {
      LocalRuntime.prototype.schedule = schedule;
      resolve();
      return schedule.apply(this, args);
    };
  });

  // An app may exit on this error, so it must not surface until Kron has stopped.
  const started = codeOf(() => kron.start()).then((code) => [code, kron.state]);
  await isStoringTimers;
  assert.is(kron.state, "running");
  await kron.shutdown();
  assert.equal(await started, ["KRON_STOPPED", "stopped"]);
});

test("shutdown() right after start() rejects every pending start() before any run begins", async () => {
  const kron = createKron();
  let runs = 0;
  await kron.schedule("t", { after: 0 }, () => {
    runs += 1;
  });
  const started = [kron.start(), kron.start()].map((start) => codeOf(() => start).then((code) => [code, kron.state]));
  await kron.shutdown();
  const stopped = ["KRON_STOPPED", "stopped"];
  assert.equal([await Promise.all(started), runs], [[stopped, stopped], 0]);
});

test("a run that starts during start() can call Kron while shutdown waits for it", async () => {
  const kron = createKron();
  let closing: Promise<void> | undefined;
  let beginClosing = noop;
  const isClosing = new Promise<void>((resolve) => {
    beginClosing = resolve;
  });
  await kron.schedule("t", { after: 0 }, async () => {
    const status = kron.status("t");
    closing = kron.shutdown();
    beginClosing();
    return (await status)?.state;
  });
  const succeeded = nextRun(kron, "RUN_SUCCEEDED");
  const { ready } = LocalRuntime.prototype;
  // With a store or a server, `ready` can resolve after the first run has started.
  LocalRuntime.prototype.ready = async function (): Promise<void> {
    await ready.call(this);
    await isClosing;
  };
  const started = codeOf(() => kron.start());
  await isClosing;
  LocalRuntime.prototype.ready = ready;
  await closing;
  assert.is(((await succeeded) as { readonly result?: unknown }).result, "running");
  assert.is(await started, "KRON_STOPPED");
});

test("the default instance is an unstarted Kron", () => {
  assert.instance(defaultKron, Kron);
  assert.is(defaultExport, defaultKron);
  assert.is(defaultKron.state, "new");
});

test("cancels or retries an individual run", async () => {
  const kron = createKron();
  await kron.schedule("stuck", { every: "1h" }, ({ signal }) => {
    return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
  });
  let calls = 0;
  await kron.schedule("flaky", { every: "1h", retry: { maxAttempts: 2, base: "1h" } }, () => {
    calls += 1;
    if (calls === 1) throw new Error("no");
  });
  await kron.start();
  const failed = nextRun(kron, "RUN_RETRYING");
  const stuck = await kron.timers.trigger("stuck");
  const flaky = await kron.timers.trigger("flaky");
  await failed;
  assert.equal((await activeJobs(kron)).map((job) => [job.id, job.state, job.attempts, job.maxAttempts]).sort(), [
    [flaky.id, "retrying", 1, 2],
    [stuck.id, "running", 1, 3],
  ]);
  const outcomes = Promise.all([nextRun(kron, "RUN_CANCELLED"), nextRun(kron, "RUN_SUCCEEDED")]);
  assert.equal(await stuck.cancel({ abort: true }), { id: stuck.id, changed: true });
  assert.equal(await kron.jobs.retry(flaky.id), { id: flaky.id, changed: true });
  await outcomes;
  assert.equal(await activeJobs(kron), []);
  assert.is((await stuck.cancel()).changed, false);
  assert.is(await codeOf(() => kron.jobs.cancel(5 as never)), "KRON_ID_INVALID");
  assert.is(await codeOf(() => kron.jobs.retry(flaky.id)), "KRON_JOB_STATE");
  await kron.shutdown();
});

test.run();
