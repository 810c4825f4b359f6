/** Runs the snapshot backend contract against the file backend, on both a real and a simulated disk. */

import { suite } from "../../support/suite.ts";
import { testBackendContract } from "../backend-contract.ts";
import { fileRig, simRig } from "../rigs.ts";

const test = suite("file backend");
testBackendContract(test, fileRig);
test.run();

const simulated = suite("file backend on a simulated disk");
testBackendContract(simulated, simRig);
simulated.run();
