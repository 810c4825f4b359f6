/**
 * Checks the transcripts in `test/golden/raft` against the core's behavior. After an intentional change, regenerate
 * them with `node dist/test/raft/core/transcripts.test.js write` and review the diff before committing.
 */

import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../../scripts/harness/repository-path.ts";
import { suite } from "../../support/suite.ts";
import { replay } from "./transcript.ts";

const test = suite("raft transcripts");
const directory = repositoryPath("test/golden/raft");

for (const name of readdirSync(directory)) {
  const path = `${directory}/${name}`;
  const text = readFileSync(path, "utf8");
  if (process.argv[2] === "write") writeFileSync(path, replay(text));
  test(`reproduces ${name}`, () => assert.fixture(replay(text), text));
}

test.run();
