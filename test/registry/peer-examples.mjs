/**
 * Exercises the other schedulers from docs/migrate, using the real packages. Usage:
 * `node peer-examples.mjs <scheduler>`.
 *
 * Each example prints whichever results its scheduler supports, such as the next due times for 9:00 on weekdays, the
 * data that its handler received, and the error from a failing handler.
 */

const [name] = process.argv.slice(2);
const { REDIS_PORT, POSTGRES_URL: connectionString } = process.env;
const weekdays = "0 9 * * 1-5";
const zone = "Europe/Rome";
const data = { to: "ada" };
const connection = { host: "127.0.0.1", port: Number(REDIS_PORT) };

const examples = {
  async cron() {
    const { CronJob } = await load("cron");
    const job = CronJob.from({ cronTime: weekdays, onTick: fail, timeZone: zone });
    const { promise, resolve } = deferred();
    CronJob.from({ cronTime: weekdays, onTick: fail, errorHandler: resolve }).fireOnTick();
    return { next: job.nextDates(5).map(Number), error: (await promise).message };
  },

  async "node-cron"() {
    const { default: cron } = await load("node-cron");
    const task = cron.createTask(weekdays, fail, { timezone: zone });
    const { message } = await task.execute().catch((error) => error);
    return { next: task.getNextRuns(5).map(Number), error: message };
  },

  async "node-schedule"() {
    const { default: schedule } = await load("node-schedule");
    const rule = { hour: 9, minute: 0, dayOfWeek: new schedule.Range(1, 5), tz: zone };
    const job = schedule.scheduleJob(rule, fail);
    const { promise, resolve } = deferred();
    const at = new Date(Date.now() + 1_000);
    let fireDate;
    const once = async (date) => {
      fireDate = date;
      fail();
    };
    schedule.scheduleJob(at, once).on("error", resolve);
    const { message } = await promise;
    return { next: [job.nextInvocation().getTime()], error: message, isOnTime: fireDate.getTime() === at.getTime() };
  },

  async bree() {
    const { default: Bree } = await load("bree");
    const [received, error] = [deferred(), deferred()];
    const job = (name, workerData) => {
      return { name, path: new URL("bree-job.cjs", import.meta.url).pathname, cron: weekdays, worker: { workerData } };
    };
    const bree = new Bree({
      root: false,
      logger: false,
      jobs: [job("report", data), job("bad", { fails: true })],
      workerMessageHandler: ({ message }) => received.resolve(message),
      errorHandler: error.resolve,
    });
    await bree.run("report");
    await bree.run("bad");
    return { received: await received.promise, error: (await error.promise).message };
  },

  async agenda() {
    const { Agenda } = await load("agenda");
    const { PostgresBackend } = await load("@agendajs/postgres-backend");
    const agenda = new Agenda({ backend: new PostgresBackend({ connectionString }), processEvery: "50ms" });
    const [received, error] = [deferred(), deferred()];
    agenda.define("report", async (job) => received.resolve(job.attrs.data));
    agenda.define("bad", fail);
    agenda.on("fail:bad", error.resolve);
    await agenda.start();
    const { attrs } = await agenda.every(weekdays, "report", data, { timezone: zone });
    await agenda.now("report", data);
    await agenda.now("bad");
    return {
      next: [attrs.nextRunAt.getTime()],
      received: await received.promise,
      error: (await error.promise).message,
    };
  },

  async bullmq() {
    const { Queue, QueueEvents, UnrecoverableError, Worker } = await load("bullmq");
    const queue = new Queue("reports", { connection });
    await queue.upsertJobScheduler("daily", { pattern: weekdays, tz: zone }, { data });
    const processors = {
      report: (job) => ({ received: job.data, pages: 3 }),
      once: () => undefined,
      bad: fail,
      final: () => {
        throw new UnrecoverableError("no paper");
      },
    };
    const events = new QueueEvents("reports", { connection });
    await events.waitUntilReady();
    new Worker("reports", async (job) => counted(job.name, () => processors[job.name](job)), { connection });
    const { received, ...result } = await (await queue.add("report", data)).waitUntilFinished(events);
    const once = [await queue.add("once", {}, { jobId: "once" }), await queue.add("once", {}, { jobId: "once" })];
    await Promise.all(once.map((job) => job.waitUntilFinished(events)));
    const opts = { attempts: 3, backoff: { type: "exponential", delay: 10 } };
    const { message } = await (await queue.add("bad", {}, opts)).waitUntilFinished(events).catch((error) => error);
    await (await queue.add("final", {}, opts)).waitUntilFinished(events).catch((error) => error);
    const { next } = await queue.getJobScheduler("daily");
    return { next: [next], received, error: message, result, ...counts() };
  },

  async "pg-boss"() {
    const { default: PgBoss } = await load("pg-boss");
    const boss = new PgBoss(connectionString);
    await boss.start();
    const received = deferred();
    const processors = {
      report: ([job]) => {
        received.resolve(job.data);
        return { pages: 3 };
      },
      once: () => undefined,
      bad: fail,
    };
    for (const [name, processor] of Object.entries(processors)) {
      await boss.createQueue(name);
      await boss.work(name, { pollingIntervalSeconds: 0.5 }, async (jobs) => counted(name, () => processor(jobs)));
    }
    const waitForOutput = async (name, id) => {
      for (;;) {
        const job = await boss.getJobById(name, id);
        if (job.state === "completed" || job.state === "failed") return job.output;
        await new Promise((resolve) => setTimeout(resolve, 50));
      }
    };
    const result = await waitForOutput("report", await boss.send("report", data));
    const id = crypto.randomUUID();
    for (const _ of [1, 2]) await boss.send("once", {}, { id });
    await waitForOutput("once", id);
    const { message } = await waitForOutput("bad", await boss.send("bad", {}, { retryLimit: 2 }));
    return { received: await received.promise, error: message, result, ...counts() };
  },

  async "graphile-worker"() {
    const { Logger, makeWorkerUtils, run } = await load("graphile-worker");
    const utils = await makeWorkerUtils({ connectionString });
    await utils.migrate();
    const [received, once, error] = [deferred(), deferred(), deferred()];
    const taskList = {
      report: received.resolve,
      once: () => counted("once", once.resolve),
      bad: () => counted("bad", fail),
    };
    const { events } = await run({ connectionString, taskList, logger: new Logger(() => () => undefined) });
    events.on("job:failed", ({ error: reason }) => error.resolve(reason));
    await utils.addJob("report", data);
    for (const _ of [1, 2]) {
      const runAt = new Date(Date.now() + 100);
      await utils.addJob("once", {}, { jobKey: "once", jobKeyMode: "unsafe_dedupe", runAt });
    }
    await utils.addJob("bad", {}, { maxAttempts: 3 });
    await once.promise;
    return { received: await received.promise, error: (await error.promise).message, ...counts() };
  },
};

const callCounts = new Map();

/** Calls `call` and counts the invocation under `name`. */
function counted(name, call) {
  callCounts.set(name, (callCounts.get(name) ?? 0) + 1);
  return call();
}

/** Returns the invocation counts, under the field names that peers.test.ts expects. */
function counts() {
  return {
    attempts: callCounts.get("bad"),
    finalAttempts: callCounts.get("final"),
    duplicateIdRuns: callCounts.get("once"),
  };
}

/** Imports dynamically, since none of these packages is a dependency of Kron. */
function load(name) {
  return import(name);
}

function fail() {
  throw new Error("no paper");
}

function deferred() {
  let resolve;
  const promise = new Promise((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

process.stdout.write(`\n${JSON.stringify(await examples[name]())}`, () => process.exit());
