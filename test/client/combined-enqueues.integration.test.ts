import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { Client, type ClientOptions } from "../../src/client.ts";
import { maxCombinedIdLength, maxCombinedJobs } from "../../src/core/options/batch-size.ts";
import { type AuditEvent, emptyChain, nextRecord } from "../../src/server/audit/audit-record.ts";
import { type HttpRig, type RigOptions, startRig } from "../server/http/http-rig.ts";
import { openTestApi } from "../server/http/test-api.ts";
import { suite } from "../support/suite.ts";
import { HttpDouble, type ReceivedRequest, type Reply } from "./http-double.ts";

const test = suite("enqueues that share a request");

interface Setup extends RigOptions {
  readonly client?: ClientOptions;
  /** Stands between the client and the server. By default, it forwards everything. */
  readonly proxy?: (ids: readonly string[], forward: () => Promise<Reply>) => Reply | Promise<Reply>;
}

interface Scene {
  readonly client: Client;
  readonly rig: HttpRig;
  /** The job IDs in each request so far. */
  requests(): string[][];
}

async function withServer(setup: Setup, use: (scene: Scene) => Promise<void>): Promise<void> {
  const { proxy = (_ids, forward) => forward() } = setup;
  const rig = await startRig(setup);

  const idsOf = ({ body }: ReceivedRequest) => (body as { jobs?: { id: string }[] })?.jobs?.map(({ id }) => id) ?? [];
  const forward = ({ method, path, token = "", body }: ReceivedRequest) =>
    rig
      .send(method, path, { body, headers: { authorization: token, "kron-json": "tagged" } })
      .then(({ status, text }) => ({ status, text }));
  const double = await HttpDouble.listen((request) => proxy(idsOf(request), () => forward(request)));

  using client = new Client(double.address, { token: "operator", ...setup.client });
  try {
    await use({ client, rig, requests: () => double.received.map(idsOf) });
  } finally {
    await double.close();
    await rig.close();
  }
}

/** Resolves to `created`, `duplicate`, or an error code for each call. */
async function outcomesOf(calls: readonly Promise<{ readonly isDuplicate: boolean | undefined }>[]): Promise<string[]> {
  return (await Promise.allSettled(calls)).map((result) => {
    if (result.status === "rejected") return result.reason.code;
    return result.value.isDuplicate ? "duplicate" : "created";
  });
}

const enqueueAll = (client: Client, ids: readonly string[]) =>
  outcomesOf(ids.map((id) => client.enqueue("mail", { id }, { id })));

test("jobs from one turn share a request, whatever their tasks and options, and each has its own outcome", () =>
  withServer({}, async ({ client, requests }) => {
    await client.enqueue("mail", 1, { id: "b" });
    const payload = { at: new Date(0), big: 2n ** 60n };
    const outcomes = await outcomesOf([
      client.enqueue("mail", payload, { id: "a" }),
      client.enqueue("mail", 2, { id: "b" }),
      client.enqueue("print", undefined, { id: "c", unique: "waiting", priority: 1 }),
      client.enqueue("mail", 3, { id: "a" }),
    ]);

    assert.deepEqual(outcomes, ["created", "duplicate", "created", "duplicate"]);
    assert.deepEqual(requests(), [["b"], ["a", "b", "c"], ["a"]]);
    assert.deepEqual((await client.jobs.get("a"))?.payload, payload);
  }));

test("one bad job only fails its own call", () =>
  withServer({}, async ({ client }) => {
    await client.schedule("timer", { task: "mail", every: "1h" });
    const outcomes = await outcomesOf([
      client.enqueue("mail", 1),
      client.enqueue("mail", 2, { id: "timer" }),
      client.enqueue("mail", 3, { after: "soon" as never }),
      client.enqueue("mail", 4, { dependsOn: ["gone"] }),
      client.enqueue("mail", 5),
    ]);
    assert.deepEqual(outcomes, [
      "created",
      "KRON_ID_TAKEN",
      "KRON_DURATION_INVALID",
      "KRON_DEPENDENCY_INVALID",
      "created",
    ]);
  }));

test("a backlog with room for some of the jobs takes those", async () => {
  const { api, close } = await openTestApi({ targets: ["task"] }, { maxBacklog: "100KB" });
  await withServer({ api }, async ({ client, requests }) => {
    const outcomes = await outcomesOf(Array.from({ length: 15 }, () => client.enqueue("mail", "x".repeat(10_000))));
    assert.strictEqual(requests()[0]?.length, 15);
    assert.deepEqual(new Set(outcomes), new Set(["created", "KRON_BACKLOG_FULL"]));
  }).finally(close);
});

test("the audit log names every job, even with the longest IDs and other fields", () =>
  withServer({ client: { tenant: "t".repeat(60) } }, async ({ client, rig, requests }) => {
    // The first four requests are half as large.
    const idsOfLength = (length: number) =>
      Array.from({ length: 3 * maxCombinedJobs + 1 }, (_, index) => `${index} `.padEnd(length, "x"));
    const ids = [...idsOfLength(maxCombinedIdLength - 2), ...idsOfLength(150)];
    await Promise.all(
      ids.map((id, index) => client.enqueue(`${index}`.padEnd(190, "t"), 1, { id, tags: [`n${index}`] })),
    );
    assert.strictEqual(Math.max(...requests().map(({ length }) => length)), maxCombinedJobs);

    const targetOf = (event: AuditEvent) => nextRecord(emptyChain, event, "n1", 0).target;
    const log = rig.audited.map(targetOf).join("\n");
    assert.deepEqual(
      ids.filter((id) => !log.includes(`timer="${id}"`)),
      [],
    );
  }));

test("a burst shares requests to its end, and each counts once toward the token's rate limit", () =>
  withServer({ limit: { perSecond: 0.001, burst: 50, maxKeys: 10 } }, async ({ client, requests }) => {
    // The first four requests are half as large.
    await Promise.all(Array.from({ length: 48 * maxCombinedJobs }, (_, index) => client.enqueue("mail", index)));
    assert.strictEqual(requests().length, 50);
  }));

test("a large payload goes alone", () =>
  withServer({}, async ({ client, requests }) => {
    const sizes = { a: 10, b: 10, large: 20_000, huge: 100_000 };
    await Promise.all(Object.entries(sizes).map(([id, size]) => client.enqueue("mail", "x".repeat(size), { id })));
    assert.deepEqual(requests().sort(), [["a", "b"], ["huge"], ["large"]]);
  }));

test("each job is sent with its own caller's token, even when it's resent", () => {
  const tokens = new AsyncLocalStorage<string>();
  let lossCount = 2;
  const proxy: Setup["proxy"] = (_ids, forward) => (lossCount-- > 0 ? "hangUp" : forward());

  return withServer({ proxy, client: { token: async () => tokens.getStore() ?? "none" } }, async ({ client, rig }) => {
    const callers = { a: "operator@acme", b: "operator@acme", c: "operator@globex", d: "reader@globex", e: "stranger" };
    const calls = Object.entries(callers).map(([id, token]) =>
      tokens.run(token, () => client.enqueue("mail", 1, { id })),
    );

    assert.deepEqual(await outcomesOf(calls), ["created", "created", "created", "KRON_FORBIDDEN", "KRON_UNAUTHORIZED"]);
    const accepted = rig.audited.filter(({ outcome }) => outcome === "ok");
    assert.deepEqual(accepted.map(({ tenant, target }) => `${tenant} ${target}`).sort(), [
      "acme timer=a timer=b task=mail",
      "globex timer=c task=mail",
    ]);
  });
});

test("the deadline covers a token function that never resolves", () =>
  withServer({ client: { token: () => new Promise(() => undefined), deadline: 20 } }, async ({ client }) => {
    assert.deepEqual(await enqueueAll(client, ["a"]), ["KRON_REQUEST_TIMEOUT"]);
  }));

for (const status of [403, 413]) {
  test(`a job that a proxy refuses with ${status} doesn't take its neighbors with it`, () =>
    withServer({ proxy: (ids, forward) => (ids.includes("poison") ? { status } : forward()) }, async ({ client }) => {
      const [before, poison, after] = await enqueueAll(client, ["a", "poison", "b"]);
      assert.deepEqual([before, after], ["created", "created"]);
      assert.strictEqual(poison, status === 403 ? "KRON_FORBIDDEN" : "KRON_PAYLOAD_INVALID");
    }));
}

test("nor does one that a proxy hangs up on, and the original has no effect if it arrives later", () => {
  let original: (() => Promise<Reply>) | undefined;
  const proxy: Setup["proxy"] = (ids, forward) => {
    if (!ids.includes("poison")) return forward();
    original ??= forward;
    return ids.length > 1 ? "hangUp" : { status: 413 };
  };

  return withServer({ proxy }, async ({ client }) => {
    assert.deepEqual(await enqueueAll(client, ["a", "poison"]), ["created", "KRON_PAYLOAD_INVALID"]);
    await original?.();
    assert.strictEqual(await client.jobs.get("poison"), undefined);
  });
});

test("jobs whose responses keep getting lost are created once", () => {
  const proxy: Setup["proxy"] = (ids, forward) => (ids.length > 1 ? forward().then(() => "hangUp") : forward());
  return withServer({ proxy }, async ({ client, requests }) => {
    assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["created", "created"]);
    assert.deepEqual(requests(), [["a", "b"], ["a", "b"], []]);
  });
});

for (const reply of [{ status: 500 }, { text: "<html>" }]) {
  test(`jobs that may have been created aren't sent again after ${JSON.stringify(reply)}`, () =>
    withServer({ proxy: (_ids, forward) => forward().then(() => reply) }, async ({ client, requests }) => {
      assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["KRON_HTTP_FAILED", "KRON_HTTP_FAILED"]);
      assert.deepEqual(requests(), [["a", "b"]]);
    }));
}

for (const refuser of [403, 404, "the token function"] as const) {
  test(`nor are they if their response is lost, and then their resend fails with ${refuser}`, () => {
    let phase = "new";
    const token = (): string => {
      if (phase !== "lost" || typeof refuser === "number") return "operator";
      phase = "refused";
      throw new Error("The vault is down");
    };
    const proxy: Setup["proxy"] = (_ids, forward) => {
      if (phase === "refused") return forward();
      phase = phase === "new" ? "lost" : "refused";
      return phase === "lost" ? forward().then(() => "hangUp") : { status: Number(refuser) };
    };

    return withServer({ proxy, client: { token } }, async ({ client, rig }) => {
      assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["KRON_OUTCOME_UNKNOWN", "KRON_OUTCOME_UNKNOWN"]);
      assert.strictEqual(rig.audited.length, 1);
    });
  });
}

test("one bad job only fails its own call, even if the first refusal is lost", () => {
  let lossCount = 1;
  const proxy: Setup["proxy"] = (_ids, forward) => forward().then((reply) => (lossCount-- > 0 ? "hangUp" : reply));
  return withServer({ proxy }, async ({ client }) => {
    const calls = [client.enqueue("mail", 1), client.enqueue("mail", 2, { after: "soon" as never })];
    assert.deepEqual(await outcomesOf(calls), ["created", "KRON_DURATION_INVALID"]);
  });
});

test("jobs follow a redirect to the leader together", () => {
  let port = 0;
  const proxy = () => ({ status: 409, json: { error: "not_leader", leader_http: `127.0.0.1:${port}` } });
  return withServer({ proxy }, async ({ client, rig }) => {
    port = rig.port;
    assert.deepEqual(await enqueueAll(client, ["a", "b"]), ["created", "created"]);
    assert.strictEqual(rig.audited.length, 1);
  });
});

test("the server checks an encoded payload, which reads back like any other", () =>
  withServer({}, async ({ client, rig }) => {
    const encoded = (hex: string) => ({ encoded_payload: Buffer.from(hex, "hex").toString("base64") });
    const jobs = [{ id: "a", ...encoded("81a16e01") }, encoded("c1"), encoded(""), { payload: 1, ...encoded("01") }];
    const send = (job: object) =>
      rig.send("POST", "/v1/jobs", { token: "operator", body: { jobs: [{ task: "mail", ...job }] } });

    const statuses = (await Promise.all(jobs.map(send))).map(({ status }) => status);
    assert.deepEqual(statuses, [200, 400, 400, 400]);
    assert.deepEqual((await client.jobs.get("a"))?.payload, { n: 1 });
  }));

test.run();
