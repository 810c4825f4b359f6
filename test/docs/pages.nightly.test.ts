/**
 * Runs the commands and snippets in README.md and docs/, except for generated pages, the framework guides, and those in
 * excluded.ts. See test/README.md for how to write a testable page.
 * To run only the pages with `guide` in their path, use `node dist/test/docs/pages.nightly.test.js guide`.
 */

// The samples start servers on fixed ports.
import "../support/private-network.ts";
import { copyFileSync, mkdirSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { suite } from "../support/suite.ts";
import { excluded } from "./excluded.ts";
import { type Block, type Command, parseCommands } from "./markdown.ts";
import { matchesDocumentedOutput } from "./output.ts";
import { entryFor } from "./page-setup.ts";
import { type ConfiguredPage, compiledFile, compilePages, loadPage, type Project, pageName } from "./project.ts";
import { Scratch } from "./scratch.ts";

const test = suite("documents", 120_000);

/** Tested against the real frameworks in `test/registry`. */
const frameworks = ["docs/guide/frameworks.md", "docs/guide/nestjs.md"];
const paths = [
  "README.md",
  "site/index.md",
  ...listDocuments("docs").filter((path) => !frameworks.includes(path) && !isGenerated(path)),
];
const pages = await Promise.all(paths.map(loadPage));
const selectedPages = pages.filter(({ path }) => process.argv.slice(2).every((part) => path.includes(part)));
const runCode = repositoryPath("dist/test/docs/run-code.js");
let project: Project | undefined;

test("every block has a known kind", () => {
  assert.equal(
    pages.flatMap(({ path, problems }) => problems.map((problem) => `${path}:${problem}`)),
    [],
  );
});

test("exclusions and page setups have no stale entries", () => {
  const stale = excluded.filter(({ page, what }) => {
    const found = pages.find(({ path }) => path === page);
    return found === undefined || !matchTargetsOf(found).some((target) => target.startsWith(what));
  });
  assert.equal(stale, []);
  const unused = pages.flatMap((page) => {
    const { before, longRunning, exitCodes } = page.setup;
    const keys = [before, longRunning, exitCodes].flatMap((table) => Object.keys(table ?? {}));
    return keys
      .filter((key) => !matchTargetsOf(page).some((target) => target.startsWith(key)))
      .map((key) => `${page.path}: ${key}`);
  });
  assert.equal(unused, []);
  const setupNames = readdirSync(repositoryPath("test/docs/pages")).map((name) => name.replace(/\.ts$/, ""));
  assert.equal(
    setupNames.filter((name) => !paths.some((path) => pageName(path) === name)),
    [],
  );
});

test("all samples compile against the published types", () => {
  assert.equal(compiled().problems, []);
});

for (const page of selectedPages) {
  if (page.blocks.every(({ treatment }) => treatment === "shown")) continue;
  test(`${page.path} works as shown`, async () => {
    const { directory } = compiled();
    const scratch = new Scratch(join(directory, "pages", page.name), join(directory, "hidden", page.name));
    writeFiles(page, scratch);
    try {
      await page.setup.setUp?.(scratch);
      for (const block of page.blocks) await executeBlock(block, page, scratch);
    } finally {
      await scratch.stop();
    }
  });
}

test.run();

function compiled(): Project {
  project ??= compilePages(pages);
  return project;
}

/** A generated page's blocks are signatures and help examples, not programs. */
function isGenerated(path: string): boolean {
  return readFileSync(repositoryPath(path), "utf8").startsWith("<!-- Generated");
}

function listDocuments(directory: string): string[] {
  return readdirSync(repositoryPath(directory), { recursive: true, encoding: "utf8" })
    .filter((name) => name.endsWith(".md"))
    .map((name) => `${directory}/${name}`)
    .sort();
}

/**
 * Returns the strings that an exclusion or page setup can match: each command, and the first line of each code block.
 */
function matchTargetsOf({ blocks }: ConfiguredPage): string[] {
  return blocks.flatMap((block) =>
    block.treatment === "commands" ? parseCommands(block).map(({ command }) => command) : [firstLine(block.text)],
  );
}

function isExcluded({ path }: ConfiguredPage, target: string): boolean {
  return excluded.some(({ page, what }) => page === path && target.startsWith(what));
}

/** Writes all of a page's files up front, before any block runs. */
function writeFiles(page: ConfiguredPage, scratch: Scratch): void {
  for (const block of page.blocks) {
    if (block.treatment === "code") {
      const file = compiledFile(block);
      const target = join(scratch.directory, file);
      mkdirSync(dirname(target), { recursive: true });
      copyFileSync(join(compiled().directory, "compiled", page.name, file), target);
    } else if (block.file !== undefined) {
      scratch.write(block.file, `${block.text}\n`, block.kind === "sh" ? 0o755 : 0o644);
    }
  }
}

async function executeBlock(block: Block, page: ConfiguredPage, scratch: Scratch): Promise<void> {
  const { treatment, kind, text, file } = block;
  switch (treatment) {
    case "code":
      await executeCode(block, page, scratch);
      return;
    case "commands":
      if (file === undefined) for (const command of parseCommands(block)) await executeCommand(command, page, scratch);
      return;
    case "data":
      if (kind === "json") JSON.parse(text);
      if (kind === "jsonl") for (const line of text.split("\n")) if (line !== "") JSON.parse(line);
      return;
    default:
  }
}

async function executeCode(block: Block, page: ConfiguredPage, scratch: Scratch): Promise<void> {
  const first = firstLine(block.text);
  if (isExcluded(page, first)) return;
  if (block.file !== undefined && isReferencedElsewhere(block.file, block, page)) return;
  await entryFor(page.setup.before, first)?.(scratch);
  const untriggered = Object.keys(page.setup.untriggered ?? {}).map((id) => `'${id}'`);
  const { exitCode, output } = await scratch.run(`node "${runCode}" "${compiledFile(block)}" ${untriggered.join(" ")}`);
  assert.is(exitCode, 0, `${page.path}:${block.line}: ${output}`);
}

/**
 * Whether the file is run indirectly, either as a config file or because another block refers to it in a command,
 * timer, or import.
 */
function isReferencedElsewhere(file: string, block: Block, { blocks }: ConfiguredPage): boolean {
  const stem = file.replace(/\.\w+$/, "");
  return stem === "kron.config" || blocks.some((other) => other !== block && other.text.includes(stem));
}

async function executeCommand(
  { command, line, output }: Command,
  page: ConfiguredPage,
  scratch: Scratch,
): Promise<void> {
  if (isExcluded(page, command)) return;
  const where = `${page.path}:${line}: ${command}`;
  await entryFor(page.setup.before, command)?.(scratch);
  const background = /^(.*) &$/s.exec(command)?.[1];
  const ready = entryFor(page.setup.longRunning, command);
  if (ready !== undefined || background !== undefined) {
    await scratch.start(background ?? command, ready);
    return;
  }
  const result = await scratch.run(command);
  assert.is(result.exitCode, entryFor(page.setup.exitCodes, command) ?? 0, `${where}\n${result.output}`);
  if (output === undefined || matchesDocumentedOutput(output, result.output)) return;
  assert.unreachable(`${where}\nExpected output:\n${output}\nActual output:\n${result.output}`);
}

function firstLine(text: string): string {
  return text.split("\n", 1)[0] ?? "";
}
