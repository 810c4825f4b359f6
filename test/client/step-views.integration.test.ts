import { equal, is, match } from "uvu/assert";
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

test("a refused retry or edit names the fields to send, but the client's hint keeps its own options", async () => {
  const rig = new ServerRig();
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: adminToken });
  await using worker = new Worker(rig.address, { token: adminToken, logger: quiet });
  let isUp = false;
  worker.task("order", async ({ step }) => {
    await step("charge", () => 1);
    return step("ship", () => (isUp ? "shipped" : Promise.reject(new Error("No courier")))).catch(async (error) => {
      await step("report", () => null);
      throw error;
    });
  });
  void worker.run();
  await client.enqueueMany([{ task: "order", id: "a", payload: "first", retry: false }]);
  await client.jobs.finished("a");
  isUp = true;

  const send = async (method: string, path: string, body?: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const response = await fetch(`http://${rig.address}/v1/jobs/a${path}`, {
      method,
      headers,
      ...(body && { body: JSON.stringify(body) }),
    });
    return { status: response.status, ...JSON.parse(await response.text()) };
  };
  const job = await send("GET", "");
  equal([job.error.step, job.restart_points.slice(0, 2)], ["ship", ["charge", "ship"]]);

  match((await send("PATCH", "", { payload: "second" })).hint, /\?from=.*\?start_over=true.*\?keep_progress=true/);
  for (const restart of [{ from: "charge" }, { start_over: true }, { keep_progress: true }])
    is((await send("PATCH", "", { payload: "second", ...restart })).status, 422);
  const forwarded = { payload: "second", startOver: true };
  is(await client.jobs.update("a", forwarded).catch(({ code }) => code), "KRON_OPTION_INVALID");
  match(await client.jobs.update("a", { payload: "second" }).catch(({ hint }) => hint), /startOver/);

  const { status, details, hint } = await send("POST", "/retry", {});
  equal([status, details], [409, { needs: "restart", from: "ship" }]);
  match(hint, '{"start_over": true}');
  is((await send("POST", "/retry", JSON.parse(/\{.*?\}/.exec(hint)?.[0] ?? ""))).status, 200);
  is((await client.jobs.finished("a")).result, "shipped");

  await client.enqueue("order", "first", { id: "b", after: "1h" });
  await client.jobs.signal("b", "approval", true);
  is((await client.jobs.update("b", { payload: "second" }, { keepProgress: true })).payload, "second");
});

test("a parent counts its children, and a child's refused retry names its parent and the field to send", async () => {
  const rig = new ServerRig();
  await rig.start();
  await using _ = { [Symbol.asyncDispose]: () => rig.dispose() };
  await using client = new Client(rig.address, { token: adminToken });
  await using worker = new Worker(rig.address, { token: adminToken, logger: quiet });
  worker.task("album", async ({ step, invokeMany }) => {
    await invokeMany("resize", "photo", [{ payload: "a.jpg" }, { payload: "b.jpg" }]);
    await step("publish", () => null);
  });
  void worker.run();
  await client.enqueueMany([{ task: "album", id: "a" }]);
  await untilWaiting(client.jobs, "a");

  const send = async (path: string, body?: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const post = body && { method: "POST", body: JSON.stringify(body) };
    const response = await fetch(`http://${rig.address}/v1/jobs${path}`, { headers, ...post });
    return { status: response.status, ...JSON.parse(await response.text()) };
  };
  const { prefix } = (await send("/a")).timeline[0].children;
  await client.jobs.cancel(`${prefix}0`);
  const parent = await send("/a");
  equal(parent.timeline[0].children, { prefix, count: 2, finished_count: 1, failed_count: 1 });
  equal([parent.waiting_for.kind, parent.due_at ?? null], ["children", null]);
  const { items } = await send(`?prefix=${prefix}&state=cancelled`);
  equal([items.length, items[0].parent_id], [1, "a"]);

  await client.jobs.cancel(`${prefix}1`);
  await client.jobs.finished("a");
  const { status, details, hint } = await send(`/${prefix}0/retry`, {});
  equal([status, details], [409, { needs: "keepProgress", parentId: "a" }]);
  is((await send(`/${prefix}0/retry`, JSON.parse(/\{.*?\}/.exec(hint)?.[0] ?? ""))).status, 200);
});

test.run();
