/** Workers and clients behind nginx, and behind a firewall that reads their requests. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { until } from "../../scripts/harness/deadline.ts";
import { Client, Worker } from "../../src/client.ts";
import { nginxMissing, startNginx } from "../support/nginx.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig, silent } from "./server-rig.ts";

const test = suite("proxies");
const rig = new ServerRig();
let client: Client;

test.before(async () => {
  await rig.start();
  client = new Client(rig.address, { token: adminToken });
});
test.after(async () => {
  client.close();
  await rig.dispose();
});

const workerAt = (address: string) => new Worker(address, { token: adminToken, logger: silent });

async function ended(id: string) {
  await client.jobs.finished(id).catch(() => undefined);
  return client.jobs.get(id);
}

/** Forwards each request, unless `statusFor` returns a status for its body. */
async function startFirewall(statusFor: (body: string) => number | undefined) {
  const server = createServer(async (incoming, outgoing) => {
    const body = await buffer(incoming);
    const status = statusFor(String(body));
    if (status !== undefined) return void outgoing.writeHead(status).end("<html>No</html>");

    const { method, headers } = incoming;
    const upstream = request(`http://${rig.address}${incoming.url}`, { method, headers }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
    );
    outgoing.on("close", () => upstream.destroy());
    upstream.on("error", () => outgoing.destroy()).end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    address: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}

for (const status of [400, 403, 406, 413, 500]) {
  test(`a ${status} for one job's content affects only that job, which runs once`, async () => {
    using firewall = await startFirewall((body) => (body.includes("<script>") ? status : undefined));
    await using worker = workerAt(firewall.address);
    const runs: string[] = [];
    worker.task<string>(`t${status}`, ({ payload, log }) => {
      runs.push(payload);
      if (payload === "error") throw new Error("<script>");
      if (payload === "log") log.info("<script>");
      return payload === "result" ? "<script>" : "fine";
    });

    const kinds = ["error", "log", "plain", "result"];
    const jobs = await Promise.all(kinds.map((kind) => client.enqueue(`t${status}`, kind, { retry: false })));
    void worker.run();
    const [error, log, plain, result] = await Promise.all(jobs.map(({ id }) => ended(id)));

    assert.deepEqual(runs.sort(), kinds);
    assert.deepEqual([error?.state, error?.error?.code], ["dead", "KRON_PAYLOAD_INVALID"]);
    for (const job of [log, plain]) assert.deepEqual([job?.state, job?.result], ["completed", "fine"]);
    assert.equal(result?.state, "completed");
    assert.match(String(result?.resultOmittedReason), new RegExp(String(status)));
  });
}

test("a refused log line is counted as dropped, and doesn't hold up its neighbor's", async () => {
  let hasPassed = false;
  using firewall = await startFirewall((body) => {
    if (body.includes("<script>")) return 403;
    hasPassed ||= body.includes("hello");
    return undefined;
  });
  await using worker = workerAt(firewall.address);
  const finish = new EventTarget();
  worker.task<string>("chatty", async ({ payload, log }) => {
    log.info(payload);
    await once(finish, "now");
  });
  const blocked = await client.enqueue("chatty", "<script>");
  const neighbor = await client.enqueue("chatty", "hello");
  void worker.run();

  await until(() => hasPassed, "the neighbor's line gets through");
  finish.dispatchEvent(new Event("now"));
  await Promise.all([ended(blocked.id), ended(neighbor.id)]);

  const [[first], [second]] = await Promise.all([client.jobs.history(blocked.id), client.jobs.history(neighbor.id)]);
  assert.deepEqual([first?.droppedLineCount, second?.log?.map(({ message }) => message)], [1, ["hello"]]);
});

for (const status of [400, 403, 413]) {
  test(`a proxy that answers ${status} to everything for a while costs no result`, async () => {
    let refusalsLeft = 0;
    using firewall = await startFirewall(() => (refusalsLeft-- > 0 ? status : undefined));
    await using worker = workerAt(firewall.address);
    worker.task(`outage${status}`, () => {
      refusalsLeft = 8;
      return "kept";
    });
    void worker.run();
    assert.equal(await (await client.enqueue(`outage${status}`, null)).result(), "kept");
  });
}

test("a save that the server can't read is refused for good", async () => {
  const response = await fetch(`http://${rig.address}/v1/runs/run_0000000001/cursor`, {
    method: "POST",
    headers: { authorization: `Bearer ${adminToken}`, "content-type": "application/json" },
    body: JSON.stringify({ worker_id: "w", fencing_token: 1, unheard_of: "" }),
  });
  assert.equal(((await response.json()) as { code: string }).code, "KRON_PAYLOAD_INVALID");
});

for (const status of [200, 204]) {
  test(`events() throws if something else answers with ${status}`, async () => {
    using firewall = await startFirewall(() => status);
    using proxied = new Client(firewall.address, { token: adminToken });
    await assert.rejects(proxied.events().next(), { code: "KRON_HTTP_FAILED" });
  });
}

test.skipRest(nginxMissing);

test("jobs, steps, and events work behind nginx's defaults", async () => {
  await using nginx = await startNginx(rig.address);
  using proxied = new Client(nginx.address, { token: adminToken });
  await using worker = workerAt(nginx.address);
  worker.task<number>("sized", async ({ payload, step }) => (await step("load", () => "x".repeat(payload))).length);
  void worker.run();

  const events = proxied.events({ types: ["RUN_SUCCEEDED"] });
  let hasEvent = false;
  void events.next().then(() => {
    hasEvent = true;
  });
  await until(async () => {
    assert.equal(await (await proxied.enqueue("sized", 10)).result(), 10);
    return hasEvent;
  }, "an event arrives");
  await events.return();

  // In base64, this is over nginx's limit, though it's within Kron's.
  const large = await ended((await proxied.enqueue("sized", 900_000, { retry: false })).id);
  assert.deepEqual([large?.state, large?.error?.code], ["dead", "KRON_PAYLOAD_INVALID"]);
  assert.match(String(large?.error?.message), /413/);
});

test("events() throws if nginx is told to buffer it anyway", async () => {
  await using nginx = await startNginx(rig.address, "proxy_ignore_headers X-Accel-Buffering;");
  using proxied = new Client(nginx.address, { token: adminToken, deadline: "500ms" });
  await assert.rejects(proxied.events().next(), { code: "KRON_HTTP_FAILED" });
});

test.run();
