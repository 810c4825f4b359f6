import * as assert from "uvu/assert";
import { defaultRetention } from "../../src/core/model/runs/history.ts";
import { History } from "../../src/history/history.ts";
import { HistoryWriter, maxLagBytes } from "../../src/history/history-writer.ts";
import { SegmentFiles } from "../../src/history/segment-files.ts";
import { EngineRig, Work } from "../support/engine-rig.ts";
import { SimDisk } from "../support/sim-disk.ts";
import { suite } from "../support/suite.ts";

const test = suite("history back pressure");
const payload = "x".repeat(100_000);
const jobCount = Math.ceil((2 * maxLagBytes) / payload.length);

/** Drains a backlog until the history falls behind. Its writes hang until `resume`, and then succeed or fail. */
async function drainUntilBehind(outcome: "succeed" | "fail") {
  const rig = new EngineRig({ concurrency: 1 });
  const disk = new SimDisk();
  disk.createDirectory("/data");
  const archive = new SegmentFiles({ directory: "/data", disk, count: 0, retention: defaultRetention });
  let resume = (): void => undefined;
  const resumed = new Promise<void>((resolve) => {
    resume = resolve;
  });
  archive.append = async () => {
    await resumed;
    if (outcome === "fail") throw new Error("EIO");
  };
  rig.runHistory = new History({ state: rig.engine.state, archive, retention: defaultRetention, clock: rig.clock });
  const writer = new HistoryWriter(rig.runHistory, () => undefined);

  for (let n = 0; n < jobCount; n++) await rig.add(`job-${n}`, { task: "work", after: 0, payload });
  const work = new Work(rig, 1);
  rig.task("work", work.run);
  await rig.clock.advance("1s");

  return { rig, work, writer, resume };
}

for (const outcome of ["succeed", "fail"] as const) {
  test(`jobs wait for a history that has fallen behind, and continue once its writes ${outcome}`, async () => {
    const { rig, work, writer, resume } = await drainUntilBehind(outcome);
    assert.ok(work.startedAt.length < jobCount);
    assert.ok(rig.runHistory.recent.waitingBytes < 1.25 * maxLagBytes);

    resume();
    while (rig.runHistory.catchingUp !== undefined) {
      await rig.runHistory.catchingUp;
      await rig.clock.advance("1s");
    }

    assert.is(work.startedAt.length, jobCount);
    await writer.close();
  });
}

test.run();
