import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal } from "uvu/assert";
import type { CommandTarget } from "../../src/core/model/definition.ts";
import { missingHere } from "../../src/runners/preflight.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("runners/missing-here");

test("missingHere() names a missing directory or program, if it can be known", () => {
  const cwd = scratchDirectory();
  writeFileSync(join(cwd, "run.sh"), "");
  const missing = (argv: string[], more: Partial<CommandTarget> = {}, searchPath: string | undefined = cwd) =>
    missingHere({ kind: "command", command: argv, cwd, env: {}, shell: false, ...more }, { baseDir: cwd, searchPath });
  const none = join(cwd, "none");
  equal(missing(["./run.sh"]), undefined);
  equal(missing(["run.sh"]), undefined);
  equal(missing(["./none"]), `there is no program ${none}`);
  equal(missing([none], { cwd: undefined }), `there is no program ${none}`);
  equal(missing(["none"]), `there is no program none in ${cwd}`);
  equal(missing(["run.sh"], { env: { PATH: none } }), `there is no program run.sh in ${none}`);
  equal(missing(["run.sh"], { cwd: none }), `there is no directory ${none}`);
  equal(
    missing(["none | cat"]),
    `there is no program none | cat in ${cwd}; for a command line, set the option shell (--shell)`,
  );
  equal(missing(["./none x"]), `there is no program ${none} x; for a command line, set the option shell (--shell)`);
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
    missingHere(
      { kind: "command", command: ["none"], cwd, env: {}, shell: false },
      { baseDir: cwd, searchPath: undefined },
    ),
    missingHere({ kind: "task", task: "mail" }, { baseDir: cwd, searchPath: cwd }),
  ];
  equal(unknown, [undefined, undefined, undefined, undefined, undefined]);
});

test.run();
