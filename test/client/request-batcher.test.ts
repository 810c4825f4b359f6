import assert from "node:assert/strict";
import { Client } from "../../src/client.ts";
import { suite } from "../support/suite.ts";
import { HttpDouble, type ReceivedRequest, type Reply } from "./http-double.ts";

const test = suite("calls that share a request");

interface EnqueueBody {
  readonly jobs: readonly { readonly id: string; readonly payload?: unknown; readonly encoded_payload?: string }[];
  readonly request_id: string;
}

function bodiesOf({ path, body }: ReceivedRequest): readonly EnqueueBody[] {
  if (!path.startsWith("/v1/batch")) return [body as EnqueueBody];
  return (body as { calls: { body: EnqueueBody }[] }).calls.map((call) => call.body);
}

const created = ({ jobs }: EnqueueBody) => jobs.map(({ id }) => ({ id, is_duplicate: false }));

/** Responds like a server. `refuse` may choose another response for a call in a batch. */
function accept(request: ReceivedRequest, refuse?: (body: EnqueueBody) => object | undefined): Reply {
  if (!request.path.startsWith("/v1/batch")) return { json: created(request.body as EnqueueBody) };
  return {
    json: { responses: bodiesOf(request).map((body) => refuse?.(body) ?? { status: 200, body: created(body) }) },
  };
}

/** Enqueues the jobs in one turn, and returns the ID or error code of each. */
async function enqueueAll(client: Client, ids: readonly string[], payload: unknown = { at: new Date(0) }) {
  const results = await Promise.allSettled(ids.map((id) => client.enqueue("mail", payload, { id })));
  return results.map((result) => (result.status === "fulfilled" ? result.value.id : result.reason.code));
}

async function withServer(
  respond: (request: ReceivedRequest) => Reply,
  use: (client: Client, server: HttpDouble) => Promise<void>,
): Promise<void> {
  const server = await HttpDouble.listen(respond);
  await use(new Client(server.address), server).finally(() => server.close());
}

const pathsOf = (server: HttpDouble) => server.received.map(({ path }) => path);

test("enqueues from one turn share a request, and each has its own request ID and outcome", () => {
  const full = { status: 429, body: { error: "full", code: "KRON_BACKLOG_FULL" } };
  return withServer(
    (request) => accept(request, ({ jobs }) => (jobs[0]?.id === "b" ? full : undefined)),
    async (client, server) => {
      assert.deepEqual(await enqueueAll(client, ["a", "b", "c"]), ["a", "KRON_BACKLOG_FULL", "c"]);
      assert.deepEqual(pathsOf(server), ["/v1/batch"]);
      assert.equal(new Set(server.received.flatMap(bodiesOf).map((body) => body.request_id)).size, 3);
    },
  );
});

test("a call with no company uses its own route, with a plain payload", () =>
  withServer(accept, async (client, server) => {
    await enqueueAll(client, ["a"], { n: 1 });
    assert.deepEqual(pathsOf(server), ["/v1/jobs"]);
    assert.deepEqual(server.received.flatMap(bodiesOf)[0]?.jobs, [{ id: "a", task: "mail", payload: { n: 1 } }]);
  }));

test("splits calls that would exceed a batch's limits", () =>
  withServer(accept, async (client, server) => {
    const ids = Array.from({ length: 300 }, (_, index) => `job-${index}`);
    assert.deepEqual(await enqueueAll(client, ids), ids);
    assert.deepEqual(await enqueueAll(client, ids.slice(0, 10), "x".repeat(60_000)), ids.slice(0, 10));

    for (const request of server.received)
      assert.ok(bodiesOf(request).length <= 256 && JSON.stringify(request.body).length <= 256 * 1024);
  }));

for (const refusal of [{ status: 404, json: { error: "not found" } }, { status: 403 }, { text: "<html>" }]) {
  test(`sends each call alone once a batch gets ${JSON.stringify(refusal)}`, () =>
    withServer(
      (request) => (request.path === "/v1/batch" ? refusal : accept(request)),
      async (client, server) => {
        assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["a", "b"]);
        assert.deepEqual(await enqueueAll(client, ["c", "d"]), ["c", "d"]);

        assert.deepEqual(pathsOf(server), ["/v1/batch", ...new Array(4).fill("/v1/jobs")]);
        for (const { jobs } of server.received.slice(1).flatMap(bodiesOf))
          assert.deepEqual(jobs[0]?.payload, { at: { $datetime: "1970-01-01T00:00:00.000Z" } });
      },
    ));
}

test("a call that a proxy hangs up on doesn't take its neighbors with it, and they keep their request IDs", async () => {
  const hasPoison = (request: ReceivedRequest) => bodiesOf(request).some(({ jobs }) => jobs[0]?.id === "poison");
  const server = await HttpDouble.listen((request) => (hasPoison(request) ? "hangUp" : accept(request)));
  const client = new Client(server.address, { deadline: 1_500 });

  assert.deepEqual(await enqueueAll(client, ["a", "poison"]), ["a", "KRON_OUTCOME_UNKNOWN"]);
  const [first, resent] = server.received.flatMap(bodiesOf).filter(({ jobs }) => jobs[0]?.id === "a");
  assert.ok(resent?.request_id.startsWith(`${first?.request_id}_`));
  await server.close();
});

test("calls follow a redirect to the leader together", () =>
  withServer(accept, (_, leader) =>
    withServer(
      (request) => accept(request, () => ({ status: 409, body: { error: "not_leader", leader_http: leader.address } })),
      async (client) => {
        assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["a", "b"]);
        assert.deepEqual(pathsOf(leader), ["/v1/batch"]);
      },
    ),
  ));

test("calls with different tokens don't share a request", () =>
  withServer(accept, async (_, server) => {
    let count = 0;
    await enqueueAll(new Client(server.address, { token: () => `token-${++count}` }), ["a", "b"]);
    assert.deepEqual(server.received.map(({ token }) => token).sort(), ["Bearer token-1", "Bearer token-2"]);
  }));

test.run();
