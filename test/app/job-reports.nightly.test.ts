/** In events, metrics, and logs, an enqueued job is never a timer. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { until } from "../../scripts/harness/deadline.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { suite } from "../support/suite.ts";

const names = ["job:completed", "job:failed", "job:dead", "job:cancelled", "job:progress", "run", "log"] as const;

for (const mode of modes) {
  const test = suite(`job reports in ${mode} mode`, 60_000);
  test.skipRest(skipReasonOf(mode));

  test("an app that only enqueues jobs hears nothing about timers", async () => {
    const reports: unknown[] = [];
    const report = (...args: unknown[]) => void reports.push(args);
    const { kron, close } = await deploy(mode, {
      logger: { debug: report, info: report, warn: report, error: report },
    });
    try {
      const heard = new Set<string>();
      const cancelled: string[] = [];
      for (const name of [...names, "timer"] as const) {
        kron.on(name, (event: object) => {
          report(event);
          heard.add(`${name} ${Reflect.get(event, "tenant")} ${Reflect.get(event, "group")}`);
        });
      }
      kron.on("job:cancelled", ({ jobId }) => cancelled.push(jobId));

      let isHanging = false;
      kron.task("mail", { retry: false }, async ({ jobId, log, progress, signal }) => {
        log.info("Sending");
        progress(0.5);
        if (jobId === "sent") return;

        if (jobId === "hanging") {
          isHanging = true;
          await once(signal, "abort");
        }
        // A real stack may mention Node's timers.
        throw Object.assign(new Error("Bounced"), { stack: "Error: Bounced" });
      });

      const acme = kron.tenant("acme");
      const group = "eu";
      await kron.metrics();
      for (const id of ["later", "removed"]) await acme.enqueue("mail", null, { id, group, after: "1h" });
      await acme.jobs.pause("later");
      await acme.jobs.cancel("later");
      await acme.jobs.remove("removed");
      for (const id of ["sent", "bounced"]) await (await acme.enqueue("mail", null, { id, group })).finished();
      await acme.enqueue("mail", null, { id: "hanging", group });
      await until(() => isHanging, "the handler hangs");
      await acme.jobs.cancel("hanging", { abort: true });
      await until(() => cancelled.includes("hanging"), "the job is cancelled");

      assert.deepEqual(cancelled, ["later", "removed", "hanging"]);
      assert.deepEqual(heard, new Set(names.map((name) => `${name} acme eu`)));
      assert.doesNotMatch(JSON.stringify(reports), /timer/i);
      assert.doesNotMatch(await kron.metrics(), /^\S*timer\S* [1-9]/im);
      assert.deepEqual((await kron.runtime()).timers, 0);
    } finally {
      await close();
    }
  });

  test.run();
}
