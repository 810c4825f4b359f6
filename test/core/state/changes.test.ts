import * as assert from "uvu/assert";
import { Changes, itemsPerPage } from "../../../src/core/state/changes.ts";
import { definitionOf, StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("dirty page tracking");

const noop = { page: (): void => undefined };

test("a page is marked dirty once, however many of its timers change", () => {
  const changes = new Changes();
  for (const itemIndex of [0, 1, itemsPerPage - 1, itemsPerPage, 5 * itemsPerPage]) changes.touch(itemIndex);
  changes.touchLargePayload(1);
  assert.is(changes.pageCount, 3);
  const frozen = changes.freeze(noop);
  assert.equal([frozen.pages, [...frozen.largePayloads]], [[0, 1, 5], [1]]);
  assert.is(changes.pageCount, 0);
});

test("a frozen page is copied once before it's modified, unless it's already been written", () => {
  const changes = new Changes();
  for (const page of [0, 1, 2]) changes.touch(page * itemsPerPage);
  const captured: number[] = [];
  const frozen = changes.freeze({ page: (page) => captured.push(page) });
  changes.release(0);
  changes.touch(0);
  changes.touch(itemsPerPage);
  changes.touch(itemsPerPage + 1);
  changes.touch(9 * itemsPerPage);
  assert.equal(captured, [1]);
  assert.equal(
    [0, 1, 2, 9].map((page) => changes.release(page)),
    [false, false, true, false],
  );
  changes.thaw(frozen, true);
  assert.equal(changes.freeze(noop).pages, [0, 1, 9]);
});

test("a frozen payload is only copied when its own timer changes", () => {
  const changes = new Changes();
  for (const itemIndex of [0, 1]) changes.touchLargePayload(itemIndex);
  const captured: number[] = [];
  changes.freeze({ ...noop, largePayload: (itemIndex) => captured.push(itemIndex) });

  for (const itemIndex of [1, 1, 2]) changes.touch(itemIndex);

  assert.equal([captured, changes.releaseLargePayload(0), changes.releaseLargePayload(1)], [[1], true, false]);
});

test("a failed checkpoint marks its pages dirty again, without duplicates", () => {
  const changes = new Changes();
  for (const page of [0, 1, 2]) changes.touch(page * itemsPerPage);
  changes.touchLargePayload(7);
  const frozen = changes.freeze(noop);
  changes.release(1);
  changes.touch(0);
  changes.touchLargePayload(8);
  changes.thaw(frozen, false);
  const refrozen = changes.freeze(noop);
  assert.equal(
    [[...refrozen.pages].sort(), [...refrozen.largePayloads].sort()],
    [
      [0, 1, 2],
      [7, 8],
    ],
  );
});

test("asserts that only one checkpoint runs at a time", () => {
  const changes = new Changes();
  const frozen = changes.freeze(noop);
  assert.throws(() => changes.freeze(noop), /one checkpoint/);
  changes.thaw(frozen, true);
  changes.thaw(changes.freeze(noop), true);
});

test("a change of format during a checkpoint copies the frozen pages, and then the runs", () => {
  const lab = new StateLab();
  const run = lab.due(lab.create("a", definitionOf(), 11_000), 11_000, 12_000);
  const changes = new Changes();
  changes.touch(0);

  const captured: unknown[] = [];
  const frozen = changes.freeze({ page: (page) => captured.push(page), run: (each) => captured.push(each) });
  changes.touchAll(itemsPerPage + 1, [run]);
  assert.equal(captured, [0, run]);

  changes.thaw(frozen, true);
  assert.equal(changes.freeze(noop).pages, [0, 1]);
});

test.run();
