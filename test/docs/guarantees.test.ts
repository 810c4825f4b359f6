import { existsSync, readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import { promisesOf, referencesOf, testNamesOf } from "./guarantees.ts";

const test = suite("guarantees");

const guarantees = readFileSync(repositoryPath("docs/guarantees.md"), "utf8");
const promises = promisesOf(guarantees);
const namesByPath = new Map<string, ReadonlySet<string> | undefined>();

/** The names of the tests in a file, undefined when there is none. */
function namesIn(path: string): ReadonlySet<string> | undefined {
  const known = namesByPath.get(path);
  if (known !== undefined) return known;
  const file = [".test.ts", ".integration.test.ts", ".campaign.test.ts"]
    .map((end) => repositoryPath(`test/${path}${end}`))
    .find(existsSync);
  const names = file === undefined ? undefined : testNamesOf(readFileSync(file, "utf8"));
  namesByPath.set(path, names);
  return names;
}

test("every sentence of docs/guarantees.md that promises something names a test", () => {
  assert.ok(promises.length > 80, `${promises.length} promises`);
  assert.equal(
    promises.filter(({ references }) => references.length === 0).map(({ section, text }) => `${section}: ${text}`),
    [],
  );
});

test("every test that docs/guarantees.md names is there", () => {
  const missing = promises.flatMap(({ references }) =>
    references
      .filter(({ path, name }) => !namesIn(path)?.has(name))
      .map(({ path, name }) => `${path} "${name}" ${namesIn(path) === undefined ? "(no such file)" : ""}`),
  );
  assert.equal(missing, []);
});

test("each number of docs/guarantees.md belongs to one sentence", () => {
  const marks = promises.map(({ mark }) => mark);
  assert.equal(
    marks.filter((mark, index) => marks.indexOf(mark) !== index),
    [],
    "used twice",
  );
  assert.equal(
    referencesOf(guarantees).filter(({ mark }) => !marks.includes(mark)),
    [],
    "rows without a sentence",
  );
});

test("a sentence without a reference is found at every position", () => {
  const page = [
    "# Guarantees",
    "",
    "Free.",
    "",
    "## Order",
    "",
    "These hold:",
    "",
    "- One. [1.1]",
    "- Two, on",
    "  two lines. Three. [1.2] Not in the table. [1.5]",
    "",
    "A paragraph.",
    "",
    "| what | proof |",
    "| ---- | ----- |",
    "| row  | [1.3] |",
    "| bare | none |",
    "| in   | [1.4] the middle |",
    "",
    "> See it: free.",
    "",
    "```",
    "code is free.",
    "```",
    "",
    "## Tests",
    "",
    ...["| 1.1 | a | x |", "| 1.2 | a | x |", "| 1.2 | b/c | y … z |", "| 1.3 | a | x |", "| 1.4 | a | x |"],
  ].join("\n");
  const found = promisesOf(page);
  assert.equal(
    found.filter(({ references }) => references.length === 0).map(({ text }) => text),
    ["Two, on two lines.", "Not in the table.", "A paragraph.", "| bare | none |", "| in   | [1.4] the middle |"],
  );
  assert.equal(found.find(({ text }) => text === "Three.")?.references, [
    { mark: "1.2", path: "a", name: "x" },
    { mark: "1.2", path: "b/c", name: "y … z" },
  ]);
  assert.throws(() => promisesOf("## Order\n\n> A promise in a note."), /begin with "See it:"/);
});

test("names of tests are found in every form, and only where they are tests", () => {
  const source = [
    'test("plain \\"name\\"", () => {});',
    `  test(\`with \${value} in it\`, () => {});`,
    `test(\n  \`on its own \${JSON.stringify(x)} line\`,\n  () => {});`,
    '// test("commented out", () => {});',
    'test.skip("skipped", "why");',
    'notATest("other")',
  ].join("\n");
  assert.equal([...testNamesOf(source)], ['plain "name"', "with … in it", "on its own … line"]);
});

test.run();
