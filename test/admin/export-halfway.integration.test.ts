import assert from "node:assert/strict";
import { DirectoryStorage } from "../../src/admin/directory-storage.ts";
import { openOffline } from "../../src/admin/offline.ts";
import { internalsOf } from "../../src/app/kron-internals.ts";
import { defaultStateLimits } from "../../src/core/state/state.ts";
import type { Kron } from "../../src/kron.ts";
import { VirtualClock } from "../../src/testing.ts";
import { exportLines, importLines, noProgress } from "../support/in-process-export.ts";
import { freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { roundsOf, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { Workload } from "./export-workload.ts";

const test = suite("a workload that's exported and imported halfway", 600_000);
const { maxEvictable } = defaultStateLimits;
const stepsPerHalf = 70;

test.after(() => {
  Object.assign(defaultStateLimits, { maxEvictable });
  removeDirectories();
});

async function run(seed: number, isMoved: boolean) {
  const clock = new VirtualClock("2027-01-01T00:00:00Z");
  const workload = new Workload(seed, clock);
  const options = { progress: noProgress, nowMs: () => clock.nowMs() };
  let dataDir = freshDirectory();

  const half = async (kron: Kron): Promise<string[]> => {
    const before = await workload.describe(kron);
    for (let count = 0; count < stepsPerHalf; count++) await workload.step(kron);
    return before;
  };

  await using first = workload.create(dataDir);
  await first.start();
  await half(first);
  await first.shutdown();

  const source = await openOffline({ dataDir, ...options });
  const lines = await exportLines(source).finally(() => source.close());
  if (isMoved) dataDir = freshDirectory();

  await using second = workload.create(dataDir);
  await second.start();
  const call = (name: never, input: never) => internalsOf(second).execute(name, input, null);
  if (isMoved) await importLines(lines, call, { nowMs: clock.nowMs() });
  await clock.advance(1);

  const halfway = await half(second);
  await clock.advance("2h");
  const end = await workload.describe(second);
  await second.shutdown();

  const { report } = await new DirectoryStorage({
    dataDir,
    ...options,
    onNotice: assert.ifError,
    onWarning: assert.ifError,
  }).examine();
  return { problems: report.problems, halfway, calls: workload.calls, attempts: workload.attempts.sort(), end };
}

const firstSeed = seedFromEnvironment();
for (let seed = firstSeed; seed < firstSeed + Number(process.env.KRON_ROUNDS ?? roundsOf(10)); seed++) {
  test(`ends like one that isn't (KRON_SEED=${seed})`, async () => {
    // With odd seeds, most finished jobs are evicted.
    Object.assign(defaultStateLimits, { maxEvictable: seed % 2 === 1 ? 1 : maxEvictable });
    const [expected, actual] = [await run(seed, false), await run(seed, true)];

    assert.ok(expected.attempts.length > 20);
    assert.deepEqual(actual.problems, []);
    for (const part of ["halfway", "calls", "attempts", "end"] as const) assert.deepEqual(actual[part], expected[part]);
  });
}

test.run();
