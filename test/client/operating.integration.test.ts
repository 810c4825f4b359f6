/** What an operator does through a server: pausing a task, repairing a job, and replacing a worker. */

import { is } from "uvu/assert";
import { quiet } from "../../scripts/harness/quiet.ts";
import { Client, NonRetriableError, Worker } from "../../src/client.ts";
import { codeOf } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig } from "./server-rig.ts";

const test = suite("operating over HTTP");

async function startServer() {
  const rig = new ServerRig();
  await rig.start();
  const client = new Client(rig.address, { token: adminToken });
  const worker = new Worker(rig.address, { id: "mailer", token: adminToken, logger: quiet });

  const send = async (method: string, path: string, body?: object) => {
    const headers = { authorization: `Bearer ${adminToken}`, "content-type": "application/json" };
    const init = { method, headers, ...(body && { body: JSON.stringify(body) }) };
    const response = await fetch(`http://${rig.address}/v1${path}`, init);
    return { status: response.status, body: JSON.parse(await response.text()) };
  };
  const dispose = async () => {
    await worker.shutdown();
    client.close();
    await rig.dispose();
  };
  return { client, worker, send, [Symbol.asyncDispose]: dispose };
}

test("a paused task's jobs wait, while a worker runs the rest of its queue", async () => {
  await using server = await startServer();
  const { client, worker, send } = server;
  worker.queue("media", { concurrency: 2 });
  for (const task of ["thumbnail", "transcode"]) worker.task(task, { queue: "media" }, () => task);
  await worker.runOnce({ wait: 0 });
  void worker.run();

  is((await client.queue("media").pause({ task: "transcode" })).changed, true);
  const video = await client.enqueue("transcode");
  is(await (await client.enqueue("thumbnail")).result(), "thumbnail");
  is((await video.get())?.state, "waiting");
  is(await codeOf(() => client.queue("media").pause({ task: "transcod" })), "KRON_OPTION_INVALID");

  is((await send("POST", "/queues/media/resume", { task: "transcode" })).body.changed, true);
  is(await video.result(), "transcode");
});

test("andRetry edits and retries a job in one call, and a body can't ask for it", async () => {
  await using server = await startServer();
  const { client, worker, send } = server;
  worker.task("order", ({ payload }) => (payload === "bad" ? Promise.reject(new NonRetriableError("no")) : payload));
  void worker.run();
  for (const id of ["a", "b"]) await (await client.enqueue("order", "bad", { id })).finished();

  const forwarded = { payload: "good", andRetry: true };
  is(await codeOf(() => client.jobs.update("a", forwarded)), "KRON_OPTION_INVALID");
  is((await send("PATCH", "/jobs/a", { payload: "good", and_retry: true })).status, 422);

  await client.jobs.update("a", { payload: "first" }, { andRetry: true });
  is((await client.jobs.finished("a")).result, "first");
  is(await codeOf(() => client.jobs.update("a", { payload: "second" }, { andRetry: true })), "KRON_JOB_STATE");

  const repair = () => send("PATCH", "/jobs/b?and_retry=true&request_id=once", { payload: "good" });
  is((await repair()).status, 200);
  is((await client.jobs.finished("b")).result, "good");
  is((await repair()).status, 200);
  is((await client.jobs.history("b")).length, 2);
});

test("a worker that shuts down leaves alone the registration of one that has taken over its ID", async () => {
  await using server = await startServer();
  const { client, worker, send } = server;
  await worker.task("mail", () => undefined).runOnce({ wait: 0 });

  const process = { name: "mailer", host: "next", pid: 1 };
  is((await send("POST", "/workers/register", { worker_id: "mailer", tasks: ["mail"], process })).status, 200);
  await worker.shutdown();
  is((await client.queue("mail").status()).processCount, 1);
});

test.run();
