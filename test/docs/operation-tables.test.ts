/**
 * The tables of operations in docs/http-api.md and docs/ipc-methods.md follow from `src/api/operations.ts`, and the reasons in
 * docs/events.md from `src/core/record.ts`.
 * `node dist/test/docs/operation-tables.test.js write` writes them again.
 */

import { readFileSync, writeFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { methodNames, type Operation, operations } from "../../src/api/operations.ts";
import type { JsonSchema, ObjectSchema } from "../../src/api/schema.ts";
import { missReasons } from "../../src/core/record.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";

const test = suite("tables of operations");

type Row = readonly string[];

/** The operations of each table of docs/http-api.md, by the first part of their names. */
const sections = {
  Timers: /^(timer|job)\./,
  Runs: /^run\./,
  Workers: /^worker\./,
  "The server": /./,
};

function routeTables(): Map<string, readonly Row[]> {
  const left = new Map(Object.entries<Operation>(operations).filter(([, { http }]) => http !== undefined));
  return new Map(
    Object.entries(sections).map(([heading, names]) => {
      const own = [...left].filter(([name]) => names.test(name));
      for (const [name] of own) left.delete(name);
      return [
        heading,
        [["request", "role", "does"], ...own.map(([, one]) => [`\`${one.http}\``, one.role, one.summary])],
      ];
    }),
  );
}

function methodTable(): readonly Row[] {
  const rows = methodNames.map((name) => {
    const { kind, input, output } = operations[name] as Operation & { readonly input: ObjectSchema<object> };
    const parameters = Object.entries(input.json.properties).map(([member, { description }]) =>
      description === undefined ? `\`${member}\`` : `\`${member}\` (${lowered(String(description))})`,
    );
    return [`\`${name}\``, kind === "stream" ? kind : "call", parameters.join(", "), answerOf(output?.json ?? {})];
  });
  return [["method", "kind", "parameters", "answer, or items"], ...rows];
}

function answerOf({ description, properties }: JsonSchema): string {
  return properties === undefined ? String(description) : `\`{ ${Object.keys(properties as object).join(", ")} }\``;
}

function lowered(text: string): string {
  return text.charAt(0).toLowerCase() + text.slice(1);
}

/** The table with its columns aligned. */
function markdownOf([head = [], ...rows]: readonly Row[]): string {
  const cells = [head, ...rows].map((row) => row.map((cell) => cell.replaceAll("|", "\\|")));
  const widths = head.map((_, at) => Math.max(...cells.map((row) => row[at]?.length ?? 0)));
  const lines = cells.map((row) => `| ${row.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join(" | ")} |`);
  return [lines[0], `| ${widths.map((width) => "-".repeat(width)).join(" | ")} |`, ...lines.slice(1)].join("\n");
}

/** The page with these tables in the place of the first one below each heading. */
function withTables(page: string, tables: ReadonlyMap<string, readonly Row[]>): string {
  let text = page;
  for (const [heading, rows] of tables) {
    const at = text.indexOf("\n|", text.search(new RegExp(`^#+ ${heading}$`, "m"))) + 1;
    const end = text.slice(at).search(/\n(?!\|)/) + at;
    text = text.slice(0, at) + markdownOf(rows) + text.slice(end);
  }
  return text;
}

const reasonTable = [
  ["reason", "meaning"],
  ...Object.entries(missReasons).map(([name, text]) => [`\`"${name}"\``, text]),
];

const pages = new Map([
  ["docs/events.md", new Map([["Reasons for missed occurrences", reasonTable]])],
  ["docs/http-api.md", routeTables()],
  ["docs/ipc-methods.md", new Map([["Methods of the socket", methodTable()]])],
]);

for (const [path, tables] of pages) {
  const file = repositoryPath(path);
  if (process.argv[2] === "write") writeFileSync(file, withTables(readFileSync(file, "utf8"), tables));
  const page = readFileSync(file, "utf8");
  test(`${path} has the tables that follow from the code`, () => {
    assert.fixture(
      page,
      withTables(page, tables),
      "`node dist/test/docs/operation-tables.test.js write` writes it again",
    );
  });
}

test.run();
