import * as assert from "uvu/assert";
import { readTriggerOptions } from "../../../src/core/options/option-parser.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("option parser");
const isRefused = (error: unknown) => isKronError(error, "KRON_OPTION_INVALID");

test("trigger options reject a payload that isn't wrapped in the payload property", () => {
  assert.equal(
    [{}, { payload: null }, { payload: [1] }].map((options) => readTriggerOptions(options).payload),
    [undefined, null, [1]],
  );
  for (const wrong of ["text", null, { to: "ada" }, { by: 5 }])
    assert.throws(() => readTriggerOptions(wrong), isRefused);
});

test.run();
