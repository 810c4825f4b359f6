/** A longer version of lmdb-damage.integration.test.ts. Set `KRON_SEED` to start from a different seed. */

import { strictEqual } from "node:assert/strict";
import { suite } from "../../support/suite.ts";
import { runDamageTrial } from "../damage-trial.ts";

const test = suite("lmdb damage campaign", 540_000);
const firstSeed = Number(process.env.KRON_SEED ?? 100);

test("files that pass verification never crash LMDB or return wrong values", async () => {
  const totals = { rejected: 0, accepted: 0 };
  for (let seed = firstSeed; seed < firstSeed + 3; seed += 1) {
    const { rejected, accepted, failure } = await runDamageTrial(seed, 1000, 25);
    totals.rejected += rejected;
    totals.accepted += accepted;
    strictEqual(failure, undefined, `seed ${seed}`);
  }
  process.stdout.write(`${totals.rejected} rejected, ${totals.accepted} accepted, starting at seed ${firstSeed}\n`);
});

test.run();
