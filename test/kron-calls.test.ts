/** Tests the calling conventions of the `Kron` class. */

import * as assert from "uvu/assert";
import type { Kron, KronError } from "../src/index.ts";
import { VirtualClock } from "../src/testing.ts";
import { assertRejects, codeOf, createKron, freshDirectory, noop, removeDirectories } from "./support/runtimes.ts";
import { suite } from "./support/suite.ts";

const test = suite("Kron calling conventions");

test.after(removeDirectories);

test("calls made during start() wait for it", async () => {
  const dataDir = freshDirectory();
  const kron = createKron({ dataDir });
  await kron.schedule("a", { every: "1h", maxAttempts: 5, fn: noop });
  const started = kron.start();
  const results = await Promise.all([
    kron.schedule("b", { every: "1h" }, noop),
    kron.status("a").then((timer) => (timer?.options.retry || undefined)?.maxAttempts),
    kron.timers.trigger("a").then(({ id }) => id.split("@")[0]),
    kron.timers.cancel("a").then(({ changed }) => changed),
  ]);
  assert.equal(results, [{ id: "b", action: "created" }, 5, "a", true]);
  await started;
  const other = createKron({ dataDir });
  const rejected = codeOf(() => other.start());
  assert.equal([await codeOf(() => other.list()), await rejected], ["KRON_DIR_LOCKED", "KRON_DIR_LOCKED"]);
  await kron.shutdown();
  const again = codeOf(() => other.start());
  await other.shutdown();
  assert.is(await again, "KRON_STOPPED");
  assert.is(other.state, "stopped");
});

test("by default, a shutdown gives up on a stuck job well before docker stop would kill the process", async () => {
  const clock = new VirtualClock();
  const kron = createKron({ clock });
  const started = Promise.withResolvers<void>();
  kron.task("stuck", () => new Promise(() => started.resolve()));
  await kron.start();
  await kron.enqueue("stuck");
  await started.promise;

  const stopped = codeOf(kron.shutdown());
  await clock.advance("8s");
  assert.is(await stopped, "KRON_SHUTDOWN_TIMEOUT");
});

test("within() without PostgreSQL points to the recipe for other databases", async () => {
  const { hint } = await assertRejects(
    () => createKron().within({ query: () => Promise.resolve() }),
    "KRON_OPTION_INVALID",
  );
  assert.match(hint ?? "", "docs/guide/transactions.md");
});

test("a loop that awaits unchanged timers lets the event loop turn", async () => {
  const kron = createKron({ dataDir: freshDirectory() });
  await kron.start();
  const declare = () => kron.schedule("a", { every: "1h" }, noop);
  await declare();

  let hasTurned = false;
  setImmediate(() => {
    hasTurned = true;
  });
  for (let count = 0; count < 500; count++) assert.is((await declare()).action, "unchanged");
  assert.ok(hasTurned);
  await kron.shutdown();
});

test("validates the logger and clock options", async () => {
  assert.is(await codeOf(async () => createKron({ logger: {} as never })), "KRON_OPTION_INVALID");
  assert.is(await codeOf(async () => createKron({ clock: Date as never })), "KRON_OPTION_INVALID");
});

test("accepts a callback as either fn or the third argument, but not both", async () => {
  const kron = createKron();
  const both = { every: "1h", fn: noop };
  assert.is(await codeOf(() => kron.schedule("t", both, noop)), "KRON_OPTION_INVALID");
  assert.is(await codeOf(() => kron.schedule("t", { every: "1h", fn: "silent" } as never)), "KRON_OPTION_INVALID");
  assert.is((await kron.schedule("t", { every: "1h", fn: undefined } as never, noop)).action, "queued");
  const named = kron.schedule("t", { every: "1h", handler: noop } as never);
  assert.is(await named.catch(({ hint }) => hint), "Did you mean fn?");
});

test("warns once about a cron timer with no time zone if the machine isn't on UTC", async () => {
  const warningsFor = async (systemZone: string, timezone?: string): Promise<string[]> => {
    const lines: string[] = [];
    const logger = {
      debug: noop,
      info: noop,
      error: noop,
      warn: (_: object, line: string) => void lines.push(line),
    };
    const kron = createKron({ logger, timezone });
    process.env.TZ = systemZone;
    try {
      await kron.schedule("often", { cron: "*/5 * * * *" }, noop);
      assert.equal(lines, []);
      for (const id of ["a", "b"]) await kron.schedule(id, { cron: "0 9 * * *" }, noop);
    } finally {
      process.env.TZ = "UTC";
    }
    return lines;
  };
  const [line = "", ...others] = await warningsFor("Europe/Riga");
  assert.match(line, 'timezone: "Europe/Riga"');
  assert.equal([others, await warningsFor("Europe/Riga", "UTC"), await warningsFor("UTC")], [[], [], []]);
});

test("KRON_TZ sets the default time zone", async () => {
  const zoneWith = async (variable: string, timezone?: string): Promise<string | undefined> => {
    process.env.KRON_TZ = variable;
    try {
      const kron = createKron({ timezone });
      await kron.schedule("a", { cron: "0 9 * * *" }, noop);
      await kron.start();
      const zone = (await kron.status("a"))?.options.timezone;
      await kron.shutdown();
      return zone;
    } finally {
      delete process.env.KRON_TZ;
    }
  };
  assert.equal(
    [await zoneWith("Asia/Tokyo"), await zoneWith("Asia/Tokyo", "Europe/Riga")],
    ["Asia/Tokyo", "Europe/Riga"],
  );
  assert.match((await zoneWith("Mars").catch(String)) ?? "", "Expected KRON_TZ to be an IANA time zone");
});

test("the timezone option applies to cron timers that don't set their own", async () => {
  const kron = createKron({ timezone: "Asia/Kolkata" });
  await kron.schedule("own", { cron: "0 9 * * *" }, noop);
  await kron.schedule("other", { cron: "0 9 * * *", timezone: "UTC" }, noop);
  await kron.schedule("none", { every: "1h" }, noop);
  assert.is(await codeOf(() => kron.schedule("t", null as never, noop)), "KRON_OPTION_INVALID");
  await kron.start();
  const zones = (await kron.list()).map(({ options }) => options.timezone ?? false);
  assert.equal(zones, [false, "UTC", "Asia/Kolkata"]);
  await kron.shutdown();
  assert.is(await codeOf(async () => createKron({ timezone: "Europe/Rom" })), "KRON_ZONE_INVALID");
});

test("options from list() round-trip through schedule(), unless they contain redacted secrets", async () => {
  const dataDir = freshDirectory();
  const first = createKron({ dataDir });
  await first.schedule("after", { after: "20m", payload: { to: "ada" } }, noop);
  await first.schedule("at", { at: Date.now() + 3_600_001, retry: false, misfire: { mode: "all", max: 5 } }, noop);
  await first.schedule("cron", { cron: "0 9 * * 1-5", timezone: "Europe/Berlin", jitter: "5m" }, noop);
  await first.schedule("every", { every: "1h", overlap: "allow", concurrency: 3, history: { count: 7 } }, noop);
  await first.start();
  await first.schedule("request", { every: "1h", http: { url: "http://localhost/", headers: { token: "s3cret" } } });
  const timers = await first.list();
  await first.shutdown();

  const second = createKron({ dataDir });
  await second.start();
  assert.equal(await second.list(), timers);
  assert.equal((await second.timers.nextRuns("every", 1)).map(Number), [timers[3]?.nextRunAtMs]);
  const actions: string[] = [];
  for (const { id, options } of timers) {
    const declaration = { ...options, declare: true };
    const again = () => second.schedule(id, declaration, options.http === undefined ? noop : (undefined as never));
    actions.push(
      await again().then(
        ({ action }) => action,
        (error: KronError) => `${error.code}: ${error.message}`,
      ),
    );
  }
  assert.equal(actions, [
    ...["unchanged", "unchanged", "unchanged", "unchanged"],
    "KRON_OPTION_INVALID: http.headers.token contains [redacted] instead of its secret value",
  ]);
  await second.shutdown();
});

/** An adapter for another queue library must compile without a cast. Never executed. */
export function enqueueGeneric<Payload>(kron: Kron, name: string, payload: Payload): Promise<unknown> {
  return kron.enqueue<unknown>(name, payload);
}

/** Calls that must fail to compile. Never executed. */
export function invalidCalls(kron: Kron): void {
  // @ts-expect-error: no schedule
  void kron.schedule("t", { overlap: "skip" }, noop);
  // @ts-expect-error: two schedules
  void kron.schedule("t", { every: "1h", cron: "@daily" }, noop);
  // @ts-expect-error: no target
  void kron.schedule("t", { every: "1h" });
  // @ts-expect-error: undefined callback
  void kron.schedule("t", { every: "1h" }, undefined);
  // @ts-expect-error: both a callback and a command
  void kron.schedule("t", { every: "1h", command: ["true"], fn: noop });
  // @ts-expect-error: two targets
  void kron.schedule("t", { every: "1h", command: ["true"], task: "send" });
  // @ts-expect-error: a function in the payload
  void kron.schedule("t", { every: "1h", payload: { to: { send: () => 1 } } }, noop);
  // @ts-expect-error: a function in a trigger payload
  void kron.timers.trigger("t", { payload: { send: () => 1 } });
  // @ts-expect-error: unknown option
  void kron.schedule("t", { every: "1h", overlpa: "skip" }, noop);
  void kron.schedule("t", { every: "1h", payload: { to: ["ada"] }, fn: ({ payload }) => payload.to[0]?.length });
}

test.run();
