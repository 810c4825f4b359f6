import * as assert from "uvu/assert";
import {
  bidiIsolate,
  formatDurationLabel,
  formatList,
  formatRoughDuration,
  sentence,
  shortId,
  truncateWithEllipsis,
} from "../../src/text/prose.ts";
import { suite } from "../support/suite.ts";

const test = suite("prose");

test("truncation doesn't split surrogate pairs", () => {
  assert.is(truncateWithEllipsis("abcd", 4), "abcd");
  assert.is(truncateWithEllipsis("ab😀cd", 4), "ab…");
});

test("a tiny duration isn't shown as zero", () => {
  assert.equal(
    [0, 0.4, 0.5].map((ms) => formatDurationLabel(ms)),
    ["0 ms", "<1 ms", "1 ms"],
  );
});

test("a rough duration rounds to hours after five hours, and to days after 36", () => {
  assert.equal(
    [4.5, 16.4, 37].map((hours) => formatRoughDuration(hours * 3_600_000)),
    ["4 h 30 min", "16 h", "2 days"],
  );
});

test("a list of three or more takes commas", () => {
  assert.is(formatList(["a", "b"]), "a and b");
  assert.is(formatList(["a", "b", "c"]), "a, b, and c");
});

test("a sentence only gets a period if it needs one", () => {
  assert.equal([sentence("a", false, "b"), sentence("a…"), sentence(undefined)], ["a, b.", "a…", ""]);
});

test("a long ID keeps both ends, and a right-to-left one is isolated", () => {
  assert.is(shortId("😀".repeat(64)), "😀".repeat(64));
  assert.is(shortId(`a${"😀".repeat(63)}z`), `a${"😀".repeat(31)}…${"😀".repeat(15)}z`);
  assert.is(shortId("\u05d0"), "\u2068\u05d0\u2069");
});

test("isolated text can't reverse itself or end its isolate", () => {
  assert.is(bidiIsolate("eve\u202enimda"), "eve\\u202enimda");
  assert.is(bidiIsolate("\u2069\u05d0"), "\u2068\u05d0\u2069");
  assert.is(bidiIsolate(bidiIsolate("\u05d0")), "\u2068\u05d0\u2069");
});

test.run();
