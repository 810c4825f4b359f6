/**
 * `priority` and `group` are stored with a job, and reach its handler. The scheduler's tests cover their effect on
 * ordering.
 */

import { equal, is } from "uvu/assert";
import type { RunContext } from "../../src/index.ts";
import { listAll } from "../support/list-all.ts";
import { codeOf, createKron, freshDirectory, noop } from "../support/runtimes.ts";
import { storedView } from "../support/stored-view.ts";
import { suite } from "../support/suite.ts";

const test = suite("priority and group");

const report = ({ priority, group }: RunContext) => [priority, group ?? null];

for (const role of ["leader", "attached"] as const) {
  test(`a handler in the ${role} process gets its job's values, or its task's priority`, async () => {
    const dataDir = freshDirectory();
    const instances = { leader: createKron({ dataDir }), attached: createKron({ dataDir }) };
    const kron = instances[role];
    kron.task("plain", report);
    kron.task("bulk", { priority: 10 }, report);
    await instances.leader.start();
    await instances.attached.start({ attach: true });
    const jobs = await kron.enqueueMany([
      { task: "plain" },
      { task: "plain", priority: -3, group: "acme" },
      { task: "plain", priority: -3, group: "Åland" },
      { task: "bulk" },
      { task: "bulk", priority: 0 },
    ]);
    const results = await Promise.all(jobs.map(async (job) => (await job.finished()).result));
    equal(results, [
      [0, null],
      [-3, "acme"],
      [-3, "Åland"],
      [10, null],
      [0, null],
    ]);
    await instances.attached.shutdown();
    await instances.leader.shutdown();
  });
}

test("update() changes priority and group independently, and both survive a restart", async () => {
  const dataDir = freshDirectory();
  let kron = createKron({ dataDir });
  const read = async () => {
    const timer = await storedView(kron, "a");
    return [timer?.priority, timer?.group, timer?.options.group, timer?.tags];
  };
  await kron.start();
  await kron.schedule("a", { task: "mail", after: "1h", priority: 5, group: "acme" });
  await kron.jobs.update("a", { priority: 1 });
  equal(await read(), [1, "acme", "acme", []]);
  await kron.jobs.update("a", { tags: ["vip"] });
  await kron.jobs.update("a", { group: "globex" });
  await kron.shutdown();
  kron = createKron({ dataDir });
  await kron.start();
  equal(await read(), [1, "globex", "globex", ["vip"]]);
  await kron.jobs.update("a", { group: null, priority: null });
  equal(await read(), [0, undefined, undefined, ["vip"]]);
  await kron.shutdown();
});

test.slow("a job that has been evicted to the history keeps its priority and group", async () => {
  const kron = createKron();
  kron.task("mail", noop);
  await kron.start();
  await (await kron.enqueue("mail", null, { id: "first", priority: 2, group: "acme" })).finished();
  for (let batch = 0; batch < 12; batch++) {
    const jobs = await kron.enqueueMany(Array.from({ length: 1_000 }, () => ({ task: "mail" })));
    await jobs.at(-1)?.finished();
  }
  const timer = await storedView(kron, "first");
  equal([timer?.priority, timer?.group], [2, "acme"]);
  await kron.shutdown();
});

test("rejects invalid values without creating anything", async () => {
  const kron = createKron();
  await kron.start();
  const invalid = [
    { priority: 1.5 },
    { priority: "1" },
    { priority: 2 ** 31 },
    { group: "" },
    { group: Number.NaN },
    { group: "é".repeat(101) },
    { group: "a\n" },
  ];
  await kron.enqueue("mail", null, { id: "valid", group: "acme" });
  for (const options of invalid) {
    is(
      await codeOf(() => kron.enqueue("mail", null, options as never)),
      "KRON_OPTION_INVALID",
      JSON.stringify(options),
    );
  }
  is(await codeOf(() => kron.task("print", { group: "acme" } as never, noop)), "KRON_OPTION_INVALID");
  is((await listAll(kron)).length, 1);
  await kron.shutdown();
});

test.run();
