/**
 * Runs 100 torture rounds. Use `npm run torture` for more, and see test/README.md for how to reproduce a failure.
 * `KRON_SEED=n` also works here.
 */

import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { seedPayloads } from "../support/payload-load.ts";
import { Seeded, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { finalProcessPlan, type ProcessPlan } from "./process-plan.ts";
import { formatFailure, torture } from "./rounds.ts";
import { runProcess } from "./run-process.ts";
import { randomDirectoryPlan, runtimeOptions } from "./runtime-options.ts";
import { addStats, emptyStats, findCoverageGaps, formatStats } from "./stats.ts";

const test = suite("torture", 500_000);
const rounds = 100;
const seed = seedFromEnvironment();
/**
 * A fault may never come up by chance, or a slow machine may kill most processes early. If so, we run more batches, up
 * to this many.
 */
const maxBatches = 6;

test(`no run is lost, repeated or left without an outcome in ${rounds} rounds`, async () => {
  console.log(`KRON_SEED=${seed}`);
  const root = mkdtempSync(join(tmpdir(), "kron-torture-"));
  const totals = emptyStats();
  const coverageGaps = (): string[] => (totals.rounds < rounds ? ["no rounds"] : findCoverageGaps(totals));
  for (let batch = 0; batch < maxBatches && coverageGaps().length > 0; batch += 1) {
    const { stats, failures } = await torture({
      rounds,
      seed: seed + batch * rounds,
      root,
      jobs: 3,
      keepFiles: false,
      onProgress: () => undefined,
    });
    addStats(totals, stats);
    console.log(formatStats(totals));
    assert.equal(
      failures.map((failure) => formatFailure(failure)),
      [],
    );
    assert.is(stats.rounds, rounds);
  }
  assert.equal(coverageGaps(), []);
  rmSync(root, { recursive: true, force: true });
});

test("a restart ends as expected, whichever of its first syncs fails", async () => {
  const root = mkdtempSync(join(tmpdir(), "kron-torture-"));
  const [killed, restarted] = [join(root, "killed"), join(root, "restarted")];
  const random = new Seeded(1);
  const plan = { ...randomDirectoryPlan(random, true), hasFaultyDisk: true };
  const run = (directory: string, changes: Partial<ProcessPlan>) =>
    runProcess({ ...finalProcessPlan(random, directory, plan), shouldDrain: false, ...changes });
  await seedPayloads({ ...runtimeOptions(random, plan), dataDir: killed });
  await run(killed, { kill: { when: "churned", afterMs: 0 } });

  // Not every failure is fatal: a spare segment that can't be synced is discarded.
  let stopCount = 0;
  for (let failsAtSync = 1; failsAtSync <= 16; failsAtSync++) {
    cpSync(killed, restarted, { recursive: true, filter: (path) => !path.endsWith(".sock") });
    const disk = { maxSyncDelayMs: 1, failsAtSync, full: undefined, diesAtOperation: undefined };
    const { facts, problems } = await run(restarted, {
      disk,
      closesAfterMs: 100,
      kill: { when: "closed", afterMs: 0 },
    });
    assert.equal(problems, []);
    if (facts.some(({ kind }) => kind === "failed")) stopCount += 1;
    rmSync(restarted, { recursive: true });
  }
  assert.ok(stopCount > 0);
  rmSync(root, { recursive: true });
});

test.run();
