import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { suite } from "../support/suite.ts";
import { differences } from "./differences.ts";

const test = suite("differences between modes");

test("the guide's table has exactly the differences that are allowed", () => {
  const guide = readFileSync(repositoryPath("docs/guide/web-and-workers.md"), "utf8");
  const section = guide.split(/^## /m).find((text) => text.startsWith("What differs")) ?? "";
  const [_header, _rule, ...rows] = section.match(/(?<=^\|).*(?=\|$)/gm) ?? [];

  assert.deepEqual(
    rows.map((row) => row.split("|").map((cell) => cell.trim())),
    differences.map(({ row }) => row),
  );
});

test.run();
