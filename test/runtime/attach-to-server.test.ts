/** Applications that join a server over the network, with their callbacks and tasks. */

import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { request } from "node:http";
import { join } from "node:path";
import { equal, is, ok } from "uvu/assert";
import type { Kron, RunContext } from "../../src/index.ts";
import { digestOf } from "../../src/server/auth/token-entries.ts";
import { adminToken, ServerRig } from "../client/server-rig.ts";
import { until } from "../support/deadline.ts";
import { codeOf, make } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("attached to a server");
const rig = new ServerRig();
const runtimes: Kron[] = [];

test.before(() => rig.start());
test.afterEach(async () => {
  for (const kron of runtimes.splice(0)) await kron.shutdown();
});
test.after(() => rig.end());

async function attached(prepare: (kron: Kron) => void = () => undefined, token = adminToken): Promise<Kron> {
  const kron = make();
  runtimes.push(kron);
  prepare(kron);
  await kron.start({ attach: `http://${rig.address}`, token });
  return kron;
}

test("callbacks and tasks run in the application that has them, and any other can ask for them", async () => {
  const first = await attached((kron) => kron.task("greet", ({ payload }) => `Hello ${payload}`));
  const second = await attached();
  const job = await second.enqueue("greet", "Ada");
  equal(await job.finished(), { outcome: "SUCCEEDED", result: "Hello Ada", error: undefined });
  const times: number[] = [];
  await first.schedule("tick", { every: "20ms" }, ({ scheduledAtMs }) => times.push(scheduledAtMs));
  await until(() => times.length >= 3, "three runs");
  ok((await second.list()).some(({ id }) => id === "tick"));
  await second.cancel("tick");
  await until(async () => (await first.status("tick"))?.state === "cancelled", "the end of the timer");
});

test("an application continues when the server was started again", async () => {
  let runs = 0;
  const kron = await attached();
  await kron.schedule("again", { every: "20ms" }, () => {
    runs += 1;
  });
  await until(() => runs > 0, "a run");
  await rig.stop();
  const before = runs;
  await rig.start();
  await until(() => runs > before, "a run after the restart");
});

test("a run continues while the server is started again", async () => {
  let context: RunContext | undefined;
  let finish = (): void => undefined;
  const kron = await attached((one) =>
    one.task("long", (run) => {
      context = run;
      return new Promise<void>((resolve) => {
        finish = resolve;
      });
    }),
  );
  const { timerId } = await kron.enqueue("long");
  await until(() => context !== undefined, "the run has begun");
  await rig.stop();
  await rig.start();
  finish();
  await until(() => kron.finished(timerId).catch(() => undefined), "the run has ended");
  equal(
    (await kron.history(timerId)).map(({ outcome, attempts }) => [outcome, attempts]),
    [["SUCCEEDED", 1]],
  );
  is(context?.signal.aborted, false);
});

test("it cannot have the server execute what that does not allow", async () => {
  const kron = await attached();
  const code = (target: object) => codeOf(() => kron.schedule("x", { every: "1h", ...target } as never));
  is(await code({ command: ["id"] }), "KRON_FORBIDDEN");
  is(await code({ http: "http://127.0.0.1:1/" }), "KRON_FORBIDDEN");
  is(await code({ module: "./x.js" }), "KRON_FORBIDDEN");
  is(await code({ task: "x", heartbeat: "http://127.0.0.1:1/" }), "KRON_FORBIDDEN");
  is(await code({ task: "x" }), "none");
  const notifying = make({ notify: [{ command: ["id"] }] });
  is(await codeOf(() => notifying.start({ attach: `http://${rig.address}`, token: adminToken })), "KRON_FORBIDDEN");
});

/** Each token is its name. */
function writeTokens(...entries: readonly ({ readonly name: string } & Readonly<Record<string, string>>)[]): void {
  const tokens = entries.map((token) => ({ ...token, token_sha256: digestOf(token.name) }));
  writeFileSync(join(rig.directory, "data", "kron.tokens.json"), JSON.stringify({ tokens }), { mode: 0o600 });
}

/** The records of a token in the audit log, as `action outcome`. */
function auditOf(name: string): string[] {
  const lines = readFileSync(join(rig.directory, "data", "kron.audit.jsonl"), "utf8")
    .split("\n")
    .slice(0, -1);
  const records = lines.map((line) => JSON.parse(line) as Readonly<Record<string, string>>);
  return records.filter(({ actor }) => actor === name).map(({ action, outcome }) => `${action} ${outcome}`);
}

test("it needs the token of an admin without a tenant", async () => {
  writeTokens(
    { name: "ada", role: "admin" },
    { name: "bob", role: "operator" },
    { name: "eve", role: "admin", tenant_id: "shop" },
  );
  const startWith = (token: string) => codeOf(() => make().start({ attach: rig.address, token }));
  is(await startWith("bob"), "KRON_FORBIDDEN");
  is(await startWith("eve"), "KRON_FORBIDDEN");
  is(await startWith("nobody"), "KRON_UNAUTHORIZED");
  const kron = make();
  await kron.start({ attach: rig.address, token: "ada" });
  await kron.shutdown();
});

test("what an application does is in the audit log, and a change before it is answered", async () => {
  writeTokens({ name: "shop", role: "admin" });
  const kron = await attached((one) => one.task("audited", () => undefined), "shop");
  await kron.schedule("audited", { every: "1h", task: "audited" });
  is(auditOf("shop").at(-1), "timer.create ok");
  await (await kron.enqueue("audited")).finished();
  await kron.list();
  await codeOf(() => kron.schedule("x", { every: "1h", command: ["id"] }));
  await codeOf(() => kron.pause("unknown"));
  await kron.cancel("audited");
  const expected = [
    ...["app.attach ok", "app.tasks ok", "job.enqueue ok", "worker.poll ok", "run.complete ok", "run.wait ok"],
    ...["timer.list ok", "timer.create forbidden", "timer.pause error", "timer.cancel ok"],
  ];
  equal(
    expected.filter((record) => !auditOf("shop").includes(record)),
    [],
  );
});

test("an application whose token is revoked, expires or is limited gets no more runs, and can change nothing", async () => {
  const keeper = { name: "keeper", role: "admin" };
  const changes = {
    revoked: { name: "other" },
    expired: { expires_at: "2001-01-01T00:00:00Z" },
    limited: { tenant_id: "a" },
  };
  for (const [name, change] of Object.entries(changes)) {
    writeTokens(keeper, { name, role: "admin" });
    let runs = 0;
    const leaver = await attached((kron) => kron.task(name, () => (runs += 1)), name);
    const stayer = await attached(undefined, "keeper");
    writeTokens(keeper, { name, role: "admin", ...change });
    // An unknown token makes the server look at the file.
    await fetch(`http://${rig.address}/v1/timers`, { headers: { authorization: "Bearer unknown" } });
    const [job, code] = await Promise.all([
      stayer.enqueue(name, null, { retry: false }),
      name === "revoked" ? codeOf(() => leaver.schedule(name, { every: "1h", task: name })) : "not asked",
    ]);
    await until(() => auditOf(name).includes("app.attach unauthorized"), "the end of the connection");
    stayer.task(name, () => "the other one");
    equal([(await job.finished()).result, runs, await stayer.status(name)], ["the other one", 0, undefined]);
    const expected = name === "limited" ? "KRON_FORBIDDEN" : "KRON_UNAUTHORIZED";
    is(code, name === "revoked" ? expected : "not asked");
    is(await codeOf(() => leaver.list()), expected);
  }
});

test("an application stops its runs when its token is revoked, and continues if the token is valid again", async () => {
  writeTokens({ name: "back", role: "admin" });
  const signals: AbortSignal[] = [];
  const work = ({ signal }: RunContext) => (signals.push(signal) === 1 ? once(signal, "abort") : "again");
  const kron = await attached((one) => one.task("back", { retry: { base: 0 } }, work), "back");
  const job = await kron.enqueue("back");
  await until(() => signals.length === 1, "a run");
  const waiting = codeOf(() => job.finished());
  writeTokens();
  equal([await waiting, signals[0]?.aborted], ["KRON_UNAUTHORIZED", true]);
  writeTokens({ name: "back", role: "admin" });
  is((await until(() => job.finished().catch(() => undefined), "a new connection")).result, "again");
});

test("requests that offer a protocol which the server does not speak are answered as others", async () => {
  const [host, port] = rig.address.split(":");
  const headers = { connection: "Upgrade, HTTP2-Settings", upgrade: "h2c", "http2-settings": "AAMAAABkAAQAAP__" };
  const status = await new Promise((resolve, reject) => {
    const sent = request({ host, port, path: "/healthz", headers, agent: false });
    sent.once("response", (response) => resolve(response.resume().statusCode));
    sent.once("error", reject);
    sent.end();
  });
  is(status, 200);
});

test.run();
