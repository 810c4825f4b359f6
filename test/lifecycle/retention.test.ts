/** Random sequences in a history that keeps filling up. `model.nightly.test.ts` runs them in the other modes. */

import { roundsOf, seedFromEnvironment } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { checkRetention } from "./check-retention.ts";
import { Embedded } from "./deployments.ts";

const test = suite("retention model");

test("pruning changes no outcome in a short sequence", () => checkRetention(seedFromEnvironment(), 8, new Embedded()));

for (let round = 0; round < Number(process.env.KRON_ROUNDS ?? roundsOf(10)); round++) {
  const seed = seedFromEnvironment() + round;
  test.slow(`pruning changes no embedded job's outcome (seed ${seed})`, () => checkRetention(seed, 50, new Embedded()));
}

test.run();
