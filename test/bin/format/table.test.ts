import { readdirSync, readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { printable } from "../../../bin/format/printable.ts";
import { type Column, tableLines } from "../../../bin/format/table.ts";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { displayWidth, wrapText } from "../../../src/text/width.ts";
import { suite } from "../../support/suite.ts";
import { goldenPath, goldenText, tables } from "../tables.ts";

const test = suite("tables");

for (const name of Object.keys(tables)) {
  test(`${name} matches its golden file at every width (node dist/test/bin/regenerate-tables.js)`, () => {
    assert.fixture(goldenText(name), readFileSync(goldenPath(name), "utf8"));
  });
}

test("has no unused golden files", () => {
  const goldenNames = readdirSync(repositoryPath("test/golden/tables")).map((name) => name.replace(/\.txt$/, ""));
  assert.equal(goldenNames.sort(), Object.keys(tables).sort());
});

test("lines fit any terminal width, except for IDs, and contain no control characters", () => {
  for (const [name, table] of Object.entries(tables)) {
    for (let width = 1; width <= 220; width++) {
      const ids = table.rows.flatMap((row) => row.filter((_, at) => table.columns[at]?.isId));
      for (const line of tableLines(table, width)) {
        const isId = ids.some((id) => line.endsWith(printable(typeof id === "string" ? id : id[0])));
        assert.ok(displayWidth(line) <= width || isId, `${name} at ${width}: ${line}`);
        assert.not.match(line, /[\p{Cc}\u202e]/u);
      }
    }
  }
});

test("doesn't truncate when there's no terminal", () => {
  const long = "x".repeat(500);
  assert.equal(
    [...tableLines({ columns: [{ heading: "A", minWidth: 1, priority: 9 }], rows: [[long]] }, undefined)],
    ["A", long],
  );
});

const columns: readonly Column[] = [
  { heading: "A", minWidth: 4 },
  { heading: "N", align: "right", priority: 2 },
  { heading: "B", minWidth: 4, priority: 1 },
];
const rows = [
  ["aaaaaaaaaa", "1", "bbbbbb"],
  ["a", "10", ""],
];

test("shrinks the widest columns first, then drops the least important ones", () => {
  const lines = (width: number): string[] => [...tableLines({ columns, rows }, width)];
  assert.equal(lines(22), ["A            N  B", "aaaaaaaaaa   1  bbbbbb", "a           10"]);
  assert.equal(lines(18), ["A        N  B", "aaaaa…   1  bbbbbb", "a       10"]);
  assert.equal(lines(14), ["A      N  B", "aaa…   1  bbb…", "a     10"]);
  assert.equal(lines(13), ["A      B", "aaaa…  bbbbbb", "a"]);
  assert.equal(lines(9), ["A", "aaaaaaaa…", "a"]);
  assert.equal(lines(2), ["A", "a…", "a"]);
});

test("wraps the rest of the row instead of truncating an ID", () => {
  const idColumns: readonly Column[] = [
    { heading: "DO" },
    { heading: "ID", minWidth: 4, isId: true },
    { heading: "N" },
  ];
  const long = [
    ["add", "a-long-id", "1"],
    ["add", "b", "2"],
    ["add", "another-long-id", ""],
  ];
  assert.equal(
    [...tableLines({ columns: idColumns, rows: long }, 14)],
    ["DO   ID      N", "add  a-long-id", "             1", "add  b       2", "add  another-long-id"],
  );
});

test("colors the cell text but not the padding", () => {
  const table = { columns, rows: [[["a", "good"], "1", ["b", "plain"]] as const] };
  const paint = (tone: string, text: string): string => `<${tone}>${text}</>`;
  const [headings, first] = tableLines(table, undefined, paint);
  assert.equal(first, "<good>a</>  1  b");
  assert.equal(headings, "<strong>A</>  <strong>N</>  <strong>B</>");
});

test("wraps at spaces, keeps words intact, and preserves double spaces within a line", () => {
  assert.equal(wrapText("one two  three", 20), ["one two  three"]);
  assert.equal(wrapText("one two  three", 8), ["one two", "three"]);
  assert.equal(wrapText("a /very/long/path b", 6), ["a", "/very/long/path", "b"]);
  assert.equal(wrapText("日本 語", 5), ["日本", "語"]);
  assert.equal(wrapText("", 5), [""]);
  assert.equal(wrapText("  a /very/long/path b", 6, { breaksWords: true }), ["  a", "/very/", "long/p", "ath b"]);
  assert.equal(wrapText("日本語", 5, { breaksWords: true }), ["日本", "語"]);
});

test.run();
