/** The seeds that every change has to get past. They are always the same, so that a change is what breaks one. */

import { suite } from "../../support/suite.ts";
import { simulate } from "./simulate.ts";

const seeds = 4_000;
const parts = 4;
const test = suite("raft simulation at length", 120_000);

for (let part = 0; part < parts; part++) {
  const first = (part * seeds) / parts + 1;
  const last = ((part + 1) * seeds) / parts;
  test(`seeds ${first} to ${last} break no promise`, () => {
    for (let seed = first; seed <= last; seed++) {
      try {
        simulate(seed, 250);
      } catch (error) {
        throw new Error(`npm run sim -- --seed ${seed} --steps 250`, { cause: error });
      }
    }
  });
}

test("1,000 seeds break no promise while nodes lose all but their vote", () => {
  for (let seed = 1; seed <= 1_000; seed++) {
    try {
      simulate(seed, 1_000, "damaging");
    } catch (error) {
      throw new Error(`npm run sim -- --damage --seed ${seed} --steps 1000`, { cause: error });
    }
  }
});

test.run();
