/** Fixed seeds that every change must pass, so a failure always points to a code change. */

import { suite } from "../../support/suite.ts";
import { simulate } from "./simulate.ts";

const seeds = 4_000;
const parts = 4;
const test = suite("raft simulation campaign", 120_000);

for (let part = 0; part < parts; part++) {
  const first = (part * seeds) / parts + 1;
  const last = ((part + 1) * seeds) / parts;
  test(`seeds ${first} to ${last} violate no invariants`, () => {
    for (let seed = first; seed <= last; seed++) {
      try {
        simulate(seed, 250);
      } catch (error) {
        throw new Error(`npm run sim -- --seed ${seed} --steps 250`, { cause: error });
      }
    }
  });
}

test("1,000 seeds violate no invariants when nodes lose everything but their vote", () => {
  for (let seed = 1; seed <= 1_000; seed++) {
    try {
      simulate(seed, 1_000, "damaging");
    } catch (error) {
      throw new Error(`npm run sim -- --damage --seed ${seed} --steps 1000`, { cause: error });
    }
  }
});

test.run();
