/** Runs the commands in the operations docs exactly as written, in the scenario that each block names. */

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { shimScriptBody } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { scenarios } from "./scenarios.ts";
import { ShellSession, type Step, stepsOf } from "./shell-session.ts";

const test = suite("operations docs", 60_000);
const pages = ["docs/operations/troubleshooting.md", "docs/operations/cluster-runbooks.md"];

interface ScenarioBlock {
  readonly scenario: string | undefined;
  readonly steps: readonly Step[];
}

/** Returns a page's `console` blocks, each with the scenario named in the comment above it. */
function scenarioBlocksOf(page: string): ScenarioBlock[] {
  const pattern = /(?:<!-- scenario: ([\w-]+) -->\n\n)?^```console\n([\s\S]*?)^```$/gm;
  return [...page.matchAll(pattern)].map(([, scenario, block = ""]) => ({ scenario, steps: stepsOf(block) }));
}

for (const path of pages) {
  const blocks = scenarioBlocksOf(readFileSync(repositoryPath(path), "utf8"));
  for (const [index, { scenario, steps }] of blocks.entries()) {
    test(`${path}: block ${index + 1} (${scenario}) works as shown`, async () => {
      const startScenario = scenarios[scenario ?? ""];
      assert.ok(
        startScenario !== undefined,
        `The block needs a scenario comment naming one of: ${Object.keys(scenarios).join(", ")}`,
      );
      assert.ok(steps.length > 0);
      const running = await startScenario();
      const binDirectory = join(running.directory, "bin");
      mkdirSync(binDirectory);
      const script = `#!/bin/sh\n${shimScriptBody}\n`;
      writeFileSync(join(binDirectory, "kron"), script, { mode: 0o755 });
      const path = `${binDirectory}${delimiter}${process.env.PATH ?? ""}`;
      const shell = new ShellSession(running.directory, { PATH: path, KRON_HOME: running.dataDir });
      try {
        for (const step of steps) await shell.type(step);
      } finally {
        await shell.end();
        await running.end();
      }
    });
  }
}

test("every scenario is used by a page", () => {
  const documented = pages.flatMap((path) => scenarioBlocksOf(readFileSync(repositoryPath(path), "utf8")));
  assert.equal(
    [...new Set(documented.map(({ scenario }) => scenario))].sort(),
    Object.keys(scenarios).sort(),
    "the pages must use exactly the defined scenarios",
  );
});

test.run();
