import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { repositoryFiles } from "../../tooling/source-files.ts";
import { knownBugs, outsideCore } from "./known-bugs.ts";

const test = suite("raft known bugs");
const tests = repositoryFiles().filter(({ path }) => /^test\/raft\/.*\.test\.ts$/.test(path));

test("every known bug that could affect the core has a test", () => {
  const named = new Set(
    tests.flatMap(({ text }) => [...text.matchAll(/["`]bug (\d+):/g)].map((match) => Number(match[1]))),
  );
  const missing = [...knownBugs.keys()].filter((number) => !named.has(number) && !outsideCore.has(number));
  assert.equal(missing, []);
});

test.run();
