import { equal, is, match, not, ok } from "uvu/assert";
import { executeOperation, type HandlerName } from "../../../src/api/handlers.ts";
import type { InputOf } from "../../../src/contract/operations.ts";
import {
  confirmJobAction,
  describeJobRow,
  describeNoAttempts,
  explainJob,
} from "../../../src/contract/text/job-text.ts";
import { maxTimelineEntries } from "../../../src/core/views/step-views.ts";
import { NonRetriableError, SnoozeError } from "../../../src/index.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("views of steps and waits");
const hourMs = 3_600_000;
const id = "a";

function setUp(handler: Parameters<ServiceRig["rig"]["task"]>[1]) {
  // Replaying a step takes a turn of the event loop, which the clock mustn't mistake for idling.
  const { rig, runtime } = new ServiceRig({ idleTurns: 16 });
  const context = { ...runtime, engine: rig.engine, commands: rig.commands, history: rig.runHistory };
  rig.task("work", handler);
  const call = async <Name extends HandlerName>(name: Name, input: InputOf<Name>) => {
    const result = executeOperation(context, name, input, null);
    await rig.settle(result);
    await rig.clock.settle();
    return result;
  };
  const enqueue = (options = {}) => call("job.enqueue", { jobs: [{ task: "work", id, ...options }] });
  return { rig, call, enqueue, times: { nowMs: rig.clock.nowMs(), when: String, at: String } };
}

test("a timeline has every kind of entry, with times, but no values or numbering", async () => {
  const { rig, call, enqueue, times } = setUp(async ({ step, sleep, waitFor }) => {
    for (const n of [1, 2]) await step(`ask${n}`, () => "private");
    await step("try", () => Promise.reject(new NonRetriableError("no"))).catch(() => undefined);
    await sleep("nap", "1h");
    await waitFor("reply", { timeout: "1h" });
    await sleep("nap", "1h");
  });
  await enqueue();
  await rig.clock.advance(2 * hourMs);
  await call("job.signal", { id, name: "early", value: "private" });

  const job = await call("job.get", { id });
  ok(job);
  equal(
    job.timeline?.map(({ kind, name, atMs }) => `${kind} ${name} ${(atMs - times.nowMs) / hourMs}`),
    ["step ask1 0", "step ask2 0", "failure try 0", "sleep nap 1", "timeout reply 2", "signal early 2"],
  );
  equal([job.steps, job.waitingFor], [["ask1", "ask2"], { kind: "sleep", name: "nap" }]);
  not.match(JSON.stringify(await call("job.explain", { id })), "private");

  await call("job.act", { id, action: "cancel" });
  const cancelled = await call("job.get", { id });
  equal([cancelled?.timeline, cancelled?.waitingFor], [job.timeline, undefined]);
});

test("a long timeline keeps its latest entries", async () => {
  const { call, enqueue } = setUp(async ({ step, sleep }) => {
    await Promise.all(Array.from({ length: maxTimelineEntries + 2 }, (_, n) => step(`s${n}`, () => n)));
    await sleep("nap", "1h");
  });
  await enqueue();
  const { timeline, omittedTimelineCount } = (await call("job.get", { id })) ?? {};
  equal([timeline?.length, timeline?.[0]?.name, omittedTimelineCount], [maxTimelineEntries, "s2", 2]);
});

test("lists, explanations, and confirmations name a wait, until its signal arrives", async () => {
  const { call, enqueue, times } = setUp(({ waitFor }) => waitFor("approval", { timeout: "1h" }));
  await enqueue();
  const details = await call("job.explain", { id });
  const { rows } = await call("job.table", { state: "scheduled" });
  match(explainJob(details, times), new RegExp(`approval.*${times.nowMs + hourMs}`));
  match(rows.map((row) => describeJobRow(row, times).detail).join(), "approval");
  for (const jobs of [id, 2])
    for (const named of [rows, []]) match(confirmJobAction("runNow", "scheduled", jobs, named).description, "time out");

  await call("job.act", { id, action: "pause" });
  match(explainJob(await call("job.explain", { id }), times), "approval");
  await call("job.signal", { id, name: "approval" });
  is((await call("job.get", { id }))?.waitingFor, undefined);
});

test("a snoozed job says that it ran", async () => {
  const { call, enqueue, times } = setUp(() => Promise.reject(new SnoozeError("1h")));
  await enqueue();
  match(describeNoAttempts(await call("job.explain", { id }), times), "snoozed");
});

for (const state of ["running", "scheduled"]) {
  test(`every view of a ${state} job with a follow-up describes its current run`, async () => {
    const { call, enqueue } = setUp(({ sleep }) =>
      state === "running" ? new Promise(() => undefined) : sleep("nap", "1h"),
    );
    await enqueue({ payload: "first", cost: 2 });
    await enqueue({ payload: "second", cost: 3, unique: "waiting" });

    const job = await call("job.get", { id });
    equal([job?.state, job?.payload, job?.cost, job?.followUp], [state, "first", 2, { payload: "second" }]);
    const { payload, followUp } = await call("job.explain", { id });
    equal([payload, followUp], ["first", { payload: "second" }]);
    const timer = (await call("timer.get", { id, includeJobs: true }))?.timer;
    equal([timer?.payload, timer?.followUp, timer?.options.payload], ["first", followUp, "second"]);
    is((await call("job.count", { query: "first" })).count, 1);

    await call("job.copy", { id, copyId: "copy" });
    const copy = await call("job.get", { id: "copy" });
    equal([copy?.payload, copy?.cost], ["first", 2]);
  });
}

test.run();
