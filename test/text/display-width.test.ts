import * as assert from "uvu/assert";
import { displayWidth, graphemeWidth, truncateToWidth } from "../../src/text/width.ts";
import { suite } from "../support/suite.ts";

const test = suite("display width");

test("displayWidth() counts columns", () => {
  assert.is(displayWidth("abc"), 3);
  assert.is(displayWidth("日本"), 4);
  assert.is(displayWidth("e\u0301"), 1);
  assert.is(displayWidth("😀ü"), 3);
  assert.is(displayWidth("✅⌚"), 4);
  assert.is(displayWidth("✓\ufe0e"), 1);
  assert.is(displayWidth("\u1112\u1161\u11ab"), 2);
  assert.is(displayWidth("\u00ad\u200b"), 1);
  assert.is(displayWidth("한\u1100\uf900\ufe30\uff01\uffe0\u{20000}"), 14);
});

test("truncated text never exceeds the given width", () => {
  assert.is(truncateToWidth("abcd", 4), "abcd");
  assert.is(truncateToWidth("abcde", 4), "abc…");
  assert.is(truncateToWidth("日本語", 4), "日…");
  assert.is(truncateToWidth("日本語", 2), "…");
  assert.is(truncateToWidth("ab", 1), "…");
  assert.is(truncateToWidth("ab", 0), "");
});

test("an emoji sequence is one wide character, and is never split", () => {
  for (const emoji of ["👩\u200d👩\u200d👧", "👍🏽", "🇱🇻", "❤\ufe0f"]) {
    assert.is(displayWidth(emoji), 2);
    assert.is(truncateToWidth(emoji.repeat(3), 4), `${emoji}…`);
  }
});

test("widths stay right after the cache overflows", () => {
  for (let offset = 0; offset <= 10_000; offset++) assert.is(graphemeWidth(String.fromCodePoint(0x4e00 + offset)), 2);
  assert.is(displayWidth("日本"), 4);
});

test.run();
