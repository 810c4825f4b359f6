/**
 * Moves a deployment with `kron backup` and `kron restore`, in every direction among a directory, PostgreSQL, and a
 * cluster.
 */

import { deepEqual, match, ok, strictEqual } from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { ExitCode } from "../../../bin/exit-codes.ts";
import { until } from "../../../scripts/harness/deadline.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { defineBook, finishedBook, startBook } from "../../support/book-tasks.ts";
import { liveRuns } from "../../support/inspect.ts";
import { allocatePeers, createNode, isLeader, stopAll } from "../../support/modes.ts";
import { createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { Kron, SnoozeError } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";
import { KronProcess, kronAsync } from "../kron-process.ts";

const test = suite("moving a deployment", 180_000);
test.skipRest(postgresMissing);

const kinds = ["directory", "postgres", "cluster"] as const;
const ids = ["completed", "dead", "snoozed", "retrying", "delayed", "blocked", "failed-dependent"];

let server: PostgresServer;
let databaseCount = 0;
const started: Kron[] = [];

/** Somewhere to keep data. `flags` point a command at it, or at a cluster's last node. */
interface Place {
  readonly flags: readonly [flag: string, location: string];
  readonly kron: Kron;
  readonly otherNodes: readonly Kron[];
}

async function createPlace(kind: (typeof kinds)[number]): Promise<Place> {
  if (kind === "postgres") {
    const name = `move${++databaseCount}`;
    await server.sql(`create database ${name}`);
    const store = new URL(name, server.url).href;
    return { flags: ["--store", store], kron: new Kron({ store, logger: quiet }), otherNodes: [] };
  }

  const dataDir = freshDirectory();
  const flags = ["--data-dir", dataDir] as const;
  if (kind === "directory") return { flags, kron: createKron({ dataDir }), otherNodes: [] };

  const peers = await allocatePeers("n1", "n2", "n3");
  return {
    flags,
    kron: createNode("n3", peers, { dataDir }),
    otherNodes: [createNode("n1", peers), createNode("n2", peers)],
  };
}

/** Resolves to a live list of the attempts that start there. */
async function start({ kron, otherNodes }: Place) {
  const attempts: { id: string; key: string; attempt: number; token: number }[] = [];
  kron.task(
    "charge",
    { retry: { base: "1d" } },
    async ({ timerId: id, idempotencyKey, attempt, fencingToken, signal, cursor, saveCursor }) => {
      attempts.push({ id, key: idempotencyKey, attempt, token: fencingToken });
      if (id === "cancelled") await once(signal, "abort");
      if (id === "snoozed") throw new SnoozeError("30d");
      if (id === "completed") return 42n;
      if (cursor !== undefined) return cursor;

      await saveCursor(`${id} cursor`);
      throw new Error("Declined");
    },
  );
  kron.task("collect", async ({ dependencies }) => (await dependencies()).map(({ result }) => result));
  kron.queue("crawl", { groupRate: "1/1d" });
  kron.task("crawl", { queue: "crawl" }, () => undefined);

  started.push(kron, ...otherNodes);
  await Promise.all([kron, ...otherNodes].map((node) => node.start()));
  return attempts;
}

async function run({ flags }: Place, ...args: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await kronAsync([...args, ...flags]);
  strictEqual(exitCode, 0, stdout + stderr);
  return stdout;
}

/** Leaves a job in each state, with some history before a checkpoint and some after it. */
async function populate({ kron }: Place): Promise<void> {
  await (await kron.enqueue("charge", new Date(0), { id: "completed" })).finished();
  await kron.checkpoint();
  await (await kron.enqueue("charge", null, { id: "dead", maxAttempts: 1 })).finished();

  await kron.enqueue("charge", "x".repeat(100_000), { id: "delayed", after: "7d" });
  for (const id of ["snoozed", "retrying"]) await kron.enqueue("charge", null, { id });
  await until(async () => (await liveRuns(kron)).filter(({ retryAtMs }) => retryAtMs).length === 2, "both jobs wait");
}

/** Adds dependents to the jobs of `populate`, pauses one group, and uses up another's rate. */
async function addWaits({ kron }: Place): Promise<void> {
  await kron.enqueue("collect", null, { id: "blocked", dependsOn: ["completed", "retrying"] });
  await (await kron.enqueue("collect", null, { id: "failed-dependent", dependsOn: ["dead"] })).finished();

  await kron.queue("crawl").pause({ group: "paused" });
  await (await kron.enqueue("crawl", null, { group: "paced" })).finished();
}

/** Checks that what `addWaits` left has survived, along with the cursors. */
async function checkWaits({ kron }: Place): Promise<void> {
  deepEqual((await kron.jobs.finished("blocked")).result, [42n, "retrying cursor"]);
  await kron.jobs.retry("dead");
  deepEqual((await kron.jobs.finished("failed-dependent")).result, ["dead cursor"]);

  await kron.enqueueMany(["paused", "paced", "free"].map((group) => ({ task: "crawl", id: group, group })));
  await kron.jobs.finished("free");
  match(String((await kron.jobs.get("paused"))?.delayedBy), /paused/);
  match(String((await kron.jobs.get("paced"))?.delayedBy), /rate limit .* for /);
}

function describeJobs({ kron }: Place): Promise<unknown> {
  return Promise.all(ids.map(async (id) => [await kron.jobs.get(id), await kron.jobs.history(id)]));
}

async function backUp(place: Place): Promise<string> {
  const file = freshDirectory();
  await run(place, "backup", file);
  return file;
}

async function createBackup(): Promise<string> {
  const source = await createPlace("directory");
  await start(source);
  await populate(source);
  return backUp(source);
}

test.before(async () => {
  server = await PostgresServer.start("fsync=off");
});

test.afterEach(() => stopAll(started.splice(0)));

test.after(async () => {
  await server?.remove();
  removeDirectories();
});

/** Resolves to a live list of the keys that its first step has run with. */
async function startApprovals({ kron }: Place): Promise<string[]> {
  const keys: string[] = [];
  kron.task("approve", async ({ payload, idempotencyKey, step, waitFor }) => {
    const firstKey = await step("ask", () => keys.at(keys.push(idempotencyKey) - 1));
    return [payload, await waitFor("go", { timeout: "30d" }), firstKey === idempotencyKey];
  });
  started.push(kron);
  await kron.start();
  return keys;
}

for (const [way, to] of [
  ["restore", "directory"],
  ["restore", "postgres"],
  ["import", "directory"],
  ["import", "postgres"],
] as const) {
  test(`waiting jobs and early signals survive ${way} to ${to}`, async () => {
    const listWaits = async ({ kron }: Place) =>
      (await kron.jobs.list({ state: "scheduled" })).items
        .filter((job) => job.waitingFor)
        .map(({ id, dueAtMs }) => ({ id, dueAtMs }))
        .sort((a, b) => a.id.localeCompare(b.id));

    const source = await createPlace("directory");
    await startApprovals(source);
    for (const id of ["waiting", "followed"]) await source.kron.enqueue("approve", 1, { id });
    await source.kron.schedule("timer", { task: "approve", every: 10, times: 1, payload: 1 });
    await source.kron.enqueue("approve", 1, { id: "early", after: "7d" });
    await source.kron.jobs.signal("early", "go", 7n);
    await until(async () => (await listWaits(source)).length === 3, "the jobs wait");
    await source.kron.checkpoint();
    await source.kron.enqueue("approve", 2, { id: "followed", unique: "waiting", after: "60d" });
    const waits = await listWaits(source);
    await stopAll(started.splice(0));

    const target = await createPlace(to);
    const file = way === "restore" ? await backUp(source) : freshDirectory();
    if (way === "import") writeFileSync(file, await run(source, "export"));
    else await run(target, way, file);
    const keys = await startApprovals(target);
    if (way === "import")
      for (const flags of [[], ["--on-conflict", "replace"]]) await run(target, way, file, ...flags);
    deepEqual(await listWaits(target), waits);

    const { jobs } = target.kron;
    await jobs.promote("early");
    for (const { id } of waits) await jobs.signal(id, "go", 7n);
    for (const { id } of [...waits, { id: "early" }]) {
      await until(async () => (await jobs.history(id)).length > 0, `${id} has run`);
      deepEqual((await jobs.history(id))[0]?.result, [1, 7n, true]);
    }
    deepEqual([keys.length, (await jobs.get("followed"))?.payload], [1, 2]);
    await run(target, "doctor");
  });
}

for (const from of kinds) {
  for (const to of kinds) {
    test(`${from} to ${to}`, async () => {
      const source = await createPlace(from);
      defineBook(source.kron);
      const before = await start(source);
      await populate(source);
      await addWaits(source);
      const tree = await startBook(source.kron, "atlas");
      await source.kron.enqueue("charge", null, { id: "cancelled" });
      await until(() => before.some(({ id }) => id === "cancelled"), "the job is running");
      // Outside a directory, an attempt is leased to its process, and the destination would wait for this one to exit.
      await source.kron.jobs.cancel("cancelled", { abort: from !== "directory" });
      if (from !== "directory") await source.kron.jobs.finished("cancelled");
      const jobs = await describeJobs(source);
      const file = await backUp(source);
      await stopAll(started.splice(0));

      const target = await createPlace(to);
      const {
        kron,
        otherNodes: [blankNode],
      } = target;
      const warnings: string[] = [];
      kron.on("warning", ({ code }) => warnings.push(code));
      await run(target, "restore", file);
      const rendered = defineBook(kron);
      const after = await start(target);
      // A node that started empty has to have everything too.
      await until(async () => {
        if (blankNode === undefined || (await isLeader(blankNode))) return true;
        await kronAsync(["cluster", "transfer", "n1", ...target.flags]);
        return false;
      }, "another node leads");
      deepEqual(await describeJobs(target), jobs);

      strictEqual(await (await kron.enqueue("charge", new Date(0), { id: "completed" })).result(), 42n);
      strictEqual((await kron.jobs.finished("cancelled")).state, "cancelled");
      await kron.jobs.promote("retrying");
      await kron.jobs.finished("retrying");
      deepEqual(
        after.map(({ key, attempt }) => [key, attempt]),
        [[before.find(({ id }) => id === "retrying")?.key, 2]],
      );
      ok(after.every(({ token }) => before.every((earlier) => token > earlier.token)));
      ok(!warnings.includes("KRON_CHANGES_LOST"));
      await checkWaits(target);

      await run(target, "doctor");
      strictEqual((await kron.jobs.get(tree.late))?.parentId, tree.chapter);
      await kron.jobs.signal(tree.late, "go");
      deepEqual([(await kron.jobs.finished("atlas")).result, rendered], [finishedBook, ["late"]]);

      await kron.checkpoint();
      await run(target, "doctor");
    });
  }
}

for (const kind of ["directory", "postgres"] as const) {
  test(`refuses a destination that's in use or isn't empty (${kind})`, async () => {
    const target = await createPlace(kind);
    const restore = ["restore", await createBackup(), ...target.flags];
    await start(target);
    await target.kron.enqueue("charge", null, { id: "existing", after: "1d" });
    strictEqual((await kronAsync(restore)).exitCode, kind === "postgres" ? ExitCode.LOCKED : ExitCode.FAILURE);

    await target.kron.shutdown();
    strictEqual((await kronAsync(restore)).exitCode, ExitCode.FAILURE);
    match(await run(target, "job", "list"), /existing/);
  });
}

/** Starts a restore, and holds it at its first history block, which follows the snapshot, until `resume`. */
async function holdRestore(target: Place, file: string) {
  const sql = async (text: string): Promise<string> => (await server.sql(text, target.flags[1])).trim();
  const isWaitingFor = async (event: string): Promise<boolean> =>
    (await sql(`select count(*) from pg_stat_activity where wait_event = '${event}'`)) !== "0";
  await run(target, "store", "migrate");
  await sql(`create table gate ();
    create function hold() returns trigger language plpgsql as
      'begin while not exists (select from gate) loop perform pg_sleep(0.02); end loop; return new; end';
    create trigger hold before insert on kron.history for each row execute function hold()`);

  const command = new KronProcess(["restore", file, ...target.flags]);
  await until(() => isWaitingFor("PgSleep"), "the restore has reached the history");
  return { command, sql, isWaitingFor, resume: () => sql("insert into gate default values") };
}

test("a restore that's killed leaves the store empty, and can be repeated", async () => {
  const [target, file] = [await createPlace("postgres"), await createBackup()];
  const { command, sql, resume } = await holdRestore(target, file);
  command.child.kill("SIGKILL");
  await command.exited();
  await resume();
  strictEqual(await sql("select (select count(*) from kron.snapshot) + (select max(last) from kron.log)"), "0");

  await run(target, "restore", file);
  await run(target, "doctor");
});

test("an app that starts during a restore waits for it", async () => {
  const target = await createPlace("postgres");
  const { command, isWaitingFor, resume } = await holdRestore(target, await createBackup());
  const starting = start(target);
  await until(() => isWaitingFor("transactionid"), "the app is waiting");
  await resume();
  await starting;

  strictEqual((await command.exited()).exitCode, 0);
  strictEqual((await target.kron.jobs.get("dead"))?.state, "dead");
});

test("terms and fencing tokens don't go back in a database with an earlier clock", async () => {
  const [source, target] = [await createPlace("postgres"), await createPlace("postgres")];
  const tomorrowUs = (Date.now() + 86_400_000) * 1_000;
  await run(source, "store", "migrate");
  await server.sql(
    `insert into kron.log values (1, 0, ${tomorrowUs}); update kron.head set epoch = ${tomorrowUs}`,
    source.flags[1],
  );
  await start(source);

  await run(target, "restore", await backUp(source));
  const attempts = await start(target);
  await populate(target);
  ok(attempts.every(({ token }) => token > tomorrowUs));
});

test.run();
