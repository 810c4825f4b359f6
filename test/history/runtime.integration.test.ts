import { existsSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { kron as command, kronJson, scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("history in a running scheduler");

async function start(dataDir: string, options: KronOptions = {}): Promise<Kron> {
  const kron = new Kron({ dataDir, logger: quiet, ...options });
  await kron.schedule("all", { every: "1d" }, ({ payload }) => payload);
  await kron.schedule("own", { every: "1d", history: { count: 2 } }, ({ payload }) => payload);
  await kron.start();
  return kron;
}

async function run(kron: Kron, id: string, ...payloads: readonly number[]): Promise<void> {
  for (const payload of payloads) await (await kron.timers.trigger(id, { payload })).finished();
}

async function resultsOf(kron: Kron, id: string): Promise<unknown[]> {
  return (await kron.timers.history(id)).map(({ result }) => result);
}

test("history.count limits a timer's rows, and the timer can override it", async () => {
  const kron = await start(scratchDirectory(), { history: { count: 3 } });
  for (const id of ["all", "own"]) await run(kron, id, 1, 2, 3, 4);
  assert.equal(
    [await resultsOf(kron, "all"), await resultsOf(kron, "own")],
    [
      [4, 3, 2],
      [4, 3],
    ],
  );
  await kron.shutdown();
});

test("a clock that jumps years ahead doesn't prune rows until it's trusted", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const dataDir = scratchDirectory();
  const kron = await start(dataDir, { clock });
  await run(kron, "all", 1);
  await kron.checkpoint();
  const [first = ""] = readdirSync(join(dataDir, "history")).filter((name) => name.endsWith(".seg"));
  clock.set("2036-01-01T00:00:00Z");
  await clock.advance("10s");
  await kron.timers.pause("own");
  await kron.checkpoint();
  assert.ok(existsSync(join(dataDir, "history", first)));
  await clock.advance("2m");
  await kron.timers.resume("own");
  await kron.checkpoint();
  assert.not.ok(existsSync(join(dataDir, "history", first)));
  await kron.shutdown();
  const { stdout } = command(["doctor", "--data-dir", dataDir]);
  assert.match(stdout.replaceAll(/\s+/g, " "), /pruned 1 row for recurring timers, up to .*: older than history\.age/);
});

test("kron doctor reports a deleted history", async () => {
  const dataDir = join(scratchDirectory(), "data");
  const kron = await start(dataDir);
  await run(kron, "all", 1);
  await kron.shutdown();

  rmSync(join(dataDir, "history"), { recursive: true });
  const { problems } = kronJson(["doctor", "--data-dir", dataDir], 6) as { problems: { code: string }[] };
  assert.equal(
    problems.map(({ code }) => code),
    ["history-missing"],
  );
});

test.run();
