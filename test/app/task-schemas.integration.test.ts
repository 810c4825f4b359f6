/** Payload schemas with popular validation libraries. Many of the checks are type checks, made by the compiler. */

import { type } from "arktype";
import * as assert from "uvu/assert";
import * as v from "valibot";
import { z } from "zod";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, KronError, RunResult } from "../../src/index.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("task schemas");

test.after(removeDirectories);

/** The same task defined with each library. The payload and result types are inferred. */
const libraries = {
  zod: (kron: Kron) => {
    const schema = z.object({ to: z.string(), list: z.array(z.number()).default([]) });
    return kron.task("remind", { schema }, async ({ payload: { to, list } }) => ({
      text: to.trim(),
      sum: list.length,
    }));
  },
  valibot: (kron: Kron) => {
    const schema = v.object({ to: v.string(), list: v.optional(v.array(v.number()), []) });
    return kron.task("remind", { schema }, ({ payload: { to, list } }) => ({ text: to.trim(), sum: list.length }));
  },
  arktype: (kron: Kron) => {
    const schema = type({ to: "string", list: type("number[]").default(() => []) });
    return kron.task("remind", { schema }, ({ payload: { to, list } }) => ({ text: to.trim(), sum: list.length }));
  },
};

for (const [name, define] of Object.entries(libraries)) {
  test(`${name}: validates payloads when they're submitted, and infers their types`, async () => {
    const kron = createKron();
    const remind = define(kron);
    assert.is(remind.name, "remind");
    await kron.start();

    const job = await remind.enqueue({ to: " ada " });
    const { result }: RunResult<{ text: string; sum: number }> = await job.finished();
    assert.equal(result, { text: "ada", sum: 0 });
    await remind.schedule("remind:bob", { after: "1h", payload: { to: "bob", list: [1] } });
    await kron.timers.trigger("remind:bob");
    assert.is((await remind.jobs.finished("remind:bob")).result?.sum, 1);

    const errors: KronError[] = [];
    for (const call of [
      // @ts-expect-error: a number where the schema has a string
      () => remind.enqueue({ to: 5 }),
      // @ts-expect-error: a string where the schema has numbers
      () => remind.schedule("remind:eve", { after: "1h", payload: { to: "eve", list: ["a"] } }),
      () => kron.enqueueMany([{ task: "remind", payload: { to: "ada" } }, { task: "remind" }]),
      () => kron.schedule("remind:kim", { task: "remind", cron: "0 8 * * *", payload: { to: "kim", list: [1, "a"] } }),
      () => kron.timers.trigger("remind:bob", { payload: { to: 5 } }),
    ]) {
      await call().catch((error: KronError) => errors.push(error));
    }
    assert.equal(
      errors.map(({ code, details }) => [code, details?.path]),
      [
        ["KRON_PAYLOAD_INVALID", "payload.to"],
        ["KRON_PAYLOAD_INVALID", "payload.list[0]"],
        ["KRON_PAYLOAD_INVALID", "payload"],
        ["KRON_PAYLOAD_INVALID", "payload.list[1]"],
        ["KRON_PAYLOAD_INVALID", "payload.to"],
      ],
    );
    assert.match(errors[0]?.message ?? "", /^Expected payload\.to to match the schema for task "remind": .*string/i);
    assert.is((await listAll(kron)).length, 2);
    await kron.shutdown();
  });
}

test("a payload that no longer matches after a deploy is marked dead immediately, with the invalid path", async () => {
  const dataDir = freshDirectory();
  const before = createKron({ dataDir });
  await before.start();
  await before.enqueueMany([1, 2].map((n) => ({ task: "remind", id: `remind:${n}`, payload: { to: n } })));
  await before.shutdown();

  const kron = createKron({ dataDir });
  const calls: unknown[] = [];
  // Async validation behaves the same way.
  const schema = z.object({ to: z.string().refine(async () => true) });
  kron.task("remind", { schema, retry: { maxAttempts: 5 } }, (context) => void calls.push(context));
  await kron.start();
  for (const n of [1, 2]) {
    const { state, error } = await kron.jobs.finished(`remind:${n}`);
    assert.equal([state, error?.code], ["dead", "KRON_PAYLOAD_INVALID"]);
    assert.match(error?.message ?? "", /payload\.to/);
    assert.is((await kron.jobs.history(`remind:${n}`))[0]?.attempts, 1);
  }
  assert.is(
    await codeOf(() => kron.schedule("a", { task: "remind", after: 0, payload: { to: 5 } })),
    "KRON_PAYLOAD_INVALID",
  );
  await kron.schedule("b", { task: "remind", after: 0, payload: { to: "ada" } });
  await until(() => calls.length === 1, "the valid job has run");
  await kron.shutdown();
});

test("a task without a schema infers its types from the handler", async () => {
  const kron = createKron();
  const double = kron.task("double", async ({ payload }: { payload: number }) => payload * 2);
  const report = kron.task("report", () => "done");
  const half = kron.task<number, { half: number }>("half", async ({ payload }) => ({ half: payload / 2 }));
  const cached = new Map([[1, "one"]]);
  const name = kron.task("name", ({ payload }: { payload: number }) => cached.get(payload) ?? Promise.resolve("other"));
  await kron.start();
  const named: RunResult<string> = await (await name.enqueue(1)).finished();
  const { result }: RunResult<number> = await (await double.enqueue(21)).finished();
  const { result: text }: RunResult<string> = await (await report.enqueue()).finished();
  const halved: RunResult<{ half: number }> = await (await half.enqueue(42)).finished();
  assert.equal([result, text, halved.result?.half, named.result], [42, "done", 21, "one"]);
  // @ts-expect-error: no payload
  await (await double.enqueue()).finished();
  await kron.shutdown();
});

test.run();
