import { suite } from "../support/suite.ts";
import { addOverlapTests, allPairs } from "./overlap.ts";

const test = suite("every pair of background work");

addOverlapTests(test, { directory: allPairs, postgres: allPairs });

test.run();
