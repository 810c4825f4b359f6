import * as assert from "uvu/assert";
import { minFormat } from "../../../src/core/model/format.ts";
import { decodeDefinition, encodeDefinition } from "../../../src/core/model/items/definition-codec.ts";
import { retryInheritBits } from "../../../src/core/model/items/retry.ts";
import { identityLabel } from "../../../src/core/options/option-parser.ts";
import { inheritedPolicies, optionalPolicies } from "../../../src/core/options/option-table.ts";
import { type Codec, duration, integer, oneOf, string } from "../../../src/core/options/option-types.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { definitionOf } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("option table");

const isCorrupt = (error: unknown): boolean => isKronError(error, "KRON_JOURNAL_CORRUPT");

test("no two options share a position in the log", () => {
  const notificationIndex = 3;
  const isScheduledIndex = 7;
  const isValidatedIndex = 10;
  const indexes = [
    notificationIndex,
    isScheduledIndex,
    isValidatedIndex,
    ...optionalPolicies.map(({ logIndex }) => logIndex),
  ];
  assert.equal(
    indexes.toSorted((a, b) => a - b),
    [...indexes.keys()],
  );
});

test("each inherited option has its own bit, which only an alias shares", () => {
  const others = inheritedPolicies.filter(({ name }) => name !== "retry" && name !== "maxAttempts");
  const bits = [...Object.values(retryInheritBits), ...others.map(({ inheritBit }) => inheritBit)];
  assert.is(new Set(bits).size, bits.length);
  assert.ok(bits.every((bit) => Number.isInteger(Math.log2(bit))));
});

test("optional fields keep their positions, and the list is omitted if they're all unset", () => {
  const optionalFields = (fields: Parameters<typeof definitionOf>[0]) =>
    (encodeDefinition(definitionOf(fields)) as unknown[])[16];
  assert.is(optionalFields({}), undefined);
  assert.equal(optionalFields({ heartbeat: "https://a" }), [null, "https://a", null, null]);
  assert.equal(optionalFields({ expectMs: 5, onDead: "bury", notification: "json" }), [5, null, "bury", 1]);
});

test("rejects optional fields that are missing or of the wrong type", () => {
  const fixed = encodeDefinition(definitionOf()) as unknown[];
  for (const fields of [
    [5, null, null],
    [0, null, null, null],
    [null, 5, null, null],
  ])
    assert.throws(() => decodeDefinition([...fixed, fields]), isCorrupt);
});

test("an unknown option, or one that's newer than the format, is a version error", () => {
  const isVersionError = (error: unknown): boolean => isKronError(error, "KRON_DATA_VERSION");
  const fixed = encodeDefinition(definitionOf()) as unknown[];
  const withFieldAt = (logIndex: number) => [
    ...fixed,
    Array.from({ length: Math.max(4, logIndex + 1) }, (_, at) => (at === logIndex ? 1 : null)),
  ];

  assert.throws(() => decodeDefinition(withFieldAt(optionalPolicies.length + 3)), isVersionError);
  for (const { logIndex, sinceFormat = minFormat } of optionalPolicies)
    assert.throws(() => decodeDefinition(withFieldAt(logIndex), sinceFormat - 1), isVersionError);
});

test("value types round-trip valid input, and reject invalid input and invalid stored values", () => {
  const cases: readonly (readonly [type: Codec<unknown>, valid: unknown, stored: unknown, invalid: unknown])[] = [
    [duration, "1m", 60_000, true],
    [integer(-5, 5), -5, -5, 1.5],
    [string("name", 3), "abc", "abc", ""],
    [oneOf("mode", ["on", "off"]), "off", "off", "auto"],
  ];
  for (const [type, valid, stored, invalid] of cases) {
    assert.is(type.parse(valid, "option", identityLabel), stored);
    assert.is(type.format(type.decode(stored, "field")), valid);
    assert.throws(
      () => type.parse(invalid, "option", identityLabel),
      (error: unknown) => isKronError(error) && error.details?.option === "option",
    );
    assert.throws(() => type.decode(invalid, "field"), isCorrupt);
  }
});

test("a stored value stays readable if it exceeds the option's current limits", () => {
  assert.is(integer(1, 5).decode(6, "field"), 6);
  assert.is(string("name", 1).decode("abc", "field"), "abc");
});

test.run();
