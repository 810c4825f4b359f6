import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { NonRetriableError } from "../../../src/index.ts";
import { kronAsync } from "../../bin/kron-process.ts";
import { deploy, modes, skipReasonOf } from "../../support/modes.ts";
import { suite } from "../../support/suite.ts";
import { historyBytes } from "./full-history.ts";

const test = suite("a busy app's dead dependents");

for (const mode of modes.filter((each) => each.endsWith("leader") && skipReasonOf(each) === undefined)) {
  test(`${mode}: all outlast the successes around their inputs`, async () => {
    const { kron, cliFlags, close } = await deploy(mode, { history: { size: historyBytes } });
    try {
      let isBroken = true;
      kron.task("filler", () => randomBytes(historyBytes / 8));
      kron.task("count", ({ payload }) => payload);
      kron.task("dependent", async ({ dependencies }) => {
        if (isBroken) throw new NonRetriableError("The database is down");
        return (await dependencies())[0]?.result;
      });

      const jobs = [];
      for (let at = 0; at < 20; at++) {
        const job = await kron.enqueue("dependent", null, { dependsOn: [await kron.enqueue("count", at)] });
        await assert.rejects(job.result());
        await (await kron.enqueue("filler")).result();
        await kron.checkpoint();
        jobs.push(job);
      }

      isBroken = false;
      await kron.jobs.retryMany({ task: "dependent" });
      assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), [...jobs.keys()]);
      const doctor = await kronAsync(["doctor", ...cliFlags]);
      assert.strictEqual(doctor.exitCode, 0, doctor.stdout);
      assert.match(doctor.stdout, /pruned/);
    } finally {
      await close();
    }
  });
}

test.run();
