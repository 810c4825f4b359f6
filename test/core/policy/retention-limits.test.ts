import * as assert from "uvu/assert";
import { fromLoggedLimits, mapLimits, toLoggedLimits } from "../../../src/core/policy/retention-limits.ts";
import { suite } from "../../support/suite.ts";

const test = suite("retention limits");

test("only limits above their defaults are logged", () => {
  const defaults = fromLoggedLimits([]);
  const doubled = mapLimits((name) => 2 * defaults[name]);

  assert.equal(toLoggedLimits(defaults), []);
  assert.equal(toLoggedLimits(mapLimits((name) => defaults[name] / 2)), []);
  assert.equal(fromLoggedLimits(toLoggedLimits(doubled)), doubled);
});

test.run();
