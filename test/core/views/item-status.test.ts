import * as assert from "uvu/assert";
import { statusOf } from "../../../src/core/views/item-status.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("timer status");

test("a timer with several retries shows the soonest", () => {
  const lab = new StateLab();
  const timer = lab.create("a", definitionOf({ overlap: "allow" }), 11_000);
  lab.fail(lab.due(timer, 11_000, 12_000), 50_000);
  lab.fail(lab.due(timer, 12_000, 13_000), 30_000);
  lab.fail(lab.due(timer, 13_000, 14_000), 40_000);

  assert.equal(statusOf(lab.state, lab.itemIndex("a"), 13_500), { state: "retrying", atMs: 30_000 });
});

test.run();
