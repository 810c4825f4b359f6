/** A hold is stored, and only new code wakes its job. */

import { deepEqual, ok, strictEqual } from "node:assert/strict";
import { until } from "../../../scripts/harness/deadline.ts";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { type Callback, Kron } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { deploy } from "../../support/modes.ts";
import { freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { addLateStep } from "./order-handler.ts";

const test = suite("held jobs");
test.after(removeDirectories);

const fixed: Callback = ({ sleep }) => sleep("rest", 1).then(() => "healed");

test("each new leader tries held jobs once, without delaying others behind a rate, and a fix heals them all", async () => {
  const [dataDir, clock] = [freshDirectory(), new VirtualClock()];
  let wakeCount = 0;
  const release = async (handler: Callback): Promise<Kron> => {
    const kron = new Kron({ dataDir, clock, logger: false });
    kron.task("trial", { rate: "1/m" }, (context) => {
      if (context.payload === "healthy") return undefined;
      wakeCount += 1;
      return handler(context);
    });
    await kron.start();
    return kron;
  };

  {
    await using kron = await release(addLateStep);
    await kron.enqueueMany(Array.from({ length: 10 }, () => ({ task: "trial", payload: "old" })));
    await clock.advance("3h");
    strictEqual(wakeCount, 20);
  }
  {
    await using kron = await release(addLateStep);
    await clock.advance("1s");
    const healthy = await kron.enqueue("trial", "healthy");
    await clock.advance("3m");
    strictEqual((await healthy.get())?.state, "completed");

    await clock.advance("3h");
    const { items } = await kron.jobs.list({ state: ["scheduled"] });
    deepEqual([wakeCount, items.filter(({ hold }) => hold?.step === "added").length], [30, 10]);
    ok((await kron.health()).issues.some(({ message }) => message.includes('isPast("added")')));
  }

  await using kron = await release(fixed);
  await clock.advance("20m");
  deepEqual([await kron.jobs.count({ state: ["completed"] }), (await kron.health()).issues], [11, []]);
});

test("an attached app that gets a fix heals its held job", async () => {
  const { kron, close } = await deploy("attached");
  await using _ = { [Symbol.asyncDispose]: close };
  const job = await kron.task("late", addLateStep).enqueue(null);
  await until(async () => (await job.get())?.hold !== undefined, "it's held");

  kron.task("late", fixed);
  strictEqual(await job.result(), "healed");
});

test("so does a worker that comes back under the same ID", async () => {
  const rig = new ServerRig();
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: adminToken });
  const startWorker = (handler: Callback): Worker => {
    const worker = new Worker(rig.address, { id: "w1", token: adminToken, logger: quiet }).task("late", handler);
    worker.run().catch(noop);
    return worker;
  };

  const job = await client.enqueue("late");
  {
    await using _old = startWorker(addLateStep);
    await until(async () => (await job.get())?.hold !== undefined, "it's held");
  }
  await using _new = startWorker(fixed);
  strictEqual(await job.result(), "healed");
});

test.run();
