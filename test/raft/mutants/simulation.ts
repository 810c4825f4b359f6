/** Runs the simulations that should kill any mutant that the protocol tests miss. */

import { simulate } from "../sim/simulate.ts";

const seeds = 3_000;

Error.stackTraceLimit = 0;
for (let seed = 1; seed <= seeds; seed++) simulate(seed, 300);
