import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import * as assert from "uvu/assert";
import { prepareDirectory } from "../../src/disk/directory.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { codeOf, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("journal/build-output");

const project = freshDirectory();
for (const name of ["package.json", "custom/BUILD_ID"]) {
  mkdirSync(dirname(join(project, name)), { recursive: true });
  writeFileSync(join(project, name), "");
}

for (const path of [
  ".next/standalone/.kron",
  ".next/standalone/apps/web/data",
  "custom/standalone/.kron",
  ".output/server/.kron",
  "dist/.kron",
  "build/server/.kron",
]) {
  test(`rejects the data directory ${path} without creating it`, async () => {
    assert.is(await codeOf(() => prepareDirectory(join(project, path), nodeDisk)), "KRON_DIR_UNUSABLE");
    assert.not(existsSync(join(project, path)));
  });
}

for (const path of [".kron", "standalone/.kron", "ci/build/.kron", "dist/chosen-on-purpose", "my.next/.kron"]) {
  test(`accepts the data directory ${path}`, () => prepareDirectory(join(project, path), nodeDisk));
}

test.run();
