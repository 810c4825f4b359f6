import assert from "node:assert/strict";
import { kronAsync } from "../bin/kron-process.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("triggering a timer that has no room");
test.after(removeDirectories);

// The task has no handler, so its jobs never finish.
const report = { every: "1h", task: "report", overlap: "skip" } as const;

test("an app that triggers at startup boots with its last job unfinished", async () => {
  const dataDir = freshDirectory();
  for (const isDuplicate of [false, true, true]) {
    await using kron = createKron({ dataDir });
    await kron.schedule("report", report);
    await kron.start();
    assert.equal((await kron.timers.trigger("report")).isDuplicate, isDuplicate);
  }
});

for (const mode of modes) {
  test.skipRest(skipReasonOf(mode));
  test(mode, async () => {
    const { kron, cliFlags, close } = await deploy(mode);
    try {
      for (const [overlap, code] of [
        ["skip", "KRON_TIMER_STATE"],
        ["delay", "KRON_LIMIT_REACHED"],
      ] as const) {
        await kron.schedule(overlap, { ...report, overlap });
        const [first, second] = await Promise.all([kron.timers.trigger(overlap), kron.timers.trigger(overlap)]);
        assert.deepEqual([first.isDuplicate, second.isDuplicate, second.id], [false, true, first.id]);
        await assert.rejects(kron.timers.trigger(overlap, { payload: 1 }), { code });
      }

      const { items } = await kron.timers.triggerMany({ ids: ["skip", "delay"] });
      assert.deepEqual(
        items.map(({ code }) => code),
        [undefined, undefined],
      );
      const { exitCode, stdout } = await kronAsync(["timer", "trigger", "skip", "--json", ...cliFlags]);
      assert.deepEqual([exitCode, JSON.parse(stdout).action], [0, "unchanged"]);
      assert.equal(await kron.jobs.count({ task: "report" }), 2);
    } finally {
      await close();
    }
  });
}

test.run();
