import assert from "node:assert/strict";
import { didYouMean, didYouMeanRun, nearestWord } from "../../src/primitives/suggest.ts";
import { suite } from "../support/suite.ts";

const test = suite("typo suggestions");

test("nearestWord() allows one edit per three letters", () => {
  const words = ["Europe/Riga", "Europe/Rome", "UTC", "America/New_York"];
  assert.strictEqual(nearestWord("europe/riga", words), "Europe/Riga");
  assert.strictEqual(nearestWord("Europe/Rgia", words), "Europe/Riga");
  assert.strictEqual(nearestWord("Amerca/NewYork", words), "America/New_York");
  assert.strictEqual(nearestWord("Mars/Olympus", words), undefined);
  assert.strictEqual(nearestWord("UC", words), undefined);
});

test("nearestWord() counts swapping adjacent letters as one edit", () => {
  assert.strictEqual(nearestWord("UCT", ["UTC"]), "UTC");
  assert.strictEqual(nearestWord("TUC", ["UTC"]), "UTC");
  assert.strictEqual(nearestWord("CUT", ["UTC"]), undefined);
});

test("nearestWord() ignores empty and very long words", () => {
  assert.strictEqual(nearestWord("", ["a", ""]), undefined);
  assert.strictEqual(nearestWord("x".repeat(65), ["x".repeat(65)]), undefined);
  assert.strictEqual(nearestWord("x".repeat(64), ["x".repeat(64)])?.length, 64);
});

test("didYouMean() returns a hint with optional quoting, or undefined", () => {
  assert.strictEqual(didYouMean("lst", ["list", "logs"]), "Did you mean list?");
  assert.strictEqual(
    didYouMean("lst", ["list"], (word) => `"${word}"`),
    'Did you mean "list"?',
  );
  assert.strictEqual(didYouMean("frobnicate", ["list"]), undefined);
});

test("didYouMeanRun() ignores the prefix and leading zeros", () => {
  const runIds = ["run_00000000a1", "run_00000012zz"];
  for (const word of ["a1", "A1", "run_a1", "run-a1", "run_000a1", "00000000a1"]) {
    assert.strictEqual(didYouMeanRun(word, runIds), "Did you mean run_00000000a1?", word);
  }
  assert.strictEqual(didYouMeanRun("run_00000012zy", runIds), "Did you mean run_00000012zz?");
  assert.strictEqual(didYouMeanRun("run_00000000a2", runIds), undefined, "a different run, not a typo");
  assert.strictEqual(didYouMeanRun("run_", runIds), undefined);
});

test.run();
