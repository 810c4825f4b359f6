/** Commands that print secrets, with standard output redirected to a file. */

import { chmodSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { suite } from "../../support/suite.ts";
import { exampleDirectory, scratchDirectory } from "../command-line.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("secrets on standard output");

const warning = /^warning: other users can read/m;
let dataDir = "";

test.before(async () => {
  dataDir = await exampleDirectory();
});

/** Starts a command that appends to a file with this mode and text. */
function startInto(mode: number, args: readonly string[], text = "earlier\n") {
  const path = join(scratchDirectory(), "output");
  writeFileSync(path, text);
  chmodSync(path, mode);
  const launcher = ["sh", "-c", 'exec "$@" >> "$0"', path];
  return { path, command: new KronProcess([...args, "--data-dir", dataDir], { launcher }) };
}

async function isWarned(...args: Parameters<typeof startInto>): Promise<boolean> {
  const { command } = startInto(...args);
  assert.is((await command.exited()).exitCode, 0, command.stderr);
  return warning.test(command.stderr);
}

for (const args of [
  ["export", "--secrets"],
  ["journal", "dump"],
  ["token", "create", "ci", "--role", "reader", "--keep-old", "1h"],
]) {
  test(`kron ${args.join(" ")} warns if others can read the file`, async () => {
    assert.equal([await isWarned(0o640, args), await isWarned(0o600, args)], [true, false]);
  });
}

test("kron ui warns about its login link", async () => {
  const { command } = startInto(0o644, ["ui", "--port", "0"]);
  await command.waitForStderr(/Each link works once/);
  command.child.kill("SIGTERM");
  await command.exited();
  assert.match(command.stderr, warning);
});

test("there's no warning for a pipe, or for an export without secrets", async () => {
  assert.not.match((await kronAsync(["export", "--secrets", "--data-dir", dataDir])).stderr, warning);
  assert.not.ok(await isWarned(0o644, ["export"]));
});

test("kron token create makes a new file private instead", async () => {
  const { path, command } = startInto(0o644, ["token", "create", "new", "--role", "reader"], "");
  await command.exited();
  assert.not.match(command.stderr, warning);
  assert.is(statSync(path).mode & 0o777, 0o600);
});

test.run();
