import * as assert from "uvu/assert";
import { decodeStepError, encodeStepError } from "../../../src/handler/steps/step-errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("step errors");

test("the copy of a failed `using` that a handler catches has both messages", () => {
  const thrown = new SuppressedError(new Error("unlock failed"), new Error("card declined"), "Outer");
  assert.is(decodeStepError(encodeStepError(thrown)).message, "Outer; card declined; unlock failed");
});

test.run();
