/** Tests creating and revoking tokens while a server is running, and the resulting audit log. */

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import type { AuditRecord } from "../../../src/server/audit/audit-record.ts";
import { send } from "../../server/http/http-rig.ts";
import { suite } from "../../support/suite.ts";
import { scratchDirectory } from "../command-line.ts";
import { KronBatch } from "../kron-batch.ts";
import { KronProcess } from "../kron-process.ts";

const test = suite("kron server access control");
const batch = new KronBatch();
test.after(() => batch.end());

const directory = scratchDirectory();
const dataDirArgs = ["--data-dir", directory];
let server: KronProcess;
let port = 0;

async function statusOf(
  token: string | undefined,
  method = "GET",
  path = "/v1/timers",
  body?: unknown,
): Promise<number> {
  return (await send(port, method, path, { token, body })).status;
}

async function createToken(...args: string[]): Promise<string> {
  const { stdout, stderr, exitCode } = await batch.run(["token", "create", ...args, ...dataDirArgs]);
  assert.is(exitCode, 0, stderr);
  return stdout.trim();
}

test("token changes take effect on a running server, and requests are audited", async () => {
  server = new KronProcess(["server", "start", "--http", "127.0.0.1:0", ...dataDirArgs]);
  while (!/token: .*\n/.test(server.stdout)) await new Promise((resolve) => server.child.stdout.once("data", resolve));
  port = Number(/http:\/\/127\.0\.0\.1:(\d+)/.exec(server.stdout)?.[1]);
  const cluster = readFileSync(/token: (.*)\n/.exec(server.stdout)?.[1] ?? "", "utf8").trim();
  const timer = { name: "daily", task: "send", every: "1d" };
  assert.is(await statusOf(cluster, "POST", "/v1/timers", timer), 200);

  const reader = await createToken("watcher", "--role", "reader");
  const operator = await createToken("shop", "--role", "operator", "--tenant", "shop");
  assert.is(await statusOf(reader), 200);
  assert.is(await statusOf(cluster), 401, "the cluster token stops working once other tokens exist");
  assert.is(await statusOf(reader, "POST", "/v1/timers", timer), 403);
  assert.is((await send(port, "GET", "/v1/timers", { token: operator })).text, "[]");
  assert.is(await statusOf(operator, "POST", "/v1/timers", timer), 200);

  assert.is((await batch.run(["token", "revoke", "watcher", ...dataDirArgs])).exitCode, 0);
  assert.is(await statusOf(reader), 401);

  const flood = await Promise.all(Array.from({ length: 300 }, () => statusOf(undefined)));
  assert.ok(
    flood.every((status) => status === 401 || status === 429) && flood.includes(429),
    [...new Set(flood)].join(),
  );
  server.child.kill("SIGTERM");
  assert.is((await server.exited()).exitCode, 0, server.stderr);

  assert.match(
    (await batch.run(["audit", "verify", ...dataDirArgs])).stdout,
    /^Audit chain verified: \d+ records OK\n$/,
  );
  const { stdout } = await batch.run(["audit", "query", ...dataDirArgs]);
  const records = stdout
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as AuditRecord);
  const creations = records.filter(({ action }) => action === "timer.create");
  assert.equal(
    creations.map(({ actor, tenant_id: tenant, outcome, reason }) => [actor, tenant, outcome, reason]),
    [
      ["legacy-admin-token", null, "ok", null],
      ["watcher", null, "forbidden", "operator"],
      ["shop", "shop", "ok", null],
    ],
  );
  const unauthorized = records.filter(({ outcome }) => outcome === "unauthorized");
  assert.ok(unauthorized.length < 200, `${unauthorized.length} unauthorized requests were recorded`);
  assert.not.match(server.stdout + server.stderr + stdout, new RegExp([cluster, reader, operator].join("|")));
});

test("a server imports a token file at startup, and doesn't accept the cluster token in the meantime", async () => {
  const dataDir = scratchDirectory();
  const path = join(dataDir, "kron.tokens.json");
  writeFileSync(path, JSON.stringify({ tokens: [{ name: "python", token: "secret", role: "reader" }] }), {
    mode: 0o600,
  });
  for (const _start of ["first", "second"]) {
    server = new KronProcess([
      "server",
      "start",
      "--http",
      "127.0.0.1:0",
      "--cluster-token",
      "dev-secret",
      "--data-dir",
      dataDir,
    ]);
    await server.waitForStdout(/listening on (.+)\n/);
    port = Number(/:(\d+)\n/.exec(server.stdout)?.[1]);
    assert.equal([await statusOf("secret"), await statusOf("dev-secret")], [200, 401]);
    await until(() => !existsSync(path), "the file is imported");
    server.child.kill("SIGTERM");
    await server.exited();
  }
});

test.run();
