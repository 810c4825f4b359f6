import { execFile } from "node:child_process";
import { pbkdf2 } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { mock } from "node:test";
import { promisify } from "node:util";
import * as assert from "uvu/assert";
import { quiet } from "../scripts/harness/quiet.ts";
import { VirtualClock } from "../src/testing.ts";
import { Kron } from "./support/shipped.ts";
import { suite } from "./support/suite.ts";

const test = suite("Kron with a virtual clock");
const root = mkdtempSync(join(tmpdir(), "kron-testing-"));
let directories = 0;

function never(): Promise<void> {
  return new Promise(() => undefined);
}

function directory(): string {
  directories += 1;
  return join(root, String(directories));
}

test.after(() => rmSync(root, { recursive: true }));

test("simulates days against a real data directory without waiting", async () => {
  const clock = new VirtualClock("2026-03-28T12:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  const reports: string[] = [];
  await kron.schedule("report", { cron: "30 2 * * *", timezone: "Europe/Rome" }, ({ scheduledAt }) => {
    reports.push(scheduledAt.toISOString());
  });
  await kron.start();
  await clock.advance("2d");
  // On the 29th, clocks jump from 02:00 to 03:00, so the run happens at the end of the gap.
  assert.equal(reports, ["2026-03-29T01:00:00.000Z", "2026-03-30T00:30:00.000Z"]);
  await kron.shutdown();
});

test("starts with every durability mode, because the disk uses real time", async () => {
  for (const durability of ["always", "group:5ms", "everysec"] as const) {
    const kron = new Kron({ clock: new VirtualClock(), dataDir: directory(), durability });
    await kron.schedule("a", { every: "1h" }, () => undefined);
    await kron.start();
    await kron.shutdown();
  }
});

test("writes no checkpoints while idle", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const dataDir = directory();
  const kron = new Kron({ clock, dataDir });
  await kron.schedule("monthly", { cron: "0 0 1 * *" }, () => undefined);
  await kron.start();
  await clock.advance("5d");
  assert.equal(
    readdirSync(dataDir).filter((name) => name.includes("snapshot")),
    [],
  );
  await kron.shutdown();
});

test("waits for handlers that read files or sleep, but not for one that never finishes", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  const days: number[] = [];
  await kron.schedule("stuck", { after: "1h" }, never);
  await kron.schedule("report", { cron: "0 9 * * *" }, async ({ scheduledAt }) => {
    await readFile(import.meta.filename);
    await new Promise((done) => setTimeout(done, 5));
    days.push(scheduledAt.getUTCDate());
  });
  await kron.start();
  await clock.advance("5d");
  assert.equal(days, [1, 2, 3, 4, 5]);
  await kron.timers.cancel("stuck", { abort: true });
  await clock.advance("1m");
  await kron.shutdown();
});

test("waits for slow real work, even after a virtual wait", async () => {
  // A stand-in for a database, which responds on a connection opened before the handler starts.
  const server = createServer((socket) => socket.on("data", () => setTimeout(() => socket.write("rows"), 50)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const database = connect((server.address() as AddressInfo).port, "127.0.0.1");
  await once(database, "connect");
  const workloads = [
    () => new Promise((done) => setTimeout(done, 50)),
    () => promisify(execFile)(process.execPath, ["--version"]),
    () => promisify(pbkdf2)("secret", "salt", 20_000, 64, "sha512"),
    () => {
      database.write("query");
      return once(database, "data");
    },
  ];
  const clock = new VirtualClock(undefined, { workTimeout: 50_000 });
  const kron = new Kron({ clock, dataDir: directory() });
  const durationsMs: number[] = [];
  await kron.schedule("slow", { after: 0 }, async () => {
    for (const work of workloads) {
      // After this, the clock only waits for work that it can detect.
      await new Promise<void>((done) => void clock.wakeAfter(1_000, done));
      const startedMs = clock.nowMs();
      await work();
      durationsMs.push(clock.nowMs() - startedMs);
    }
  });
  await kron.start();
  await clock.advance("2d");
  assert.equal(durationsMs, [0, 0, 0, 0]);
  await kron.shutdown();
  database.destroy();
  server.close();
});

test("advances with a warning when real work exceeds workTimeout", async () => {
  const warned: unknown[] = [];
  const logger = { ...quiet, warn: ({ timerId }: { timerId?: string }) => warned.push(timerId) };
  const clock = new VirtualClock(undefined, { workTimeout: 20 });
  const kron = new Kron({ clock, logger, dataDir: directory() });
  await kron.schedule("endless", { after: "1h", command: [process.execPath, "-e", "setInterval(() => {}, 1000)"] });
  await kron.start();
  await clock.advance("2h");
  assert.equal([warned, (await kron.status("endless"))?.state], [["endless"], "running"]);
  await kron.shutdown({ drain: 0 });
  assert.throws(() => new VirtualClock(0, { workTimeout: -1 }), /workTimeout/);
});

test("shutdown() aborts a blocked handler whether real or virtual time passes", async () => {
  for (const isVirtual of [false, true]) {
    const clock = new VirtualClock();
    const kron = new Kron({ clock, logger: quiet, dataDir: directory() });
    let reason: unknown;
    await kron.schedule("waits", { every: "1d" }, async ({ signal }) => {
      await once(signal, "abort");
      reason = signal.reason.code;
    });
    await kron.start();
    await kron.timers.trigger("waits");
    await Promise.all([kron.shutdown({ drain: isVirtual ? 3_600_000 : 10 }), isVirtual && clock.advance("2h")]);
    assert.is(reason, "KRON_STOPPED");
  }
});

test("waits for many overlapping handlers, regardless of their total duration", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory(), concurrency: 3 });
  let finishedCount = 0;
  for (let job = 0; job < 60; job++) {
    await kron.schedule(`job-${job}`, { after: "1s", timeout: "10s", retry: false }, async () => {
      await new Promise((done) => setTimeout(done, 20 + (job % 3) * 20));
      if (clock.nowMs() === Date.UTC(2026, 0, 1, 0, 0, 1)) finishedCount += 1;
    });
  }
  await kron.start();
  await clock.advance("1m");
  assert.is(finishedCount, 60);
  await kron.shutdown();
});

test("waits less and less for handlers that block on virtual time, without affecting others", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  let checks = 0;
  clock.onIdle(() => {
    checks += 1;
    return true;
  });
  const finishedCounts = { sleeper: 0, reader: 0 };
  await kron.schedule("sleeper", { cron: "* * * * *" }, async () => {
    await new Promise<void>((done) => void clock.wakeAfter(5_000, done));
    finishedCounts.sleeper += 1;
  });
  await kron.schedule("reader", { cron: "* * * * *" }, async () => {
    const startedMs = clock.nowMs();
    await new Promise((done) => setTimeout(done, 10));
    if (clock.nowMs() === startedMs) finishedCounts.reader += 1;
  });
  await kron.start();
  await clock.advance("30m5s");
  assert.equal(finishedCounts, { sleeper: 30, reader: 30 });
  assert.ok(checks < 5_000, `${checks} checks`);
  await kron.shutdown();
});

test("a test framework's fake timers don't block the clock", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  const seen: number[] = [];
  await kron.schedule("a", { after: "1h" }, () => void seen.push(Date.now(), clock.nowMs()));
  await kron.start();
  mock.timers.enable({ apis: ["setTimeout", "setInterval", "setImmediate", "Date"], now: 5 });
  try {
    await clock.advance("1h");
  } finally {
    mock.timers.reset();
  }
  assert.equal(seen, [5, Date.UTC(2026, 0, 1, 1)]);
  await kron.shutdown();
});

test("retries, timeouts, and results settle before advance() resolves", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  await kron.schedule("flaky", { after: "1m", retry: { base: "10s", backoff: "fixed" } }, ({ attempt }) => {
    if (attempt < 3) throw new Error("not yet");
    return attempt;
  });
  await kron.schedule("stuck", { after: "1m", timeout: "5s", grace: "1s", retry: false }, never);
  await kron.start();
  await clock.advance("1m");
  assert.is((await kron.status("flaky"))?.state, "retrying");
  await clock.advance("20s");
  const [flaky] = await kron.timers.history("flaky");
  assert.equal([flaky?.outcome, flaky?.attempts, flaky?.result], ["SUCCEEDED", 3, 3]);
  assert.is((await kron.status("stuck"))?.state, "running");
  await kron.timers.cancel("stuck");
  await clock.settle();
  const [stuck] = await kron.timers.history("stuck");
  assert.equal([stuck?.outcome, stuck?.termination], ["CANCELLED", "abandoned"]);
  assert.is((await kron.runtime()).abandoned, 1);
  await kron.shutdown();
});

test("reports missed occurrences after a simulated suspend", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const kron = new Kron({ clock, dataDir: directory() });
  const missed: number[] = [];
  const steps: number[] = [];
  kron.on("clock", ({ deltaMs }) => steps.push(deltaMs));
  await kron.schedule("hourly", { cron: "0 * * * *" }, ({ missedCount }) => {
    missed.push(missedCount);
  });
  await kron.start();
  await clock.advance("2h");
  await clock.suspend("5h");
  await clock.advance("31s");
  assert.equal(missed, [0, 0, 4]);
  assert.equal(steps, [5 * 3_600_000]);
  await kron.shutdown();
});

test.run();
