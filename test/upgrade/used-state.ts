/**
 * A small state that has seen some use, as each format's release writes it: jobs in every state, some in the middle of
 * their steps, along with timers, limits, and pauses. It only uses what format 3's release could do, apart from what the
 * `firstFormatWith…` constants guard.
 *
 * There are two generations with the same contents. The first is in a snapshot, and the second only in the log. Nothing
 * in them is due for decades, so they read the same whenever they're opened.
 */

import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { until } from "../../scripts/harness/deadline.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import type { Kron, KronOptions, RunContext } from "../../src/index.ts";

/** Has a subdirectory for each format. */
export const usedStatesPath = repositoryPath("test/golden/used");
const firstFormatWithTimerRows = 4;
const firstFormatWithSteps = 6;
/** It also has holds, traces, and paused tasks. */
const firstFormatWithRounds = 8;
/** It also lets an operator release a held job, and its checkpoints erase what was removed. */
const firstFormatWithChanges = 9;

export const usedOptions = { logger: false, history: { age: "36500d" }, segmentSize: "64KiB" } as const;

/** What a handler has done: the job's ID, the name of the step or "attempt", and its idempotency key. */
export type Effect = readonly [jobId: string, name: string, key: string];

/** What the release itself reported, just before it was killed. */
export interface Shown {
  readonly view: Readonly<Record<string, unknown>>;
  /** A store has none. */
  readonly tokens: unknown;
  readonly effects: readonly Effect[];
}

interface Effects {
  readonly before: readonly Effect[];
  /** The new handlers add to these. */
  readonly effects: readonly Effect[];
}

/** Runs a `kron` command on the deployment's data. Unlike the app's own calls, it has an operator's name. */
type Operate = (...args: readonly string[]) => Promise<unknown>;

interface Writer {
  readonly effects: readonly Effect[];
  readonly operate: Operate;
}

interface Handlers {
  readonly format: number;
  /** The release's handlers fail or hang where the later ones finish. */
  readonly isOld: boolean;
  readonly effects: Effect[];
}

const generations = ["snapshot", "log"];
const farFuture = "2100-01-01T00:00:00Z";
const order = { paidAt: new Date(0), cents: 2n ** 60n, note: "美咲 🙂 ".repeat(60) };
const plainJobs = "done later blocked dead dismissed removed cancelled paused retrying cursor held grouped".split(" ");
const jobsWithSteps = "sleeping waiting early stuck agent pager".split(" ");

/** A cluster's data includes its addresses, so they're fixed, below the range of `freePort`. */
const peers = { n1: "127.0.0.1:9391", n2: "127.0.0.1:9392", n3: "127.0.0.1:9393" };

export function clusterIn(root: string): (KronOptions & { dataDir: string })[] {
  const secret = "the-secret-of-every-used-cluster";
  return Object.keys(peers).map((id) => ({ dataDir: join(root, id), cluster: { id, peers, secret } }));
}

export function defineUsedTasks(kron: Kron, { format, isOld, effects }: Handlers): void {
  const lastTry = { maxAttempts: 1 };
  const era = isOld ? "old" : "new";
  const note = (jobId: string, name: string, key: string): string => {
    effects.push([jobId, name, key]);
    return era;
  };
  const failIfOld = (): void => {
    if (isOld) throw Object.assign(new Error("Mailbox is full"), { code: "FULL" });
  };
  const attempt = ({ jobId, idempotencyKey }: RunContext): string => {
    note(jobId, "attempt", idempotencyKey);
    failIfOld();
    return era;
  };
  const noted = ({ jobId, step }: RunContext, name: string, work?: () => unknown): Promise<string> =>
    step(name, async ({ idempotencyKey }) => {
      note(jobId, name, idempotencyKey);
      await work?.();
      return era;
    });

  kron.queue("mail", { concurrency: 4, rate: "1000/1h" });
  kron.task("mail", { queue: "mail" }, ({ payload }) => payload);
  kron.task("echo", ({ payload, log }) => {
    log.info("Sent");
    return payload;
  });
  kron.task("collect", async ({ dependencies }) => (await dependencies()).map(({ result }) => result));
  for (const generation of isOld ? [] : generations)
    for (const name of ["held", "grouped"]) kron.task(`${generation}:${name}`, ({ payload }) => payload);
  kron.task("fail", lastTry, attempt);
  kron.task("backoff", { retry: { base: "30000d", maxDelay: "30000d", jitter: false } }, attempt);
  kron.task("hang", async ({ cursor, saveCursor, signal }) => {
    if (!isOld) return cursor;
    await saveCursor({ page: 3 });
    return once(signal, "abort");
  });
  kron.task("pages", lastTry, async ({ cursor, saveCursor }) => {
    await saveCursor(cursor ?? { since: order.paidAt });
    failIfOld();
    return cursor;
  });
  if (format < firstFormatWithSteps) return;

  kron.task("refund", async (context) => {
    const charged = await noted(context, "charge");
    if (context.jobId.endsWith("sleeping")) await context.sleep("cool-off", "30000d");
    const by = await context.waitFor("approval", { timeout: "30000d" });
    return [charged, by, await noted(context, "pay")];
  });
  kron.task("order", lastTry, async (context) => [
    await noted(context, "charge"),
    await noted(context, "ship#1", failIfOld),
  ]);
  kron.task("upload", async (context) => [
    await noted(context, "encode"),
    await noted(context, "send", () => isOld && once(context.signal, "abort")),
  ]);

  // Only format 6 allowed a repeated name, and a step beside a cursor.
  const isLenient = format === firstFormatWithSteps;
  kron.task("agent", async (context) => {
    const turns: unknown[] = [];
    for (const turn of [1, 2, 3]) {
      turns.push(await noted(context, isLenient ? "think" : `think-${turn}`));
      turns.push(await context.waitFor(`approval-${turn}`, { timeout: "30000d" }));
    }
    return turns;
  });
  kron.task("pager", async (context) => {
    const opened = isLenient ? await noted(context, "open") : era;
    if (format < firstFormatWithRounds) await context.saveCursor({ page: 1 });
    else if (context.cursor === undefined) {
      await noted(context, "first-page");
      return context.nextRound({ page: 1 });
    }
    await context.sleep("rest", "30000d");
    return [opened, context.cursor];
  });
  if (format < firstFormatWithRounds) return;

  for (const generation of generations) kron.task(`${generation}:digest`, { queue: "mail" }, ({ payload }) => payload);
  kron.task("amended", async (context) => {
    // Stands for a deploy that adds a step to the job's past, and which the later handler takes back.
    if (isOld && keysOf(effects, context.jobId, "charge").length > 0) await noted(context, "audit");
    const charged = await noted(context, "charge");
    await context.sleep("settle", 1);
    return [charged, await noted(context, "pay")];
  });
  if (format < firstFormatWithChanges) return;

  kron.task("audited", async (context) => {
    // The same deploy, but this step stays, and an operator releases the job.
    const isDeployed = !isOld || keysOf(effects, context.jobId, "charge").length > 0;
    const audited = isDeployed && (await noted(context, "audit"));
    const charged = await noted(context, "charge");
    await context.sleep("settle", 1);
    return [audited, charged, await context.waitFor("approval", { timeout: "30000d" })];
  });
}

/** Populates a started instance that has the old handlers, and leaves it with attempts in progress. */
export async function writeUsedState(kron: Kron, format: number, { effects, operate }: Writer): Promise<void> {
  for (const generation of generations) {
    await writeTimersAndLimits(kron, generation);
    await writeJobs(kron, generation);
    if (format >= firstFormatWithSteps) await writeSteps(kron, generation, effects);
    if (format >= firstFormatWithRounds) await writeHoldAndTaskPause(kron, generation);
    if (format >= firstFormatWithChanges) await writeChanges(kron, generation, operate);
    if (generation === "snapshot") await kron.checkpoint();
  }
}

async function writeTimersAndLimits(kron: Kron, generation: string): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;

  const cron = { cron: "30 2 29 2 *", timezone: "Europe/Rome" };
  await kron.schedule(id("cron"), { ...cron, task: "mail", payload: order, tags: ["nightly"], timeout: "5m" });
  await (await kron.timers.trigger(id("cron"))).finished();
  await kron.timers.pause(id("cron"));
  await kron.schedule(id("every"), { every: "30000d", task: "fail" });
  await (await kron.timers.trigger(id("every"))).finished();

  await kron.queue(id("held")).pause({ reason: "Outage" });
  await kron.queue(id("held")).update({ concurrency: 3 });
  await kron.queue(id("grouped")).pause({ group: "ada", reason: "429" });
  await kron.tenant(generation).pauseAll({ reason: "Unpaid" });
  await kron.tenant(generation).enqueue("echo", generation, { id: "own" });
}

async function writeJobs(kron: Kron, generation: string): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;
  const run = async (name: string, task: string, payload: unknown): Promise<string> => {
    await (await kron.enqueue(task, payload, { id: id(name), tags: ["shop"] })).finished();
    return id(name);
  };

  await run("done", "echo", order);
  await run("dead", "fail", 1);
  await run("cursor", "pages", 2);
  await kron.jobs.dismiss(await run("dismissed", "fail", 3));
  await kron.jobs.remove(await run("removed", "echo", 4));

  await kron.enqueue("echo", order, { id: id("later"), at: farFuture, priority: 3, group: "bob" });
  await kron.enqueue("collect", null, { id: id("blocked"), dependsOn: [id("done"), id("later")] });
  for (const name of ["cancelled", "paused"]) await kron.enqueue("echo", name, { id: id(name), after: "30000d" });
  await kron.jobs.cancel(id("cancelled"));
  await kron.jobs.pause(id("paused"));
  await kron.enqueue(id("held"), 5, { id: id("held") });
  await kron.enqueue(id("grouped"), 6, { id: id("grouped"), group: "ada" });

  await kron.enqueue("backoff", 7, { id: id("retrying") });
  await until(async () => (await kron.jobs.get(id("retrying")))?.state === "retrying", "the job fails");
  await kron.enqueue("hang", 8, { id: id("running") });
  await until(async () => (await kron.jobs.get(id("running")))?.cursor !== undefined, "the cursor is saved");
}

async function writeSteps(kron: Kron, generation: string, effects: readonly Effect[]): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;
  const start = async (name: string, task: string, wait: string): Promise<void> => {
    await kron.enqueue(task, null, { id: id(name) });
    await untilWaiting(kron, id(name), wait);
  };

  await start("waiting", "refund", "approval");
  await start("pager", "pager", "rest");
  await start("sleeping", "refund", "cool-off");
  await kron.jobs.signal(id("sleeping"), "approval", order.paidAt);
  await start("agent", "agent", "approval-1");
  await kron.jobs.signal(id("agent"), "approval-1", 1);
  await untilWaiting(kron, id("agent"), "approval-2");

  await kron.enqueue("refund", null, { id: id("early"), at: farFuture });
  await kron.jobs.signal(id("early"), "approval", "bob");
  await (await kron.enqueue("order", null, { id: id("stuck") })).finished();
  await kron.enqueue("upload", null, { id: id("uploading") });
  await until(() => keysOf(effects, id("uploading"), "send").length > 0, "the last step starts");
}

async function writeHoldAndTaskPause(kron: Kron, generation: string): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;

  await kron.enqueue("amended", null, { id: id("amended") });
  await until(async () => (await kron.jobs.get(id("amended")))?.hold !== undefined, "the job is held");

  await kron.queue("mail").pause({ task: id("digest"), reason: "Bad template" });
  await kron.enqueue(id("digest"), 10, { id: id("digest") });
}

async function writeChanges(kron: Kron, generation: string, operate: Operate): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;

  await kron.enqueue("echo", 11, { id: id("edited"), at: farFuture });
  await operate("job", "update", id("edited"), "--payload", "12");
  await operate("job", "cancel", id("edited"));

  await kron.enqueue("audited", null, { id: id("released") });
  await until(async () => (await kron.jobs.get(id("released")))?.hold !== undefined, "the job is held");
  await operate("job", "retry", id("released"), "--keep-progress");
  await untilWaiting(kron, id("released"), "approval");
}

/** The jobs that were running or held when the release was killed, and so resume by themselves. */
export function interruptedJobsOf(format: number): string[] {
  const names = format >= firstFormatWithSteps ? ["running", "uploading"] : ["running"];
  if (format >= firstFormatWithRounds) names.push("amended");
  return generations.flatMap((generation) => names.map((name) => `${generation}:${name}`));
}

/** Leaves rows in a store's outbox, as long as no worker is running. */
export async function writeUsedOutbox(producer: Kron, format: number): Promise<void> {
  await producer.enqueue("outbox", order, { id: "outbox:single" });
  await producer.enqueueMany([1, 2].map((payload) => ({ task: "outbox", payload, id: `outbox:${payload}` })));
  if (format >= firstFormatWithTimerRows) await producer.schedule("outbox:timer", { every: "30000d", task: "outbox" });
}

export async function finishUsedOutbox(kron: Kron, format: number): Promise<void> {
  kron.task("outbox", ({ payload }) => payload);
  for (const [name, payload] of Object.entries({ single: order, 1: 1, 2: 2 }))
    assert.deepEqual((await kron.jobs.finished(`outbox:${name}`)).result, payload);
  if (format >= firstFormatWithTimerRows)
    assert.strictEqual((await kron.timers.get("outbox:timer"))?.options.every, "30000d");
}

/** Returns what a user can see of everything that stays as it is until they act, as JSON. */
export async function viewUsedState(kron: Kron, format: number): Promise<Shown["view"]> {
  const view: Record<string, unknown> = { pauses: await kron.pauses() };
  // Format 3's release kept a job's history with its timers.
  const jobHistory = kron.jobs.history ?? kron.timers.history;

  for (const generation of generations) {
    for (const name of format >= firstFormatWithSteps ? [...plainJobs, ...jobsWithSteps] : plainJobs) {
      const id = `${generation}:${name}`;
      const job = await kron.jobs.get(id);
      view[`job ${id}`] = job ?? null;
      if (job !== undefined) view[`history ${id}`] = await jobHistory(id);
    }
    for (const name of format >= firstFormatWithRounds ? jobsWithSteps : []) {
      const id = `${generation}:${name}`;
      const { steps = [], totalMs, ...rest } = (await kron.jobs.steps(id)) ?? {};
      // An open wait keeps getting longer.
      view[`steps ${id}`] = { ...rest, steps: steps.map(({ durationMs, ...step }) => step) };
    }
    for (const name of format >= firstFormatWithChanges ? ["edited", "released"] : [])
      view[`job ${generation}:${name}`] = await kron.jobs.get(`${generation}:${name}`);
    for (const id of [`${generation}:cron`, `${generation}:every`]) {
      view[`timer ${id}`] = await kron.timers.get(id);
      view[`history ${id}`] = await kron.timers.history(id);
    }
    for (const name of [`${generation}:held`, `${generation}:grouped`]) {
      const { pause, pausedGroups, override } = await kron.queue(name).status();
      view[`queue ${name}`] = { pause, pausedGroups, override };
    }
    view[`tenant ${generation}`] = await kron.tenant(generation).jobs.get("own");
  }

  return JSON.parse(JSON.stringify(view, (_, value) => (typeof value === "bigint" ? `${value}n` : value)));
}

/** Lets every unfinished job finish, and asserts that it carries on from where it was, with the same keys. */
export async function finishUsedState(kron: Kron, format: number, { before, effects }: Effects): Promise<void> {
  for (const generation of generations) {
    const id = (name: string): string => `${generation}:${name}`;

    await finishJobs(kron, generation);
    for (const name of ["dead", "retrying"])
      assert.deepEqual(keysOf(effects, id(name), "attempt"), keysOf(before, id(name), "attempt"), `${id(name)}'s key`);
    if (format < firstFormatWithSteps) continue;

    await finishSteps(kron, generation, format);
    assert.deepEqual(keysOf(effects, id("stuck"), "ship#1"), keysOf(before, id("stuck"), "ship#1"));
    assert.deepEqual(keysOf(effects, id("uploading"), "send"), keysOf(before, id("uploading"), "send"));

    const turnKeys = [...before, ...effects].filter(([jobId]) => jobId === id("agent")).map(([, , key]) => key);
    const suffixes =
      format === firstFormatWithSteps ? ["think", "think#2", "think#3"] : ["think-1", "think-2", "think-3"];
    assert.deepEqual(
      turnKeys.map((key) => key.split(":").at(-1)),
      suffixes,
    );
    if (format < firstFormatWithRounds) continue;

    assert.match((await kron.jobs.get(id("digest")))?.delayedBy ?? "", /Bad template/);
    await kron.queue("mail").resume({ task: id("digest") });
    await assertResults(kron, generation, { amended: ["old", "new"], digest: 10 });
    assert.deepEqual(keysOf(effects, id("pager"), "first-page"), [], "a finished round");
    if (format >= firstFormatWithChanges) await finishChanges(kron, generation);
  }
}

async function finishJobs(kron: Kron, generation: string): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;

  for (const name of ["dead", "cursor"]) await kron.jobs.retry(id(name));
  await kron.jobs.resume(id("paused"));
  for (const name of ["later", "paused", "retrying"]) await kron.jobs.promote(id(name));
  await kron.queue(id("held")).resume();
  await kron.queue(id("grouped")).resume({ group: "ada" });
  await assertResults(kron, generation, {
    dead: "new",
    cursor: { since: order.paidAt },
    later: order,
    blocked: [order, order],
    paused: "paused",
    retrying: "new",
    held: 5,
    grouped: 6,
    running: { page: 3 },
  });

  assert.strictEqual((await kron.enqueue("echo", null, { id: id("done") })).isDuplicate, true);
  assert.strictEqual(await (await kron.enqueue("echo", 9, { id: id("removed") })).result(), 9);
  assert.deepEqual((await (await kron.timers.trigger(id("cron"))).finished()).result, order);

  await kron.tenant(generation).resumeAll();
  assert.strictEqual((await kron.tenant(generation).jobs.finished("own")).result, generation);
}

async function finishSteps(kron: Kron, generation: string, format: number): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;

  for (const name of ["sleeping", "early", "pager"]) await kron.jobs.promote(id(name));
  await kron.jobs.signal(id("waiting"), "approval", "ada");
  for (const turn of [2, 3]) await kron.jobs.signal(id("agent"), `approval-${turn}`, turn);
  await kron.jobs.retry(id("stuck"));

  await assertResults(kron, generation, {
    sleeping: ["old", order.paidAt, "new"],
    waiting: ["old", "ada", "new"],
    early: ["new", "bob", "new"],
    stuck: ["old", "new"],
    uploading: ["old", "new"],
    agent: ["old", 1, "old", 2, "new", 3],
    pager: [format === firstFormatWithSteps ? "old" : "new", { page: 1 }],
  });
}

async function finishChanges(kron: Kron, generation: string): Promise<void> {
  const id = (name: string): string => `${generation}:${name}`;
  const actionsOf = async (name: string) => (await kron.jobs.get(id(name)))?.changes?.map(({ action }) => action);

  await kron.jobs.retry(id("edited"));
  await kron.jobs.signal(id("released"), "approval", "ada");
  await assertResults(kron, generation, { edited: 12, released: ["old", "old", "ada"] });

  assert.deepEqual(await actionsOf("edited"), ["edited", "cancelled"]);
  assert.deepEqual(await actionsOf("released"), ["released"]);
}

async function assertResults(kron: Kron, generation: string, expected: Record<string, unknown>): Promise<void> {
  for (const [name, value] of Object.entries(expected)) {
    const { state, result, error } = await kron.jobs.finished(`${generation}:${name}`);
    assert.deepEqual({ name, state, result }, { name, state: "completed", result: value }, error?.message);
  }
}

function untilWaiting(kron: Kron, id: string, wait: string): Promise<unknown> {
  return until(async () => (await kron.jobs.get(id))?.waitingFor?.name === wait, `${id} waits for ${wait}`);
}

function keysOf(effects: readonly Effect[], jobId: string, name: string): string[] {
  return effects.filter((effect) => effect[0] === jobId && effect[1] === name).map(([, , key]) => key);
}
