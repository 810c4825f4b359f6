import * as assert from "uvu/assert";
import { RetiredTimers } from "../../../src/core/state/state.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("retired timers");

test("keeps timers in the order they finished", () => {
  const step = fc.tuple(fc.constantFrom("add", "add", "delete"), fc.nat(20));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: "max" }), (steps) => {
      const timers = new RetiredTimers();
      const model = new Map<number, number>();
      for (const [at, [what, slot]] of steps.entries()) {
        model.delete(slot);
        if (what === "delete") timers.delete(slot);
        else {
          timers.add(slot, at + 1);
          model.set(slot, at + 1);
        }
        assert.equal([timers.size, timers.has(slot), timers.get(slot)], [model.size, model.has(slot), model.get(slot)]);
      }
      assert.equal([...timers.keys()], [...model.keys()]);
    }),
  );
});

test.run();
