import * as assert from "uvu/assert";
import { timerLine } from "../../../src/admin/export.ts";
import { EngineRig, rigStart } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("export lines");

const dayMs = 86_400_000;
const startMs = Date.parse(rigStart);
const cases = [
  { name: "at", options: { at: startMs + dayMs }, anchorMs: startMs },
  { name: "after", options: { after: dayMs }, anchorMs: startMs - dayMs },
];

for (const { name, options, anchorMs } of cases) {
  test(`a running job that was promoted ahead of its \`${name}\` is exported as due`, async () => {
    const rig = new EngineRig();
    rig.task("work", () => new Promise(() => undefined));
    await rig.add("job", { task: "work", ...options });
    await Promise.all([rig.commands.promote("job"), rig.clock.advance(1)]);
    assert.is(rig.view("job").state, "running");
    assert.is(timerLine(rig.engine.data, 0, false).anchorMs, anchorMs);
    rig.crash();
  });
}

test.run();
