import * as assert from "uvu/assert";
import { EngineRig } from "../../support/engine-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("wait logging");

test("logs why a due timer is waiting, but only at debug level", async () => {
  for (const isDebugEnabled of [true, false]) {
    const lines = new Set<string>();
    const debug = (fields: object): void => void lines.add(Object.values(fields).join(": "));
    const rig = new EngineRig({ concurrency: 1, logger: { debug, isLevelEnabled: () => isDebugEnabled } });
    await rig.add("busy", { every: "1h", overlap: "queue" }, () => rig.sleep(60_000));
    await rig.settle(rig.commands.trigger("busy"));
    await rig.add("second", { after: "2s" });
    await rig.add("idle", { after: "1h" });
    await rig.add("alone", { after: "3s" });
    rig.leave("alone");
    await rig.clock.advance("4s");
    await rig.settle(rig.commands.trigger("busy"));
    await rig.clock.advance("5s");
    const expected = [
      "second: all slots are busy: 1 per process, which its queues share (set in code)",
      "busy: waiting for its other runs",
      "alone: no process has registered its callback",
    ];
    assert.equal([...lines], isDebugEnabled ? expected : []);
  }
});

test.run();
