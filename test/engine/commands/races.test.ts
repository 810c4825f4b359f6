/** Changes to a job that race with a resend, a failover, or the start of an attempt. */

import { equal, is } from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { Enqueuer } from "../../../src/engine/commands/enqueuer.ts";
import { EngineRig, Work } from "../../support/engine-rig.ts";
import { RigApp } from "../../support/rig-app.ts";
import { suite } from "../../support/suite.ts";

const test = suite("racing changes");

test("a resent unique enqueue runs once, whether it arrives with the original or after the job has run", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 10);
  const enqueue = (requestId: string) => {
    const job = rig.registrationOf("t", { task: "index", after: 0 });
    return new Enqueuer(rig.engine).enqueueOnce([{ ...job, intent: "coalesce" }], false, requestId);
  };
  const runCounts: number[] = [];
  for (const requestIds of [["a", "a"], ["a"], ["b", "b"], ["b"]]) {
    rig.task("index", work.run);
    await rig.settle(Promise.all(requestIds.map(enqueue)));
    await rig.clock.advance("1s");
    runCounts.push(work.startedAt.length);
    rig.restart();
  }
  equal(runCounts, [1, 1, 2, 2]);
});

test("the next leader repeats an abort that never reached the app", async () => {
  const rig = new EngineRig();
  const app = await RigApp.start(rig, { isRemote: true });
  const work = new Work(rig, 60_000);
  await app.add("t", { after: 0 }, work.run);
  app.cut();
  await rig.settle(rig.commands.cancel("t", true));
  rig.restart();
  is(work.executing, 1);
  await app.connect();
  equal([work.executing, rig.historySummary("t")], [0, ["CANCELLED(timer-cancelled) @0"]]);
});

test("options inherited at the start of a retry don't roll back an edit in flight", async () => {
  const rig = new EngineRig();
  const payloads: unknown[] = [];
  rig.task("mail", ({ attempt, payload }) => {
    payloads.push(payload);
    if (attempt === 1) throw new Error("no connection");
  });
  const job = { task: "mail", at: rig.clock.nowMs(), retry: { base: "10s", jitter: false } } as const;
  await rig.add("t", { ...job, payload: "old" });
  rig.engine.taskDefaults.set("mail", { timeout: "1m" });
  rig.log.isHeld = true;
  const edit = rig.commands.schedules.scheduleWithLock("t", () => ({
    ...rig.registrationOf("t", { ...job, payload: "new", timeout: "5s" }),
    intent: "edit",
  }));
  await rig.clock.advance("11s");
  rig.log.release();
  await rig.settle(edit);
  const kinds = rig.store.entries().flatMap(([, ...records]) => records.map(([kind]) => kind));
  is(kinds.indexOf(Kind.TIMER_OPTIONS_INHERITED) > kinds.indexOf(Kind.TIMER_UPDATED), true, "the two raced");
  equal([payloads, rig.row("t").definition.timeoutMs], [["old", "new"], 5_000]);
});

test("retry() of a cancelled follow-up doesn't reuse the key of the run that it superseded", async () => {
  const rig = new EngineRig();
  const work = new Work(rig, 1_000);
  await rig.add("t", { after: 0, payload: "first" }, work.run);
  await rig.add("t", { after: "1h", payload: "second" }, work.run);
  await rig.settle(rig.commands.cancel("t", true));
  await rig.clock.advance("1s");
  await rig.settle(rig.changeJob("t", "retry"));
  equal(
    work.contexts.map(({ payload }) => payload),
    ["first", "second"],
  );
  is.not(work.contexts[0]?.idempotencyKey, work.contexts[1]?.idempotencyKey);
});

test.run();
