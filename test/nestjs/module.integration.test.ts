/** Tests the module in this process. `registry/nestjs.test.ts` covers decorator syntax, Nest 12, and signals. */

import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Inject, type LoggerService, type ModuleMetadata } from "@nestjs/common";
import { NestFactory, REQUEST } from "@nestjs/core";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { Kron, type Queue, type RunContext, type RunEvent } from "../../src/index.ts";
import {
  Cron,
  getQueueToken,
  type HandlerDecorator,
  Interval,
  KronModule,
  type KronModuleOptions,
  OnKronEvent,
  Task,
} from "../../src/nestjs.ts";
import { type TestKron, VirtualClock } from "../../src/testing.ts";
import { KronProcess, kronAsync } from "../bin/kron-process.ts";
import { clusterSecret } from "../cluster/node-network.ts";
import { allocatePeers, isLeader } from "../support/modes.ts";
import { codeOf, createKron, freshDirectory, noop, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("NestJS module");

test("handlers only run while the whole app is up, and every hook can enqueue", async () => {
  const steps: string[] = [];
  const startupHooks = ["onModuleInit", "onApplicationBootstrap"];
  const shutdownHooks = ["onModuleDestroy", "beforeApplicationShutdown", "onApplicationShutdown"];
  const createHooks = (kron: Kron) => {
    const hook = (name: string) => () => kron.enqueue("work", name, { id: name }).then(() => steps.push(name));
    return Object.fromEntries([...startupHooks, ...shutdownHooks].map((name) => [name, hook(name)]));
  };
  const work = async ({ signal }: RunContext) => {
    steps.push("started");
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
    steps.push("stopped");
  };

  const { app } = await boot({
    imports: [KronModule.forRoot({ dataDir: freshDirectory(), drain: 0 })],
    providers: [{ provide: "hooks", inject: [Kron], useFactory: createHooks }, service(work, Task("work"))],
  });
  await until(() => steps.length === 4, "both jobs start");
  await app.close();

  assert.equal(steps, [...startupHooks, "started", "started", "stopped", "stopped", ...shutdownHooks]);
});

test("a handler that outlasts the drain is logged, and runs again after a restart", async () => {
  const options = { dataDir: freshDirectory(), drain: 0 };
  let attempts = 0;
  const hangOnce = () => (++attempts === 1 ? new Promise(noop) : "done");
  const providers = [service(hangOnce, Task("work", { maxAttempts: 1 }))];

  const first = await bootWith(options, providers);
  await first.kron.enqueue("work", null, { id: "job" });
  await until(() => attempts === 1, "the job starts");
  await first.app.close();
  assert.is(first.kron.state, "stopped");
  assert.ok(first.logged.length > 0);

  const second = await bootWith(options, providers);
  assert.is((await second.kron.jobs.finished("job")).result, "done");
  await second.app.close();
});

test("a method can use steps and sleep", async () => {
  let count = 0;
  const work = async ({ step, sleep }: RunContext) => {
    await step("count", () => ++count);
    await sleep("rest", 1);
    return count;
  };
  const { app, kron } = await bootWith({ dataDir: freshDirectory() }, [service(work, Task("work"))]);

  assert.is(await (await kron.enqueue("work", null)).result(), 1);
  await app.close();
});

test("a method can take a batch of one group's jobs", async () => {
  const groupsOf = (jobs: readonly RunContext[]) => jobs.map(() => jobs.map(({ group }) => group).join());
  const task = Task("track", { batch: { size: 2 }, group: (payload: number) => payload });
  const { app, kron } = await bootWith({ dataDir: freshDirectory() }, [service(groupsOf, task)]);

  const [job] = await kron.enqueueMany([1, 2, 1].map((payload) => ({ task: "track", payload })));
  assert.is(await job?.result(), "1,1");
  await app.close();
});

test("a method's jobs have a cost, and an injected queue sets one group's limits", async () => {
  const task = Task("ask", { queue: "model", group: () => "acme", cost: (tokens: number) => tokens });
  const { app } = await boot({
    imports: [
      KronModule.forRoot({ dataDir: freshDirectory() }),
      KronModule.registerQueue("model", { groupRate: "100/1h" }),
    ],
    providers: [service(() => "answer", task)],
  });
  const kron = app.get(Kron);

  await (await kron.enqueue("ask", 60)).result();
  const held = await kron.enqueue("ask", 70);
  await until(async () => (await held.get())?.delayedBy?.startsWith("rate limit") === true, "the rate holds the job");
  assert.is((await held.get())?.cost, 70);

  await app.get<Queue>(getQueueToken("model")).update({ group: "acme", groupRate: "200/1h" });
  assert.is(await held.result(), "answer");
  await app.close();
});

test("waiting for a method in a startup hook fails the boot, which doesn't block the next attempt", async () => {
  const options = { dataDir: freshDirectory() };
  const useFactory = (kron: Kron) => ({
    onApplicationBootstrap: async () => (await kron.enqueue("warm", null, { id: "warm" })).result(),
  });
  const providers = [service(() => "warmed", Task("warm"))];
  const hooks = { provide: "hooks", inject: [Kron], useFactory };
  assert.is(await codeOf(() => bootWith(options, [...providers, hooks])), "KRON_NOT_STARTED");

  const { app, kron } = await bootWith(options, providers);
  assert.is((await kron.jobs.finished("warm")).result, "warmed");
  await app.close();
});

test("a scoped factory's decorators are found through its class", async () => {
  const Service = service(() => "closed", Task("close"));
  const provider = { provide: Service, inject: [REQUEST], useFactory: () => new Service() };
  const { app, kron } = await bootWith({ dataDir: freshDirectory() }, [provider]);
  assert.is(await (await kron.enqueue("close")).result(), "closed");
  await app.close();
});

test("forTest replaces the storage and role, and keeps the queues", async () => {
  const dataDir = join(freshDirectory(), "real");
  const useFactory = async () => ({ dataDir, role: "producer" as const, queues: { mail: { concurrency: 2 } } });
  const { app, kron } = await boot({
    imports: [KronModule.forTest(), KronModule.forRootAsync({ useFactory }), KronModule.registerQueue("mail")],
    providers: [service(() => "sent", Task("send", { queue: "mail" }))],
  });

  const job = await kron.enqueue("send", null, { after: "1h" });
  await (kron as TestKron).runJobs({ delayed: true });
  assert.is(await job.result(), "sent");
  assert.equal((await app.get<Queue>(getQueueToken("mail")).status()).tasks, ["send"]);
  assert.not.ok(existsSync(dataDir));
  await app.close();
});

test("timers run their own task, unless they're disabled", async () => {
  const clock = new VirtualClock();
  const runs: string[] = [];
  const record = ({ timerId, task }: RunContext) => runs.push(`${timerId} ${task}`);
  const { app } = await boot({
    imports: [KronModule.forTest({ clock }), KronModule.registerQueue("slow", { concurrency: 1 })],
    controllers: [service(record, Cron("3 * * * *", { queue: "slow", retry: { when: () => false } }))],
    providers: [service(record, Interval("2m", { name: "poll" }), Cron("* * * * *", { disabled: true }))],
  });

  await clock.advance("4m");
  assert.equal(runs, ["poll timer:poll", "Service.run timer:Service.run", "poll timer:poll"]);
  await app.close();
});

test("@Interval follows the calendar until it ends", async () => {
  const clock = new VirtualClock("2027-01-31T00:00:00Z");
  const runs: Date[] = [];
  const options = { name: "bill", starts: "2027-01-31T09:00", ends: "2027-03-31T09:00", timezone: "Europe/Rome" };
  const { app, kron } = await boot({
    imports: [KronModule.forTest({ clock })],
    providers: [service(({ scheduledAt }: RunContext) => runs.push(scheduledAt), Interval("1mo", options))],
  });

  await clock.advance("1d");
  assert.equal(runs, [new Date("2027-01-31T08:00Z")]);
  assert.equal(await kron.timers.nextRuns("bill", 5), [new Date("2027-02-28T08:00Z"), new Date("2027-03-31T07:00Z")]);
  await app.close();
});

test("an inherited, aliased, request-scoped handler gets an instance per attempt", async () => {
  class Scoped extends service(noop, Task("work")) {
    readonly context: RunContext;
    constructor(context: RunContext) {
      super();
      this.context = context;
    }
    override run() {
      return this.context.payload;
    }
  }
  Inject(REQUEST)(Scoped, undefined, 0);
  const { app, kron } = await boot({
    imports: [KronModule.forTest()],
    providers: [{ provide: "alias", useExisting: Scoped }, Scoped, { provide: "nothing", useValue: null }],
  });

  const jobs = await kron.enqueueMany([1, 2].map((payload) => ({ task: "work", payload })));
  assert.equal(await Promise.all(jobs.map((job) => job.result())), [1, 2]);
  await app.close();
});

test("listeners get matching events, and their rejections are logged", async () => {
  const reject = ({ jobId }: RunEvent) => Promise.reject(new Error(`saw ${jobId}`));
  const { app, kron, logged } = await boot({
    imports: [KronModule.forTest()],
    providers: [
      service(noop, Task("a"), Task("b"), Task("c")),
      service(reject, OnKronEvent("job:completed", { task: "a" }), OnKronEvent("job:completed", { queue: "c" })),
    ],
  });

  for (const id of ["a", "b", "c"]) await (await kron.enqueue(id, null, { id })).finished();
  await app.close();
  assert.equal(logged.join().match(/saw \w/g), ["saw a", "saw c"]);
});

test("a slow restart neither lifts a queue's pause nor loses a catch-up run", async () => {
  const clock = new VirtualClock();
  const options = { dataDir: freshDirectory(), clock, queues: { mail: { concurrency: 1 } } };
  const runs: unknown[] = [];
  const record = ({ task }: RunContext) => runs.push(task);
  const providers = [
    service(record, Cron("0 1 * * *", { name: "nightly" })),
    ...["a", "b"].map((task) => service(record, Task(task, { queue: "mail" }))),
  ];

  const first = await bootWith(options, providers);
  await first.kron.queue("mail").pause();
  await first.kron.enqueueMany([{ task: "a" }, { task: "b" }]);
  await first.app.close();
  await clock.advance("5h");

  const migrations = { provide: "migrations", useValue: { onModuleInit: () => clock.advance("5m") } };
  const second = await bootWith(options, [...providers, migrations]);
  await clock.advance("1s");
  assert.equal(runs, ["timer:nightly"]);

  await second.kron.queue("mail").resume();
  await clock.advance("1s");
  assert.equal(runs, ["timer:nightly", "a", "b"]);
  await second.app.close();
});

test("a timer is cancelled once no process has its decorator, and a rollback restores it", async () => {
  const clock = new VirtualClock();
  const options = { dataDir: freshDirectory(), clock, app: "shop" };
  const timer = (name: string) => service(noop, Cron("0 9 * * *", { name }));
  const statesOf = async (kron: Kron) => Object.fromEntries((await kron.list()).map(({ id, state }) => [id, state]));
  await (await bootWith({ ...options, app: "billing" }, [timer("foreign")])).app.close();
  await (await bootWith(options, [timer("kept"), timer("removed")])).app.close();

  const { app, kron } = await bootWith(options, [timer("kept")]);
  const oldRelease = createKron({ dataDir: options.dataDir });
  oldRelease.task("timer:removed", noop);
  await oldRelease.schedule("removed", { cron: "0 9 * * *", task: "timer:removed", tags: ["nestjs:shop"] });
  await oldRelease.start({ attach: true });
  await kron.schedule("newer", { cron: "0 9 * * *", task: "newer", tags: ["nestjs:shop"] });
  await clock.advance("5m");
  const others = { foreign: "orphaned", kept: "scheduled", newer: "orphaned" };
  assert.equal(await statesOf(kron), { ...others, removed: "scheduled" });

  await oldRelease.shutdown();
  await until(async () => (await statesOf(kron)).removed === "orphaned", "the old release has left");
  await clock.advance("2m");
  assert.equal(await statesOf(kron), { ...others, removed: "cancelled" });
  await app.close();

  const rollback = await bootWith(options, [timer("removed")]);
  assert.is((await statesOf(rollback.kron)).removed, "scheduled");
  await rollback.app.close();
});

test("an app without a name doesn't cancel the timers of one that's down", async () => {
  const clock = new VirtualClock();
  const options = { dataDir: freshDirectory(), clock };
  let runs = 0;
  const providers = [service(() => ++runs, Cron("30 0 * * *"))];
  await (await bootWith(options, providers)).app.close();

  const web = await bootWith(options);
  await clock.advance("1h");
  assert.is((await web.kron.status("Service.run"))?.state, "orphaned");
  assert.ok((await web.kron.health()).issues.some(({ kind }) => kind === "undeclared"));
  await web.app.close();

  const worker = await bootWith(options, providers);
  await clock.advance("1s");
  assert.is(runs, 1);
  await clock.advance("1h");
  assert.equal((await worker.kron.health()).issues, []);
  await worker.app.close();
});

test("a timer is cancelled when a task of the same name replaces its decorator", async () => {
  const clock = new VirtualClock();
  const options = { dataDir: freshDirectory(), clock, app: "shop" };
  await (await bootWith(options, [service(noop, Cron("0 9 * * *", { name: "sync" }))])).app.close();

  const { app, kron } = await bootWith(options, [service(noop, Task("sync"))]);
  await clock.advance("2m");
  assert.is((await kron.status("sync"))?.state, "cancelled");
  await app.close();
});

test("a release with a new timer starts even though the backlog is full", async () => {
  const dataDir = freshDirectory();
  const first = await bootWith({ dataDir });
  await first.kron.enqueueMany([1, 2].map(() => ({ task: "work", payload: "x".repeat(600_000) })));
  await first.app.close();

  const providers = [service(noop, Interval("1h", { payload: { region: "eu" } }))];
  const { app, kron } = await bootWith({ dataDir, maxBacklog: 1_000_000 }, providers);
  assert.is((await kron.status("Service.run"))?.state, "scheduled");
  await app.close();
});

test("handlers keep working if Nest repeats the bootstrap hooks", async () => {
  const { app, kron } = await bootWith({ dataDir: freshDirectory() }, [service(() => "done", Task("work"))]);
  await Reflect.get(app, "callBootstrapHook").call(app);

  assert.is(await (await kron.enqueue("work")).result(), "done");
  await app.close();
});

test("a bad decorator fails the startup, names its method, and releases the directory", async () => {
  const dataDir = freshDirectory();
  for (const [decorators, code] of [
    [[Cron("sometimes")], "KRON_CRON_INVALID"],
    [[Cron("0 9 * * *"), Interval("1h")], "KRON_OPTION_INVALID"],
    [[Task("a"), Interval("1h")], "KRON_OPTION_INVALID"],
    [[Task("a"), Task("a")], "KRON_OPTION_INVALID"],
    [[Task("a", { queue: "unknown" })], "KRON_OPTION_INVALID"],
    [[OnKronEvent("completed" as "run")], "KRON_OPTION_INVALID"],
  ] as const) {
    const error = await bootWith({ dataDir }, [service(noop, ...decorators)]).catch((caught) => caught);
    assert.is(error.code, code);
    assert.match(error.message, "Service.run");
  }

  const kron = new Kron({ dataDir });
  await kron.start();
  await kron.shutdown();
});

test("a generator method fails the startup", async () => {
  for (const decorator of [Task("work"), Interval("1h"), OnKronEvent("run")]) {
    const provider = service(noop, decorator);
    provider.prototype.run = async function* () {
      yield;
    };
    assert.is(await codeOf(() => bootWith({ dataDir: freshDirectory() }, [provider])), "KRON_OPTION_INVALID");
  }
});

test("invalid options are rejected", async () => {
  const dataDir = freshDirectory();
  for (const call of [
    () => KronModule.forRootAsync({} as never),
    () => Interval("sync", 60_000 as never),
    () => Task("static")(Object, "keys", { value: noop }),
    () => bootWith(null as never),
    () => bootWith({ dataDir, worker: false } as never),
    () => bootWith({ dataDir, app: "two words" }),
    () => boot({ imports: [KronModule.forRoot({ dataDir }), KronModule.forRoot({ dataDir })] }),
  ])
    assert.is(await codeOf(call), "KRON_OPTION_INVALID", String(call));
});

test("a worker and a producer attach to a shared directory", async () => {
  const dataDir = freshDirectory();
  const leader = new Kron({ dataDir });
  await leader.start();

  assert.is(await codeOf(() => bootWith({ dataDir })), "KRON_DIR_LOCKED");
  await assertOnlyWorkerRuns({ dataDir, attach: true });
  await leader.shutdown();
});

test("a second app in the process attaches to the first", async () => {
  const options = { dataDir: freshDirectory(), attach: true };
  const first = await bootWith(options);
  const second = await bootWith(options);

  assert.equal([first.kron.state, second.kron.state], ["running", "running"]);
  await second.app.close();
  await first.app.close();
});

test("apps in a cluster keep running jobs and timers after their leader closes", async () => {
  const peers = await allocatePeers("n1", "n2", "n3");
  const providers = [service(() => "done", Task("work")), service(() => "sent", Cron("0 9 * * *", { name: "digest" }))];
  const bootNode = (id: string) =>
    bootWith({ app: "shop", dataDir: freshDirectory(), cluster: { id, peers, secret: clusterSecret } }, providers);
  const nodes = await Promise.all(Object.keys(peers).map(bootNode));

  const findLeader = async () => nodes[(await Promise.all(nodes.map(({ kron }) => isLeader(kron)))).indexOf(true)];
  const leader = await until(findLeader, "a node leads");
  await leader.app.close();

  const survivors = nodes.filter((node) => node !== leader);
  for (const { kron } of survivors) {
    assert.is(await (await kron.enqueue("work")).result(), "done");
    assert.is(await (await kron.timers.trigger("digest")).result(), "sent");
  }
  await Promise.all(survivors.map(({ app }) => app.close()));
});

test("a supervisor keeps the old release if the new one fails to bootstrap", async () => {
  const cwd = freshDirectory();
  const dataDir = join(cwd, ".kron");
  const reloadWith = async (release: string) => {
    writeFileSync(join(cwd, "release"), release);
    return (await kronAsync(["reload", "--data-dir", dataDir])).exitCode;
  };

  mkdirSync(cwd);
  writeFileSync(join(cwd, "release"), "first");
  const program = fileURLToPath(new URL("./supervised-app.js", import.meta.url));
  const supervisor = new KronProcess(["supervise", "--data-dir", dataDir, program], { cwd });
  await supervisor.waitForStderr(/is ready/);

  const producer = new Kron({ dataDir, role: "producer" });
  await producer.start();
  const runningRelease = async () => (await producer.enqueue("release")).result();

  assert.is(await reloadWith("broken"), 1);
  assert.is(await runningRelease(), "first");
  assert.is(await reloadWith("second"), 0);
  assert.is(await runningRelease(), "second");
  assert.is(await reloadWith("warming"), 0, "an app that awaits a job while it boots must not hang");

  await producer.shutdown();
  supervisor.child.kill("SIGTERM");
  assert.is((await supervisor.exited()).exitCode, 0);
});

if (postgresMissing !== undefined) test.skipRest(postgresMissing);

test("a worker and a producer share PostgreSQL", async () => {
  const postgres = await PostgresServer.start("fsync=off");
  await assertOnlyWorkerRuns({ store: postgres.url }).finally(() => postgres.remove());
});

async function assertOnlyWorkerRuns(options: KronModuleOptions): Promise<void> {
  const bootAs = (role: "producer" | "worker") =>
    bootWith({ ...options, role }, [
      service(() => role, Task("work")),
      service(noop, Cron("0 9 * * *", { name: role })),
    ]);

  const producer = await bootAs("producer");
  const job = await producer.kron.enqueue("work");
  const worker = await bootAs("worker");

  assert.is(await job.result(), "worker");
  assert.equal(
    (await worker.kron.list()).map(({ id }) => id),
    ["worker"],
  );
  await producer.app.close();
  await worker.app.close();
}

/** Returns a class whose `run` method has the decorators. */
function service(run: (argument: never) => unknown, ...decorators: readonly HandlerDecorator<never>[]) {
  class Service {
    run(argument: never): unknown {
      return run(argument);
    }
  }
  for (const decorate of decorators) decorate(Service.prototype, "run", { value: run as never });
  return Service;
}

function bootWith(options: KronModuleOptions, providers: ModuleMetadata["providers"] = []) {
  return boot({ imports: [KronModule.forRoot(options)], providers });
}

async function boot(metadata: ModuleMetadata) {
  const logged: string[] = [];
  const logger: LoggerService = { log: noop, warn: (line) => logged.push(line), error: (line) => logged.push(line) };
  const root = { module: class AppModule {}, ...metadata };
  const app = await NestFactory.createApplicationContext(root, { logger, abortOnError: false });
  return { app, kron: app.get(Kron), logged };
}

test.after(removeDirectories);
test.run();
