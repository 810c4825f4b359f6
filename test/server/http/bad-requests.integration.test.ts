/** Invalid, hostile and malformed requests. Each must get a JSON error and leave the server running. */

import { connect, createServer, Socket } from "node:net";
import * as assert from "uvu/assert";
import { bodyBytesMax } from "../../../src/server/http/http-server.ts";
import { httpLimits, limitEachAddress } from "../../../src/server/http/node-server.ts";
import { suite } from "../../support/suite.ts";
import { type Answer, type HttpRig, type Question, startRig } from "./http-rig.ts";

const test = suite("bad HTTP requests");
let rig: HttpRig;

test.before(async () => {
  rig = await startRig();
});
test.after(() => rig.close());

interface Wrong extends Question {
  readonly what: string;
  readonly method?: string;
  readonly path: string;
  readonly status: number;
  /** The expected `error` field of the response. */
  readonly error: string | RegExp;
}

const timer = { name: "t", task: "send", every: "1h" };
const tooMuch = /too many arrays and objects/;

/** Each is sent verbatim on its own connection. */
const wrongRequests: readonly Wrong[] = [
  { what: "no token", path: "/v1/timers", status: 401, error: "unauthorized" },
  { what: "an empty token", path: "/v1/timers", token: "", status: 401, error: "unauthorized" },
  { what: "an unknown token", path: "/v1/timers", token: "0".repeat(64), status: 401, error: "unauthorized" },
  {
    what: "a different authorization scheme",
    path: "/v1/timers",
    headers: { authorization: "Basic YTpi" },
    status: 401,
    error: "unauthorized",
  },
  { what: "an unknown path without a token", path: "/v1/secrets", status: 401, error: "unauthorized" },
  { what: "an unknown path", path: "/v1/secrets", token: "admin", status: 404, error: "not found" },
  { what: "a path in the wrong case", path: "/V1/Timers", token: "admin", status: 404, error: "not found" },
  { what: "a doubled slash", path: "/v1//timers", token: "admin", status: 404, error: "not found" },
  { what: "a trailing slash", path: "/v1/timers/", token: "admin", status: 404, error: "not found" },
  { what: "dot segments", path: "/x/../v1/timers", token: "admin", status: 404, error: "not found" },
  { what: "a semicolon", path: "/v1/timers;x=1", token: "admin", status: 404, error: "not found" },
  { what: "an encoded letter, without a token", path: "/v1/%74imers", status: 401, error: "unauthorized" },
  { what: "an invalid percent escape", path: "/v1/timers/%zz", token: "admin", status: 400, error: /not a valid url/ },
  {
    what: "an unsupported method",
    method: "PUT",
    path: "/v1/timers",
    token: "admin",
    status: 405,
    error: /method/,
  },
  { what: "an unusual method", method: "PROPFIND", path: "/v1/timers", token: "admin", status: 405, error: /method/ },
  { what: "a foreign host", path: "/healthz", headers: { host: "evil.example" }, status: 421, error: /host/ },
  {
    what: "a cross-site POST",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: timer,
    headers: { origin: "http://evil.example", "content-type": "text/plain" },
    status: 403,
    error: /cross-site/,
  },
  { what: "an opaque origin", path: "/healthz", headers: { origin: "null" }, status: 403, error: /cross-site/ },
  {
    what: "a content type other than JSON",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: timer,
    headers: { "content-type": "text/plain" },
    status: 415,
    error: /application\/json/,
  },
  {
    what: "100,000 nested arrays",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "[".repeat(100_000) + "]".repeat(100_000),
    status: 400,
    error: tooMuch,
  },
  {
    what: "half a million empty objects",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: `[${"{},".repeat(500_000)}{}]`,
    status: 400,
    error: tooMuch,
  },
  {
    what: "truncated JSON",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "{",
    status: 400,
    error: /JSON/,
  },
  { what: "no body", method: "POST", path: "/v1/timers", token: "admin", status: 422, error: /one timer ID/ },
  {
    what: "conflicting id and name fields",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, id: "one", name: "another" },
    status: 422,
    error: /one timer ID/,
  },
  { what: "null", method: "POST", path: "/v1/timers", token: "admin", body: "null", status: 422, error: /object/ },
  {
    what: "an integer that would be rounded",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: '{"name":"t","task":"x","every":"1s","payload":9007199254740993}',
    status: 400,
    error: /9007199254740993/,
  },
  {
    what: "a __proto__ key",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: '{"name":"t","task":"x","every":"1s","payload":{"__proto__":{"a":1}}}',
    status: 400,
    error: /./,
  },
  {
    what: "an unknown field",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, evry: "1s" },
    status: 422,
    error: /"evry"/,
  },
  {
    what: "a field of the wrong type",
    method: "POST",
    path: "/v1/workers/poll",
    token: "worker",
    body: { worker_id: "w", tasks: "all" },
    status: 422,
    error: /tasks in the body must be array/,
  },
  { what: "an unknown parameter", path: "/v1/timers?limt=1", token: "reader", status: 400, error: /"limt"/ },
  { what: "a duplicate parameter", path: "/v1/timers?limit=1&limit=2", token: "reader", status: 400, error: /integer/ },
  { what: "an excessive page size", path: "/v1/timers?limit=100000", token: "reader", status: 400, error: /<= 1000/ },
  {
    what: "a 64 KiB name",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "n".repeat(65_536) },
    status: 422,
    error: /more than 200/,
  },
  {
    what: "a name with a newline",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\nb" },
    status: 400,
    error: /U\+000A/,
  },
  {
    what: "a name with a right-to-left override",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\u202eb" },
    status: 400,
    error: /U\+202E/,
  },
  {
    what: "an out-of-range year",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, every: null, at: "+275760-09-13T00:00:00Z" },
    status: 400,
    error: /year must be from 0 to 9999/,
  },
  {
    what: "a command from an operator",
    method: "POST",
    path: "/v1/timers",
    token: "operator",
    body: { name: "sh", command: ["id"], every: "1h" },
    status: 403,
    error: /command target/,
  },
  {
    what: "a command from a tenant admin",
    method: "POST",
    path: "/v1/timers",
    token: "admin@acme",
    body: { name: "sh", command: ["id"], every: "1h" },
    status: 403,
    error: /command target/,
  },
  { what: "another tenant's ID", path: "/v1/timers?tenant_id=b", token: "reader@acme", status: 400, error: /tenant/ },
];

for (const { what, method = "GET", path, status, error, ...question } of wrongRequests) {
  test(`${what}: ${status}`, async () => assertRefused(await rig.ask(method, path, question), status, error));
}

test("a payload can use field names such as constructor and toString", async () => {
  const payload = '{"constructor":{"prototype":{"a":1}},"toString":null}';
  const body = `{"name":"any","task":"x","every":"1h","payload":${payload}}`;
  const { status, text } = await rig.ask("POST", "/v1/timers", { token: "admin", body });
  assert.is(status, 200, text);
  assert.ok(text.includes(payload), text);
});

test("returns a name containing HTML unchanged, as JSON with nosniff", async () => {
  const name = '<img src=x onerror="alert(1)">\u{1f600}';
  const made = await rig.ask("POST", "/v1/timers", { token: "admin", body: { ...timer, name } });
  assert.equal([made.status, (made.json as { id: string }).id], [200, name]);
  const found = await rig.ask("GET", `/v1/timers/${encodeURIComponent(name)}`, { token: "reader" });
  assert.is((found.json as { id: string }).id, name);
  assert.match(String(found.headers["content-type"]), /^application\/json/);
  assert.is(found.headers["x-content-type-options"], "nosniff");
});

test("rejects an oversized Content-Length before the body arrives", async () => {
  const answer = await raw(`POST /v1/timers HTTP/1.1\r\n${head}content-length: 1073741824\r\n\r\n`);
  assert.match(answer, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

test("rejects a chunked body once it exceeds the limit", async () => {
  const full = `${bodyBytesMax.toString(16)}\r\n${"x".repeat(bodyBytesMax)}\r\n`;
  // Send exactly one extra byte. A client that keeps writing could see the connection close before it reads the response.
  const answer = await raw(`POST /v1/timers HTTP/1.1\r\n${head}transfer-encoding: chunked\r\n\r\n${full}1\r\nx\r\n`);
  assert.match(answer, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

/** Written directly to the socket, because no HTTP client would send them. */
const broken: readonly (readonly [what: string, bytes: string, status: number])[] = [
  ["not HTTP", "\x16\x03\x01\x02\x00\r\n\r\n", 400],
  [
    "two Content-Length headers",
    `POST /v1/timers HTTP/1.1\r\nhost: [::1]\r\ncontent-length: 2\r\ncontent-length: 3\r\n\r\n{}`,
    400,
  ],
  [
    "both Content-Length and chunked encoding",
    `POST /v1/timers HTTP/1.1\r\nhost: [::1]\r\ncontent-length: 2\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n`,
    400,
  ],
  ["no host", "GET /healthz HTTP/1.1\r\n\r\n", 400],
  ["a NUL in the path", "GET /v1/tim\0ers HTTP/1.1\r\nhost: [::1]\r\n\r\n", 400],
  ["16 KiB of headers", `GET /healthz HTTP/1.1\r\nhost: [::1]\r\nx: ${"y".repeat(16_384)}\r\n\r\n`, 431],
  ["2,001 headers", `GET /healthz HTTP/1.1\r\nhost: [::1]\r\n${"a:b\r\n".repeat(2_001)}\r\n`, 431],
];

for (const [what, bytes, status] of broken) {
  test(`${what}: ${status}, and the connection is closed`, async () => {
    const answer = await raw(bytes);
    assert.match(answer, new RegExp(`^HTTP/1\\.1 ${status} `));
    if (what !== "no host") assert.match(answer, /\r\n\r\n\{"error":".+"\}$/);
  });
}

test("brackets in strings don't count toward the nesting limit", async () => {
  const payload = [`\\"${"[{".repeat(1_000)}\\`, { a: "\\" }, "]"];
  const { status, json } = await rig.ask("POST", "/v1/timers", { token: "admin", body: { ...timer, payload } });
  assert.equal([status, (json as { payload: unknown }).payload], [200, payload]);
});

test("the server is still healthy afterward", async () => {
  assert.is((await rig.ask("GET", "/healthz")).status, 200);
});

test("times out an incomplete request", async () => {
  const hasty = await startRig({ limits: { ...httpLimits, headersMs: 20, requestMs: 40, lookEveryMs: 10 } });
  try {
    assert.match(await raw("GET /healthz HT", hasty.port), /^HTTP\/1\.1 408 /);
    const late = `POST /v1/timers HTTP/1.1\r\n${head}content-length: 10\r\n\r\n{`;
    assert.match(await raw(late, hasty.port), /^HTTP\/1\.1 408 /);
  } finally {
    await hasty.close();
  }
});

test("limits connections per address, except from loopback", () => {
  const server = createServer();
  const refused: string[] = [];
  limitEachAddress(server, 2, (address) => refused.push(address));
  const connectFrom = (remoteAddress: string): Socket => {
    const socket = Object.defineProperty(new Socket(), "remoteAddress", { value: remoteAddress });
    server.emit("connection", socket);
    return socket;
  };
  const [first] = [connectFrom("203.0.113.7"), connectFrom("::ffff:203.0.113.7")];
  assert.ok(connectFrom("203.0.113.7").destroyed);
  assert.ok(connectFrom("203.0.113.7").destroyed);
  assert.equal(refused, ["203.0.113.7"], "reported only once");
  assert.not.ok(connectFrom("203.0.113.8").destroyed, "other addresses can connect");
  for (let count = 0; count < 5; count++) assert.not.ok(connectFrom("127.0.0.1").destroyed);
  first?.emit("close");
  assert.not.ok(connectFrom("203.0.113.7").destroyed);
  assert.ok(connectFrom("203.0.113.7").destroyed);
});

test("rate-limited callers get Retry-After and can't flood the audit log", async () => {
  const strict = await startRig({ limit: { perSecond: 0.001, burst: 2, keysMax: 10 } });
  try {
    const statuses: number[] = [];
    for (let index = 0; index < 4; index++) statuses.push((await strict.ask("GET", "/v1/timers")).status);
    assert.equal(statuses, [401, 401, 429, 429]);
    assert.is(strict.audited.length, 2);
    assert.is((await strict.ask("GET", "/readyz")).status, 200, "health checks aren't rate limited");
    const known = await strict.ask("GET", "/v1/timers", { token: "reader" });
    assert.is(known.status, 200, "authenticated callers at the same address aren't affected");
    await strict.ask("GET", "/v1/timers", { token: "reader" });
    const held = await strict.ask("GET", "/v1/timers", { token: "reader" });
    assert.is(held.status, 429);
    assert.ok(Number(held.headers["retry-after"]) >= 1);
    const forbidden: number[] = [];
    for (let index = 0; index < 3; index++)
      forbidden.push((await strict.ask("GET", "/v1/timers", { token: "worker" })).status);
    assert.equal(forbidden, [403, 403, 429], "forbidden requests are rate limited too");
  } finally {
    await strict.close();
  }
});

test.run();

const head = "host: [::1]\r\nauthorization: Bearer admin\r\ncontent-type: application/json\r\n";

function assertRefused({ status, json, headers, text }: Answer, expected: number, error: string | RegExp): void {
  assert.is(status, expected, text);
  assert.match(String(headers["content-type"]), /^application\/json/);
  const told = (json as { readonly error: string }).error;
  if (typeof error === "string") assert.is(told, error);
  else assert.match(told, error);
}

/** Writes `bytes` to a new connection and resolves to the raw response. */
function raw(bytes: string, port = rig.port): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    let text = "";
    socket.on("data", (chunk: Buffer) => {
      text += chunk.toString();
      // The JSON error is complete. Don't wait for the server, which may still be draining the request.
      if (text.includes("}")) socket.destroy();
    });
    socket.on("close", () => resolve(text));
    socket.on("error", (error) => (text === "" ? reject(error) : resolve(text)));
    socket.write(bytes, "latin1");
  });
}
