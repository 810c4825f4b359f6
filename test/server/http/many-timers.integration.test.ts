/** Updating timers, and listing large numbers of them. */

import { connect } from "node:net";
import * as assert from "uvu/assert";
import { KronError } from "../../../src/primitives/errors.ts";
import type { Caller } from "../../../src/server/http/call.ts";
import { timerHandlers } from "../../../src/server/http/timer-handlers.ts";
import { systemClock } from "../../../src/system/system.ts";
import { suite } from "../../support/suite.ts";
import { type HttpResponse, type HttpRig, type RequestOptions, startRig } from "./http-rig.ts";

const test = suite("HTTP timer updates and lists");
let rig: HttpRig;

test.before(async () => {
  rig = await startRig();
});
test.after(() => rig.close());

function put(token: string, name: string, options: object): Promise<HttpResponse> {
  return rig.send("PUT", `/v1/timers/${name}`, { token, body: { task: "work", every: "1h", ...options } });
}

async function statusOf(method: string, path: string, requestOptions: RequestOptions): Promise<number> {
  return (await rig.send(method, path, requestOptions)).status;
}

test("PATCH changes only the given options: null clears one, and a new schedule replaces the old", async () => {
  await put("operator", "patched", {
    every: null,
    cron: "0 9 * * *",
    timezone: "Europe/Riga",
    timeout: "5m",
    payload: 1,
  });
  const patch = async (body: object): Promise<Readonly<Record<string, unknown>>> => {
    const { status, json, text } = await rig.send("PATCH", "/v1/timers/patched", { token: "operator", body });
    assert.is(status, 200, text);
    return (json as { options: Readonly<Record<string, unknown>> }).options;
  };
  const first = await patch({ timezone: "Asia/Tokyo", retry: { max_attempts: 7 } });
  assert.equal([first.cron, first.timezone, first.timeout], ["0 9 * * *", "Asia/Tokyo", "5m"]);
  assert.is((first.retry as { max_attempts: number }).max_attempts, 7);
  const second = await patch({ every: "2h", timeout: null });
  assert.equal([second.cron, second.every, second.timeout], [undefined, "2h", undefined]);
  assert.is((second.retry as { max_attempts: number }).max_attempts, 7, "retry is unchanged");
  assert.is(await statusOf("PATCH", "/v1/timers/none", { token: "operator", body: {} }), 404);
});

test("POST and PUT take a calendar interval, and PATCH moves or clears its end", async () => {
  const calendar = { every: "2w", starts: "2097-01-04T09:00:00", timezone: "Asia/Tokyo" };
  const send = async (method: string, path: string, body: object) => {
    const { status, json, text } = await rig.send(method, `/v1/timers${path}`, { token: "operator", body });
    assert.ok(status < 300, text);
    const { options, next_run_at } = json as { options: Record<string, unknown>; next_run_at: string };
    assert.equal([options.every, options.starts, options.timezone], Object.values(calendar));
    assert.is(Date.parse(next_run_at), Date.UTC(2097, 0, 4));
    return options.ends;
  };

  await send("POST", "", { ...calendar, id: "payroll", task: "work", starts: "2097-01-04T00:00:00Z" });
  await send("POST", "", { ...calendar, name: "payroll", task: "work" });
  assert.is(
    await send("PUT", "/payroll", { ...calendar, task: "work", ends: "2097-06-01T09:00" }),
    "2097-06-01T00:00:00.000Z",
  );
  assert.is(await send("PATCH", "/payroll", { ends: "2097-07-01T09:00" }), "2097-07-01T00:00:00.000Z");
  assert.is(await send("PATCH", "/payroll", { ends: null }), undefined);

  const body = { ...calendar, id: "payroll", task: "work", starts: undefined };
  assert.is(await statusOf("POST", "/v1/timers", { token: "operator", body }), 400);
});

test("concurrent updates to different options both take effect", async () => {
  await put("operator", "twice", {});
  await Promise.all(
    [{ timeout: "1m" }, { overlap: "skip" }].map((body) =>
      rig.send("PATCH", "/v1/timers/twice", { token: "operator", body }),
    ),
  );
  const { json } = await rig.send("GET", "/v1/timers/twice", { token: "reader" });
  const { timeout, overlap } = (json as { options: Readonly<Record<string, unknown>> }).options;
  assert.equal([timeout, overlap], ["1m", "skip"]);
});

test("an update doesn't overwrite a concurrent change", async () => {
  await put("operator", "both", { payload: 1 });
  const identity = { actor: "test", role: "operator", tenant: null } as const;
  const call = {
    identity,
    caller: {} as Caller,
    tenant: undefined,
    nulls: [],
    isPython: false,
    jsonStyle: "plain" as const,
  };
  const handlers = timerHandlers(rig.api, systemClock());
  const define = handlers["timer.define"]({ ...call, input: { id: "both", task: "work", every: "1h", payload: 2 } });
  const update = handlers["timer.update"]({ ...call, input: { id: "both", timeout: "1m" } });
  await Promise.all([define, update]);
  const { json } = await rig.send("GET", "/v1/timers/both", { token: "reader" });
  const { options, payload } = json as { options: { timeout: string }; payload: number };
  assert.equal([options.timeout, payload], ["1m", 2]);

  const cancel = handlers["timer.cancel"]({ ...call, input: { id: "both" } });
  const late = Promise.resolve(handlers["timer.update"]({ ...call, input: { id: "both", timeout: "2m" } }));
  const errorCode = await late.catch((error: KronError) => error.code);
  assert.equal(
    [await cancel, errorCode],
    [{ id: "both", changed: true }, "KRON_TIMER_STATE"],
    "an update doesn't revive a cancelled timer",
  );
});

test("a cancelled job can be edited, but not given a new time", async () => {
  await put("operator", "ended", { every: null, at: "2099-01-01T00:00:00Z" });
  await rig.send("DELETE", "/v1/timers/ended", { token: "operator" });
  const path = "/v1/timers/ended";
  assert.is(await statusOf("PATCH", path, { token: "operator", body: { payload: 1 } }), 200);
  assert.is(await statusOf("PATCH", path, { token: "operator", body: { after: "1h" } }), 409);
});

test("a follower responds with not_leader rather than not found", async () => {
  const notLeader = new KronError("KRON_NOT_LEADER", "This node isn't the leader");
  const follower = await startRig({ api: { ...rig.api, call: () => Promise.reject(notLeader) } });
  const { status, json } = await follower.send("PATCH", "/v1/timers/none", { token: "operator", body: { payload: 1 } });
  assert.equal([status, (json as { error: string }).error], [409, "not_leader"]);
  await follower.close();
});

test("a route without its own body schema accepts its operation's fields", async () => {
  await put("operator", "held", { every: "1h" });
  await rig.send("POST", "/v1/timers/held/pause", { token: "operator" });
  const resume = (body?: object) => rig.send("POST", "/v1/timers/held/resume", { token: "operator", body });
  assert.is((await resume({ catch_up: 1 })).status, 422);
  assert.equal((await resume({ catch_up: true })).json, { id: "held", changed: true });
  assert.equal((await resume()).json, { id: "held", changed: false });
});

test("if_absent rejects an ID that's already taken", async () => {
  const body = { task: "work", every: "1h" };
  const path = "/v1/timers/once?if_absent=true";
  assert.is(await statusOf("PUT", path, { token: "operator", body }), 200);
  assert.is(await statusOf("PUT", path, { token: "operator", body }), 409);
});

test("paginates with Link headers, and doesn't chunk a long list for a client that sends Connection: close", async () => {
  const total = 1_050;
  const nameOf = (index: number): string => `t${String(index).padStart(5, "0")}`;
  const options = { task: "work", every: "1h" };
  const keys = Array.from({ length: total }, (_, index) => `many␟${nameOf(index)}`);
  await Promise.all(keys.map((id) => rig.api.call("timer.schedule", { id, options }, null)));
  const seen: string[] = [];
  let path: string | undefined = "/v1/timers?limit=500";
  while (path !== undefined) {
    const { json, headers } = await rig.send("GET", path, { token: "reader@many" });
    seen.push(...(json as { id: string }[]).map(({ id }) => id));
    path = /^<(.+)>; rel="next"$/.exec(String(headers.link ?? ""))?.[1];
  }
  assert.is(new Set(seen).size, total);
  const response = await untilClosed("GET /v1/timers HTTP/1.1\r\nHost: [::1]\r\nAuthorization: Bearer reader@many\r\n");
  const [head = "", body = ""] = response.split("\r\n\r\n", 2);
  assert.not.match(head, /transfer-encoding/i);
  assert.is((JSON.parse(body) as unknown[]).length, total);
});

test("since accepts the same time expressions as search", async () => {
  await rig.api.call("timer.schedule", { id: "words␟t", options: { task: "work", every: "1h" } }, null);
  const get = (path: string) => rig.send("GET", `/v1/timers${path}`, { token: "reader@words" });
  const paths = ["?since=yesterday", "?since=2h", "?since=2100-01-01", "?since=2000-01-01T00:00:00Z"];
  const responses = await Promise.all([...paths, "/t/occurrences?since=2h&until=today"].map(get));
  assert.equal(
    responses.map(({ json }) => (json as unknown[]).length),
    [1, 1, 0, 1, 0],
  );
  assert.is((await get("?since=soon")).status, 400);
});

test("lists omit large payloads unless requested, and then cap the page size", async () => {
  const payload = "x".repeat(200 * 1024);
  const keys = Array.from({ length: 12 }, (_, index) => `long␟t${index}`);
  await Promise.all(
    keys.map((id) => rig.api.call("timer.schedule", { id, options: { task: "work", every: "1h", payload } }, null)),
  );
  await rig.api.call(
    "timer.schedule",
    { id: "long␟short", options: { task: "work", every: "1h", payload: "y" } },
    null,
  );
  interface Listed {
    readonly payload?: unknown;
    readonly payload_omitted?: true;
  }
  const list = async (
    query: string,
  ): Promise<{ readonly items: readonly Listed[]; readonly response: HttpResponse }> => {
    const response = await rig.send("GET", `/v1/timers${query}`, { token: "reader@long" });
    return { items: response.json as readonly Listed[], response };
  };
  const byDefault = await list("");
  assert.equal(
    byDefault.items.map((item) => [item.payload, item.payload_omitted]),
    [["y", undefined], ...keys.map(() => [undefined, true])],
  );
  const withPayloads = await list("?payloads=true");
  assert.is(withPayloads.items.filter((item) => item.payload === payload).length, keys.length);
  const { json } = await rig.send("GET", "/v1/timers", { token: "reader@long", isPython: true });
  assert.equal(
    (json as { target: Listed }[]).map(({ target }) => target.payload),
    withPayloads.items.map((item) => item.payload),
    "Kron for Python gets them all",
  );
  const page = await list("?payloads=true&limit=1000");
  assert.ok(
    page.items.length < keys.length && page.response.headers.link !== undefined,
    "pages are capped at about a megabyte",
  );
});

test.run();

/** Sends `request` with `Connection: close` and returns the raw response. */
function untilClosed(request: string): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(rig.port, "127.0.0.1").setEncoding("latin1");
    let text = "";
    socket.on("data", (chunk) => {
      text += chunk;
    });
    socket.once("error", reject).once("close", () => resolve(text));
    socket.write(`${request}Connection: close\r\n\r\n`);
  });
}
