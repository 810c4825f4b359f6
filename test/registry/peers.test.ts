/** Checks the migration guides against the real schedulers: Kron must produce the same due times, data, and errors. */

import { type ChildProcess, execFile, execFileSync, spawn } from "node:child_process";
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { findProgram, isListening, PostgresServer, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Kron, NonRetriableError } from "../../src/index.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { LiveProcess } from "../bin/live-process.ts";
import { suite } from "../support/suite.ts";

const test = suite("other schedulers", 600_000);

/** An example's results. Each scheduler omits the fields it doesn't support. */
interface ExampleResults {
  /** The next due times for 9:00 on weekdays. */
  readonly next?: readonly number[];
  readonly received?: unknown;
  readonly error: string;
  readonly isOnTime?: boolean;
  /**
   * Attempts made by an always-failing job with a limit of three. `finalAttempts` is the same for a non-retriable
   * error.
   */
  readonly attempts?: number;
  readonly finalAttempts?: number;
  /** How many times a job ran after being added twice with the same ID. */
  readonly duplicateIdRuns?: number;
  readonly result?: unknown;
}

const directory = join(scratchDirectory(), "app");
const inProcess = ["cron@4", "node-cron@4", "node-schedule@2", "bree@9"];
const queues = ["bullmq@6", "agenda@6", "pg-boss@10", "graphile-worker@0.17"];
const nest = ["@nestjs/schedule@12", "@nestjs/core@12", "@nestjs/common@12", "reflect-metadata", "rxjs@7"];
const serversMissing = findProgram("redis-server") === undefined ? "redis-server is not installed" : postgresMissing;
let redis: ChildProcess | undefined;
let postgres: PostgresServer | undefined;
let exampleEnv: NodeJS.ProcessEnv = process.env;

test("the other schedulers install", () => {
  mkdirSync(directory);
  writeFileSync(join(directory, "package.json"), '{ "name": "user", "version": "1.0.0", "type": "module" }\n');
  for (const name of ["peer-examples.mjs", "migrate-app.mjs"])
    copyFileSync(repositoryPath(`test/registry/${name}`), join(directory, name));
  writeFileSync(
    join(directory, "bree-job.cjs"),
    `const { parentPort, workerData } = require("node:worker_threads");
    const data = workerData.job.worker.workerData;
    if (data.fails) throw new Error("no paper");
    parentPort.postMessage(data);`,
  );
  const serverPackages = serversMissing === undefined ? [...queues, "ioredis@5", "@agendajs/postgres-backend@3"] : [];
  // A linked Kron would load its own copy of Nest.
  const packArgs = ["pack", "--silent", "--ignore-scripts", repositoryPath("")];
  const tarball = execFileSync("npm", packArgs, { cwd: directory, encoding: "utf8" }).trim();
  const all = [`./${tarball}`, ...inProcess, ...nest, ...serverPackages];
  execFileSync("npm", ["install", "--no-audit", "--no-fund", ...all], {
    cwd: directory,
    stdio: "pipe",
  });
});

for (const name of inProcess) test(`${name} and Kron behave the same`, () => compare(name));

const everySecond = [['"0 9 * * 1-5"', '"* * * * * *"']] as const;
const inOneSecond = [["new Date(2035, 0, 1, 9)", "new Date(Date.now() + 1_000)"]] as const;
for (const [page, times, data] of [
  ["cron", everySecond, "report"],
  ["node-cron", everySecond, "report"],
  ["node-schedule", inOneSecond, { to: "ada" }],
] as const) {
  test(`the ${page} example behaves the same before and after migrating`, async () => {
    for (const heading of ["Before", "After"]) {
      const code = readExample("node-cron", heading, `\n## ${page}\n`);
      const shortened = times.reduce((text, [long, short]) => text.replace(long, short), code);
      assert.is.not(shortened, code, "the example must contain the times being replaced");
      const example = runExample(page, heading, shortened);
      assert.equal(JSON.parse(await example.line(/"data"/)).data, data, heading);
      await example.kill();
    }
  });
}

test("the NestJS example behaves the same with @nestjs/schedule and Kron", async () => {
  const [peer, kron] = await Promise.all([runNest("Before"), runNest("After")]);
  assert.is(peer[0], "report sent");
  assert.is(kron[0], "report sent");
  assertSameTimes(JSON.parse(peer[1] ?? ""), JSON.parse(kron[1] ?? ""));
});

if (serversMissing === undefined) {
  test("Redis and PostgreSQL start", async () => {
    const port = await freePort();
    const options = ["--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", directory];
    redis = spawn("redis-server", ["--port", String(port), ...options], { stdio: "ignore" });
    postgres = await PostgresServer.start("fsync=off");
    await until(() => isListening(port), "Redis");
    exampleEnv = { ...process.env, REDIS_PORT: String(port), POSTGRES_URL: postgres.url };
  });
  for (const name of queues) {
    test(`${name} and Kron behave the same`, () => compare(name));
    test(`the ${name} example survives kill -9 before and after migrating`, () => compareExample(name));
  }
} else {
  for (const name of queues) test.skip(`${name} and Kron behave the same`, serversMissing);
}

/** Compares another scheduler's results with Kron's. */
async function compare(scheduler: string): Promise<void> {
  const [name = ""] = scheduler.split("@");
  const { stdout } = await promisify(execFile)(process.execPath, ["peer-examples.mjs", name], {
    cwd: directory,
    env: exampleEnv,
  });
  const { next, ...results } = JSON.parse(stdout.split("\n").at(-1) ?? "") as ExampleResults;
  const kronResults = await runInKron();
  if (next !== undefined) assertSameTimes(next, kronResults.next ?? []);
  for (const [field, value] of Object.entries(results))
    assert.equal(value, kronResults[field as keyof ExampleResults], field);
}

/**
 * Asserts that two lists of due times agree where they overlap. Ignores times that have passed since they were
 * computed.
 */
function assertSameTimes(peerTimes: readonly number[], kronTimes: readonly number[]): void {
  const [left = [], right = []] = [peerTimes, kronTimes].map((times) => times.filter((atMs) => atMs > Date.now()));
  const count = Math.min(left.length, right.length);
  assert.ok(count > 0, "both lists must have future times");
  assert.equal(left.slice(0, count), right.slice(0, count));
}

/** Runs the Kron equivalent of the examples, as the guides describe it. */
async function runInKron(): Promise<Required<ExampleResults>> {
  const kron = new Kron({ dataDir: scratchDirectory(), logger: quiet });
  const counts = new Map<string, number>();
  const count = (id: string): void => void counts.set(id, (counts.get(id) ?? 0) + 1);
  let received: unknown;
  kron.task("report", ({ payload }) => {
    received = payload;
    return { pages: 3 };
  });
  kron.task("once", ({ timerId }) => count(timerId));
  kron.task("bad", { retry: { maxAttempts: 3, base: "10ms" } }, ({ timerId }) => {
    count(timerId);
    throw timerId === "final" ? new NonRetriableError("no paper") : new Error("no paper");
  });
  const at = new Date(Date.now() + 50);
  let isOnTime = false;
  await kron.schedule("report", { task: "report", cron: "0 9 * * 1-5", timezone: "Europe/Rome" });
  await kron.schedule("at", { at }, ({ scheduledAt }) => {
    isOnTime = Number(scheduledAt) === at.getTime();
  });
  await kron.start();
  const next = (await kron.timers.nextRuns("report", 5)).map(Number);
  const { result } = await (await kron.enqueue("report", { to: "ada" })).finished();
  for (const _ of [1, 2]) await kron.enqueue("once", undefined, { id: "once" });
  const { error } = await (await kron.enqueue("bad", undefined, { id: "bad" })).finished();
  await (await kron.enqueue("bad", undefined, { id: "final" })).finished();
  for (const id of ["once", "at"]) await kron.jobs.finished(id);
  await kron.shutdown();
  const [attempts = 0, finalAttempts = 0, duplicateIdRuns = 0] = ["bad", "final", "once"].map((id) => counts.get(id));
  return { next, received, error: error?.message ?? "", isOnTime, attempts, finalAttempts, duplicateIdRuns, result };
}

/** Returns the code block that follows `Before:` or `After:` in a migration guide. */
function readExample(page: string, heading: string, section = "# "): string {
  const guide = readFileSync(repositoryPath(`docs/migrate/${page}.md`), "utf8");
  const text = guide.slice(guide.indexOf(section));
  const [, code = ""] = new RegExp(`^${heading}\\b.*:\n\n\`\`\`\\w+\n([\\s\\S]*?)^\`\`\`$`, "m").exec(text) ?? [];
  assert.ok(code !== "", `${page} has no example under ${heading}`);
  return code;
}

/** Starts a guide's example, with the app stubs preloaded. */
function runExample(page: string, part: string, code: string): LiveProcess {
  const file = `${page}-${part}.${code.includes("require(") ? "cjs" : "mjs"}`;
  writeFileSync(join(directory, file), code);
  const env = { ...exampleEnv, KRON_HOME: join(directory, `data-${page}`) };
  return new LiveProcess(spawn(process.execPath, ["--import", "./migrate-app.mjs", file], { cwd: directory, env }));
}

/** The examples' 20-minute delay, however it's spelled, is shortened to this. */
const waitMs = 12_000;
const delayReplacements = [
  ["20 * 60_000", "12_000"],
  ["20 * 60", "12"],
  ["20 minutes", "12 seconds"],
  ["20m", "12s"],
] as const;

/**
 * Runs a guide's before and after examples. In both, a job created before the app is killed must run after the restart.
 */
async function compareExample(scheduler: string): Promise<void> {
  const [name = ""] = scheduler.split("@");
  const results = await Promise.all(
    ["Before", "After"].map(async (heading) => {
      const [start = "", request = ""] = readExample(name, heading).split("// In a request:\n");
      const shortened = delayReplacements.reduce((text, [long, short]) => text.replace(long, short), request);
      assert.is.not(shortened, request, "the example must schedule a delayed job");
      const startedAtMs = Date.now();
      const first = runExample(name, `${heading}-first`, `${start}${shortened}console.log("Enqueued");`);
      const ada = JSON.parse(await first.line(/"ada"/));
      await first.line(/^Enqueued$/); // The delayed job exists by now. The first job may have run earlier.
      await first.kill();
      const second = runExample(name, `${heading}-second`, start);
      const bob = JSON.parse(await second.line(/"bob"/));
      await second.kill();
      return [ada.data, bob.data, bob.atMs >= startedAtMs + waitMs];
    }),
  );
  assert.equal(results, [
    [{ to: "ada" }, { to: "bob" }, true],
    [{ to: "ada" }, { to: "bob" }, true],
  ]);
}

/** Runs a NestJS example, and returns its output: the report's message, then its next due times. */
async function runNest(heading: "Before" | "After"): Promise<readonly string[]> {
  const inspectCode =
    heading === "Before"
      ? `const job = app.get(SchedulerRegistry).getCronJob("report");
        await job.fireOnTick();
        console.log(JSON.stringify(job.nextDates(5).map(Number)));`
      : `const kron = app.get(Kron);
        await (await kron.timers.trigger("report")).finished();
        console.log(JSON.stringify((await kron.timers.nextRuns("report", 5)).map(Number)));`;
  const program = `
    import "reflect-metadata";
    import { Injectable, Module } from "@nestjs/common";
    import { NestFactory } from "@nestjs/core";
    import { ScheduleModule, SchedulerRegistry } from "@nestjs/schedule";
    import { Kron } from "kron-scheduler";
    import { KronModule } from "kron-scheduler/nestjs";
    @Injectable()
    export class ReportsService {
      send() {
        console.log("report sent");
      }
    }
    ${readExample("nestjs", heading)}
    @Module({ imports: [${heading === "Before" ? "Schedule" : "Kron"}Module.forRoot()], providers: [Timers, ReportsService] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false });
    ${inspectCode}
    await app.close();`;
  const name = `nest-${heading}`;
  writeFileSync(join(directory, `${name}.ts`), program);
  const modules = repositoryPath("node_modules");
  const decorators = ["--experimentalDecorators", "--emitDecoratorMetadata"];
  const types = ["--types", "node", "--typeRoots", `${modules}/@types`, "--skipLibCheck"];
  const options = ["--target", "es2022", "--module", "nodenext", ...types, ...decorators];
  execFileSync(`${modules}/.bin/tsc`, [...options, `${name}.ts`], { cwd: directory, stdio: "pipe" });
  const env = { ...process.env, KRON_HOME: join(directory, "data-nest") };
  const { stdout } = await promisify(execFile)(process.execPath, [`${name}.js`], { cwd: directory, env });
  return stdout.trim().split("\n");
}

test.after(async () => {
  redis?.kill("SIGKILL");
  await postgres?.remove();
});
test.run();
