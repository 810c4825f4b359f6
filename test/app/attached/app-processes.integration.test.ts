import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { equal } from "uvu/assert";
import { createProcessProbe, spoolResults } from "../../../src/attach/app-processes.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";

const test = suite("spooled results");
const directory = mkdtempSync(join(tmpdir(), "kron-spool-"));
const spool = join(directory, "kron.results");

test.afterEach(() => rmSync(spool, { recursive: true, force: true }));
test.after(() => rmSync(directory, { recursive: true }));

for (const [title, unreadableMs, outcome] of [
  ["a result is recorded even if the spool file is briefly unreadable", 2_000, "RUN_SUCCEEDED 1"],
  ["an unreadable spool file doesn't hold a run past the app's lease", 12_000, "RUN_LOST 1"],
] as const) {
  test(title, async () => {
    const rig = new EngineRig();
    const app = await RigApp.start(rig);
    await app.add("t", { after: 0 }, () => rig.sleep(1_000));
    rig.crash();
    app.cut();
    await rig.clock.advance("1s");
    const { id, results } = app.attempts;
    app.kill();
    rig.apps.set(id, {
      condition: "gone",
      get spooled() {
        return createProcessProbe(directory, false).spooledMessagesOf(id);
      },
    });
    // EISDIR stands in for EMFILE or EIO.
    mkdirSync(spool);
    rig.start();
    await rig.clock.advance(unreadableMs);
    rmSync(spool, { recursive: true });
    spoolResults(directory, id, results);
    await rig.clock.advance("1s");
    equal(rig.runEvents("t")[2], outcome);
  });
}

test.run();
