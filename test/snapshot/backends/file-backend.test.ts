/** Runs the snapshot backend contract against the file backend, on both a real and a simulated disk. */

import { suite } from "../../support/suite.ts";
import { fileRig, simRig } from "../rigs.ts";
import { testStoreContract } from "../store-contract.ts";

const test = suite("file backend");
testStoreContract(test, fileRig);
test.run();

const simulated = suite("file backend on a simulated disk");
testStoreContract(simulated, simRig);
simulated.run();
