/** Jobs whose outbox row the engine can't accept. */

import { equal, is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { quiet } from "../../scripts/harness/quiet.ts";
import { defaultStateLimits } from "../../src/core/state/state.ts";
import { Kron } from "../../src/index.ts";
import { checkDirectory } from "../lifecycle/deployments.ts";
import { codeOf, freshDirectory } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { Stores } from "./stores.ts";

const test = suite("rejected jobs");
test.skipRest(postgresMissing);
const stores = new Stores(test);

const orphan = { id: "orphan", dependsOn: ["unknown"] };
const autocommit = (text: string) => stores.pool.query(text);

test("a rejected job is listed, announced, and removed like any dead job", async () => {
  await using kron = stores.createFactory({ notify: [{ task: "page", on: ["dead"], batchWindow: 0 }] })();
  const heard = new Set<string>();
  for (const task of ["page", "refund"]) kron.task(task, () => void heard.add(task));
  kron.task("note", { onDead: "refund" }, () => undefined);
  kron.on("job:dead", () => heard.add("event"));
  await kron.start();

  const job = await kron.within(autocommit).enqueue("note", 1, { ...orphan, after: "1h" });
  const { state, error, payload, dependencies } = (await job.get()) ?? {};
  equal([state, error?.code, payload, dependencies], ["dead", "KRON_DEPENDENCY_INVALID", 1, undefined]);
  is(await kron.jobs.count({ state: "dead" }), 1);
  await until(() => heard.size === 3, "every listener has heard");

  is((await kron.jobs.remove(job.id)).changed, true);
  is(await kron.jobs.count({ state: "dead" }), 0);
});

test("a correction runs, even if it's read along with the rejected row", async () => {
  await using kron = stores.createFactory()();
  kron.task("note", ({ payload }) => payload);
  await kron.start();
  await kron.enqueue("other", null, { id: "taken" });

  const statements: string[] = [];
  const tx = kron.within(async (text: string) => statements.push(text));
  await tx.enqueueMany(["sibling", "taken"].map((id) => ({ task: "note", id })));
  await tx.enqueue("note", "wrong", orphan);
  await tx.enqueue("note", "wrong", { id: "follower", dependsOn: { jobs: ["orphan"], on: "finished" } });
  const jobs = await tx.enqueueMany(
    ["sibling", "orphan", "follower"].map((id) => ({ task: "note", id, payload: "right" })),
  );
  await autocommit(statements.join(";"));

  for (const job of jobs) is(await job.result(), "right");
  is((await kron.jobs.get("taken"))?.task, "other");
  is(await kron.jobs.count({ task: "note", state: "dead" }), 1);
});

test("a rejected job doesn't take the ID of a cancelled job that's still running", async () => {
  await using kron = stores.createFactory()();
  let finish: ((result: unknown) => void) | undefined;
  kron.task("note", () => new Promise((resolve) => (finish = resolve)));
  await kron.start();
  await kron.enqueue("note", null, { id: orphan.id });
  await until(() => finish !== undefined, "the job is running");
  await kron.jobs.cancel(orphan.id, { abort: false });

  await kron.within(autocommit).enqueue("note", null, orphan);
  const deadCount = await kron.jobs.count({ state: "dead" });
  finish?.(null);
  is(deadCount, 1);
});

for (const isEvicted of [false, true]) {
  test(`only a new enqueue runs a rejected job, after a restart${isEvicted ? " and an eviction" : ""}`, async () => {
    const dataDir = freshDirectory();
    const outbox = { url: stores.url, schema: `rejected_${isEvicted}` };
    const start = async (): Promise<Kron> => {
      const kron = new Kron({ dataDir, outbox, logger: quiet, snapshot: "file", ipc: false });
      kron.task("note", ({ payload }) => payload);
      await kron.start();
      return kron;
    };

    const limits = { ...defaultStateLimits };
    if (isEvicted) Object.assign(defaultStateLimits, { maxEvictable: 0 });
    try {
      await using first = await start();
      const ids = ["retried", "dismissed", "untouched"];
      await first.within(autocommit).enqueueMany(ids.map((id) => ({ ...orphan, task: "note", id })));
      await first.jobs.dismiss("dismissed");
      await first.shutdown();

      await using kron = await start();
      is(await codeOf(() => kron.jobs.retry("retried")), "KRON_JOB_STATE");
      is(await codeOf(() => kron.jobs.retry("dismissed")), "KRON_JOB_STATE");
      is(await codeOf(() => kron.timers.trigger("retried")), "KRON_TIMER_NOT_FOUND");
      await kron.jobs.retryMany({ state: "dead" });
      is(await kron.jobs.count({ state: "dead" }), 2);

      const jobs = await kron.enqueueMany(ids.map((id) => ({ task: "note", id, payload: id })));
      equal(await Promise.all(jobs.map((job) => job.result())), ids);
      is(await kron.jobs.count({ state: "dead" }), 0);
    } finally {
      Object.assign(defaultStateLimits, limits);
    }
    equal(await checkDirectory(dataDir), []);
  });
}

test.run();
