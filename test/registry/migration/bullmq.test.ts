import { once } from "node:events";
import { until } from "../../../scripts/harness/deadline.ts";
import { guideSuite, importPeer, type PeerContext } from "./guide.ts";
import { dayMs, fail, listAfterCancel, listPageSizes, outcomeOf, recordMail, sixtyItems } from "./queues.ts";
import { useServers } from "./servers.ts";

interface Job {
  readonly id: string;
  readonly name: string;
  readonly data: unknown;
  readonly attemptsMade: number;
  getState(): Promise<string>;
  promote(): Promise<void>;
  updateData(data: unknown): Promise<void>;
  moveToCompleted(result: unknown, token: string, fetchNext: false): Promise<unknown>;
  moveToFailed(error: Error, token: string): Promise<unknown>;
}

interface Queue {
  add(name: string, data: unknown, options?: object): Promise<Job>;
  remove(id: string): Promise<unknown>;
  pause(): Promise<void>;
  resume(): Promise<void>;
  drain(): Promise<void>;
  getJobs(): Promise<Job[]>;
  getWaiting(): Promise<Job[]>;
  getDelayed(): Promise<Job[]>;
  upsertJobScheduler(id: string, schedule: object): Promise<Job>;
  removeJobScheduler(id: string): Promise<unknown>;
  getJobSchedulers(): Promise<unknown[]>;
  close(): Promise<void>;
}

interface Worker {
  getNextJob(token: string, options: object): Promise<Job | undefined>;
  startStalledCheckTimer(): Promise<void>;
  close(force: true): Promise<void>;
}

interface BullMq {
  readonly Queue: new (name: string, options: object) => Queue;
  readonly Worker: new (name: string, processor: null, options: object) => Worker;
  readonly FlowProducer: new (options: object) => { add(flow: object): Promise<unknown>; close(): Promise<void> };
}

const bullmq = await importPeer<BullMq>(["bullmq@6.9.0", "ioredis@6.2.0"], "bullmq");
const test = guideSuite("bullmq");
const servers = useServers(test);

/** Opens a queue whose worker only takes jobs when asked, so that a scenario can tell when there are none. */
function open({ defer }: PeerContext, workerOptions: object = {}) {
  const connection = { host: "127.0.0.1", port: servers.redisPort };
  const queue = new bullmq.Queue("app", { connection });
  const worker = new bullmq.Worker("app", null, { connection, lockDuration: dayMs, ...workerOptions });
  defer(() => Promise.all([worker.close(true), queue.close()]));

  const ran: unknown[] = [];
  const take = () => worker.getNextJob("token", { block: false });
  const runJobs = async (): Promise<unknown[]> => {
    for (let job = await take(); job; job = await take()) {
      ran.push(job.data);
      if (job.data === "bad") await job.moveToFailed(new Error("No paper"), "token");
      else await job.moveToCompleted(null, "token", false);
    }
    return [...ran];
  };
  return { connection, queue, worker, take, runJobs };
}

test.scenario("a queue's pause and rate cover all of its job names", {
  quotes: [
    'kron.task("remind", { queue: "app" },',
    'kron.task("report", { queue: "app" },',
    '| `{ concurrency, limiter: { max: 10, duration: 60_000 } }` | `kron.queue(name, { concurrency, rate: "10/1m" })`. Only `rate` is shared between processes |',
    "| `queue.pause()`, `resume()` | `kron.queue(name)` has `pause()` and `resume()` |",
  ],
  async peer(context) {
    const { queue, runJobs } = open(context, { limiter: { max: 3, duration: dayMs } });
    await queue.pause();
    for (const name of ["remind", "report", "remind", "report"]) await queue.add(name, name);
    const paused = await runJobs();

    await queue.resume();
    return { paused, resumed: await runJobs() };
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran: string[] = [];
    const queue = kron.queue("app", { concurrency: 1, rate: "3/1d" });
    for (const name of ["remind", "report"]) kron.task(name, { queue: "app" }, () => void ran.push(name));
    await queue.pause();
    for (const name of ["remind", "report", "remind", "report"]) await kron.enqueue(name);
    await clock.advance("1s");
    const paused = [...ran];

    await queue.resume();
    await clock.advance("1s");
    return { paused, resumed: ran };
  },
  both: { paused: [], resumed: ["remind", "report", "remind"] },
});

test.scenario("draining keeps delayed jobs and retries", {
  quotes: ['| `queue.drain()` | `kron.queue(name).clear({ state: "waiting" })` |'],
  async peer(context) {
    const { queue, runJobs } = open(context);
    await queue.add("mail", "bad", { attempts: 3, backoff: dayMs });
    await runJobs();
    await queue.add("mail", "now");
    await queue.add("mail", "later", { delay: dayMs });

    await queue.drain();
    return (await queue.getJobs()).map((job) => job.data).sort();
  },
  async kron({ start, clock }) {
    const kron = await start();
    recordMail(kron);
    await kron.enqueue("mail", "bad");
    await clock.advance("1s");
    await kron.queue("mail").pause();
    await kron.enqueue("mail", "now");
    await kron.enqueue("mail", "later", { after: "1d" });

    await kron.queue("mail").clear({ state: "waiting" });
    const { items } = await kron.jobs.list({ state: ["waiting", "scheduled", "retrying"] });
    return items.map((job) => job.payload).sort();
  },
  both: ["bad", "later"],
});

for (const options of [{ deduplication: { id: "key" } }, { jobId: "key", removeOnComplete: true }]) {
  test.scenario(`${Object.keys(options)[0]} runs a completed job again, and leaves a backoff alone`, {
    quotes: [
      '| `{ jobId, removeOnComplete: true }`, `{ deduplication: { id } }` | `{ id, unique: "unfinished" }`. Unlike with `jobId`, a dead job frees its ID |',
    ],
    async peer(context) {
      const { queue, runJobs } = open(context);
      for (const data of ["first", "bad", "ignored"]) {
        await queue.add("mail", data, { ...options, attempts: 3, backoff: dayMs });
        await runJobs();
      }
      return runJobs();
    },
    async kron({ start, clock }) {
      const kron = await start();
      const ran = recordMail(kron);
      for (const payload of ["first", "bad", "ignored"]) {
        await kron.enqueue("mail", payload, { id: "key", unique: "unfinished" });
        await clock.advance("1s");
      }
      return ran;
    },
    both: ["first", "bad"],
  });
}

test.scenario("a dead job only keeps its jobId in BullMQ", {
  quotes: ["Unlike with `jobId`, a dead job frees its ID"],
  async peer(context) {
    const { queue, runJobs } = open(context);
    for (const data of ["bad", "next"]) {
      await queue.add("mail", data, { jobId: "key", removeOnComplete: true });
      await runJobs();
    }
    return runJobs();
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron, { maxAttempts: 1 });
    for (const payload of ["bad", "next"]) {
      await kron.enqueue("mail", payload, { id: "key", unique: "unfinished" });
      await clock.advance("1s");
    }
    return ran;
  },
  difference: { peer: ["bad"], kron: ["bad", "next"] },
});

test.scenario("a job that repeats its steps runs out of attempts", {
  quotes: [
    "| `job.updateData({ step })` in a processor | `saveCursor(step)`. Save only a position, not a timestamp: each new cursor resets the attempts |",
  ],
  async peer(context) {
    const { queue, take } = open(context);
    const added = await queue.add("import", {}, { attempts: 3 });
    for (let job = await take(); job; job = await take()) {
      for (const step of ["download", "parse"]) await job.updateData({ step });
      await job.moveToFailed(new Error("No paper"), "token");
    }
    return { hasFailed: (await added.getState()) === "failed" };
  },
  async kron({ start, clock }) {
    const kron = await start();
    kron.task("import", { maxAttempts: 3 }, async ({ saveCursor }) => {
      for (const step of ["download", "parse"]) await saveCursor(step);
      fail();
    });
    await kron.enqueue("import", {}, { id: "key" });
    await clock.advance("10m");
    return { hasFailed: (await kron.jobs.get("key"))?.state === "dead" };
  },
  both: { hasFailed: true },
});

test.scenario("only Kron counts an interrupted attempt", {
  quotes: [
    "| `job.attemptsMade` | `attempt`, which starts at 1 and counts interruptions too. Compare it with the context's `maxAttempts` |",
  ],
  async peer(context) {
    const { queue, worker, take } = open(context, { lockDuration: 50, stalledInterval: 100 });
    await queue.add("mail", {}, { attempts: 3 });
    const first = await take();

    await worker.startStalledCheckTimer();
    const second = await until(take, "the stalled job");
    return [first?.attemptsMade, second.attemptsMade];
  },
  async kron({ start, clock }) {
    const attempts: string[] = [];
    for (let boot = 0; boot < 2; boot++) {
      const kron = await start();
      kron.task("mail", { maxAttempts: 3 }, async ({ attempt, maxAttempts, signal }) => {
        attempts.push(`${attempt} of ${maxAttempts}`);
        await once(signal, "abort");
        signal.throwIfAborted();
      });
      await kron.enqueue("mail", {}, { id: "key" });
      await clock.advance("1m");
      await kron.shutdown({ drain: 0 });
    }
    return attempts;
  },
  difference: { peer: [0, 0], kron: ["1 of 3", "2 of 4"] },
});

test.scenario("only BullMQ runs a new interval at once", {
  quotes: [
    '| `{ every: 60_000 }` | `every: "1m", overlap: "skip"`. The first run is after one interval, not at once |',
  ],
  async peer(context) {
    const { queue, runJobs } = open(context);
    await queue.upsertJobScheduler("report", { every: dayMs });
    return { atOnce: (await runJobs()).length };
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron);
    await kron.schedule("report", { task: "mail", every: "1m", overlap: "skip" });
    await clock.advance("59s");
    const atOnce = ran.length;

    await clock.advance("1s");
    return { atOnce, afterOneInterval: ran.length };
  },
  difference: { peer: { atOnce: 1 }, kron: { atOnce: 0, afterOneInterval: 1 } },
});

test.scenario("a schedule runs between its start and its end", {
  quotes: ["| `startDate`, `endDate`, `limit` | `starts`, `ends`, `times`."],
  async peer(context) {
    const { queue, runJobs } = open(context);
    const dates = { startDate: "2099-01-02T00:00:00Z", endDate: "2099-01-04T00:00:00Z" };
    await queue.upsertJobScheduler("report", { pattern: "0 9 * * *", tz: "UTC", ...dates });

    const days: number[] = [];
    for (let day = 0; day < 5; day++) {
      for (const job of await queue.getDelayed()) {
        // The ID ends with the due time.
        days.push(new Date(Number(job.id.split(":").at(-1))).getUTCDate());
        await job.promote();
      }
      await runJobs();
    }
    return days;
  },
  async kron({ start, clock }) {
    const kron = await start();
    const days: number[] = [];
    const dates = { starts: "2026-01-02T00:00:00Z", ends: "2026-01-04T00:00:00Z" };
    await kron.schedule(
      "report",
      { cron: "0 9 * * *", ...dates },
      ({ scheduledAt }) => void days.push(scheduledAt.getUTCDate()),
    );
    await clock.advance("4d");
    return days;
  },
  both: [2, 3],
});

test.scenario("a limit on runs only starts over in BullMQ", {
  quotes: ["`times`. Scheduling it again doesn't reset the count"],
  async peer(context) {
    const { queue, runJobs } = open(context);
    for (const count of [1, 2]) {
      await queue.upsertJobScheduler("report", { pattern: "* * * * * *", limit: 1 });
      await until(async () => (await runJobs()).length >= count, "the only run");
    }
    return (await runJobs()).length;
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron);
    for (const _ of [1, 2]) {
      await kron.schedule("report", { task: "mail", cron: "* * * * * *", times: 1 });
      await clock.advance("1m");
    }
    return ran.length;
  },
  difference: { peer: 2, kron: 1 },
});

test.scenario("a step in the day of the month only narrows the weekday in Kron", {
  quotes: ["`0 0 */2 * 1` means Mondays that fall on odd days, not odd days plus Mondays"],
  async peer(context) {
    const schedule = { pattern: "0 0 */2 * 1", tz: "UTC", startDate: "2099-01-02T00:00:00Z" };
    const job = await open(context).queue.upsertJobScheduler("report", schedule);
    return new Date(Number(job.id.split(":").at(-1))).getUTCDate();
  },
  async kron({ start }) {
    const kron = await start();
    await kron.schedule("report", { task: "mail", cron: "0 0 */2 * 1", starts: "2099-01-02T00:00:00Z" });
    return (await kron.timers.nextRuns("report", 1))[0]?.getUTCDate();
  },
  difference: { peer: 3, kron: 5 },
});

test.scenario("only BullMQ removes a failed job along with a completed one", {
  quotes: [
    "| `removeOnComplete`, `removeOnFail` | `history: { age }`, of a minute or more. There's no count, and dead jobs stay longer |",
  ],
  async peer(context) {
    const { queue, runJobs } = open(context);
    for (const data of ["good", "bad"]) await queue.add("mail", data, { removeOnComplete: true, removeOnFail: true });
    await runJobs();
    return (await queue.getJobs()).map((job) => job.data);
  },
  async kron({ start, clock }) {
    const kron = await start();
    recordMail(kron, { maxAttempts: 1, history: { age: "1m" } });
    for (const payload of ["good", "bad"]) await kron.enqueue("mail", payload);
    await clock.advance("2h");
    return (await kron.jobs.list({ task: "mail" })).items.map((job) => job.payload);
  },
  difference: { peer: [], kron: ["bad"] },
});

test.scenario("only Kron lists a cancelled schedule", {
  quotes: [
    "| `removeJobScheduler(id)`, `getJobSchedulers()` | `kron.timers.cancel(id)`, `kron.timers.list()`, which includes cancelled timers |",
  ],
  async peer(context) {
    const { queue } = open(context);
    await queue.upsertJobScheduler("report", { pattern: "0 9 * * *" });
    await queue.removeJobScheduler("report");
    return queue.getJobSchedulers();
  },
  kron: listAfterCancel,
  difference: { peer: [], kron: ["cancelled"] },
});

test.scenario("only Kron rejects an unknown ID", {
  quotes: ["Cancelling or removing an unknown ID rejects."],
  peer(context) {
    const { queue } = open(context);
    return Promise.all([queue.remove("unknown"), queue.removeJobScheduler("unknown")].map(outcomeOf));
  },
  async kron({ start }) {
    const kron = await start();
    return Promise.all([kron.jobs.remove("unknown"), kron.timers.cancel("unknown")].map(outcomeOf));
  },
  difference: { peer: ["resolved", "resolved"], kron: ["KRON_JOB_NOT_FOUND", "KRON_TIMER_NOT_FOUND"] },
});

test.scenario("only Kron lists jobs in pages", {
  quotes: ["**Lists return 50 items at a time.** Pass `cursor` for the next page."],
  async peer(context) {
    const { queue } = open(context);
    await Promise.all(sixtyItems.map((item) => queue.add("mail", item)));
    return [(await queue.getWaiting()).length];
  },
  kron: listPageSizes,
  difference: { peer: [60], kron: [50, 10] },
});

for (const [removed, difference] of [
  ["parent", { peer: [], kron: ["child is waiting"] }],
  ["child", { peer: ["parent is waiting"], kron: ["parent is dead"] }],
] as const) {
  test.scenario(`removing a ${removed} affects the rest of its flow differently`, {
    quotes: [
      "Removing a job leaves its dependencies alone, and removing an unfinished dependency kills the job that's waiting for it.",
    ],
    async peer(context) {
      const { queue, connection } = open(context);
      const flows = new bullmq.FlowProducer({ connection });
      context.defer(() => flows.close());
      const node = (name: string) => ({ name, queueName: "app", opts: { jobId: name } });
      await flows.add({ ...node("parent"), children: [node("child")] });

      await queue.remove(removed);
      return Promise.all((await queue.getJobs()).map(async (job) => `${job.id} is ${await job.getState()}`));
    },
    async kron({ start, clock }) {
      const kron = await start();
      await kron.enqueue("mail", {}, { id: "child" });
      await kron.enqueue("mail", {}, { id: "parent", dependsOn: ["child"] });

      await kron.jobs.remove(removed);
      await clock.advance("5s");
      return (await kron.jobs.list({ task: "mail" })).items.map((job) => `${job.id} is ${job.state}`);
    },
    difference,
  });
}

test.run();
