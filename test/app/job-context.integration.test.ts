/** A job's context, events, and log lines say which job, task, and queue they're about, wherever the handler runs. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { deploy, modes, skipReasonOf } from "../support/modes.ts";
import { freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

function identityOf({ jobId, task, queue }: { jobId?: unknown; task?: unknown; queue?: unknown }): string {
  return `${jobId} ${task} ${queue}`;
}

for (const mode of modes) {
  const test = suite(`job context in ${mode} mode`, 60_000);
  test.skipRest(skipReasonOf(mode));

  test("handlers, retry.when, events, and the failure log all name the job", async () => {
    const logged: string[] = [];
    const warn = (fields: object) => void ("runId" in fields && logged.push(identityOf(fields as object)));
    const { kron, close } = await deploy(mode, { logger: { ...quiet, warn } });
    try {
      const events: string[] = [];
      for (const name of ["job:completed", "job:failed", "job:dead"] as const) {
        kron.on(name, (event: object) => events.push(`${name} ${identityOf(event)}`));
      }
      const reported = once(kron, "job:progress");

      const decided: string[] = [];
      kron.queue("mail", { concurrency: 1 });
      kron.task(
        "send",
        { queue: "mail", retry: { when: (_error, _attempt, context) => decided.push(identityOf(context)) < 2 && 1 } },
        (context) => {
          if (context.payload === "fail") throw new Error("Bounced");
          context.progress({ sent: 2, at: new Date(0) });
          return identityOf(context);
        },
      );

      await kron.enqueue("send", "pass", { id: "a" });
      assert.strictEqual((await kron.jobs.finished("a")).result, "a send mail");
      const [progress] = await reported;
      assert.strictEqual(identityOf(progress), "a send mail");
      assert.deepEqual(progress.data, { sent: 2, at: new Date(0).toISOString() });

      // Each occurrence of a timer is a job too.
      await kron.schedule("daily", { task: "send", every: "1d" });
      const occurrence = await kron.timers.trigger("daily");
      await occurrence.finished();

      await kron.enqueue("send", "fail", { id: "b" });
      await until(() => events.some((event) => event.startsWith("job:dead")), "the job is dead");
      const failures = ["b send mail", "b send mail"];
      assert.deepEqual(decided, failures);
      assert.deepEqual(events, [
        "job:completed a send mail",
        `job:completed ${occurrence.id} send mail`,
        "job:failed b send mail",
        "job:failed b send mail",
        "job:dead b send mail",
      ]);

      // A supervisor or server has its own logger.
      const expected = /supervised|server/.test(mode) ? [] : failures;
      await until(() => logged.length >= expected.length, "the failures are logged");
      assert.deepEqual(logged, expected);
    } finally {
      await close();
    }
  });

  test.run();
}

const test = suite("job context", 60_000);

test("a module gets its job's ID and reports progress objects, in a thread or a process", async () => {
  const { kron, close } = await deploy("embedded");
  const module = `${freshDirectory()}-progress.mjs`;
  writeFileSync(module, "export default ({ jobId, task, progress }) => progress({ jobId, task, fraction: 0.5 });");
  try {
    for (const isolate of ["thread", "process"] as const) {
      const reported = once(kron, "job:progress");
      await kron.schedule(isolate, { module, isolate, after: 0 });
      const [{ jobId, fraction, data }] = await reported;
      assert.deepEqual([jobId, fraction, data], [isolate, 0.5, { jobId: isolate, fraction: 0.5 }]);
    }
  } finally {
    await close();
  }
});

test("progress that can't be stored is reported once, and doesn't fail a tenant's job", async () => {
  const { kron, close } = await deploy("embedded");
  try {
    const events: string[] = [];
    kron.on("log", ({ level, tenant, jobId }) => events.push(`${level} ${tenant} ${jobId}`));
    kron.on("job:progress", () => events.push("progress"));
    const circular: { self?: object } = {};
    circular.self = circular;
    kron.task("report", ({ progress }) => {
      for (const value of [circular, { text: "é".repeat(3_000) }, [1], { count: 1n }, () => 1]) progress(value);
    });

    const completed = once(kron, "job:completed");
    await kron.tenant("acme").enqueue("report", undefined, { id: "a" });
    assert.strictEqual(identityOf((await completed)[0]), "a report report");
    assert.deepEqual(events, ["warn acme a"]);
  } finally {
    await close();
  }
});

test.run();
