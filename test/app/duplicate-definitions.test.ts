import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { equal, is } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import type { Kron } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { codeOf, createKron, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("two definitions with one name");
const nightly = { cron: "0 3 * * *", task: "send" } as const;

for (const [name, define] of Object.entries<(kron: Kron, version: number) => unknown>({
  "timers' schedules": (kron, version) => kron.schedule("cleanup", { ...nightly, cron: `0 ${version} * * *` }),
  "timers' times": (kron, version) => kron.schedule("cleanup", { task: "send", at: `204${version}-01-01T00:00Z` }),
  "timers' payloads": (kron, version) => kron.schedule("cleanup", { ...nightly, payload: version }),
  "timers' handlers": (kron, version) => kron.schedule("cleanup", { every: "1h", fn: version ? () => 1 : () => 0 }),
  "tasks' handlers": (kron, version) => kron.task("cleanup", version ? () => 1 : () => 0),
})) {
  test(`start() rejects if the ${name} differ, until the code is reloaded`, async () => {
    await using kron = createKron();
    await define(kron, 0);
    await define(kron, 1);
    is(await codeOf(() => kron.start()), "KRON_OPTION_INVALID");
    is(await codeOf(() => kron.start()), "KRON_OPTION_INVALID");

    await define(kron, 0);
    await kron.start();
  });

  test(`start() resolves if the ${name} are the same`, async () => {
    await using kron = createKron();
    await define(kron, 0);
    await define(kron, 0);
    await kron.start();
    is(kron.state, "running");
  });
}

test("two handlers that share a wrapper are reported, but one that's declared twice isn't", async () => {
  const warned: unknown[] = [];
  await using kron = createKron({ logger: { ...quiet, warn: (fields) => void warned.push(fields) } });
  const monitored = (handler: () => number) => () => handler();
  const [sessions, uploads] = [monitored(() => 1), monitored(() => 2)];

  for (const handler of [sessions, uploads]) await kron.schedule("cleanup", { every: "1h" }, handler);
  for (const handler of [sessions, sessions]) await kron.schedule("repeated", { every: "1h" }, handler);
  await kron.start();
  equal(warned, [{ timers: ["cleanup"] }]);
});

for (const [name, optionsAt] of Object.entries<(nowMs: number) => object>({
  starts: (nowMs) => ({ every: "1h", starts: new Date(nowMs) }),
  "calendar starts": (nowMs) => ({ every: "1mo", timezone: "UTC", starts: new Date(nowMs) }),
  ends: (nowMs) => ({ every: "1h", ends: new Date(nowMs + 86_400_000) }),
  at: (nowMs) => ({ at: new Date(nowMs + 3_600_000) }),
})) {
  test(`a computed ${name} isn't a difference, but one that's further off is`, async () => {
    for (const [offsetMs, code] of [
      [0, "none"],
      [30_000, "KRON_OPTION_INVALID"],
    ] as const) {
      const clock = new VirtualClock();
      await using kron = createKron({ clock });
      const declare = (atMs: number) => kron.schedule("poll", { task: "send", ...optionsAt(atMs) } as never);

      await declare(clock.nowMs());
      await clock.advance("5s");
      await declare(clock.nowMs() + offsetMs);
      is(await codeOf(() => kron.start()), code);
    }
  });
}

test("a file that's reloaded before start() replaces its definitions, and its timer keeps its due time", async () => {
  const options = { dataDir: freshDirectory(), clock: new VirtualClock() };
  const directory = freshDirectory();
  mkdirSync(directory);
  const path = join(directory, "jobs.mjs");

  const boot = async () => {
    await using kron = createKron(options);
    for (const version of [1, 2]) {
      const source = `kron.task("send", () => ${version}).schedule("cleanup", { every: "${12 * version}h" })`;
      writeFileSync(path, `export default (kron) => ${source};`);
      await (await import(`${pathToFileURL(path)}?v=${version}`)).default(kron);
    }
    await kron.start();
    return (await kron.timers.get("cleanup"))?.nextRunAtMs;
  };

  const dueMs = options.clock.nowMs() + 24 * 3_600_000;
  is(await boot(), dueMs);
  await options.clock.advance("1h");
  is(await boot(), dueMs);
});

test.run();
