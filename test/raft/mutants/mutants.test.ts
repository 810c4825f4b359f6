/** Keeps the mutants in sync with the core's source. */

import { readFileSync } from "node:fs";
import { equal } from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { suite } from "../../support/suite.ts";
import { mutants } from "./mutants.ts";

const test = suite("mutants");

test("each mutant matches exactly one place in the core", () => {
  const readSource = (file: string): string => readFileSync(repositoryPath(`src/raft/core/${file}`), "utf8");
  const stale = mutants.filter(({ file, from }) => readSource(file).split(from).length !== 2);
  equal(
    stale.map(({ description }) => description),
    [],
  );
});

test.run();
