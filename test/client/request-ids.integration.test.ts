/** Repeated HTTP requests, against a real server. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request as sendRequest } from "node:http";
import type { AddressInfo } from "node:net";
import { Client } from "../../src/client.ts";
import { suite } from "../support/suite.ts";
import { adminToken, ServerRig } from "./server-rig.ts";

const test = suite("request IDs over HTTP");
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

async function put(path: string, payload?: string): Promise<Record<string, unknown>> {
  const response = await fetch(`http://${rig.address}/v1/timers/${path}`, {
    method: "PUT",
    headers: { authorization: `Bearer ${adminToken}`, "content-type": "application/json" },
    body: JSON.stringify({ task: "mail", after: "1h", payload }),
  });
  return (await response.json()) as Record<string, unknown>;
}

test("a tenant that learns another's request ID can neither read its result nor disturb its session", async () => {
  const putAs = (tenant: string, sequence: number) =>
    put(`t${sequence}?tenant_id=${tenant}&request_id=kron_${"a".repeat(20)}_${sequence}_${sequence}`, tenant);

  await putAs("acme", 1);
  assert.strictEqual((await putAs("rival", 1)).payload, "rival");

  await putAs("rival", 1_000);
  assert.strictEqual((await putAs("acme", 2)).action, "created");
});

test("a repeated PUT doesn't bring back a removed timer, and says that it took effect", async () => {
  await put("gone?request_id=a");
  await client.timers.remove("gone");

  const { code, details } = await put("gone?request_id=a");
  assert.deepEqual([code, details], ["KRON_TIMER_NOT_FOUND", { action: "created" }]);
  assert.ok(!(await client.status("gone")));
});

test("unawaited calls take effect once and in order through a proxy that drops every other response", async () => {
  let responseCount = 0;
  const { hostname, port } = new URL(`http://${rig.address}`);
  const proxy = createServer((request, response) => {
    const { method, url: path, headers } = request;
    const upstream = sendRequest({ hostname, port, method, path, headers, agent: false }, (answer) => {
      if (responseCount++ % 2 === 0) answer.resume().on("end", () => response.destroy());
      else answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
    });
    request.pipe(upstream);
  });
  await once(proxy.listen(0, "127.0.0.1").unref(), "listening");
  const flaky = new Client(`127.0.0.1:${(proxy.address() as AddressInfo).port}`, { token: adminToken });

  const options = { id: "sync", unique: "waiting", after: "1h" } as const;
  const payload = { at: new Date(0), count: 1n };
  const [first, second, paused, updated] = await Promise.all([
    flaky.enqueue("sync", 1, options),
    flaky.enqueue("sync", 2, options),
    flaky.jobs.pause("sync"),
    flaky.jobs.update("sync", { payload }),
  ]);
  flaky.close();
  proxy.close();

  assert.deepEqual([first.isDuplicate, second.isDuplicate, paused.changed], [false, true, true]);
  assert.deepEqual([updated.state, updated.payload], ["paused", payload]);
});

test.run();
