import * as assert from "uvu/assert";
import { definitionKey, encodeDefinition } from "../../../../src/core/model/items/definition-codec.ts";
import { DefinitionTable, isReboot } from "../../../../src/core/state/items/definition-table.ts";
import { cronOf, definitionOf, onceOf } from "../../../support/state-lab.ts";
import { suite } from "../../../support/suite.ts";

const test = suite("definition table");

test("equal definitions share a reference-counted number that's never reused", () => {
  const table = new DefinitionTable();
  const first = table.retain(definitionOf());
  assert.is(table.retain(definitionOf()), first);
  const second = table.retain(onceOf());
  assert.equal(table.numbers(), [first, second]);
  assert.is(table.referenceCountOf(first), 2);
  assert.is(table.numberOf(definitionKey(definitionOf())), first);
  assert.is(table.keyOf(first), definitionKey(definitionOf()));
  table.release(first);
  table.release(first);
  assert.is(table.size, 1);
  assert.is(table.referenceCountOf(first), 0);
  assert.is(table.numberOf(definitionKey(definitionOf())), 0);
  assert.is(table.retain(definitionOf()), second + 1);
  assert.is(table.lastNumber, second + 1);
});

test("read() decodes a record's definition without storing it", () => {
  const table = new DefinitionTable();
  const number = table.retain(onceOf());
  assert.equal(table.read(encodeDefinition(definitionOf())), definitionOf());
  assert.equal(table.read(number), onceOf());
  assert.is(table.read(number + 1), undefined);
  assert.throws(
    () => table.read({ not: "a definition" }),
    (error: { code?: string }) => error.code === "KRON_JOURNAL_CORRUPT",
  );
  assert.is(table.size, 1);
});

test("asserts on an unknown definition number", () => {
  const table = new DefinitionTable();
  assert.throws(() => table.get(1), /the definition exists/);
  assert.throws(() => table.keyOf(1), /the definition exists/);
  assert.throws(() => table.release(1), /the definition is referenced/);
});

test("changes from a failed checkpoint carry over to the next, minus definitions no longer in use", () => {
  const table = new DefinitionTable();
  const [retained, written] = [table.retain(definitionOf()), table.retain(onceOf())];
  table.takeChanges();
  table.release(written);
  const [fresh, dropped] = [table.retain(cronOf("* * * * *")), table.retain(cronOf("@reboot"))];
  const taken = table.takeChanges();
  assert.equal([taken.added.map(([number]) => number), taken.removed], [[fresh, dropped], [written]]);
  table.release(dropped);
  table.returnChanges(taken);
  const nextChanges = table.takeChanges();
  assert.equal([nextChanges.added.map(([number]) => number), nextChanges.removed], [[fresh], [dropped, written]]);
  assert.is(table.referenceCountOf(retained), 1);
});

test("restoreReference() succeeds only for a restored definition", () => {
  const table = new DefinitionTable();
  table.restore(7, definitionOf());
  assert.equal([table.restoreReference(7), table.restoreReference(8), table.referenceCountOf(7)], [true, false, 1]);
  table.restoreLastNumber(9);
  assert.is(table.retain(onceOf()), 10);
});

test("hasReboot is true while any @reboot definition is in use", () => {
  const table = new DefinitionTable();
  table.retain(definitionOf());
  assert.not.ok(table.hasReboot);
  const number = table.retain(cronOf("@reboot"));
  assert.ok(table.hasReboot);
  assert.ok(isReboot(table.get(number)));
  assert.not.ok(isReboot(cronOf("* * * * *")));
  table.release(number);
  assert.not.ok(table.hasReboot);
});

test.run();
