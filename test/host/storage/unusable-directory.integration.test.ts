import { rejects } from "node:assert/strict";
import { symlinkSync } from "node:fs";
import { join } from "node:path";
import { allocatePeers, createNode } from "../../support/modes.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("a data directory that can't be reached");
test.after(removeDirectories);

const calls: Record<string, (dataDir: string) => Promise<unknown>> = {
  starting: (dataDir) => createKron({ dataDir }).start(),
  attaching: (dataDir) => createKron({ dataDir }).start({ attach: true }),
  "starting a node": async (dataDir) => createNode("n1", await allocatePeers("n1", "n2", "n3"), { dataDir }).start(),
};

for (const [name, call] of Object.entries(calls)) {
  test(`${name} rejects with a typed error`, async () => {
    // Unlike permissions, a symlink loop also stops root.
    const parent = freshDirectory();
    symlinkSync(parent, parent);

    await rejects(call(join(parent, "data")), { code: "KRON_DIR_UNUSABLE" });
  });
}

test.run();
