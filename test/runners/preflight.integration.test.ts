import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal } from "uvu/assert";
import type { CommandTarget } from "../../src/core/model/items/definition.ts";
import { findMissingDependency } from "../../src/runners/preflight.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("target preflight checks");

test("reports a missing directory or program when that can be determined in advance", () => {
  const cwd = scratchDirectory();
  writeFileSync(join(cwd, "run.sh"), "");
  const missing = (argv: string[], overrides: Partial<CommandTarget> = {}, searchPath: string | undefined = cwd) =>
    findMissingDependency(
      { kind: "command", command: argv, cwd, env: {}, shell: false, ...overrides },
      { baseDir: cwd, searchPath },
    );
  const none = join(cwd, "none");
  equal(missing(["./run.sh"]), undefined);
  equal(missing(["run.sh"]), undefined);
  equal(missing(["./none"]), `program ${none} not found`);
  equal(missing([none], { cwd: undefined }), `program ${none} not found`);
  equal(missing([none], { cwd: "." }), `program ${none} not found`);
  equal(missing(["./run.sh"], { cwd: "." }), undefined);
  equal(missing(["none"]), `program none not found in ${cwd}`);
  equal(missing(["run.sh"], { env: { PATH: none } }), `program run.sh not found in ${none}`);
  equal(missing(["run.sh"], { cwd: none }), `directory ${none} not found`);
  equal(
    missing(["none | cat"]),
    `program none | cat not found in ${cwd}; to run a command line, set the shell option (--shell)`,
  );
  equal(missing(["./none x"]), `program ${none} x not found; to run a command line, set the shell option (--shell)`);
  symlinkSync("loop", join(cwd, "loop"));
  equal(
    missing(["run.sh"], {}, `${join(cwd, "loop")}:${cwd}`),
    undefined,
    "a directory that cannot be read is skipped",
  );
  const unknown = [
    missing(["none"], { env: { PATH: `\${env:OTHER}` } }),
    missing(["none && true"], { shell: true }),
    missing(["./none"], { cwd: undefined }),
    findMissingDependency(
      { kind: "command", command: ["none"], cwd, env: {}, shell: false },
      { baseDir: cwd, searchPath: undefined },
    ),
    findMissingDependency({ kind: "task", task: "mail" }, { baseDir: cwd, searchPath: cwd }),
  ];
  equal(unknown, [undefined, undefined, undefined, undefined, undefined]);
});

test.run();
