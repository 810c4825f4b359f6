import { equal, is } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../src/client.ts";
import { untilWaiting } from "../support/refund-task.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig } from "./server-rig.ts";

const test = suite("views of steps over HTTP");

test("a waiting one-time timer has its timeline, its wait, and its own payload", async () => {
  const rig = new ServerRig();
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: adminToken });
  await using worker = new Worker(rig.address, { token: adminToken, logger: quiet });
  worker.task("refund", async ({ step, waitFor }) => {
    await step("ask", () => 1);
    await waitFor("approval", { timeout: "3d" });
  });
  void worker.run();

  await client.schedule("a", { task: "refund", after: 0, payload: "first" });
  await untilWaiting(client.jobs, "a");
  await client.schedule("a", { task: "refund", after: "1h", payload: "second" });

  const { timeline, waitingFor, payload } = (await client.jobs.get("a")) ?? {};
  equal([timeline?.[0]?.name, waitingFor, payload], ["ask", { kind: "signal", name: "approval" }, "first"]);
  is(typeof timeline?.[0]?.atMs, "number");
  const timer = await client.timers.get("a");
  equal([timer?.payload, timer?.followUp, timer?.options.payload], ["first", { payload: "second" }, "second"]);
});

test.run();
