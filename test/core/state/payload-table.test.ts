import * as assert from "uvu/assert";
import { checkPayload } from "../../../src/core/model/payload.ts";
import { PayloadTable } from "../../../src/core/state/payload-table.ts";
import { packCopy } from "../../../src/journal/format/codec.ts";
import { viewOf } from "../../../src/primitives/bytes.ts";
import { fc } from "../../support/fast-check.ts";
import { suite } from "../../support/suite.ts";

const test = suite("payload table");

const leaf = fc.oneof(
  fc.constantFrom(null, true, false, 0, 127, 128, 2 ** 32 - 1, 2 ** 32, -1, 0.5, Number.MAX_VALUE, 5n, "é".repeat(60)),
  fc.integer(),
  fc.string({ unit: "grapheme", maxLength: 300 }),
  fc.uint8Array({ maxLength: 4 }),
);
const plain = fc.letrec((tie) => ({
  value: fc.oneof(
    { maxDepth: 12 },
    leaf,
    fc.array(tie("value")),
    fc.dictionary(fc.string(), tie("value"), { noNullPrototype: true }),
  ),
})).value;

function isPlain(value: unknown): boolean {
  try {
    return checkPayload(value, "value") > 0;
  } catch {
    return false;
  }
}

test("any payload round-trips", () => {
  const table = new PayloadTable();
  fc.assert(
    fc.property(plain.filter(isPlain), fc.nat(100), (payload, timerIndex) => {
      table.set(timerIndex, payload);
      assert.equal(table.get(timerIndex), payload ?? undefined);
      assert.is(table.has(timerIndex), payload !== null);
    }),
    { numRuns: 2_000 },
  );
});

test("restore() from MessagePack yields the same payload as set()", () => {
  const [set, restored] = [new PayloadTable(), new PayloadTable()];
  let restoredCount = 0;
  const check = (payload: unknown, timerIndex: number): void => {
    set.set(timerIndex, payload);
    restored.delete(timerIndex);
    const bytes = packCopy([payload, null]);
    const isRestored = restored.restore(timerIndex, viewOf(bytes), 1, bytes.length - 1);
    if (isRestored) assert.equal(restored.get(timerIndex), set.get(timerIndex));
    else assert.not.ok(restored.has(timerIndex));
    if (isRestored) restoredCount += 1;
  };
  check({ to: "ada@example.com", template: "welcome", number: 123_456, at: 1.5e12, tags: [-1, true, null] }, 0);
  assert.ok(restored.has(0));
  fc.assert(fc.property(plain.filter(isPlain), fc.nat(100), check), { numRuns: 3_000 });
  assert.ok(restoredCount > 300, `only ${restoredCount} were restored`);
});

test("wide, deep, and long-keyed payloads round-trip", () => {
  const deep = (wrap: (inner: unknown) => unknown): unknown => {
    let value: unknown = 1;
    for (let depth = 0; depth < 12; depth++) value = wrap(value);
    return value;
  };
  const wide = Array.from({ length: 300 }, (_, n) => n % 2);
  const payloads = [
    wide,
    Object.fromEntries(wide.map((value, n) => [`m${n}`, value])),
    deep((inner) => [inner]),
    deep((inner) => ({ inner })),
    { ["a long name ".repeat(4)]: 1 },
    { ["é".repeat(20)]: "é".repeat(200) },
    { ["long".repeat(100)]: 1 },
    wide.slice(0, 20),
    Object.fromEntries(wide.slice(0, 20).map((value, n) => [`m${n}`, value])),
    {
      numbers: [-1, 0.5, 200, 3_000, 70_000, 2 ** 40],
      texts: ["", "é".repeat(30), "x".repeat(90)],
      is: [true, false, null],
    },
  ];
  for (const payload of payloads) {
    const table = new PayloadTable();
    table.set(0, payload);
    assert.equal(table.get(0), payload);
    const restored = new PayloadTable();
    const bytes = packCopy(payload);
    if (restored.restore(1, viewOf(bytes), 0, bytes.length)) assert.equal(restored.get(1), payload);
    else assert.not.ok(restored.has(1));
  }
});

test("stores small non-ASCII payloads as bytes", () => {
  const table = new PayloadTable();
  for (const text of ["привет", "Напомнить купить хлеб", "會議提醒明天早上九點開始請準時", "ā".repeat(100)]) {
    for (const payload of [{ text }, { [text]: 1 }]) {
      table.set(0, payload);
      assert.equal(table.get(0), payload);
      assert.is(table.hasLarge(0), false);
    }
  }
});

test("an oversized object's keys don't use up the key dictionary", () => {
  const table = new PayloadTable();
  table.set(0, Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`m${n}`, n])));
  table.set(1, { to: "ada" });
  assert.is(table.bytesOf(1), 9);
});

test("restore() rejects truncated data and trailing bytes", () => {
  const table = new PayloadTable();
  const bytes = packCopy({ to: "ada", count: 70_000, is: [0.5, "x"] });
  for (let end = 0; end < bytes.length; end++) assert.not.ok(table.restore(0, viewOf(bytes.slice(0, end)), 0, end));
  assert.not.ok(table.restore(0, viewOf(Uint8Array.from([...bytes, 0xc0])), 0, bytes.length + 1));
  assert.not.ok(table.has(0));
  assert.ok(table.restore(0, viewOf(bytes), 0, bytes.length));
});

test("keys round-trip after the key dictionary fills up", () => {
  const table = new PayloadTable();
  for (let n = 0; n < 1_000; n++) table.set(n, { [`name ${n}`]: n, to: "ada" });
  for (let n = 0; n < 1_000; n++) assert.equal(table.get(n), { [`name ${n}`]: n, to: "ada" });
});

test("repeated sets and deletes don't corrupt other payloads", () => {
  const table = new PayloadTable();
  const payloadOf = (timerIndex: number, round: number) => ({ to: `user-${timerIndex}@example.com`, round });
  const rounds = new Map<number, number>();
  for (let round = 0; round < 20; round++) {
    for (let timerIndex = 0; timerIndex < 5_000; timerIndex++) {
      if ((timerIndex * 7 + round) % 5 === 0) continue;
      table.set(timerIndex, payloadOf(timerIndex, round));
      rounds.set(timerIndex, round);
    }
    for (let timerIndex = round; timerIndex < 5_000; timerIndex += 3) {
      table.delete(timerIndex);
      rounds.delete(timerIndex);
    }
  }
  for (let timerIndex = 0; timerIndex < 5_000; timerIndex++) {
    const round = rounds.get(timerIndex);
    assert.equal(table.get(timerIndex), round === undefined ? undefined : payloadOf(timerIndex, round));
  }
});

test("bytesOf() estimates the size of small and large payloads", () => {
  const table = new PayloadTable();
  assert.is(table.bytesOf(0), 0);
  table.set(0, "abc");
  assert.is(table.bytesOf(0), 7);
  table.set(0, "abc".repeat(1_000));
  assert.is(table.bytesOf(0), 3_003);
});

test.run();
