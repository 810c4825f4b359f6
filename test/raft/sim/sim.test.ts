import * as assert from "uvu/assert";
import { seedFromEnvironment } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";
import { badSeeds } from "./bad-seeds.ts";
import { simulate } from "./simulate.ts";

const test = suite("raft simulation");
/** A sample. sim.campaign.test.ts runs thousands of seeds. */
const count = 50;

test("the trace is determined by the seed", () => {
  const [first, second, other] = [simulate(7, 1_000), simulate(7, 1_000), simulate(8, 1_000)];
  assert.equal(first, second);
  assert.is.not(first.trace, other.trace);
});

for (const { seed, steps, found } of badSeeds) {
  test(`regression, seed ${seed}: ${found}`, () => {
    const report = simulate(seed, steps, "orderly");
    assert.ok(report.acknowledged > 0);
  });
}

test("three of four nodes with very slow disks elect a leader and acknowledge a write", () => {
  assert.ok(simulate(1595923182, 1_000, "damaging").acknowledged > 0);
});

test.slow("clusters stay safe under faults and converge afterward", () => {
  const first = seedFromEnvironment();
  console.log(`seeds from ${first}`);
  for (let seed = first; seed < first + count; seed++) {
    try {
      simulate(seed, 500);
    } catch (error) {
      throw new Error(`npm run sim -- --seed ${seed} --steps 500`, { cause: error });
    }
  }
});

test.slow("nodes that lose everything but their vote rejoin safely", () => {
  const first = seedFromEnvironment();
  console.log(`seeds from ${first}`);
  for (let seed = first; seed < first + count; seed++) {
    try {
      simulate(seed, 1_000, "damaging");
    } catch (error) {
      throw new Error(`npm run sim -- --damage --seed ${seed} --steps 1000`, { cause: error });
    }
  }
});

test.run();
