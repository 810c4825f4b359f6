import { equal } from "uvu/assert";
import type { TaskView } from "../../../src/contract/results/results.ts";
import { NonRetriableError } from "../../../src/core/model/items/retry.ts";
import { Kind } from "../../../src/core/model/record.ts";
import type { TimerRow } from "../../../src/core/views/views.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task list");

test("task.list shows each task's processes and its waiting, running, retrying and dead counts", async () => {
  const service = new ServiceRig();
  const { rig } = service;
  equal(await service.call("task.list"), []);
  rig.task("mail", ({ payload }) => {
    if (payload === "hang") return new Promise(() => undefined);
    if (payload === "never") throw new NonRetriableError("No such mailbox");
    if (payload === "later") throw new Error("Busy");
    return payload;
  });
  rig.task("idle", () => undefined);
  rig.engine.logWriter.propose([Kind.WORKER_REGISTERED, "acme\u241fw", ["mail"], 60_000]);
  const jobs = ["hang", "hang", "never", "later", "done"].map((payload) => ({ task: "mail", payload }));
  await service.call("job.enqueue", { jobs: [...jobs, { task: "print" }] });
  await rig.add("tomorrow", { after: "1d", task: "print" });
  await rig.add("callback", { every: "1d" });
  await rig.clock.advance("10ms");
  const none = {
    pids: [],
    processes: [],
    workers: [],
    waitingCount: 0,
    runningCount: 0,
    retryingCount: 0,
    deadCount: 0,
    delayedBy: null,
  };
  equal(await service.call("task.list"), [
    { ...none, task: "idle", pids: [5], processes: [null] },
    {
      ...none,
      task: "mail",
      pids: [5],
      processes: [null],
      workers: ["w"],
      runningCount: 2,
      retryingCount: 1,
      deadCount: 1,
    },
    {
      ...none,
      task: "print",
      waitingCount: 1,
      delayedBy: 'no process handles task "print"',
      delays: [{ kind: "noProcess", task: "print" }],
    },
  ]);
});

test("task.list counts a dead job once, and only until it's retried", async () => {
  const service = new ServiceRig();
  const { rig } = service;
  let failuresLeft = 2;
  rig.task("mail", () => {
    if (failuresLeft-- > 0) throw new NonRetriableError("No route");
  });
  rig.task("report", () => Promise.reject(new NonRetriableError("No data")));
  await service.call("job.enqueue", { jobs: [{ task: "mail", id: "mail" }] });
  await rig.add("report", { every: "1m", task: "report", times: 1 });
  const deadCounts = async (): Promise<number[]> => {
    await rig.clock.advance("5m");
    return ((await service.call("task.list")) as TaskView[]).map(({ deadCount }) => deadCount);
  };
  equal(await deadCounts(), [1, 1]);
  await service.call("job.act", { id: "mail", action: "retry" });
  equal(await deadCounts(), [1, 1]);
  await service.call("job.act", { id: "mail", action: "retry" });
  await service.call("job.change", { timer: "report", action: "dismiss" });
  await rig.add("once", { after: 0, task: "report" });
  equal(await deadCounts(), [0, 1]);
  await rig.add("once", { after: "1d", task: "report" });
  equal(await deadCounts(), [0, 0]);
});

test("task.list and timer.get report the limit that's blocking waiting jobs", async () => {
  const service = new ServiceRig();
  const { rig } = service;
  const hang = (): Promise<void> => new Promise(() => undefined);
  rig.task("encode", hang, { concurrency: 1 });
  rig.task("mail", () => undefined, { rate: "2/1m" });
  rig.task("print", () => undefined, { rate: "2/1m" });
  const jobs = ["encode", "mail", "print"].flatMap((task) => [1, 2, 3].map((n) => ({ task, id: `${task}${n}` })));
  await service.call("job.enqueue", { jobs: jobs.filter(({ id }) => id !== "print3") });
  await rig.clock.advance("10ms");
  const concurrency = "concurrency limit of 1 per process (set in code)";
  const rate = "rate limit of 2 per 1m (set in code) until 2026-01-01T00:01:00.000Z";
  const tasks = (await service.call("task.list")) as TaskView[];
  equal(
    tasks.map(({ task, waitingCount, delayedBy }) => [task, waitingCount, delayedBy]),
    [
      ["encode", 2, concurrency],
      ["mail", 1, rate],
      ["print", 0, null],
    ],
  );
  const limitOf = async (id: string) =>
    ((await service.call("timer.get", { id, includeJobs: true })) as TimerRow).timer.delayedBy ?? null;
  equal(await Promise.all(["encode1", "encode2", "mail3", "print1"].map(limitOf)), [null, concurrency, rate, null]);
});

test("timer.get reports when no process handles a due timer's task", async () => {
  const service = new ServiceRig();
  await service.call("job.enqueue", { jobs: [{ task: "mail", id: "mail" }] });
  await service.rig.clock.advance("1m");
  const { delayedBy } = ((await service.call("timer.get", { id: "mail", includeJobs: true })) as TimerRow).timer;
  equal(delayedBy, 'no process handles task "mail"');
});

test("timer.get reports when all slots are busy, for callbacks, tasks and triggered runs", async () => {
  const service = new ServiceRig({ concurrency: 1 });
  const { rig } = service;
  const hang = (): Promise<void> => new Promise(() => undefined);
  rig.task("mail", hang);
  await rig.add("hog", { after: 0 }, hang);
  await rig.clock.advance("1s");
  for (const id of ["due", "later"]) await rig.add(id, { after: id === "due" ? 0 : "1h" });
  await rig.add("triggered", { every: "1h" });
  await service.call("job.enqueue", { jobs: [{ task: "mail", id: "mail" }] });
  await service.call("timer.trigger", { id: "triggered" });
  await rig.clock.advance("1s");
  const reasonOf = async (id: string) =>
    ((await service.call("timer.get", { id, includeJobs: true })) as TimerRow).timer.delayedBy ?? null;
  const full = "all slots are busy: 1 per process, which its queues share (set in code)";
  equal(await Promise.all(["hog", "due", "later", "triggered", "mail"].map(reasonOf)), [null, full, null, full, full]);
});

test("task.list and timer.get report the limit blocking a retry only once it's due", async () => {
  const service = new ServiceRig();
  const { rig } = service;
  const fail = (): never => {
    throw new Error("busy");
  };
  rig.task("mail", fail, { rate: "1/1h" });
  await service.call("job.enqueue", { jobs: [{ task: "mail", id: "mail" }] });
  const limits = async () => {
    const [task] = (await service.call("task.list")) as TaskView[];
    return [
      task?.delayedBy,
      ((await service.call("timer.get", { id: "mail", includeJobs: true })) as TimerRow).timer.delayedBy ?? null,
    ];
  };
  await rig.clock.advance("10s");
  equal(await limits(), [null, null]);
  await rig.clock.advance("1m");
  const rate = "rate limit of 1 per 1h (set in code) until 2026-01-01T01:00:00.000Z";
  equal(await limits(), [rate, rate]);
});

test.run();
