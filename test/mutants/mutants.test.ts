/** Keeps the mutants in sync with the source, the tests, and `.ci/run`. */

import { readFileSync } from "node:fs";
import { ok } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { tierOf } from "../support/find-test-files.ts";
import { suite } from "../support/suite.ts";
import { mutateSource } from "./mutant.ts";
import { mutants } from "./mutants.ts";

const test = suite("mutants");

const read = (path: string): string => readFileSync(repositoryPath(path), "utf8");

function expandBraces(word: string): string[] {
  const [before = "", choices = "", after = ""] = word.split(/[{}]/);
  return choices.split(",").map((choice) => before + choice + after);
}

test("each mutant matches exactly one place", () => {
  for (const mutant of mutants) mutateSource(mutant);
});

test("each mutant names a test that runs before a merge", () => {
  const patterns = (read(".ci/run").match(/\S+(\.integration\b|\/(?= ))/g) ?? []).flatMap(expandBraces);

  for (const { bug, killedBy } of mutants) {
    const [file, title] = killedBy;
    const isRun = tierOf(`${file}.test.js`) === "unit" || patterns.some((pattern) => file.includes(pattern));

    ok(isRun, `The mutant "${bug}" needs ${file}, which .ci/run doesn't run`);
    ok(read(`test/${file}.test.ts`).includes(title), `The mutant "${bug}" needs "${title}", which isn't in ${file}`);
  }
});

test.run();
