/** The checks around a request's handler, in both the API and the server's dashboard. */

import { is, not } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { workHandlers } from "../../../src/server/http/work-handlers.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { ServiceRig } from "../../support/service-rig.ts";
import { suite } from "../../support/suite.ts";
import { byName, follow, type HttpRig, startRig } from "./http-rig.ts";

const test = suite("HTTP guards");
let rig: HttpRig;

test.afterEach(() => rig.close());

async function statusOf(token: string, method: string, path: string, body: object = {}): Promise<number> {
  return (await rig.send(method, path, { token, body, headers: { "x-kron": "1" } })).status;
}

test("the dashboard takes its role and tenant from the token", async () => {
  rig = await startRig({ methods: new ServiceRig().methods });

  is(await statusOf("worker", "POST", "/ui?call=queue.list"), 401);
  is(await statusOf("reader", "POST", "/ui?call=all.pause"), 403);
  is(await statusOf("operator@acme", "POST", "/ui?call=all.pause&tenant=rival"), 403);
  is(await statusOf("operator@acme", "POST", "/ui?call=all.pause"), 200);
});

test("a change's response waits for its audit record's sync", async () => {
  // A real sync never rejects, but this shows that it was awaited without any timing.
  rig = await startRig({ methods: new ServiceRig().methods, flushed: () => Promise.reject(new Error("Not synced")) });

  is(await statusOf("operator", "PUT", "/v1/timers/daily", { task: "mail", every: "1d" }), 500);
  is(await statusOf("operator", "POST", "/ui?call=all.pause"), 500);
  is(await statusOf("operator", "POST", "/ui?call=queue.list"), 200);
});

test("a tenant's token can't change a shared queue's limits", async () => {
  rig = await startRig();
  await rig.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"] });
  const body = { limits: { global_concurrency: 1 } };

  is(await statusOf("operator@acme", "PATCH", "/v1/queues/mail", body), 403);
  is(await statusOf("operator", "PATCH", "/v1/queues/mail", body), 200);
});

test("a tenant hears that a shared queue is paused, but not by whom, or about its groups", async () => {
  rig = await startRig();
  await rig.api.registerWorker({ id: "w", tenant: null, tasks: ["mail"] });
  const stream = await follow(rig.port, "/v1/events", { authorization: "Bearer reader@acme" });

  await rig.api.call("queue.pause", { queue: "mail", group: "secret" }, null);
  await rig.api.call("queue.pause", { queue: "mail", by: "secret" }, null);
  await stream.until(/QUEUE_PAUSED.*\n\n/s);

  not.match(stream.text(), "secret");
});

test("a forwarded poll's jobs don't reach a token that has changed in the meantime", async () => {
  rig = await startRig();

  for (const changedToken of ["revoked", "reader", "worker@acme"]) {
    const clock = new VirtualClock();
    let token = "worker";
    const request = async () => {
      token = changedToken;
      await clock.advance(1);
      return JSON.stringify({ response: { runs: [{ payload: "secret" }] } });
    };
    const follower = await startRig({
      clock,
      authenticator: { authenticate: () => byName.authenticate(`Bearer ${token}`) },
      api: { ...rig.api, claim: () => Promise.reject(new KronError("KRON_NOT_LEADER", "Not the leader")) },
      cluster: { isLeading: false, request, handleRequests: () => undefined },
    });

    const body = { worker_id: "w", tasks: ["mail"], max: 1 };
    const { status } = await follower.send("POST", "/v1/workers/poll?forward=true", { token, body });
    await follower.close();
    is(status, 401, changedToken);
  }
});

test("an event stream sends nothing once its token is revoked", async () => {
  const clock = new VirtualClock();
  let token = "reader";
  rig = await startRig({ clock, authenticator: { authenticate: () => byName.authenticate(`Bearer ${token}`) } });
  const stream = await follow(rig.port, "/v1/events");

  token = "revoked";
  await clock.advance(1);
  await rig.api.call("timer.schedule", { id: "secret", options: { task: "mail", every: "1d" } }, null);
  await until(() => stream.response.complete || stream.text().includes("secret"), "the stream has seen the event");

  not.match(stream.text(), "secret");
});

test("a job whose response can't be sent goes to the next worker", async () => {
  rig = await startRig();
  await rig.api.call("job.enqueue", { jobs: [{ task: "mail" }] }, null);
  const { signal } = new AbortController();
  const input = { workerId: "gone", tasks: ["mail"], max: 1, waitMs: 0 };
  const caller = { signal, session: { recheck: () => undefined }, onUndelivered: (undo: () => void) => undo() };

  await workHandlers(rig.api)["worker.poll"]({ input, caller } as never);

  // Registering the new worker is a write, so the release has committed before it claims.
  is((await rig.api.claim({ ...input, workerId: "next", signal })).length, 1);
});

test("the dashboard audits and rate limits guesses", async () => {
  const limit = { perSecond: 1, burst: 1, maxKeys: 9 };
  rig = await startRig({ methods: new ServiceRig().methods, clock: new VirtualClock(), limit });

  is(await statusOf("guess", "POST", "/ui?session"), 401);
  is(await statusOf("guess", "POST", "/ui?session"), 429);
  is(rig.audited.length, 1);
});

test.slow("only a follower catches up before it rejects an unknown token, and then checks it again", async () => {
  rig = await startRig();
  const cases = [
    { isLeading: false, before: "unknown", after: "operator", expected: 200 },
    { isLeading: false, before: "unknown", after: "unknown", expected: 401 },
    { isLeading: false, before: "reader", after: "operator", expected: 403 },
    { isLeading: true, before: "unknown", after: "operator", expected: 401 },
  ];

  for (const { isLeading, before, after, expected } of cases) {
    let token = before;
    const catchUp = async () => {
      token = after;
    };
    const node = await startRig({
      authenticator: { authenticate: () => byName.authenticate(`Bearer ${token}`) },
      api: { ...rig.api, catchUp },
      cluster: { isLeading, request: async () => undefined, handleRequests: () => undefined },
    });

    const { status } = await node.send("PUT", "/v1/timers/daily", { token, body: { task: "mail", every: "1d" } });
    await node.close();
    is(status, expected);
  }
});

test.run();
