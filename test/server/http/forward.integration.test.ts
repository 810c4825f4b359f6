/** HTTP servers on a two-node cluster in which the first node is the leader. */

import * as assert from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { TcpNode } from "../../cluster/tcp-rig.ts";
import { suite } from "../../support/suite.ts";
import { type HttpRig, startRig } from "./http-rig.ts";

const test = suite("forwarding to the leader");
const timer = { name: "t", task: "mail", every: "1h" };
let nodes: readonly [TcpNode, TcpNode];
let leader: HttpRig;
let follower: HttpRig;

test.before(async () => {
  const first = await TcpNode.start();
  await until(() => first.isLeading, "the first node is the leader");
  const second = await TcpNode.start({ join: [first.log.address] });
  nodes = [first, second];
  leader = await startRig({ cluster: first.log });
  const rejectAsFollower = () => Promise.reject(new KronError("KRON_NOT_LEADER", "This node isn't the leader"));
  follower = await startRig({
    cluster: second.log,
    api: { ...leader.api, call: rejectAsFollower, claim: rejectAsFollower },
  });
});
test.after(async () => {
  await follower.close();
  await leader.close();
  await nodes[0].remove();
  await nodes[1].remove();
});

test("with forward=true, a follower relays the leader's response and audits the caller", async () => {
  const createTimer = (query: string, body: object) =>
    follower.send("POST", `/v1/timers${query}`, { token: "operator", body });
  const created = await createTimer("?forward=true&tenant_id=acme", timer);
  assert.is(created.status, 200, created.text);
  const { json } = await leader.send("GET", "/v1/timers/t?tenant_id=acme", { token: "reader" });
  assert.is((json as { tenant_id: string }).tenant_id, "acme");
  const rejected = await createTimer("?forward=true", { ...timer, every: "soon" });
  assert.is(rejected.status, 400);
  assert.match(rejected.text, /KRON_DURATION_INVALID.*"hint"/);
  assert.is((await createTimer("", timer)).status, 409, "without forward=true, the follower rejects it");
  assert.equal(
    follower.audited.map(({ actor, status }) => `${actor} ${status}`),
    ["operator 200", "operator 400", "operator 409"],
  );
});

test("a forwarded request is limited to its token's permissions", async () => {
  const body = { name: "c", every: "1h", command: ["true"] };
  assert.is((await follower.send("POST", "/v1/timers?forward=true", { token: "operator", body })).status, 403);
  const foreign = await follower.send("POST", "/v1/timers/t/pause?forward=true", { token: "operator@other" });
  assert.is(foreign.status, 404);
});

test("a forwarded poll receives runs, and is cancelled on the leader when the worker disconnects", async () => {
  const body = { worker_id: "w", tasks: ["now"], max: 1, wait_ms: 60_000 };
  const poll = (signal: AbortSignal) =>
    follower.send("POST", "/v1/workers/poll?forward=true", { token: "worker", body, signal });
  const waiting = (count: number) =>
    until(() => leader.api.metrics().workersWaiting === count, `${count} workers are waiting`);
  const leaving = new AbortController();
  const left = poll(leaving.signal).catch(() => undefined);
  await waiting(1);
  leaving.abort();
  await Promise.all([left, waiting(0)]);
  const polled = poll(new AbortController().signal);
  await leader.send("POST", "/v1/timers", { token: "operator", body: { name: "n", task: "now", after: 0 } });
  assert.match((await polled).text, /"timer_id":"n".*"attempt":1/);
});

test("the outcome is unknown if the leader dies after receiving a request", async () => {
  nodes[0].log.handleRequests("resumeTimer", () => new Promise(() => void nodes[0].stop()));
  const { status, json } = await follower.send("POST", "/v1/timers/t/resume?forward=true", { token: "operator" });
  assert.equal([status, (json as { code: string }).code], [504, "KRON_OUTCOME_UNKNOWN"]);
});

test("the follower responds with not_leader when no leader is reachable", async () => {
  const { status, json } = await follower.send("POST", "/v1/timers?forward=true", { token: "operator", body: timer });
  assert.equal([status, (json as { error: string }).error], [409, "not_leader"]);
});

test.run();
