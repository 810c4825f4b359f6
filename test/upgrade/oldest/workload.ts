/**
 * `workload.js <checkout> <options as JSON> <file>`: uses a release from before format 3, writes what it shows to the
 * file, and exits in the middle of a job. Each release gets every feature that it has.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { farFuture, largePayload, richPayload, type Shown, toJson, years } from "./shown.ts";

type Fields = Readonly<Record<string, unknown>>;
type Handler = (context: {
  idempotencyKey: string;
  payload: unknown;
  saveCursor?(cursor: unknown): Promise<void>;
}) => unknown;
type Change = (id: string, options?: object) => Promise<unknown>;

/** The optional members are missing from the earlier releases. */
interface OldKron extends Record<"pause" | "cancel" | "trigger", Change> {
  start(): Promise<void>;
  checkpoint(): Promise<void>;
  schedule(id: string, options: object, handler?: Handler): Promise<unknown>;
  status(id: string): Promise<Fields | undefined>;
  history(id: string): Promise<Fields[]>;
  task?(name: string, options: object, handler: Handler): unknown;
  enqueue?(task: string, payload: unknown, options: object): Promise<unknown>;
  tenant?(name: string): Pick<OldKron, "schedule">;
  pauseAll?(options: object): Promise<unknown>;
  pauses?(): Promise<Fields[]>;
  dismiss?: Change;
  queue?(name: string): Record<"pause" | "update", (options: object) => Promise<unknown>>;
  queues?(): Promise<Fields[]>;
  readonly jobs?: unknown;
}

const [checkout, optionsText, shownPath] = process.argv.slice(2) as [string, string, string];
const { crowd = 0, ...options } = JSON.parse(optionsText) as { crowd?: number; store?: unknown };
const { Kron } = (await import(pathToFileURL(join(checkout, "dist/lib/index.js")).href)) as {
  Kron: new (options: object) => OldKron;
};

const quiet = Object.fromEntries(
  ["trace", "debug", "info", "warn", "error", "fatal"].map((level) => [level, () => undefined]),
);
const kron = new Kron({ ...options, history: { age: years }, logger: { ...quiet, child: () => quiet } });
const keys: Record<string, string> = {};
const ids: string[] = [];

/** The stack would have this machine's paths. */
const fail = (): never => {
  throw Object.assign(new Error("The service is down"), {
    stack: "Error: The service is down\n    at handler",
    code: "E_DOWN",
  });
};

const tasks: Readonly<Record<string, readonly [options: object, handler: Handler]>> = {
  echo: [{}, ({ payload }) => ({ got: payload })],
  fails: [{ retry: { maxAttempts: 2, base: "1ms" } }, fail],
  backoff: [
    { retry: { maxAttempts: 3, base: years, [kron.pauseAll ? "maxDelay" : "cap"]: years, jitter: false } },
    fail,
  ],
  hangs: [{}, () => new Promise(() => undefined)],
  pages: [{ retry: { maxAttempts: 1 } }, ({ saveCursor }) => saveCursor?.({ page: 7 }).then(fail)],
};

const noting =
  (handler: Handler): Handler =>
  (context) => {
    keys[context.idempotencyKey.split(":")[0] as string] = context.idempotencyKey;
    return handler(context);
  };

async function until(id: string, isDone: (status: Fields) => boolean): Promise<void> {
  for (let tries = 0; !isDone((await kron.status(id)) ?? {}); tries++) {
    if (tries === 3_000) throw new Error(`${id} is still ${toJson(await kron.status(id))}`);
    await delay(10);
  }
}

const ended = (outcome: string) => (status: Fields) => status.lastOutcome === outcome && status.runningCount === 0;

/** The first release had no tasks in an app, so its jobs are one-time timers with callbacks. */
async function add(id: string, task: string, payload: unknown, when: object = {}): Promise<string> {
  ids.push(id);
  const [taskOptions, handler] = tasks[task] ?? [];
  // Before there were queues, `enqueue` couldn't delay a job.
  if (kron.enqueue && !kron.queue && "at" in when) await kron.schedule(id, { task, payload, ...when });
  else if (kron.enqueue) await kron.enqueue(task, payload, { id, ...when });
  else
    await kron.schedule(
      id,
      { ...taskOptions, ...("at" in when ? when : { after: "1ms" }), payload },
      noting(handler as Handler),
    );
  return id;
}

async function addTimer(id: string, timerOptions: object, handler?: Handler): Promise<string> {
  ids.push(id);
  await kron.schedule(id, timerOptions, handler && noting(handler));
  return id;
}

async function addFinished(): Promise<void> {
  await until(await add("done", "echo", richPayload), ended("SUCCEEDED"));
  await until(await add("dead", "fails", largePayload), ended("DEAD"));
  await until(await addTimer("once", { after: "1ms" }, () => "ran"), ended("SUCCEEDED"));
  await kron.cancel(await add("cancelled", "echo", 7, { at: farFuture }));

  if (kron.dismiss === undefined) return;
  await until(await add("null", "echo", null), ended("SUCCEEDED"));
  await until(await add("dismissed", "fails", 5), ended("DEAD"));
  await kron.dismiss("dismissed");
}

async function addTimers(): Promise<void> {
  await addTimer("report", { every: years, payload: { to: "ada" } }, ({ payload }) => payload);
  for (const count of [1, 2]) {
    await kron.trigger("report", { payload: { count } });
    await until("report", ({ succeededCount }) => succeededCount === count);
  }

  await addTimer("broken", { every: years, retry: { maxAttempts: 1 }, history: { count: 50 } }, fail);
  for (const count of [1, 2]) {
    await kron.trigger("broken");
    await until("broken", ({ deadCount }) => deadCount === count);
  }

  await addTimer("tick", { every: "1s" }, () => "tock");
  await until("tick", ended("SUCCEEDED"));
  await kron.pause("tick");

  await kron.pause(
    await addTimer("nightly", { cron: "30 2 * * *", timezone: "Europe/Rome", command: ["node", "--version"] }),
  );
  await kron.cancel(await addTimer("retired", { every: years }, () => undefined));
}

async function addUnfinished(): Promise<void> {
  await add("later", "echo", richPayload, { at: farFuture });
  await add("medium", "echo", largePayload.slice(0, 400), { at: farFuture });
  await add("large", "echo", largePayload, { at: farFuture });
  await kron.pause(await add("paused", "echo", 8, { at: farFuture }));
  await until(await add("retrying", "backoff", 9), ({ state }) => state === "retrying");
  await until(await add("running", "hangs", 10), ({ runningCount }) => runningCount === 1);

  // The first stores gave each tenant a log of its own.
  if (options.store === undefined || kron.queue !== undefined)
    await kron.tenant?.("acme").schedule("digest", { every: years, task: "echo" });

  if (kron.queue === undefined) return;
  await add("held", "held", 11, { priority: 3, group: "g", tags: ["t"] });
  await kron.queue("held").pause({ reason: "outage" });
  await kron.queue("held").update({ concurrency: 3 });

  if (kron.jobs === undefined) return;
  await add("blocked", "echo", 12, { dependsOn: ["later"] });
  await until(await add("cursor", "pages", 13), ended("DEAD"));
}

for (const [name, [taskOptions, handler]] of Object.entries(tasks)) kron.task?.(name, taskOptions, noting(handler));
await kron.start();
await addFinished();
await addTimers();

// These push the first finished jobs out of memory.
for (let count = 0; count < crowd; count += 500) {
  const batch = Array.from({ length: 500 }, (_, at) => `crowd-${count + at}`);
  await Promise.all(batch.map((id) => kron.schedule(id, { after: "1ms" }, () => undefined)));
  await until(batch.at(-1) as string, ended("SUCCEEDED"));
}
if (crowd > 0) await delay(2_000);

await kron.checkpoint();
await addUnfinished();
await kron.pauseAll?.({ reason: "maintenance" });

const timers: Record<string, Shown["timers"][string]> = {};
for (const id of ids) timers[id] = { status: await kron.status(id), history: await kron.history(id) };
const shown: Shown = {
  hasTasks: kron.task !== undefined,
  timers,
  keys,
  pauses: (await kron.pauses?.()) ?? [],
  queues: ((await kron.queues?.()) ?? []).filter(({ name }) => name === "held"),
};
writeFileSync(shownPath, toJson(shown));
process.exit(0);
