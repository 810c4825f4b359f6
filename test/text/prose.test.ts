import * as assert from "uvu/assert";
import { truncateWithEllipsis } from "../../src/text/prose.ts";
import { suite } from "../support/suite.ts";

const test = suite("prose");

test("truncation doesn't split surrogate pairs", () => {
  assert.is(truncateWithEllipsis("abcd", 4), "abcd");
  assert.is(truncateWithEllipsis("ab😀cd", 4), "ab…");
});

test.run();
