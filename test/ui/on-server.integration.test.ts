/** The dashboard that a server hosts at `/ui`. */

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import type { BulkResult } from "../../src/contract/results/change-results.ts";
import type { Overview, TimerTable } from "../../src/contract/results/dashboard-views.ts";
import type { RemovalPreview } from "../../src/contract/results/removal-preview.ts";
import { confirmedFilter, removalChange } from "../../src/contract/text/removal-text.ts";
import type { Session } from "../../src/ui/browser-protocol.ts";
import { kronAsync } from "../bin/kron-process.ts";
import { ServerRig } from "../client/server-rig.ts";
import { send } from "../server/http/http-rig.ts";
import { suite } from "../support/suite.ts";
import { Page } from "./browser-rig.ts";

const test = suite("dashboard on a server");

const rig = new ServerRig();
const dataDir = join(rig.directory, "data");
const tokens = new Map<string, string>();
const port = (): number => Number(rig.address.split(":")[1]);
const as = (name: string): Page => new Page(port(), "/ui", { token: tokens.get(name) ?? name });
const token = (...args: string[]) => kronAsync(["token", ...args, "--json", "--data-dir", dataDir]);

test.before(async () => {
  await rig.start();
  const all = {
    reader: ["reader"],
    operator: ["operator"],
    worker: ["worker"],
    acme: ["operator", "--tenant", "acme"],
  };
  for (const [name, role] of Object.entries(all)) {
    tokens.set(name, JSON.parse((await token("create", name, "--role", ...role)).stdout).token);
  }
  await until(async () => (await as("acme").post("session")).status === 200, "the tokens are loaded");
  for (const [name, id] of [
    ["operator", "report"],
    ["acme", "own"],
  ] as const) {
    const created = await send(port(), "PUT", `/v1/timers/${id}`, {
      token: tokens.get(name),
      body: { every: "1h", task: "t" },
    });
    assert.is(created.status, 200, created.text);
  }
});

test.after(() => rig.dispose());

test("the page loads without a token, but its calls need read access", async () => {
  for (const path of ["/ui", "/ui/"]) assert.is((await new Page(port(), path).get()).status, 200);
  for (const name of ["wrong", "worker"]) assert.is(await as(name).rejection("call=overview"), "401 KRON_UNAUTHORIZED");
  assert.is(((await as("wrong").post("session")).json as Session).login, "token");
  assert.is((await as("reader").call<Overview>("overview")).timerCount, 1);
  assert.is((await as("reader").get("", { host: "evil.test" })).status, 421);
  assert.is(await as("reader").rejection("session", {}, { origin: "https://evil.test" }), "403 KRON_FORBIDDEN");
});

test("enforces a token's role and tenant, and audits its calls", async () => {
  assert.is(await as("reader").rejection("call=timer.pause", { id: "report" }), "403 KRON_FORBIDDEN");
  assert.is(await as("acme").rejection("call=timer.pause", { id: "report" }), "404 KRON_TIMER_NOT_FOUND");
  assert.equal(
    (await as("acme").call<TimerTable>("timer.table")).rows.map(({ id }) => id),
    ["own"],
  );
  assert.equal(await as("acme").call("timer.history", { id: "own" }), { items: [] });
  await as("operator").call("timer.pause", { id: "report" });
  const records = readFileSync(join(dataDir, "kron.audit.jsonl"), "utf8")
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  const pauses = records
    .filter(({ action }) => action === "timer.pause")
    .map(({ actor, outcome, target }) => `${actor} ${outcome} ${target}`);
  assert.equal(pauses.sort(), ["acme error timer=report", "operator ok timer=report", "reader forbidden timer=report"]);
});

test("only an operator can remove jobs, which is audited without the text that found them", async () => {
  const body = { task: "t", id: "welcome", payload: "joe@example.org" };
  await send(port(), "POST", "/v1/jobs", { token: tokens.get("operator"), body: { jobs: [body] } });
  const filter = { query: body.payload };
  assert.is(await as("reader").rejection("call=job.removal", {}), "403 KRON_FORBIDDEN");
  assert.is((await as("acme").call<RemovalPreview>("job.removal", filter)).count, 0);

  const preview = await as("operator").call<RemovalPreview>("job.removal", filter);
  const change = removalChange(confirmedFilter(filter, preview));
  assert.is((await as("acme").call<BulkResult>("job.change", change)).changedCount, 0);
  assert.is((await as("operator").call<BulkResult>("job.change", change)).changedCount, 1);

  // The API's own call has no preview to take IDs from.
  const byText = { action: "remove", text: [body.payload], ...filter };
  assert.is((await as("operator").call<BulkResult>("job.change", byText)).changedCount, 0);

  const log = readFileSync(join(dataDir, "kron.audit.jsonl"), "utf8");
  assert.match(log, /"actor":"operator".*action=remove .*timer=welcome/);
  assert.not.match(log, body.payload);
});

test("a tenant's calls use its own sessions, which it shares with its calls to the API", async () => {
  const requestId = `kron_${"a".repeat(20)}_1_1`;
  const pause = (name: string, id: string, more = {}) => as(name).post("call=timer.pause", { id, requestId, ...more });
  assert.equal((await pause("operator", "report")).json, { id: "report", changed: false });
  assert.equal((await pause("acme", "own")).json, { id: "own", changed: true });
  assert.is((await pause("acme", "own", { callerTenant: "" })).status, 400);

  const options = { token: tokens.get("acme"), body: { request_id: requestId } };
  const { json } = await send(port(), "POST", "/v1/timers/own/pause", options);
  assert.equal(json, { id: "own", changed: true });
});

test("one tenant can't use up the dashboard connection limit, and pipelined streams don't leak", async () => {
  const request = `POST /ui?pulse HTTP/1.1\r\nhost: localhost\r\nx-kron: 1\r\nauthorization: Bearer ${tokens.get("acme")}\r\n\r\n`;
  const sockets: Socket[] = [];
  const isAccepted = async (pipelined: number): Promise<boolean> => {
    const socket = connect(port(), "127.0.0.1");
    sockets.push(socket);
    socket.write(request.repeat(pipelined));
    return String((await once(socket, "data"))[0]).startsWith("HTTP/1.1 200");
  };
  try {
    let count = 0;
    while (await isAccepted(count < 10 ? 5 : 1)) count += 1;
    assert.is(count, 250);
    const other = as("operator").pulses();
    assert.is((await other.next()).value?.isLive, true);
    await other.return();
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});

test("the live stream ends when its token is revoked or the server stops", async () => {
  const [revoked, other] = [as("reader").pulses(), as("operator").pulses()];
  for (const pulses of [revoked, other]) assert.is((await pulses.next()).value?.isLive, true);
  await token("revoke", "reader");
  let last: unknown;
  for await (const { login } of revoked) last = login;
  assert.is(last, "token");
  await rig.stop();
  for await (const pulse of other) assert.not("error" in pulse);
});

test.run();
