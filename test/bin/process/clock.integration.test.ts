/** Tests an incorrect system clock through the public API and the CLI. */

import * as assert from "uvu/assert";
import { VirtualClock } from "../../../src/testing.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { skewedClock } from "../../support/skewed-clock.ts";
import { suite } from "../../support/suite.ts";
import { spawnKronAndWait } from "../live-process.ts";

const test = suite("incorrect system clock");
const dayMs = 86_400_000;

test.after(removeDirectories);

test("status and doctor report a clock that's behind the log, and trust-clock accepts it", async () => {
  const dataDir = freshDirectory();
  const json = async (...args: string[]) =>
    JSON.parse((await spawnKronAndWait([...args, "--json", "--data-dir", dataDir])).stdout);
  const ahead = createKron({ dataDir, clock: skewedClock(365 * dayMs) });
  await ahead.schedule("daily", { every: "1d" }, noop);
  await ahead.start();
  await ahead.shutdown();

  const kron = createKron({ dataDir });
  await kron.schedule("daily", { every: "1d" }, noop);
  await kron.start();
  const daysUntil = (ms: unknown): number => Math.round((Number(ms) - Date.now()) / dayMs);
  try {
    assert.is(daysUntil((await json("runtime", "status")).runtime.clockDistrustedUntilMs), 365);
    assert.ok((await json("doctor")).notes.some(({ code }: { code: string }) => code === "clock-behind"));
    assert.is(daysUntil((await kron.list())[0]?.nextRunAtMs), 366);
    assert.is((await json("runtime", "trust-clock")).changed, true);
    assert.is(daysUntil((await kron.list())[0]?.nextRunAtMs), 1);
  } finally {
    await kron.shutdown();
  }
});

test("a delay is preserved if the clock is corrected between schedule() and start()", async () => {
  const clock = new VirtualClock("1970-01-01T00:00:20Z");
  const kron = createKron({ clock });
  await kron.schedule("later", { after: "30d" }, noop);
  clock.set("2026-06-10T06:30:00Z");
  await kron.start();
  const [timer] = await kron.list();
  await kron.shutdown();
  assert.is(timer?.nextRunAtMs, clock.nowMs() + 30 * dayMs);
});

test.run();
