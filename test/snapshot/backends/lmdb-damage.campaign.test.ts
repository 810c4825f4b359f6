/** The same as lmdb-damage.integration.test.ts with many more files. `KRON_SEED` begins elsewhere. */

import { equal } from "node:assert/strict";
import { suite } from "../../support/suite.ts";
import { tryDamage } from "../damage-trial.ts";

const test = suite("lmdb damage at length", 540_000);
const firstSeed = Number(process.env.KRON_SEED ?? 100);

test("files that the checker accepts neither crash LMDB nor give wrong values, over many files", async () => {
  const sums = { refused: 0, accepted: 0 };
  for (let seed = firstSeed; seed < firstSeed + 3; seed += 1) {
    const { refused, accepted, trouble } = await tryDamage(seed, 1000, 25);
    sums.refused += refused;
    sums.accepted += accepted;
    equal(trouble, undefined, `seed ${seed}`);
  }
  process.stdout.write(`${sums.refused} refused, ${sums.accepted} accepted, from seed ${firstSeed} on\n`);
});

test.run();
