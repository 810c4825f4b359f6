import * as assert from "uvu/assert";
import { EvictableTimers } from "../../../src/core/state/timers/evictable-timers.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("evictable timers");

function createTimers(): EvictableTimers {
  return new EvictableTimers(
    () => 0,
    () => 0,
    () => false,
    () => 0,
  );
}

test("keeps timers in the order they finished", () => {
  const step = fc.tuple(fc.constantFrom("add", "add", "delete"), fc.nat(20));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: "max" }), (steps) => {
      const timers = createTimers();
      const model = new Map<number, number>();
      for (const [at, [operation, timerIndex]] of steps.entries()) {
        model.delete(timerIndex);
        if (operation === "delete") timers.delete(timerIndex);
        else {
          timers.add(timerIndex, at + 1);
          model.set(timerIndex, at + 1);
        }
        assert.equal(
          [timers.size, timers.has(timerIndex), timers.get(timerIndex)],
          [model.size, model.has(timerIndex), model.get(timerIndex)],
        );
      }
      assert.equal([...timers.keys()], [...model.keys()]);
    }),
  );
});

test("a backdated timer takes its place by record number", () => {
  const timers = createTimers();
  for (const timerIndex of [1, 2, 3]) timers.add(timerIndex, 10 * timerIndex);

  const orderAfter = (timerIndex: number, record: number): number[] => {
    timers.backdate(timerIndex, record);
    return [...timers.keys()];
  };
  assert.equal(orderAfter(3, 25), [1, 2, 3]);
  assert.equal(orderAfter(3, 15), [1, 3, 2]);
  assert.equal(orderAfter(2, 5), [2, 1, 3]);
  assert.equal(orderAfter(4, 1), [2, 1, 3]);
});

test.run();
