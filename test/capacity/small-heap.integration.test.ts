import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("a small heap", 180_000);

test("jobs whose options all differ are refused before the heap runs out, and can be loaded again", async () => {
  const app = repositoryPath("dist/test/capacity/small-heap-app.js");
  const dataDir = scratchDirectory();

  for (const step of ["fill", "load"])
    await promisify(execFile)(process.execPath, ["--max-old-space-size=64", app, dataDir, step]);
});

test.run();
