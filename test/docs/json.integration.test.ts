/**
 * docs/guide/json-output.md against what the commands print: each output is written into a program as a value of the type that the page
 * names for its command, and the compiler says what is missing, superfluous or other than it says.
 */

import { readFileSync } from "node:fs";
import * as assert from "uvu/assert";
import { timerChanges } from "../../src/api/contract/operations.ts";
import { exampleDirectory, scratchDirectory } from "../bin/command-line.ts";
import { allCommands } from "../bin/command-tree.ts";
import { postgresMissing } from "../support/postgres-server.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";
import { JsonOutputs, typesOfCommands } from "./json-outputs.ts";
import { printBesideRuntime, printBesideServer, printFromFiles, printFromStore } from "./json-scenes.ts";
import { readPage } from "./markdown.ts";
import { compilePages } from "./project.ts";

const test = suite("docs/guide/json-output.md");
const path = "docs/guide/json-output.md";
const page = readPage(path, readFileSync(repositoryPath(path), "utf8"));
const types = typesOfCommands(path);
// Changes of a timer that follow from their operations print the same.
const changeTypes = types.get("kron timer pause");
if (changeTypes !== undefined) for (const { verb } of timerChanges) types.set(`kron timer ${verb}`, changeTypes);
const outputs = new JsonOutputs(types);

/** What continues and is for people, or prints a string of its own. */
const without = [
  "kron tui",
  "kron mcp",
  "kron ui",
  "kron cluster",
  "kron completion",
  "kron help",
  "kron runtime start",
  "kron server start",
  "kron server join",
  "kron supervise",
  "kron worker start",
];

test.after(() => outputs.end());

test("every command is there, or has no JSON", () => {
  const commands = [...allCommands()].filter(
    ([, command]) => command.registeredArguments.length > 0 || command.commands.length === 0,
  );
  const missing = commands
    .map(([name]) => name)
    .filter((name) => !types.has(name) && !without.some((one) => name.startsWith(one)));
  assert.equal(missing, []);
  assert.equal(
    [...types.keys()].filter((name) => !allCommands().has(name)),
    [],
  );
});

test("commands that read files print the documented JSON", async () => {
  await printFromFiles(outputs, await exampleDirectory(), scratchDirectory());
});

test("commands that ask a runtime print the documented JSON", async () => {
  await printBesideRuntime(outputs, scratchDirectory());
  await printBesideServer(outputs, scratchDirectory());
});

if (postgresMissing !== undefined) test.skip("commands about a database print what is said there", postgresMissing);
else test("commands about a database print what is said there", () => printFromStore(outputs));

test("every type of a command was printed, and each output is of its type", () => {
  const isMissing = (type: string): boolean => postgresMissing !== undefined && type.includes("store ");
  assert.equal(
    outputs.unseen().filter((type) => !isMissing(type)),
    [],
  );
  const { text, commandAt } = outputs.program("../json/kron-json.ts");
  const block = { kind: "ts", treatment: "code", file: "outputs.ts", line: 1, text } as const;
  const { problems } = compilePages([
    { ...page, name: "json", setup: {}, names: new Map() },
    { path: "outputs", blocks: [block], problems: [], name: "outputs", setup: {}, names: new Map() },
  ]);
  const told = problems.map((problem) => problem.replace(/^outputs:(\d+)/, (_, line) => commandAt(Number(line))));
  assert.equal(told, []);
});

test.run();
