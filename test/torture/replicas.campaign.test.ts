/**
 * Injects a few faults into processes that share a database or a data directory. For more, use `npm run torture` with
 * `--store` or `--attach`.
 */

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { formatFailure, torture } from "./rounds.ts";
import { findCoverageGaps, formatStats } from "./stats.ts";

const test = suite("replica torture", 500_000);
const rounds = 8;
const seed = seedFromEnvironment();

async function check(shared: "directory" | "store"): Promise<void> {
  console.log(`KRON_SEED=${seed}`);
  const root = mkdtempSync(join(tmpdir(), "kron-torture-"));
  const options = { rounds, seed, root, jobs: 1, keepFiles: false, shared, onProgress: () => undefined };
  const { stats, failures } = await torture(options);
  console.log(formatStats(stats));
  assert.equal(
    failures.map((failure) => formatFailure(failure, shared)),
    [],
  );
  assert.equal(findCoverageGaps(stats, shared), []);
  rmSync(root, { recursive: true, force: true });
}

test(`processes sharing a directory lose no acknowledged changes and start no attempt twice across ${rounds} faults`, () =>
  check("directory"));

if (postgresMissing !== undefined) test.skip("replicas sharing a database", postgresMissing);
else {
  test(`replicas sharing a database lose no acknowledged changes and start no attempt twice across ${rounds} faults`, () =>
    check("store"));
}

test.run();
