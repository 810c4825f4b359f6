/** The published `kron-scheduler/client` entry point must not pull in the scheduler's dependencies. */

import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { suite } from "../support/suite.ts";
import { importedModules } from "../tooling/source-files.ts";

const test = suite("client entry point");

test("imports no third-party packages except the payload codec", () => {
  const sources = new Map<string, string>();
  const packages = new Set<string>();
  const load = (path: string): void => {
    if (sources.has(path)) return;
    const text = readFileSync(path, "utf8");
    sources.set(path, text);
    // Dynamic imports don't count.
    for (const name of importedModules(text.replace(/\bimport\([^)]*\)/g, ""))) {
      if (name.startsWith(".")) load(join(dirname(path), name));
      else if (!name.startsWith("node:")) packages.add(name);
    }
  };
  load(repositoryPath("dist/lib/client.js"));
  assert.equal([...packages], ["msgpackr/unpack-no-eval"]);
});

test.run();
