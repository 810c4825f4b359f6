import * as assert from "uvu/assert";
import { parseTriggerOptions } from "../../../src/core/options/option-parser.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("option parser");
const isInvalidOption = (error: unknown) => isKronError(error, "KRON_OPTION_INVALID");

test("trigger options reject a payload that isn't wrapped in the payload property", () => {
  assert.equal(
    [{}, { payload: null }, { payload: [1] }].map((options) => parseTriggerOptions(options).payload),
    [undefined, null, [1]],
  );
  for (const invalid of ["text", null, { to: "ada" }, { by: 5 }])
    assert.throws(() => parseTriggerOptions(invalid), isInvalidOption);
});

test.run();
