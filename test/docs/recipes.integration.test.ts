/** Runs the recipes for holidays, request context, encryption, and progress. */

import { rejects } from "node:assert/strict";
import type { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { inspect } from "node:util";
import { transformSync } from "esbuild";
import { equal, is, ok } from "uvu/assert";
import { z } from "zod";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { kron as appKron, type RunContext } from "../../src/index.ts";
import { createTestKron, type TestKron, VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { parsePage } from "./markdown.ts";
import { calls } from "./pages/guide-recipes.ts";

interface Recipes {
  readonly scope: AsyncLocalStorage<{ requestId: string }>;
  scheduleBooks(kron: TestKron): Promise<void>;
  streamJob(id: string, response: ServerResponse): Promise<void>;
  withMeta(payload: object): object;
  seal(payload: unknown, keyId?: string): { data: Buffer };
  sealed<Payload>(schema: z.ZodType<Payload>): z.ZodType<Payload>;
}

const test = suite("the recipes");
const { scope, scheduleBooks, withMeta, seal, sealed, streamJob } = await importRecipes();
const letter = { to: "ada@example.org", dueAt: new Date("2027-03-01") };
const schema = sealed(z.object({ to: z.email(), dueAt: z.date() }));
let kron: TestKron;

test.beforeEach(async () => {
  calls.length = 0;
  setKey("1");
  setKey("2");
  kron = await createTestKron(appKron, { logger: false, clock: new VirtualClock("2027-01-01T00:00:00Z") });
});

test.afterEach(() => kron.shutdown());

test("the books skip holidays, and open and close on business days, across a clock change", async () => {
  await scheduleBooks(kron);
  equal(await kron.timers.nextRuns("books", 1), [new Date("2027-01-01T14:00:00Z")]);
  await kron.clock.advance("151d");

  const dayBeside = (call: string, offset: number) => calls[calls.indexOf(call) + offset]?.slice(5);
  const months = ["01", "02", "03", "04", "05"].map(
    (month) => `${dayBeside(`open 2027-${month}`, 1)} to ${dayBeside(`close 2027-${month}`, -1)}`,
  );
  equal(months, ["01-04 to 01-29", "02-01 to 02-26", "03-01 to 03-31", "04-01 to 04-30", "05-03 to 05-28"]);
  is(dayBeside("2027-01-15", 1), "01-19");
  is(calls.length, 107 - 3 + 10, "each weekday but three holidays, and two more calls a month");
});

test("jobs that run late settle their own days", async () => {
  await kron.clock.advance("27d");
  await scheduleBooks(kron);
  await kron.pauseAll();
  await kron.clock.advance("5d");
  await kron.resumeAll();
  await kron.clock.advance("1m");
  equal(calls, ["2027-01-28", "2027-01-29", "close 2027-01", "open 2027-02", "2027-02-01"]);
});

test("a request's context reaches its job's retry and follow-up, and no other job", async () => {
  const record = (name: string) => calls.push(`${name} ${scope.getStore()?.requestId}`);
  kron.task("receipt", () => record("receipt"));
  kron.task("cleanup", () => record("cleanup"));
  kron.task("charge", async ({ attempt }) => {
    record("charge");
    if (attempt === 1) throw new Error("503");
    await kron.enqueue("receipt", withMeta({}));
  });

  await scope.run({ requestId: "a" }, () => kron.enqueue("charge", withMeta({ cents: 5 })));
  await scope.run({ requestId: "b" }, () => kron.enqueue("cleanup"));
  await kron.runJobs({ delayed: true });
  equal(calls.toSorted(), ["charge a", "charge a", "cleanup undefined", "receipt a"]);
});

test("a schema has to keep the context", async () => {
  const handler = () => scope.getStore()?.requestId ?? "lost";
  kron.task("keeps", { schema: z.looseObject({}) }, handler);
  kron.task("strips", { schema: z.object({}) }, handler);

  const payload = scope.run({ requestId: "a" }, () => withMeta({}));
  const jobs = [await kron.enqueue("keeps", payload), await kron.enqueue("strips", payload)];
  await kron.runJobs();
  equal(await Promise.all(jobs.map((job) => job.result())), ["a", "lost"]);
});

test("a payload is stored sealed under either key, but its result is readable", async () => {
  const email = kron.task("email", { schema }, ({ payload }) => payload);
  for (const keyId of ["1", "2"]) {
    const payload = seal(letter, keyId);
    const job = await email.enqueue(payload);
    await kron.runJobs();

    const stored = await kron.jobs.get(job.id);
    equal([stored?.payload, stored?.result], [payload, letter]);
    ok(!payload.data.includes(letter.to) && !inspect(stored?.payload).includes(letter.to));
  }
});

test("a plain, invalid, or altered payload is rejected", async () => {
  const email = kron.task("email", { schema }, () => "sent");
  const altered = seal(letter);
  altered.data.writeUInt8(altered.data.readUInt8(10) ^ 1, 10);

  for (const payload of [letter, seal({ to: 5 }), altered]) {
    await rejects(email.enqueue(payload), { code: "KRON_PAYLOAD_INVALID" });
  }
});

test("a job waits for its key without using an attempt", async () => {
  const email = kron.task("email", { schema, maxAttempts: 1 }, ({ payload }) => payload.to);
  const job = await email.enqueue(seal(letter), { after: "1m" });
  Reflect.deleteProperty(process.env, "PAYLOAD_KEY_1");
  await kron.clock.advance("1h");
  is((await job.get())?.state, "scheduled");

  setKey("1");
  await kron.runJobs({ delayed: true });
  is(await job.result(), letter.to);
});

test("a payload that's sealed again counts as a change", async () => {
  const email = kron.task("email", { schema }, ({ waitFor }: RunContext<unknown>) =>
    waitFor("send", { timeout: "1d" }),
  );
  const schedule = () => email.schedule("weekly", { every: "7d", payload: seal(letter) });
  await schedule();
  is((await schedule()).action, "updated");

  const payload = seal(letter);
  await email.enqueue(payload, { id: "letter", after: "1h" });
  await kron.jobs.signal("letter", "send");
  await email.enqueue(payload, { id: "letter", unique: "waiting" });
  await rejects(email.enqueue(seal(letter), { id: "letter", unique: "waiting" }), { code: "KRON_JOB_STATE" });
});

test("progress is streamed until the job finishes, or the browser leaves", async () => {
  const streams: Promise<void>[] = [];
  await using server = createServer(({ url = "" }, response) => streams.push(streamJob(url.slice(1), response)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  const open = (id: string) => fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}/${id}`);
  const task = kron.task("export", ({ progress, sleep }) => {
    progress(0.5);
    return sleep("rest", "1s");
  });
  await task.enqueue(null, { id: "export" });
  await kron.runJobs();

  await (await open("export")).body?.cancel();
  await Promise.all(streams);
  is(await (await open("nobody")).text(), "event: done\ndata: not found\n\n");

  const response = await open("export");
  await kron.runJobs({ delayed: true });
  const events = (await response.text()).trim().split("\n\n");
  server.closeAllConnections();

  is(events.pop(), "event: done\ndata: finished");
  const jobs = events.map((event) => JSON.parse(event.replace("data: ", "")));
  equal([jobs[0].state, jobs[0].progress, jobs.at(-1).state], ["scheduled", { fraction: 0.5 }, "completed"]);
});

function setKey(keyId: string): void {
  process.env[`PAYLOAD_KEY_${keyId}`] = Buffer.alloc(32, keyId).toString("base64");
}

function importRecipes(): Promise<Recipes> {
  const path = "docs/guide/recipes.md";
  const { blocks } = parsePage(path, readFileSync(repositoryPath(path), "utf8"));
  const imports = `import { kron } from "kron-scheduler"; import { books, isHoliday } from "${import.meta.resolve("./pages/guide-recipes.js")}";`;

  const recipes = blocks.map(({ text }) => text).filter((text) => /scheduleBooks|withMeta|sealed|streamJob/.test(text));
  const source = [imports, ...recipes]
    .join("\n")
    .replaceAll('"kron-scheduler"', `"${import.meta.resolve("../../src/index.js")}"`)
    .replaceAll('"zod"', `"${import.meta.resolve("zod")}"`);
  return import(`data:text/javascript,${encodeURIComponent(transformSync(source, { loader: "ts" }).code)}`);
}

test.run();
