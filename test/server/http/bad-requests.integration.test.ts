/** Invalid, hostile and malformed requests. Each must get an error response and leave the server running. */

import { connect, createServer, Socket } from "node:net";
import * as assert from "uvu/assert";
import { httpLimits, limitConnectionsPerAddress } from "../../../src/server/http/http-limits.ts";
import { maxPayloadBodyBytes } from "../../../src/server/http/served-route.ts";
import { suite } from "../../support/suite.ts";
import { type HttpResponse, type HttpRig, type RequestOptions, startRig } from "./http-rig.ts";

const test = suite("bad HTTP requests");
let rig: HttpRig;

test.before(async () => {
  rig = await startRig();
});
test.after(() => rig.close());

interface BadRequest extends RequestOptions {
  readonly description: string;
  readonly method?: string;
  readonly path: string;
  readonly status: number;
  /** The expected `error` field of the response. */
  readonly error: string | RegExp;
}

const timer = { name: "t", task: "send", every: "1h" };

/** Each is sent verbatim on its own connection. */
const badRequests: readonly BadRequest[] = [
  { description: "no token", path: "/v1/timers", status: 401, error: "unauthorized" },
  { description: "an empty token", path: "/v1/timers", token: "", status: 401, error: "unauthorized" },
  { description: "an unknown token", path: "/v1/timers", token: "0".repeat(64), status: 401, error: "unauthorized" },
  {
    description: "a different authorization scheme",
    path: "/v1/timers",
    headers: { authorization: "Basic YTpi" },
    status: 401,
    error: "unauthorized",
  },
  { description: "an unknown path without a token", path: "/v1/secrets", status: 401, error: "unauthorized" },
  { description: "an unknown path", path: "/v1/secrets", token: "admin", status: 404, error: "not found" },
  { description: "a path in the wrong case", path: "/V1/Timers", token: "admin", status: 404, error: "not found" },
  { description: "a doubled slash", path: "/v1//timers", token: "admin", status: 404, error: "not found" },
  { description: "a trailing slash", path: "/v1/timers/", token: "admin", status: 404, error: "not found" },
  { description: "dot segments", path: "/x/../v1/timers", token: "admin", status: 404, error: "not found" },
  { description: "a semicolon", path: "/v1/timers;x=1", token: "admin", status: 404, error: "not found" },
  { description: "an encoded letter, without a token", path: "/v1/%74imers", status: 401, error: "unauthorized" },
  {
    description: "an invalid percent escape",
    path: "/v1/timers/%zz",
    token: "admin",
    status: 400,
    error: /not a valid url/,
  },
  {
    description: "an unsupported method",
    method: "PUT",
    path: "/v1/timers",
    token: "admin",
    status: 405,
    error: /method/,
  },
  {
    description: "an unusual method",
    method: "PROPFIND",
    path: "/v1/timers",
    token: "admin",
    status: 405,
    error: /method/,
  },
  { description: "a foreign host", path: "/healthz", headers: { host: "evil.example" }, status: 421, error: /host/ },
  {
    description: "a cross-site POST",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: timer,
    headers: { origin: "http://evil.example", "content-type": "text/plain" },
    status: 403,
    error: /cross-site/,
  },
  { description: "an opaque origin", path: "/healthz", headers: { origin: "null" }, status: 403, error: /cross-site/ },
  {
    description: "a content type other than JSON",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: timer,
    headers: { "content-type": "text/plain" },
    status: 415,
    error: /application\/json/,
  },
  {
    description: "100,000 nested arrays",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "[".repeat(100_000) + "]".repeat(100_000),
    status: 400,
    error: /64 levels/,
  },
  {
    description: "half a million empty objects",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: `[${"{},".repeat(500_000)}{}]`,
    status: 400,
    error: /300,000 arrays and objects/,
  },
  {
    description: "truncated JSON",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "{",
    status: 400,
    error: /JSON/,
  },
  { description: "no body", method: "POST", path: "/v1/timers", token: "admin", status: 422, error: /one timer ID/ },
  {
    description: "conflicting id and name fields",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, id: "one", name: "another" },
    status: 422,
    error: /one timer ID/,
  },
  {
    description: "null",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "null",
    status: 422,
    error: /object/,
  },
  {
    description: "an integer that would be rounded",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: '{"name":"t","task":"x","every":"1s","payload":9007199254740993}',
    status: 400,
    error: /9007199254740993/,
  },
  {
    description: "a __proto__ key",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: '{"name":"t","task":"x","every":"1s","payload":{"__proto__":{"a":1}}}',
    status: 400,
    error: /./,
  },
  {
    description: "an unknown field",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, evry: "1s" },
    status: 422,
    error: /"evry"/,
  },
  {
    description: "a field of the wrong type",
    method: "POST",
    path: "/v1/workers/poll",
    token: "worker",
    body: { worker_id: "w", tasks: "all" },
    status: 422,
    error: /tasks in the body must be array/,
  },
  { description: "an unknown parameter", path: "/v1/timers?limt=1", token: "reader", status: 400, error: /"limt"/ },
  {
    description: "a duplicate parameter",
    path: "/v1/timers?limit=1&limit=2",
    token: "reader",
    status: 400,
    error: /integer/,
  },
  {
    description: "an excessive page size",
    path: "/v1/timers?limit=100000",
    token: "reader",
    status: 400,
    error: /<= 1000/,
  },
  {
    description: "a 64 KiB name",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "n".repeat(65_536) },
    status: 422,
    error: /more than 1,?024/,
  },
  {
    description: "a name with a newline",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\nb" },
    status: 400,
    error: /U\+000A/,
  },
  {
    description: "a name with a right-to-left override",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\u202eb" },
    status: 400,
    error: /U\+202E/,
  },
  {
    description: "an out-of-range year",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, every: null, at: "+275760-09-13T00:00:00Z" },
    status: 400,
    error: /year must be from 0 to 9999/,
  },
  {
    description: "a command from an operator",
    method: "POST",
    path: "/v1/timers",
    token: "operator",
    body: { name: "sh", command: ["id"], every: "1h" },
    status: 403,
    error: /command target/,
  },
  {
    description: "a command from a tenant admin",
    method: "POST",
    path: "/v1/timers",
    token: "admin@acme",
    body: { name: "sh", command: ["id"], every: "1h" },
    status: 403,
    error: /command target/,
  },
  {
    description: "another tenant's ID",
    path: "/v1/timers?tenant_id=b",
    token: "reader@acme",
    status: 400,
    error: /tenant/,
  },
];

for (const { description, method = "GET", path, status, error, ...options } of badRequests) {
  test(`${description}: ${status}`, async () => assertRejected(await rig.send(method, path, options), status, error));
}

test("a payload can use field names such as constructor and toString", async () => {
  const payload = '{"constructor":{"prototype":{"a":1}},"toString":null}';
  const body = `{"name":"any","task":"x","every":"1h","payload":${payload}}`;
  const { status, text } = await rig.send("POST", "/v1/timers", { token: "admin", body });
  assert.is(status, 200, text);
  assert.ok(text.includes(payload), text);
});

test("returns a name containing HTML unchanged, as JSON with nosniff", async () => {
  const name = '<img src=x onerror="alert(1)">\u{1f600}';
  const created = await rig.send("POST", "/v1/timers", { token: "admin", body: { ...timer, name } });
  assert.equal([created.status, (created.json as { id: string }).id], [200, name]);
  const found = await rig.send("GET", `/v1/timers/${encodeURIComponent(name)}`, { token: "reader" });
  assert.is((found.json as { id: string }).id, name);
  assert.match(String(found.headers["content-type"]), /^application\/json/);
  assert.is(found.headers["x-content-type-options"], "nosniff");
});

test("rejects an oversized Content-Length before the body arrives", async () => {
  const response = await raw(`POST /v1/timers HTTP/1.1\r\n${head}content-length: 1073741824\r\n\r\n`);
  assert.match(response, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

test("rejects a chunked body once it exceeds the limit", async () => {
  const full = `${maxPayloadBodyBytes.toString(16)}\r\n${"x".repeat(maxPayloadBodyBytes)}\r\n`;
  // Send exactly one extra byte. A client that keeps writing could see the connection close before it reads the
  // response.
  const response = await raw(`POST /v1/timers HTTP/1.1\r\n${head}transfer-encoding: chunked\r\n\r\n${full}1\r\nx\r\n`);
  assert.match(response, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

/** Written directly to the socket, because no HTTP client would send them. */
const malformedRequests: readonly (readonly [description: string, bytes: string, status: number])[] = [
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

for (const [description, bytes, status] of malformedRequests) {
  test(`${description}: ${status}, and the connection is closed`, async () => {
    const response = await raw(bytes, rig.port, { waitForClose: true });
    assert.match(response, new RegExp(`^HTTP/1\\.1 ${status} `));
    if (description !== "no host") assert.match(response, /\r\n\r\n\{"error":".+"\}$/);
  });
}

test("brackets in strings don't count toward the nesting limit", async () => {
  const payload = [`\\"${"[{".repeat(1_000)}\\`, { a: "\\" }, "]"];
  const { status, json } = await rig.send("POST", "/v1/timers", { token: "admin", body: { ...timer, payload } });
  assert.equal([status, (json as { payload: unknown }).payload], [200, payload]);
});

test("the server is still healthy afterward", async () => {
  assert.is((await rig.send("GET", "/healthz")).status, 200);
});

test("times out an incomplete request", async () => {
  const shortTimeoutRig = await startRig({
    limits: { ...httpLimits, headersTimeoutMs: 20, requestTimeoutMs: 40, checkIntervalMs: 10 },
  });
  try {
    assert.match(await raw("GET /healthz HT", shortTimeoutRig.port), /^HTTP\/1\.1 408 /);
    const late = `POST /v1/timers HTTP/1.1\r\n${head}content-length: 10\r\n\r\n{`;
    assert.match(await raw(late, shortTimeoutRig.port), /^HTTP\/1\.1 408 /);
  } finally {
    await shortTimeoutRig.close();
  }
});

test("limits connections per address, except from loopback", () => {
  const server = createServer();
  const rejected: string[] = [];
  limitConnectionsPerAddress(server, 2, (address) => rejected.push(address));
  const connectFrom = (remoteAddress: string): Socket => {
    const socket = Object.defineProperty(new Socket(), "remoteAddress", { value: remoteAddress });
    server.emit("connection", socket);
    return socket;
  };
  const [first] = [connectFrom("203.0.113.7"), connectFrom("::ffff:203.0.113.7")];
  assert.ok(connectFrom("203.0.113.7").destroyed);
  assert.ok(connectFrom("203.0.113.7").destroyed);
  assert.equal(rejected, ["203.0.113.7"], "reported only once");
  assert.not.ok(connectFrom("203.0.113.8").destroyed, "other addresses can connect");
  for (let count = 0; count < 5; count++) assert.not.ok(connectFrom("127.0.0.1").destroyed);
  first?.emit("close");
  assert.not.ok(connectFrom("203.0.113.7").destroyed);
  assert.ok(connectFrom("203.0.113.7").destroyed);
});

test("rate-limited callers get Retry-After and can't flood the audit log", async () => {
  const strict = await startRig({ limit: { perSecond: 0.001, burst: 2, maxKeys: 10 } });
  try {
    const statuses: number[] = [];
    for (let index = 0; index < 4; index++) statuses.push((await strict.send("GET", "/v1/timers")).status);
    assert.equal(statuses, [401, 401, 429, 429]);
    assert.is(strict.audited.length, 2);
    assert.is((await strict.send("GET", "/readyz")).status, 200, "health checks aren't rate limited");
    const known = await strict.send("GET", "/v1/timers", { token: "reader" });
    assert.is(known.status, 200, "authenticated callers at the same address aren't affected");
    await strict.send("GET", "/v1/timers", { token: "reader" });
    const throttled = await strict.send("GET", "/v1/timers", { token: "reader" });
    assert.is(throttled.status, 429);
    assert.ok(Number(throttled.headers["retry-after"]) >= 1);
    const forbidden: number[] = [];
    for (let index = 0; index < 3; index++)
      forbidden.push((await strict.send("GET", "/v1/timers", { token: "worker" })).status);
    assert.equal(forbidden, [403, 403, 429], "forbidden requests are rate limited too");
  } finally {
    await strict.close();
  }
});

test.run();

const head = "host: [::1]\r\nauthorization: Bearer admin\r\ncontent-type: application/json\r\n";

function assertRejected({ status, json, headers, text }: HttpResponse, expected: number, error: string | RegExp): void {
  assert.is(status, expected, text);
  assert.match(String(headers["content-type"]), /^application\/json/);
  const message = (json as { readonly error: string }).error;
  if (typeof error === "string") assert.is(message, error);
  else assert.match(message, error);
}

/** Writes `bytes` to a new connection and resolves to the raw response. */
function raw(bytes: string, port = rig.port, { waitForClose = false } = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    let text = "";
    socket.on("data", (chunk: Buffer) => {
      text += chunk.toString();
      // The JSON error is complete. Don't wait for the server, which may still be draining the request.
      if (!waitForClose && text.includes("}")) socket.destroy();
    });
    socket.on("close", () => resolve(text));
    socket.on("error", (error) => (text === "" ? reject(error) : resolve(text)));
    socket.write(bytes, "latin1");
  });
}
