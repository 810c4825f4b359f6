/** Tests the harness that parses and runs the docs, to make sure it catches their mistakes. */

import { spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isAlive } from "../../scripts/harness/processes.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";
import { type Block, parseCommands, parsePage } from "./markdown.ts";
import { matchesDocumentedOutput } from "./output.ts";
import { type ConfiguredPage, compilePages } from "./project.ts";
import { redirectSystemPaths } from "./scratch.ts";

const test = suite("docs harness");

const fence = "```";

function pageOf(text: string): ConfiguredPage {
  return { ...parsePage("page.md", text), name: "page", setup: {}, names: new Map() };
}

function blockOf(kind: string, text: string): Block {
  const [block] = pageOf(`${fence}${kind}\n${text}\n${fence}\n`).blocks;
  assert.ok(block);
  return block;
}

test("parses each block's kind, file, and line", () => {
  const { blocks, problems } = pageOf(`# A\n\n${fence}ts file=app.ts\na;\n${fence}\n\n~~~text\nb\n~~~\n`);
  assert.equal(problems, []);
  assert.equal(blocks, [
    { kind: "ts", treatment: "code", file: "app.ts", line: 4, text: "a;" },
    { kind: "text", treatment: "shown", file: undefined, line: 8, text: "b" },
  ]);
});

test("merges the blocks of one file, preserving line numbers", () => {
  const { blocks } = pageOf(`${fence}ts file=a.ts\na;\n${fence}\n\n${fence}ts file=a.ts\nb;\nc;\n${fence}\n`);
  assert.equal(blocks, [{ kind: "ts", treatment: "code", file: "a.ts", line: 2, text: "a;\n\n\n\nb;\nc;" }]);
});

test("rejects blocks that would go unchecked", () => {
  const problemOf = (text: string): string => pageOf(text).problems.join();
  assert.match(problemOf(`${fence}\nkron doctor\n${fence}`), /known kind .*got ""/);
  assert.match(problemOf(`${fence}bash\nkron doctor\n${fence}`), /got "bash"/);
  assert.match(problemOf("Text:\n\n    kron doctor\n"), /^3: indented code blocks/);
  assert.match(problemOf(`${fence}text\n$ ls\n${fence}`), /use sh or console/);
  assert.match(problemOf(`${fence}text\nnpx kron doctor\n${fence}`), /use sh or console/);
  assert.match(problemOf(`${fence}ts fresh\na;\n${fence}`), /got "fresh"/);
  assert.match(problemOf(`${fence}ts file=../a.ts\na;\n${fence}`), /inside the page's directory/);
  assert.is(problemOf("- a list\n\n  - with more\n    in it\n"), "");
});

test("splits an sh block into commands, handling comments, continuations, and heredocs", () => {
  const sh = "# first\na 1\n\nb \\\n  2 # why\ncat > f <<EOF\nx\n\nEOF\nc";
  assert.equal(
    parseCommands(blockOf("sh", sh)).map(({ command, line }) => [line, command]),
    [
      [3, "a 1"],
      [5, "b \\\n  2 # why"],
      [7, "cat > f <<EOF\nx\n\nEOF"],
      [11, "c"],
    ],
  );
});

test("splits a console block at prompts and captures each command's output", () => {
  assert.equal(parseCommands(blockOf("console", "$ a\none\ntwo\n$ b")), [
    { command: "a", line: 2, output: "one\ntwo\n" },
    { command: "b", line: 5, output: "" },
  ]);
});

test("compares output line by line, ignoring values that vary between runs", () => {
  assert.ok(matchesDocumentedOutput("a …\n…\nz\n", "a b\nc\nd\nz\n"));
  assert.ok(
    matchesDocumentedOutput("run_0000000001 at 2026-01-01T00:00:00Z", "run_00000000zz  at 2027-12-31T23:59:59.9Z\n"),
  );
  assert.ok(matchesDocumentedOutput("run_… took 3ms, due in 2h", "run_00000000zz took 12.5ms, due in 5m 3s"));
  assert.not(matchesDocumentedOutput("a …\nz\n", "a b\nc\nz\n"));
  assert.not(matchesDocumentedOutput("a\n", "a\nb\n"));
  assert.not(matchesDocumentedOutput("a\n", ""));
  assert.not(matchesDocumentedOutput("", "a\n"));
  assert.not(matchesDocumentedOutput("done: 3 create", "done: 2 create"));
  assert.not(matchesDocumentedOutput("every 2h", "every 3h"));
});

test("reports compile errors at their line in the page", () => {
  const code = 'import { kron } from "kron-scheduler";\nawait kron.schedule("a", { evry: "1s" }, () => {});';
  const { problems } = compilePages([pageOf(`# A\n\n${fence}ts\n${code}\nmissing();\n${fence}\n`)]);
  assert.is(problems.length, 2);
  assert.match(problems[0] ?? "", /^page\.md:5: TS\d+ .*evry/);
  assert.match(problems[1] ?? "", /^page\.md:6: TS\d+ .*missing/);
});

test("redirects system paths and leaves other paths alone", () => {
  assert.is(
    redirectSystemPaths("/r", 'a /etc/x "/var/lib/y" ./etc/z /usr/bin/env'),
    'a /r/etc/x "/r/var/lib/y" ./etc/z /usr/bin/env',
  );
});

test("processes started by a page exit when the test process is killed", async () => {
  const program = `
    const { Scratch } = await import(${JSON.stringify(new URL("./scratch.js", import.meta.url))});
    const { ShellSession } = await import(${JSON.stringify(new URL("./shell-session.js", import.meta.url))});
    const command = "echo pid $$ | tee -a $HOME/pids; exec sleep 300";
    await new Scratch(process.cwd(), process.cwd() + "/hidden").start("sh -c '" + command + "'", /pid/);
    await new ShellSession(".", { HOME: process.cwd() }).type({ command, output: ["pid …"] });
  `;
  const cwd = scratchDirectory();
  const parent = spawn(process.execPath, ["--input-type=module", "-e", program], { cwd });
  const pidFile = join(cwd, "pids");
  const pids = await until(() => {
    const found = existsSync(pidFile) ? [...readFileSync(pidFile, "utf8").matchAll(/^pid (\d+)$/gm)] : [];
    return found.length === 2 && found.map(([, pid]) => Number(pid));
  }, "two processes");
  parent.kill("SIGKILL");
  await until(() => !pids.some(isAlive), "both processes to exit");
});

test.run();
