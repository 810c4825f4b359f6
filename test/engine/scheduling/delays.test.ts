/** The scheduler's answer to "why isn't this running?", for a job, its queue, and a timer. */

import { once } from "node:events";
import { equal, is, match } from "uvu/assert";
import { internalsOf } from "../../../src/app/kron-internals.ts";
import { delayLines } from "../../../src/contract/text/job-text.ts";
import { describeStep } from "../../../src/contract/text/step-record.ts";
import { batch, type RunContext } from "../../../src/index.ts";
import { createTestKron, VirtualClock } from "../../../src/testing.ts";
import { Releases } from "../../app/deploys/releases.ts";
import { EngineRig } from "../../support/engine-rig.ts";
import { createKron, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { WorkerRig } from "../../support/worker-rig.ts";

const test = suite("delays");
const hang = ({ signal }: RunContext): Promise<unknown> => once(signal, "abort");
const times = { nowMs: 0, when: () => "noon", at: () => "at noon" };

test("a queue without limits reports the slots of its process, until an override takes their place", async () => {
  const clock = new VirtualClock();
  await using kron = createKron({ clock });
  const task = kron.task("slow", hang);
  await kron.start();
  const jobs = await task.enqueueMany(Array.from({ length: 100 }, () => ({ payload: null })));
  await clock.advance("1s");
  const read = async () => {
    const { queue, usage } = await internalsOf(kron).execute("queue.details", { queue: "slow" }, null);
    equal((await jobs.at(-1)?.get())?.delays, queue.delays);
    return [queue.delays, queue.sharedSlots, usage?.sharedSlots];
  };
  equal(await read(), [[{ kind: "concurrency", scope: "process", limit: 64, setBy: "default" }], 64, 64]);

  await task.queue.update({ concurrency: 20 });
  equal(await read(), [[{ kind: "concurrency", scope: "queue", limit: 20, setBy: "override" }], undefined, 0]);
  await kron.shutdown({ drain: 0 });
});

test("a batch uses one slot", async () => {
  const kron = await createTestKron();
  const task = kron.task(
    "index",
    { concurrency: 1 },
    batch({ size: 10, wait: "1s" }, (_, { signal }) => once(signal, "abort")),
  );
  await task.enqueueMany(Array.from({ length: 30 }, () => ({ payload: null })));
  await kron.clock.advance("1s");

  const { queue, usage } = await internalsOf(kron).execute("queue.details", { queue: "index" }, null);
  equal([queue.running, usage?.concurrency, usage?.globalConcurrency], [10, 1, 1]);
  await kron.shutdown();
});

test("a job that isn't due lists the pause that it would meet, and the previous release's answer still reads", async () => {
  await using kron = await createTestKron();
  const task = kron.task("mail", noop);
  await task.enqueue(undefined, { id: "later", after: "1m" });
  await task.queue.pause({ for: "1h" });

  const explain = () => internalsOf(kron).execute("job.explain", { id: "later" }, null);
  const early = await explain();
  equal([early.job.delays, delayLines(early, times)], [undefined, ['Queue "mail" is paused until noon.']]);

  await kron.clock.advance("2m");
  const { delays: _, job, ...due } = await explain();
  const old = { ...due, job: { ...job, delays: undefined, delayedBy: "rate 1/1h" } };
  equal(delayLines(old, times), ["Rate 1/1h."]);
});

test("a wait says that its signal has arrived while a pause holds the job", async () => {
  await using kron = await createTestKron();
  const task = kron.task("order", ({ waitFor }) => waitFor("approval", { timeout: "1d" }));
  await task.enqueue(undefined, { id: "order" });
  await kron.runJobs();
  const describeWait = async (): Promise<string> => {
    const wait = (await kron.jobs.steps("order")).steps.find(({ kind }) => kind === "waitFor");
    return wait === undefined ? "" : describeStep(wait, kron.clock.nowMs());
  };
  match(await describeWait(), "times out");

  await task.queue.pause();
  await kron.jobs.signal("order", "approval", true);
  match(await describeWait(), "Signal arrived");
});

test("after a day of downtime, a job says how long Kron waits to trust the clock", async () => {
  await using app = new Releases();
  await (await app.deploy()).enqueue("send", null, { id: "reminder", after: "1h" });
  await app.stop("2d");
  const untilMs = app.clock.nowMs() + 60_000;
  const kron = await app.deploy(undefined, "1s");
  equal((await kron.jobs.get("reminder"))?.delays, [{ kind: "clock", untilMs }]);

  await app.clock.advanceTo(untilMs);
  is((await kron.jobs.get("reminder"))?.state, "completed");
});

test("a lost worker is named, but only to its own tenant", async () => {
  const rig = new EngineRig();
  const workers = new WorkerRig(rig);
  await rig.settle(workers.api.registerWorker({ id: "w", tenant: "acme", tasks: ["mail"] }));
  const { delays } = rig.engine.scheduler;
  is(delays.ofTask("mail", "acme").length, 0);

  await rig.clock.advance("10m");
  equal(delays.ofTask("mail", "acme"), [{ kind: "noProcess", task: "mail", lostWorker: "w" }]);
  equal(delays.ofTask("mail", "globex"), [{ kind: "noProcess", task: "mail" }]);
});

test("a lost worker isn't blamed once its replacement has shut down", async () => {
  const rig = new EngineRig();
  const { api } = new WorkerRig(rig);
  const { delays } = rig.engine.scheduler;
  await rig.settle(api.registerWorker({ id: "crashed", tenant: null, tasks: ["mail"] }));
  await rig.clock.advance("10m");
  await rig.settle(api.registerWorker({ id: "unrelated", tenant: null, tasks: ["resize"] }));
  equal(delays.ofTask("mail", null), [{ kind: "noProcess", task: "mail", lostWorker: "crashed" }]);

  for (const tasks of [["mail"], []]) await rig.settle(api.registerWorker({ id: "replacement", tenant: null, tasks }));
  equal(delays.ofTask("mail", null), [{ kind: "noProcess", task: "mail" }]);
  await rig.clock.advance("10m");
  equal(delays.ofTask("mail", null), [{ kind: "noProcess", task: "mail" }]);
});

test.run();
