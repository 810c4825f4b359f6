/**
 * Runs 100 torture rounds. Use `npm run torture` for more, and see test/README.md for how to reproduce a failure.
 * `KRON_SEED=n` also works here.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { formatFailure, torture } from "./rounds.ts";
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

test.run();
