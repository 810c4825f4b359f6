/** Compiles the published types with typical application compiler settings. */

import { spawnSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { scratchDirectory } from "../bin/command-line.ts";
import { casesOf } from "../support/seeded.ts";
import { suite } from "../support/suite.ts";
import { repositoryPath } from "../tooling/source-files.ts";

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
  await kron.cancel(job.timerId, { abort: flag });
  await kron.resume("a", { catchUp: flag });
  await shared.shutdown({ drain: count });
  await client.history("a", { limit: count });
}

export async function optional(kron: Kron, tx?: Transaction): Promise<string[]> {
  const mail = kron.task("mail", ({ payload }: RunContext<{ to: string }>) => payload.to);
  // @ts-expect-error: the payload is type-checked in a transaction too
  if (tx) await mail.within(tx).enqueue({ to: 5 });
  const one = await (tx ? kron.within(tx) : kron).enqueue("mail", { to: "ada" }, { id: "a" });
  const typed = await (tx ? mail.within(tx) : mail).enqueue({ to: "ada" });
  const tenantJob = await (tx ? kron.tenant("a").within(tx) : kron.tenant("a")).enqueue("mail", { to: "ada" });
  const later = await (tx ? kron.within(tx) : kron).schedule("b", { task: "mail", after: "1h" });
  return [one, typed, tenantJob, later].map(({ timerId }) => timerId);
}
`;

/** Payload types are inferred from schemas. */
const schemas = `
import { type } from "arktype";
import { Kron, Worker } from "kron-scheduler";
import * as v from "valibot";
import { z } from "zod";

const kron = new Kron();
const worker = new Worker("localhost");
const zodOptions = { payload: z.object({ to: z.string() }) };
const valibotOptions = { payload: v.object({ to: v.string() }) };
const arktypeOptions = { payload: type({ to: "string" }) };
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

for (const module of casesOf(["nodenext", "node16"])) {
  test(`strict ESM and CommonJS apps compile with module ${module}`, () => {
    assert.is(compile("typescript/bin/tsc", { "module.mts": code, "required.cts": code }, { module }), "");
  });
}

test("tasks with Zod, Valibot, and ArkType schemas also compile with TypeScript 6", () => {
  const options = { module: "nodenext", skipLibCheck: true };
  assert.is(compile("@typescript/typescript6/bin/tsc6", { "tasks.mts": schemas }, options), "");
});

test("compiler errors call out a Date in a payload and show a task's own payload type", () => {
  const invalidCode = `import { Kron } from "kron-scheduler";
    const kron = new Kron();
    void kron.enqueue("mail", { rows: [{ at: new Date() }] });
    export const shown: 0 = kron.task<{ to: string }>("mail", () => undefined).enqueue;`;
  const output = compile(
    "typescript/bin/tsc",
    { "wrong.mts": invalidCode },
    { module: "nodenext", skipLibCheck: true },
  );
  assert.match(output, "a Date is not plain data: use date.toISOString()");
  assert.match(output, "(payload: { to: string; }, options?: JobOptions");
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
