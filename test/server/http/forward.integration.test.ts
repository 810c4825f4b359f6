/** Two HTTP servers over two nodes of a cluster. The first one leads. */

import * as assert from "uvu/assert";
import { KronError } from "../../../src/primitives/errors.ts";
import { TcpNode } from "../../cluster/tcp-rig.ts";
import { until } from "../../support/deadline.ts";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("http, requests sent on to the leader");
const timer = { name: "t", task: "mail", every: "1h" };
let nodes: readonly [TcpNode, TcpNode];
let leader: HttpRig;
let follower: HttpRig;

test.before(async () => {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "the founder leads");
  const second = await TcpNode.start({ join: [first.log.address] });
  nodes = [first, second];
  leader = await startRig({ cluster: first.log });
  const refuse = () => Promise.reject(new KronError("KRON_NOT_LEADER", "Expected the leader"));
  follower = await startRig({
    cluster: second.log,
    api: { ...leader.api, ask: refuse, claim: refuse },
  });
});
test.after(async () => {
  await follower.close();
  await leader.close();
  await nodes[0].remove();
  await nodes[1].remove();
});

test("with forward=true any node gives the answer of the leader, and records who asked", async () => {
  const ask = (query: string, body: object) => follower.ask("POST", `/v1/timers${query}`, { token: "operator", body });
  const made = await ask("?forward=true&tenant_id=acme", timer);
  assert.is(made.status, 200, made.text);
  const { json } = await leader.ask("GET", "/v1/timers/t?tenant_id=acme", { token: "reader" });
  assert.is((json as { tenant_id: string }).tenant_id, "acme");
  const refused = await ask("?forward=true", { ...timer, every: "soon" });
  assert.is(refused.status, 400);
  assert.match(refused.text, /KRON_DURATION_INVALID.*"hint"/);
  assert.is((await ask("", timer)).status, 409, "without it, the follower says that it does not lead");
  assert.equal(
    follower.audited.map(({ actor, status }) => `${actor} ${status}`),
    ["operator 200", "operator 400", "operator 409"],
  );
});

test("a forwarded request has the rights of its token", async () => {
  const body = { name: "c", every: "1h", command: ["true"] };
  assert.is((await follower.ask("POST", "/v1/timers?forward=true", { token: "operator", body })).status, 403);
  const foreign = await follower.ask("POST", "/v1/timers/t/pause?forward=true", { token: "operator@other" });
  assert.is(foreign.status, 404);
});

test("a forwarded poll gets a run, and ends on the leader when its worker leaves", async () => {
  const body = { worker_id: "w", tasks: ["now"], max: 1, wait_ms: 60_000 };
  const poll = (signal: AbortSignal) =>
    follower.ask("POST", "/v1/workers/poll?forward=true", { token: "worker", body, signal });
  const waiting = (count: number) => until(() => leader.api.metrics().workersWaiting === count, `${count} wait`);
  const leaving = new AbortController();
  const left = poll(leaving.signal).catch(() => undefined);
  await waiting(1);
  leaving.abort();
  await Promise.all([left, waiting(0)]);
  const polled = poll(new AbortController().signal);
  await leader.ask("POST", "/v1/timers", { token: "operator", body: { name: "n", task: "now", after: 0 } });
  assert.match((await polled).text, /"timer_id":"n".*"attempt":1/);
});

test("a leader that takes a request and is lost leaves the outcome unknown", async () => {
  nodes[0].log.answerRequests("resumeTimer", () => new Promise(() => void nodes[0].stop()));
  const { status, json } = await follower.ask("POST", "/v1/timers/t/resume?forward=true", { token: "operator" });
  assert.equal([status, (json as { code: string }).code], [504, "KRON_OUTCOME_UNKNOWN"]);
});

test("without a leader in reach, the follower says that it does not lead", async () => {
  const { status, json } = await follower.ask("POST", "/v1/timers?forward=true", { token: "operator", body: timer });
  assert.equal([status, (json as { error: string }).error], [409, "not_leader"]);
});

test.run();
