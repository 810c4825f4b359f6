/** The placeholder server that responds while a node reopens its data directory. */

import { connect, createServer } from "node:net";
import * as assert from "uvu/assert";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { UnavailableServer } from "../../../src/server/http/unavailable-server.ts";
import { systemClock } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";

const test = suite("unavailable server");

test("responds with 503 and Retry-After, but passes the health check", async () => {
  const port = await freePort();
  const unavailable = await UnavailableServer.listen({ host: "127.0.0.1", port }, undefined, systemClock());
  const rejected = await fetch(`http://127.0.0.1:${port}/v1/timers`, { method: "POST", body: "{}" });
  assert.equal([rejected.status, rejected.headers.get("retry-after")], [503, "1"]);
  assert.is(((await rejected.json()) as { code: string }).code, "KRON_NODE_BEHIND");
  assert.is((await fetch(`http://127.0.0.1:${port}/healthz`)).status, 200);
  await unavailable.close();
  // The port is released immediately.
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port, "127.0.0.1", resolve));
  await new Promise((resolve) => server.close(resolve));
});

test("close() responds to in-flight requests first", async () => {
  const port = await freePort();
  const unavailable = await UnavailableServer.listen({ host: "127.0.0.1", port }, undefined, systemClock());
  const idle = connect(port, "127.0.0.1");
  const pending = fetch(`http://127.0.0.1:${port}/readyz`);
  await unavailable.close();
  assert.is((await pending).status, 503);
  // Idle connections are dropped rather than waited for.
  await new Promise((resolve) => idle.once("close", resolve).resume());
});

test.run();
