import * as assert from "uvu/assert";
import { Changes, slotsPerPage } from "../../../src/core/state/changes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("dirty page tracking");

const none = (): void => undefined;

test("a page is marked dirty once, however many of its timers change", () => {
  const changes = new Changes();
  for (const slot of [0, 1, slotsPerPage - 1, slotsPerPage, 5 * slotsPerPage]) changes.touch(slot);
  changes.touchLargePayload(1);
  assert.is(changes.pageCount, 3);
  const taken = changes.freeze(none);
  assert.equal([taken.pages, [...taken.largePayloads]], [[0, 1, 5], [1]]);
  assert.is(changes.pageCount, 0);
});

test("a frozen page is copied once before it's modified, unless it's already been written", () => {
  const changes = new Changes();
  for (const page of [0, 1, 2]) changes.touch(page * slotsPerPage);
  const captured: number[] = [];
  const taken = changes.freeze((page) => {
    captured.push(page);
    changes.release(page);
  });
  changes.release(0);
  changes.touch(0);
  changes.touch(slotsPerPage);
  changes.touch(slotsPerPage + 1);
  changes.touch(9 * slotsPerPage);
  assert.equal(captured, [1]);
  assert.equal(
    [0, 1, 2, 9].map((page) => changes.isFrozen(page)),
    [false, false, true, false],
  );
  changes.release(2);
  changes.thaw(taken, true);
  assert.equal(changes.freeze(none).pages, [0, 1, 9]);
});

test("a failed checkpoint marks its pages dirty again, without duplicates", () => {
  const changes = new Changes();
  for (const page of [0, 1, 2]) changes.touch(page * slotsPerPage);
  changes.touchLargePayload(7);
  const taken = changes.freeze((page) => changes.release(page));
  changes.release(1);
  changes.touch(0);
  changes.touchLargePayload(8);
  changes.thaw(taken, false);
  const again = changes.freeze(none);
  assert.equal(
    [[...again.pages].sort(), [...again.largePayloads].sort()],
    [
      [0, 1, 2],
      [7, 8],
    ],
  );
});

test("asserts that only one checkpoint runs at a time", () => {
  const changes = new Changes();
  const taken = changes.freeze(none);
  assert.throws(() => changes.freeze(none), /one checkpoint/);
  changes.thaw(taken, true);
  changes.thaw(changes.freeze(none), true);
});

test.run();
