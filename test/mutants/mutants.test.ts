/** Keeps the mutants in sync with the source and the tests. */

import { readFileSync } from "node:fs";
import { ok } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { tierOf } from "../support/find-test-files.ts";
import { suite } from "../support/suite.ts";
import { mutateSource } from "./mutant.ts";
import { mutants } from "./mutants.ts";

const test = suite("mutants");

const read = (path: string): string => readFileSync(repositoryPath(path), "utf8");

test("each mutant matches exactly one place", () => {
  for (const mutant of mutants) mutateSource(mutant);
});

test("each mutant names a test that runs before a merge", () => {
  for (const { bug, killedBy } of mutants) {
    const [file, title] = killedBy;
    const isRun = ["unit", "integration"].includes(tierOf(`${file}.test.js`));

    ok(isRun, `The mutant "${bug}" needs ${file}, which .ci/run doesn't run`);
    ok(read(`test/${file}.test.ts`).includes(title), `The mutant "${bug}" needs "${title}", which isn't in ${file}`);
  }
});

test.run();
