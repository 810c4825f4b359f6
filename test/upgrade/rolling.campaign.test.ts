/**
 * Upgrades three apps under load, one process at a time, to a build that has a newer format, a new kind of record, and
 * a new option.
 */

import assert from "node:assert/strict";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { type App, Fleet, type FleetMode } from "../soak/fleet.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { seedFromEnvironment } from "../support/seeded.ts";
import { Kron } from "../support/shipped.ts";
import { suite } from "../support/suite.ts";
import { createNextBuild, newOption, newRecord, upgradeDelayMs } from "./next-build.ts";
import { runPatchedCli } from "./patched-build.ts";

const test = suite("rolling upgrades", 400_000);
const nextBuild = createNextBuild();
const nextLibrary = join(nextBuild, "index.js");
const nextKron = (...args: readonly string[]): Promise<string> => runPatchedCli(nextBuild, ...args);

/** Adds a timer named `weighted`. */
function useNewOption(location: readonly string[]): Promise<string> {
  const options = ["--every", "1h", "--task", "tick", `--${newOption}`, "2"];
  return nextKron("timer", "add", "weighted", ...options, "--json", ...location);
}

async function upgrade(fleet: Fleet, mode: FleetMode): Promise<void> {
  const { apps } = fleet;
  const [first, second] = apps as [App, App];
  const [location = []] = fleet.locations;
  const oldApps = new Set(apps);
  const isUpgraded = (): boolean => apps.some(({ stderr }) => stderr.includes("Upgraded the data format"));
  const restart = async (app: App, build: "old" | "next"): Promise<void> => {
    await app.stop("SIGTERM");
    await app.start(build === "next" ? nextLibrary : undefined);
    oldApps[build === "next" ? "delete" : "add"](app);
    await fleet.waitForProgress();
  };

  await fleet.start();
  // Rolling back works until the format changes.
  for (const build of ["next", "old", "next"] as const) await restart(first, build);
  // Only a cluster waits for a process that's down. Elsewhere, one old process must stay up while another restarts.
  if (mode === "cluster") await restart(second, "next");
  for (let leader = await fleet.leader(); oldApps.has(leader); leader = await fleet.leader())
    await restart(leader, "old");
  const delayEndsAtMs = performance.now() + upgradeDelayMs;
  while (performance.now() < delayEndsAtMs) await fleet.waitForProgress();
  await fleet.waitForProgress();
  for (const app of [...oldApps]) {
    assert.ok(!isUpgraded(), "the format stays the same while an old process is running");
    await assert.rejects(useNewOption(location), /KRON_DATA_VERSION/);
    await restart(app, "next");
  }
  await until(isUpgraded, "the format is upgraded");
  await useNewOption(location);
  await fleet.waitForProgress();

  // A successor has to replay the new records and option.
  const leader = await fleet.leader();
  await leader.stop("SIGKILL");
  await leader.start(nextLibrary);
  await fleet.waitForProgress();
  if (mode === "cluster") {
    await leader.stop("SIGTERM");
    await assert.rejects(leader.start(), /KRON_DATA_VERSION/, "the old build can't rejoin");
    await leader.start(nextLibrary);
    await fleet.waitForProgress();
  }

  const { timer } = JSON.parse(await nextKron("timer", "status", "weighted", "--json", ...location));
  assert.strictEqual(timer.options[newOption], 2);
  assert.ok((await nextKron("journal", "dump", ...location)).includes(newRecord));
  assert.deepEqual(await fleet.finish(), []);
  assert.ok(fleet.payloadFiles.counts.payloadFilesWritten > 0, "the backlog is in payload files");
  await assert.rejects(first.start(), /KRON_DATA_VERSION/, "the old build can't open the data");
  for (const location of fleet.locations) {
    assert.match((await kronAsync(["doctor", "--json", ...location])).stderr, /KRON_DATA_VERSION/);
    await nextKron("doctor", ...location);
  }
}

test("a new option works in a new directory, but is kept out of one that the old build can still open", async () => {
  const openWithOldBuild = async (dataDir: string): Promise<void> => {
    const kron = new Kron({ dataDir, logger: false });
    await kron.start();
    await kron.shutdown();
  };

  const oldDirectory = freshDirectory();
  await openWithOldBuild(oldDirectory);
  await assert.rejects(useNewOption(["--data-dir", oldDirectory]), /KRON_DATA_VERSION/);
  await openWithOldBuild(oldDirectory);

  const newDirectory = freshDirectory();
  await useNewOption(["--data-dir", newDirectory]);
  await assert.rejects(openWithOldBuild(newDirectory), { code: "KRON_DATA_VERSION" });
});

for (const mode of ["files", "cluster", "postgres"] satisfies FleetMode[]) {
  if (mode === "postgres") test.skipRest(postgresMissing);
  test(`${mode}: loses nothing, and then rejects the old build`, () =>
    Fleet.run(mode, seedFromEnvironment(), {}, (fleet) => upgrade(fleet, mode)));
}

test.run();
