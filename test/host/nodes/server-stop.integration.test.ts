import { mkdirSync, rmdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { httpFileName } from "../../../src/host/storage/service-files.ts";
import { ServerRig } from "../../client/server-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("stopping a server");

test("releases its port and directory even if its address file can't be removed", async () => {
  const rig = new ServerRig();
  await rig.start();
  // Unlike a permission error, this also stops root.
  const path = join(rig.directory, "data", httpFileName);
  rmSync(path);
  mkdirSync(path);
  await rig.stop();
  rmdirSync(path);
  await rig.start();
  await rig.dispose();
});

test.run();
