import * as assert from "uvu/assert";
import { checkNode } from "../../src/system/version.ts";
import { suite } from "../support/suite.ts";

const test = suite("version");

test("checkNode() says which Node is needed where this one is too old", () => {
  checkNode();
  assert.throws(
    () => checkNode(null, "v18.20.8"),
    (error: Error) => error.message === "Kron requires Node.js 20.19+, 22.13+, or 24+, but this is v18.20.8",
  );
});

test.run();
