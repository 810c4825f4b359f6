import { type EventEmitter, once } from "node:events";
import { until } from "../../../scripts/harness/deadline.ts";
import { batch } from "../../../src/index.ts";
import { guideSuite, importPeer, type PeerContext, readGuide } from "./guide.ts";
import {
  countEvents,
  dayMs,
  fail,
  farFuture,
  listPageSizes,
  minutesFromFirst,
  moveReminder,
  outcomeOf,
  recordMail,
  runFailingCron,
  sixtyItems,
} from "./queues.ts";
import { useServers } from "./servers.ts";

interface Rows {
  readonly rows: readonly unknown[];
}

interface WorkerUtils {
  migrate(): Promise<void>;
  addJob(task: string, payload: unknown, options?: object): Promise<{ readonly id: string; readonly run_at: Date }>;
  rescheduleJobs(ids: readonly string[], options: object): Promise<unknown>;
  permanentlyFailJobs(ids: readonly string[]): Promise<unknown>;
  withPgClient(use: (client: { query(text: string): Promise<Rows> }) => Promise<Rows>): Promise<Rows>;
  release(): Promise<void>;
}

interface GraphileWorker {
  readonly Logger: new (factory: () => () => void) => object;
  makeWorkerUtils(options: object): Promise<WorkerUtils>;
  run(options: object): Promise<{ readonly events: EventEmitter; stop(): Promise<void> }>;
  runOnce(options: object): Promise<void>;
}

const graphile = await importPeer<GraphileWorker>(["graphile-worker@0.18.1"], "graphile-worker");
const test = guideSuite("graphile-worker");
const servers = useServers(test);

/** `runJobs` runs the due `mail` jobs, and returns all that have run so far. A `"bad"` one fails, and backs off. */
async function open({ defer }: PeerContext) {
  const options = {
    connectionString: servers.postgresUrl,
    logger: new graphile.Logger(() => () => undefined),
    noHandleSignals: true,
  };
  const utils = await graphile.makeWorkerUtils(options);
  defer(() => utils.release());
  await utils.migrate();

  const sql = async (text: string) => (await utils.withPgClient((client) => client.query(text))).rows;
  const run = async (runOptions: object) => {
    const runner = await graphile.run({ ...options, ...runOptions });
    defer(() => runner.stop());
    return runner;
  };

  const ran: unknown[] = [];
  const mail = async (payload: unknown): Promise<void> => {
    ran.push(payload);
    if (payload !== "bad") return;

    // The backoff is added to this time. On its own, it's short enough to end during a test.
    await sql(`update graphile_worker._private_jobs set run_at = '2099-01-01' where payload::text = '"bad"'`);
    fail();
  };
  const countJobs = async (where: string) => (await sql(`select from graphile_worker.jobs where ${where}`)).length;
  const runJobs = async (): Promise<unknown[]> => {
    // Outcomes are stored in the background, so `runOnce` can end while a named queue is still locked.
    do {
      await graphile.runOnce({ ...options, taskList: { mail } });
    } while ((await countJobs("locked_at is not null or (run_at <= now() and attempts < max_attempts)")) > 0);
    return ran;
  };
  return { utils, sql, run, runJobs };
}

const replaceRow = '| `{ jobKey }` | `{ id, unique: "waiting" }` |';
const dedupeRow =
  '| `{ jobKey, jobKeyMode: "unsafe_dedupe" }` | `{ id, unique: "unfinished" }`. A dead job doesn\'t keep its ID |';
for (const { title, row, jobKeyMode, unique, maxAttempts, ...expected } of [
  {
    title: "a key runs on every call, even during a backoff",
    row: replaceRow,
    jobKeyMode: "replace",
    unique: "waiting",
    maxAttempts: 25,
    both: ["first", "bad", "last"],
  },
  {
    title: "unsafe_dedupe ignores a call during a backoff",
    row: dedupeRow,
    jobKeyMode: "unsafe_dedupe",
    unique: "unfinished",
    maxAttempts: 25,
    both: ["first", "bad"],
  },
  {
    title: "a dead job only keeps its key with unsafe_dedupe",
    row: dedupeRow,
    jobKeyMode: "unsafe_dedupe",
    unique: "unfinished",
    maxAttempts: 1,
    difference: { peer: ["first", "bad"], kron: ["first", "bad", "last"] },
  },
] as const) {
  test.scenario(title, {
    quotes: [row],
    async peer(context) {
      const { utils, runJobs } = await open(context);
      for (const payload of ["first", "bad", "last"]) {
        await utils.addJob("mail", payload, { jobKey: "key", jobKeyMode, maxAttempts });
        await runJobs();
      }
      return runJobs();
    },
    async kron({ start, clock }) {
      const kron = await start();
      const ran = recordMail(kron, { maxAttempts });
      for (const payload of ["first", "bad", "last"]) {
        await kron.enqueue("mail", payload, { id: "key", unique });
        await clock.advance("1s");
      }
      return ran;
    },
    ...expected,
  });
}

test.scenario("a key with a time moves its job", {
  quotes: ["| `{ jobKey, runAt }` | `kron.schedule(id, { task, at, payload })`. Use it for every call with that key |"],
  async peer(context) {
    const { utils, runJobs } = await open(context);
    const remind = (payload: string, runAt: Date) => utils.addJob("mail", payload, { jobKey: "key", runAt });
    await remind("first", new Date(Date.now() + dayMs));
    const postponed = await remind("later", farFuture);
    await remind("now", new Date());
    return { postponedToMs: postponed.run_at.getTime(), ran: await runJobs() };
  },
  kron: moveReminder,
  both: { postponedToMs: farFuture.getTime(), ran: ["now"] },
});

test.scenario("a finished key with the same time only runs again in Graphile Worker", {
  quotes: ["**Scheduling a key again with the same `at` doesn't rerun its job.**"],
  async peer(context) {
    const { utils, runJobs } = await open(context);
    for (const payload of ["first", "again"]) {
      await utils.addJob("mail", payload, { jobKey: "key", runAt: new Date("2026-01-01") });
      await runJobs();
    }
    return runJobs();
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron);
    for (const payload of ["first", "again"]) {
      await kron.schedule("key", { task: "mail", at: new Date("2026-01-01"), payload });
      await clock.advance("1s");
    }
    return ran;
  },
  difference: { peer: ["first", "again"], kron: ["first"] },
});

test.scenario("removing a running job stops its retries", {
  quotes: ["`remove_job()` | `kron.jobs.update(id, { at })`, `kron.jobs.cancel(id)`"],
  async peer(context) {
    const { utils, sql, run } = await open(context);
    const mail = () => sql("select graphile_worker.remove_job('key')").then(fail);
    await utils.addJob("mail", {}, { jobKey: "key" });
    await run({ taskList: { mail } });

    const failed =
      'select attempts < max_attempts as "willRetry" from graphile_worker.jobs where last_error is not null';
    return until(async () => (await sql(failed))[0], "the failure");
  },
  async kron({ start, clock }) {
    const kron = await start();
    kron.task("mail", () => kron.jobs.cancel("key").then(fail));
    await kron.enqueue("mail", {}, { id: "key" });
    await clock.advance("1s");
    return { willRetry: (await kron.jobs.get("key"))?.state !== "cancelled" };
  },
  both: { willRetry: false },
});

test.scenario("preserve_run_at runs the last payload at the first time", {
  quotes: ['| `{ jobKey, runAt, jobKeyMode: "preserve_run_at" }` | `{ id, at, unique: "waiting" }` |'],
  async peer(context) {
    const { utils, runJobs } = await open(context);
    const key = { jobKey: "key", jobKeyMode: "preserve_run_at" };
    await utils.addJob("mail", "first", { ...key, runAt: new Date() });
    await utils.addJob("mail", "last", { ...key, runAt: farFuture });
    return runJobs();
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron);
    await kron.enqueue("mail", "first", { id: "key", unique: "waiting", at: clock.nowMs() + 1_000 });
    await kron.enqueue("mail", "last", { id: "key", unique: "waiting", at: farFuture });
    await clock.advance("1s");
    return ran;
  },
  both: ["last"],
});

test.scenario("Kron collects items with a batch, and not with a key", {
  quotes: [
    "**Array payloads aren't joined.** The last one replaces the others, so enqueue a job for each item, and use `batch`.",
  ],
  async peer(context) {
    const { utils, runJobs } = await open(context);
    for (const item of [0, 1, 2]) await utils.addJob("mail", [item], { jobKey: "key" });
    return { keyed: await runJobs() };
  },
  async kron({ start, clock }) {
    const kron = await start();
    for (const item of [0, 1, 2]) {
      await kron.enqueue("mail", [item], { id: "key", unique: "waiting" });
      await kron.enqueue("digest", item);
    }

    const keyed = recordMail(kron);
    const batched: unknown[] = [];
    kron.task(
      "digest",
      batch({ size: 10, wait: "1s" }, (jobs) => void batched.push(jobs.map((job) => job.payload))),
    );
    await clock.advance("5s");
    return { keyed, batched };
  },
  difference: { peer: { keyed: [[0, 1, 2]] }, kron: { keyed: [[2]], batched: [[0, 1, 2]] } },
});

test.scenario("a named queue follows priorities, and passes a job that's waiting to retry", {
  quotes: ["use a `group` and put its tasks in one `kron.queue(name, { groupConcurrency: 1 })`"],
  async peer(context) {
    const { utils, runJobs } = await open(context);
    for (const payload of ["bad", "next"]) await utils.addJob("mail", payload, { queueName: "ada" });
    await utils.addJob("mail", "urgent", { queueName: "ada", priority: -1 });
    return runJobs();
  },
  async kron({ start, clock }) {
    const kron = await start();
    const queue = kron.queue("app", { groupConcurrency: 1 });
    const ran = recordMail(kron, { queue: "app" });
    await queue.pause();
    for (const payload of ["bad", "next"]) await kron.enqueue("mail", payload, { group: "ada" });
    await kron.enqueue("mail", "urgent", { group: "ada", priority: -1 });

    await queue.resume();
    await clock.advance("1s");
    return ran;
  },
  both: ["urgent", "bad", "next"],
});

test.scenario("a failing cron job doesn't hold up the next occurrence", {
  quotes: [
    '| Overlapping cron runs | Each gets a job | Skipped | `overlap: "allow"` |',
    "| `_cron.ts` in the payload | `scheduledAt` |",
  ],
  async peer(context) {
    const { sql, run } = await open(context);
    const timesMs = new Set<number>();
    const mail = (payload: { readonly _cron: { readonly ts: string } }): void => {
      timesMs.add(Date.parse(payload._cron.ts));
      fail();
    };

    // Backfilling the first occurrence saves a minute.
    await sql(
      "insert into graphile_worker._private_known_crontabs (identifier, known_since) values ('mail', '2020-01-01')",
    );
    await run({ taskList: { mail }, crontab: "* * * * * mail ?fill=1m" });
    await until(() => timesMs.size >= 2, "two occurrences", 180_000);
    return minutesFromFirst([...timesMs]);
  },
  kron: runFailingCron,
  both: [0, 1],
});

test.scenario("every occurrence gets a job while the queue is held up", {
  quotes: ['To run them all, add `misfire: "all"`'],
  async peer(context) {
    const { run, runJobs } = await open(context);
    const { events } = await run({ taskList: { other: fail }, crontab: "* * * * * mail" });
    for (const _ of [1, 2, 3]) await once(events, "cron:scheduled");
    return (await runJobs()).length;
  },
  async kron({ start, clock }) {
    const kron = await start();
    const ran = recordMail(kron);
    await kron.queue("mail").pause({ for: "210s" });
    await kron.schedule("report", { task: "mail", cron: "* * * * *", overlap: "allow", misfire: "all" });
    await clock.advance("220s");
    return ran.length;
  },
  both: 3,
});

test.scenario("only Kron emits an event in every instance", {
  quotes: [
    "| `job:success` and `job:error` events | `job:completed` and `job:failed` |",
    "**Events fire in every process,** not just the one that ran the job.",
  ],
  async peer(context) {
    const { utils, sql, run } = await open(context);
    const options = { taskList: { mail: () => undefined } };
    let events = 0;
    for (const runner of [await run(options), await run(options)]) runner.events.on("job:success", () => events++);

    await utils.addJob("mail", {});
    await until(async () => (await sql("select from graphile_worker.jobs")).length === 0, "the job to finish");
    return events;
  },
  kron: (context) => countEvents(context, servers.postgresUrl),
  difference: { peer: 1, kron: 2 },
});

test.scenario("only Kron rejects an unknown ID", {
  quotes: [
    "| `rescheduleJobs`, `remove_job()` | `kron.jobs.update(id, { at })`, `kron.jobs.cancel(id)`. They reject an unknown ID. Moving a sleep takes `keepProgress` |",
  ],
  async peer(context) {
    const { utils, sql } = await open(context);
    return Promise.all(
      [utils.rescheduleJobs(["1"], { runAt: farFuture }), sql("select graphile_worker.remove_job('unknown')")].map(
        outcomeOf,
      ),
    );
  },
  async kron({ start }) {
    const { jobs } = await start();
    return Promise.all([jobs.update("unknown", { at: farFuture }), jobs.cancel("unknown")].map(outcomeOf));
  },
  difference: { peer: ["resolved", "resolved"], kron: ["KRON_JOB_NOT_FOUND", "KRON_JOB_NOT_FOUND"] },
});

test.scenario("only Kron lists jobs in pages", {
  quotes: ["**Lists return 50 items at a time.** Pass `cursor` for the next page."],
  async peer(context) {
    const { utils, sql } = await open(context);
    for (const item of sixtyItems) await utils.addJob("mail", item);
    return [(await sql("select from graphile_worker.jobs")).length];
  },
  kron: listPageSizes,
  difference: { peer: [60], kron: [50, 10] },
});

test.scenario("the cut-over runs the same jobs, and their keys keep working", {
  quotes: ["Locked and permanently failed jobs aren't moved"],
  async peer(context) {
    const { utils, sql, runJobs } = await open(context);
    context.defer(() => sql("delete from graphile_worker._private_jobs"));
    await addBacklog(utils);
    await runJobs();

    const kept = await utils.addJob("mail", "kept", { jobKey: "later", jobKeyMode: "preserve_run_at" });
    await utils.addJob("mail", "moved", { jobKey: "later", runAt: new Date() });
    await utils.addJob("mail", "again", { jobKey: "now" });
    return { ran: await runJobs(), dueAtMs: kept.run_at.getTime(), left: await sql(selectPayloads) };
  },
  async kron(context) {
    const { utils, sql } = await open(context);
    await addBacklog(utils);
    const kron = await context.start({ clock: undefined, outbox: servers.postgresUrl });
    const ran = recordMail(kron);
    await sql(/^with moved as [^;]*;/m.exec(readGuide("graphile-worker"))?.[0] ?? "no statement");
    await until(async () => ran.length === 2 && kron.jobs.get("later"), "the jobs to move");

    await kron.enqueue("mail", "kept", { id: "later", unique: "waiting" });
    const dueAtMs = (await kron.jobs.get("later"))?.dueAtMs;
    await kron.schedule("later", { task: "mail", at: new Date(), payload: "moved" });
    await kron.jobs.finished("later");
    await (await kron.enqueue("mail", "again", { id: "now", unique: "waiting" })).finished();
    return { ran, dueAtMs, left: await sql(selectPayloads) };
  },
  both: { ran: ["old", "now", "moved", "again"], dueAtMs: farFuture.getTime(), left: [{ payload: "dead" }] },
});

const selectPayloads = "select payload from graphile_worker._private_jobs";

async function addBacklog(utils: WorkerUtils): Promise<void> {
  await utils.addJob("mail", "old", { runAt: new Date("2020-01-01") });
  await utils.addJob("mail", "now", { jobKey: "now" });
  await utils.addJob("mail", "later", { jobKey: "later", runAt: farFuture });
  await utils.permanentlyFailJobs([(await utils.addJob("mail", "dead")).id]);
}

test.run();
