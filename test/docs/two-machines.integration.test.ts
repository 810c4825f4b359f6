/** Runs the files of docs/operations/two-machines.md, with loopback ports in place of its machines. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { isListening, postgresMissing } from "../../scripts/harness/postgres-server.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { Machine, newStore, untilReady } from "../host/services/machines.ts";
import { Stores } from "../postgres/stores.ts";
import { nginxMissing, startNginxWith } from "../support/nginx.ts";
import { suite } from "../support/suite.ts";

const test = suite("two machines behind nginx", 120_000);
const stores = new Stores(test);
test.skipRest(postgresMissing ?? nginxMissing);

const page = readFileSync(repositoryPath("docs/operations/two-machines.md"), "utf8");
const files = new Map([...page.matchAll(/^```\w+ file=(\S+)\n(.*?)^```/gms)].map(([, name, text]) => [name, text]));

function startSite(name: string, ports: readonly number[]) {
  return startNginxWith((address) =>
    String(files.get(name))
      .replace(/listen \d+/, `listen ${address}`)
      .replace(/10\.0\.0\.(\d):\d+/g, (_, number) => `127.0.0.1:${ports[number - 1]}`),
  );
}

test("the app keeps serving through a reload, and the loss of the leader's machine", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  await using b = new Machine("b", store);
  const ports = [await freePort(), await freePort()];
  const supervisors = [];
  for (const [at, machine] of [a, b].entries()) {
    machine.write("shop.js", String(files.get("shop.js")));
    supervisors.push(machine.start(["supervise", "shop.js"], { PORT: String(ports[at]) }));
    await until(() => isListening(Number(ports[at])), "the app is listening");
  }
  await using nginx = await startSite("shop.conf", ports);
  const order = async (path: string) => assert.equal((await fetch(`http://${nginx.address}/${path}`)).status, 200);

  let reload: { exitCode: number | null } | undefined;
  const reloading = b.run(["reload"]).then((result) => (reload = result));
  while (reload === undefined) await order("during");
  assert.equal((await reloading).exitCode, 0);

  const { pid } = JSON.parse((await a.run(["runtime", "status", "--json"])).stdout).runtime;
  supervisors[0]?.child.kill("SIGKILL");
  process.kill(pid, "SIGKILL");
  await Promise.all([order("first"), order("second")]);
  for (const path of ["first", "second"]) await supervisors[1]?.waitForStdout(new RegExp(`Receipt for /${path}`));
});

test("requests reach the active server, whichever that is", async () => {
  const store = newStore(stores.url);
  await using a = new Machine("a", store);
  await using b = new Machine("b", store);
  const ports = [await freePort(), await freePort()];
  await a.run(["store", "migrate"]);
  const token = (await a.run(["token", "create", "team", "--role", "admin"])).stdout.trim();

  const active = a.start(["server", "start", "--http", `127.0.0.1:${ports[0]}`]);
  await untilReady(`127.0.0.1:${ports[0]}`, active);
  const standby = b.start(["server", "start", "--http", `127.0.0.1:${ports[1]}`]);
  await standby.waitForStderr(/Standing by/);
  await using nginx = await startSite("kron.conf", ports);

  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const schedule = async (name: string) => {
    const body = JSON.stringify({ name, task: "work", every: "1h" });
    assert.equal((await fetch(`http://${nginx.address}/v1/timers`, { method: "POST", headers, body })).ok, true);
  };
  for (const name of ["one", "two", "three"]) await schedule(name);

  active.child.kill("SIGKILL");
  await untilReady(`127.0.0.1:${ports[1]}`, standby);
  for (const name of ["four", "five"]) await schedule(name);
  assert.equal(JSON.parse((await b.run(["timer", "list", "--json"])).stdout).timers.length, 5);
});

test.run();
