/** An app that keeps running while an upgrade replaces Kron's files. */

import { execFileSync } from "node:child_process";
import { cpSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { is } from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { suite } from "../support/suite.ts";

const test = suite("package upgrade in a running app");

const application = `
import { renameSync } from "node:fs";
import { Kron } from "./lib/index.js";
const kron = new Kron({ dataDir: "data", logger: { debug() {}, info() {}, warn() {}, error() {} } });
await kron.start();
renameSync("lib", "replaced");
await kron.schedule("command", { every: "1h", command: ["true"] });
await kron.schedule("callback", { every: "1h" }, () => console.log("runs"));
await (await kron.timers.trigger("callback")).finished();
await kron.shutdown();
console.log("shut down");
`;

test("callbacks and shutdown() still work after Kron's files are removed", () => {
  const directory = scratchDirectory();
  cpSync(repositoryPath("dist/lib"), join(directory, "lib"), { recursive: true });
  symlinkSync(repositoryPath("node_modules"), join(directory, "node_modules"));
  writeFileSync(join(directory, "package.json"), '{ "type": "module" }');
  writeFileSync(join(directory, "app.js"), application);
  is(execFileSync(process.execPath, ["app.js"], { cwd: directory, encoding: "utf8" }), "runs\nshut down\n");
});

test.run();
