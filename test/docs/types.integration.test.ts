/** Compiles the published types with typical application compiler settings. */

import { spawnSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { scratchDirectory } from "../bin/command-line.ts";
import { casesOf } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";

const test = suite("types");

/** Covers options that may be undefined, as when an app reads them from its environment. */
const code = `
import run, { Kron, type RunContext, type TimerOptions, type Transaction } from "kron-scheduler";
import { Client } from "kron-scheduler/client";
import { VirtualClock } from "kron-scheduler/testing";

declare const text: string | undefined, flag: boolean | undefined, count: number | undefined;
export async function use(shared: typeof run, client: Client, options: TimerOptions): Promise<void> {
  const kron = new Kron({ dataDir: text, clock: new VirtualClock(0, { timeout: count }) });
  const job = await kron.enqueue("mail", { to: "ada", cc: text });
  await kron.schedule("a", { every: "1s", timezone: text, timeout: text }, (context: RunContext) => context.attempt);
  await kron.start({ dataDir: text, attach: flag, signals: flag });
  await kron.jobs.cancel(job.id, { abort: flag });
  await kron.timers.resume("a", { catchUp: flag });
  await shared.shutdown({ drain: count });
  await client.timers.history("a", { limit: count });
}

export async function optional(kron: Kron, tx?: Transaction): Promise<string[]> {
  const mail = kron.task("mail", ({ payload }: RunContext<{ to: string }>) => payload.to);
  // @ts-expect-error: the payload is type-checked in a transaction too
  if (tx) await mail.within(tx).enqueue({ to: 5 });
  const one = await (tx ? kron.within(tx) : kron).enqueue("mail", { to: "ada" }, { id: "a" });
  const typed = await (tx ? mail.within(tx) : mail).enqueue({ to: "ada" });
  const tenantJob = await (tx ? kron.tenant("a").within(tx) : kron.tenant("a")).enqueue("mail", { to: "ada" });
  const later = await (tx ? kron.within(tx) : kron).schedule("b", { task: "mail", after: "1h" });
  return [one.id, typed.id, tenantJob.id, later.id];
}
`;

/** Payload types are inferred from schemas. */
const schemas = `
import { type } from "arktype";
import { Kron } from "kron-scheduler";
import { Worker } from "kron-scheduler/client";
import * as v from "valibot";
import { z } from "zod";

const kron = new Kron();
const worker = new Worker("localhost");
const zodOptions = { schema: z.object({ to: z.string() }) };
const valibotOptions = { schema: v.object({ to: v.string() }) };
const arktypeOptions = { schema: type({ to: "string" }) };
export const tasks = [
  kron.task("zod", zodOptions, ({ payload }) => payload.to.length),
  kron.task("valibot", valibotOptions, ({ payload }) => payload.to.length),
  kron.task("arktype", arktypeOptions, ({ payload }) => payload.to.length),
];
for (const task of tasks) {
  // @ts-expect-error: the schemas require a string
  void task.enqueue({ to: 5 });
}
worker.task("zod", zodOptions, ({ payload }) => payload.to.length);
worker.task("valibot", valibotOptions, ({ payload }) => payload.to.length);
worker.task("arktype", arktypeOptions, ({ payload }) => payload.to.length);
`;

const useDefinitions = (producer: string): string => `{
  const producer = ${producer};
  typeOf(await (await producer.enqueue(print, { size: 1 })).result()).is<Arrived>(true);
  const [printed, counted] = await producer.enqueueMany([{ task: print, payload: { size: 1 } }, { task: count, payload: "a" }, { task: "a" }]);
  typeOf(await printed.result()).is<Arrived>(true);
  typeOf(await counted.result()).is<number>(true);
  for (const job of await producer.enqueueMany(["a"].map((payload) => ({ task: count, payload })))) typeOf(await job.result()).is<number>(true);
  await producer.schedule("a", { task: count, every: 1, payload: "a" });
  // @ts-expect-error: the wrong payload
  await producer.enqueue(count, 5);
  // @ts-expect-error: no payload
  await producer.enqueue(print);
  // @ts-expect-error: another task's payload
  await producer.enqueueMany([{ task: print, payload: "a" }, { task: count, payload: "a" }]);
  // @ts-expect-error: the wrong payload
  await producer.schedule("a", { task: count, every: 1, payload: 5 });
}
`;

const assertions = `
type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function typeOf<Actual>(value: Actual): { is<Expected>(isEqual: Equal<Actual, Expected>): void };
`;

/** What payloads and results may be, and what they arrive as. */
const values = `
import { type Callback, type DeadJob, defineTask, Kron, type Received, type RunContext, type Task, type Transaction } from "kron-scheduler";
import type { Client, Worker } from "kron-scheduler/client";
import { z } from "zod";

${assertions}
declare function arrives<Value, Expected = Value>(isEqual: Equal<Received<Value>, Expected>): void;
declare const kron: Kron, client: Client, worker: Worker, tx: Transaction, json: Json, tree: Tree, loose: any;

type Json = string | number | boolean | null | Json[] | { [key: string]: Json };
interface Tree { id: string & { brand: 1 }; at: Date; size?: bigint; data: Buffer; none: null; extra: any; children: Tree[] }
class Order { #secret = 1; id = 1n; link = new URL("https://a"); total() { return this.#secret; } }
type Arrived = { id: bigint; link: string };
class Entity { parent?: Entity; children: Entity[] = []; save() {} }

arrives<Json>(true);
arrives<Tree>(true);
arrives<unknown>(true);
arrives<any>(true);
arrives<void>(true);
arrives<Record<string, unknown> | undefined>(true);
arrives<DeadJob>(true);
arrives<Uint8Array, Buffer>(true);
arrives<readonly Order[], Arrived[]>(true);
arrives<readonly [URL, number], [string, number]>(true);
arrives<{ order?: Order | null; extra: any; none: null }, { order?: Arrived | null; extra: any; none: null }>(true);
arrives<{ cache: Map<1, 1>; toJSON(): { at: Date; link: URL } }, { at: Date; link: string }>(true);

const payload = new Order();
const ship = kron.task("ship", async ({ payload }: RunContext<{ to: string }>) => new Order());
typeOf(ship).is<Task<{ to: string }, Arrived>>(true);
typeOf((await (await ship.within(tx).enqueue({ to: "a" })).finished()).result).is<Arrived | undefined>(true);
typeOf((await kron.jobs.finished<Order>("a")).result).is<Arrived | undefined>(true);
typeOf((await client.jobs.finished<Order>("a")).result).is<Arrived | undefined>(true);
await kron.task<Order>("a", ({ payload }) => typeOf(payload).is<Arrived>(true)).enqueue(payload);
worker.task<Order>("a", ({ payload }) => typeOf(payload).is<Arrived>(true));
await kron.schedule("a", { every: 1, payload }, ({ payload }) => typeOf(payload).is<Arrived>(true));
await kron.schedule("a", { every: 1, payload, fn: ({ payload }) => typeOf(payload).is<Arrived>(true) });
await kron.task<Json>("a", ({ payload }) => payload).enqueue(json);
await kron.task<Entity>("a", ({ payload }) => payload.parent?.children.length).enqueue(new Entity());
export const define = <Payload,>(handler: Callback<Received<Payload>>) => kron.task<Payload>("a", handler);

const everything = { payload, json, tree, loose, bytes: new Uint8Array(1), pair: [1, new Date()] as const };
await kron.enqueue("a", everything);
await kron.within(tx).enqueue("a", everything);
await client.enqueue("a", everything);
await kron.timers.trigger("a", { payload: everything });
await kron.timers.update("a", { payload: everything });

const shipped = await ship.enqueue({ to: "a" });
typeOf(await shipped.result()).is<Arrived>(true);
const ending = await shipped.finished();
if (ending.state === "completed") typeOf(ending.result).is<Arrived>(true);
if (ending.state === "dead") typeOf(ending.error.message).is<string>(true);
for (const job of await ship.enqueueMany([{ payload: { to: "a" }, after: 1 }])) typeOf(await job.result()).is<Arrived>(true);
typeOf(await (await kron.tenant("a").enqueue(ship, { to: "a" })).result()).is<Arrived>(true);
typeOf((await ship.jobs.get("a"))?.result).is<Arrived | undefined>(true);
for (const job of (await ship.jobs.list({ state: "dead" })).items) typeOf(job.payload).is<{ to: string }>(true);
// @ts-expect-error: not a job's state
await ship.jobs.count({ state: "SUCCEEDED" });
// @ts-expect-error: a timer needs an ID
await ship.schedule({ every: 1, payload: { to: "a" } });

const schema = z.object({ size: z.number(), copies: z.number().default(1) });
const print = defineTask<typeof schema, Order>("print", { schema });
const count = defineTask<string, number>("count");
const inferred = kron.task(defineTask("a", { schema }), async ({ payload }) => payload.copies);
typeOf(await (await inferred.enqueue({ size: 1 })).result()).is<number>(true);
typeOf(kron.task(count, { timeout: 1 }, async ({ payload }) => payload.length)).is<Task<string, number>>(true);
worker.task(count, ({ payload }) => payload.length);
worker.task(defineTask<void, { status: "sent" }>("a"), async () => ({ status: "sent" }));
${["kron", "client", 'kron.tenant("a")', "kron.within(tx)"].map(useDefinitions).join("")}
// @ts-expect-error: the wrong result
kron.task(count, async () => "many");
// @ts-expect-error: the wrong result
worker.task(count, {}, () => "many");
// @ts-expect-error: the wrong payload
worker.task(count, ({ payload }: RunContext<number>) => payload);
// @ts-expect-error: the wrong payload
await ship.enqueueMany([{ payload: { to: 5 } }]);
// @ts-expect-error: no payload
await ship.within(tx).enqueueMany([{ id: "a" }]);
// @ts-expect-error: the job may not have completed
ending.result.id;
// @ts-expect-error: methods don't arrive
kron.task<Order>("a", ({ payload }) => payload.total());
// @ts-expect-error: nor can a handler declare that they do
kron.task("a", ({ payload }: RunContext<Order>) => payload.total());
// @ts-expect-error: a function
await kron.enqueue("a", { nested: [{ run: () => 1 }] });
// @ts-expect-error: a symbol
await client.enqueue("a", { kind: Symbol() });
// @ts-expect-error: a missing await
await kron.within(tx).enqueue("a", { user: Promise.resolve(1) });
// @ts-expect-error: a Set in a class
await kron.enqueue("a", new (class { ids = new Set<number>() })());
// @ts-expect-error: a Map, even though the task declares it
await kron.task<{ byId: Map<1, 1> }>("a", () => {}).enqueue({ byId: new Map() });
`;

/** A function that tasks share declares only the part of the payload that it reads. */
const derivedOptions = `
import { type BatchHandler, batch, defineTask, type Kron, type RunContext, type Task, type TaskOptions } from "kron-scheduler";
import { Task as TaskMethod } from "kron-scheduler/nestjs";
import { z } from "zod";
${assertions}
declare const kron: Kron, sendAll: BatchHandler<Mail, number>, limits: TaskOptions;

type Mail = { customerId: number; to: string };
type MailTask = Task<Mail, number>;
const send = async ({ payload }: RunContext<Mail>) => payload.to.length;
const group = (payload: { customerId: number }) => payload.customerId;
const cost = (payload: { to: string }) => payload.to.length;
const byRegion = (payload: Mail & { region: string }) => payload.region;
const shared = { group, cost, groupConcurrency: 2 };
const schema = z.object({ customerId: z.number(), to: z.string() });
const mail = defineTask<Mail, number>("a", { group, cost });

typeOf(kron.task("a", { group }, send)).is<MailTask>(true);
typeOf(kron.task("a", { cost }, send)).is<MailTask>(true);
typeOf(kron.task("a", shared, send)).is<MailTask>(true);
typeOf(kron.task("a", limits, send)).is<MailTask>(true);
typeOf(kron.task("a", { group, cost: ({ to }) => to.length }, async (_: RunContext<Mail>) => 1)).is<MailTask>(true);
typeOf(kron.task("a", { group: ({ to }) => to }, async (_: RunContext<Mail, number>) => 1)).is<MailTask>(true);
typeOf(kron.task("a", shared, batch({ size: 2 }, sendAll))).is<MailTask>(true);
typeOf(kron.task("a", { group: ({ to }: Mail) => to }, batch({ size: 2 }, sendAll))).is<MailTask>(true);
typeOf(kron.task("a", { schema, group, cost }, ({ payload }) => payload.to.length)).is<MailTask>(true);
kron.task("a", { schema, group }, batch({ size: 2 }, (jobs) => jobs.forEach(({ payload }) => typeOf(payload).is<Mail>(true))));
typeOf(kron.task(mail, shared, ({ payload }) => payload.to.length)).is<MailTask>(true);
typeOf(kron.task(defineTask("a", { schema, group, cost }), send)).is<MailTask>(true);
typeOf(kron.task(mail, { group, module: "a.js" })).is<MailTask>(true);
typeOf(kron.task("a", { schema, group, module: "a.js" })).is<Task<Mail>>(true);
typeOf(kron.task("a", { group: ({ to }: Mail) => to }, ({ payload }) => payload.customerId)).is<MailTask>(true);
typeOf(kron.task("a", batch({ size: 2 }, async (jobs: readonly RunContext<Mail>[]) => jobs.map(() => 1)))).is<MailTask>(true);
TaskMethod(mail, shared)({}, "send", { value: send });
TaskMethod(mail, { group, batch: { size: 2 } })({}, "send", { value: sendAll });
TaskMethod("a", shared)({}, "send", { value: send });

// @ts-expect-error: the group function needs a region
kron.task("a", { group: byRegion }, send).enqueue({ customerId: 1, to: "a" });
// @ts-expect-error: the definition's payload has none
kron.task(mail, { group: byRegion }, send);
// @ts-expect-error: nor does the schema's
kron.task("a", { schema, group: byRegion }, send);
// @ts-expect-error: nor in NestJS
TaskMethod(mail, { group: byRegion });
// @ts-expect-error: options are still checked for typos
kron.task("a", { group, groupConcurency: 2 }, send);
`;

for (const compiler of ["typescript/bin/tsc", "@typescript/typescript6/bin/tsc6"]) {
  test(`payloads and results have the types that they arrive with (${compiler})`, () => {
    assert.is(compile(compiler, { "values.mts": values }, { module: "nodenext", skipLibCheck: true }), "");
  });

  test(`a shared group or cost function leaves a task's types intact (${compiler})`, () => {
    assert.is(compile(compiler, { "options.mts": derivedOptions }, { module: "nodenext", skipLibCheck: true }), "");
  });
}

for (const module of casesOf(["nodenext", "node16"])) {
  test(`strict ESM and CommonJS apps compile with module ${module}`, () => {
    assert.is(compile("typescript/bin/tsc", { "module.mts": code, "required.cts": code }, { module }), "");
  });
}

test("tasks with Zod, Valibot, and ArkType schemas also compile with TypeScript 6", () => {
  const options = { module: "nodenext", skipLibCheck: true };
  assert.is(compile("@typescript/typescript6/bin/tsc6", { "tasks.mts": schemas }, options), "");
});

test("the error for a wrong event name lists the right ones", () => {
  const invalidCode = `import { Kron } from "kron-scheduler";
    new Kron().on("finished", () => undefined);`;
  const options = { module: "nodenext", skipLibCheck: true };
  assert.match(compile("typescript/bin/tsc", { "wrong.mts": invalidCode }, options), '"job:completed"');
});

test("compiler errors call out a Map in a payload and show a task's own payload type", () => {
  const invalidCode = `import { Kron } from "kron-scheduler";
    const kron = new Kron();
    void kron.enqueue("mail", { rows: [{ at: new Map() }] });
    export const shown: 0 = kron.task<{ to: string }>("mail", () => undefined).enqueue;
    interface Order { id: bigint; at: Date; lines: { sku: string }[] }
    kron.task<Order>("ship", ({ payload }): 0 => payload);`;
  const output = compile(
    "typescript/bin/tsc",
    { "wrong.mts": invalidCode },
    { module: "nodenext", skipLibCheck: true },
  );
  assert.match(output, "a Map or Set can't be stored: use [...values]");
  assert.match(output, "(payload: { to: string; }, options?: TaskJobOptions");
  assert.match(output, "Type 'Order' is not assignable");
});

/** Compiles an app made of these files, and returns the compiler's output. */
function compile(compiler: string, files: Readonly<Record<string, string>>, options: object): string {
  const directory = scratchDirectory();
  mkdirSync(join(directory, "node_modules"));
  symlinkSync(repositoryPath(""), join(directory, "node_modules/kron-scheduler"), "dir");
  for (const name of ["arktype", "valibot", "zod"]) {
    symlinkSync(repositoryPath(`node_modules/${name}`), join(directory, "node_modules", name), "dir");
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  const compilerOptions = {
    target: "es2022",
    strict: true,
    exactOptionalPropertyTypes: true,
    esModuleInterop: true,
    skipLibCheck: false,
    noEmit: true,
    types: ["node"],
    typeRoots: [repositoryPath("node_modules/@types")],
    ...options,
  };
  writeFileSync(join(directory, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  const result = spawnSync(repositoryPath(`node_modules/${compiler}`), ["-p", directory], { encoding: "utf8" });
  // A compiler that crashes prints no diagnostics, which would look like success.
  assert.ok(
    result.status === 0 || result.stdout,
    `${compiler} failed: ${result.error ?? result.signal ?? result.stderr}`,
  );
  return result.stdout;
}

test.run();
