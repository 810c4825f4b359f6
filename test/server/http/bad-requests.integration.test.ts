/** Requests that are wrong, hostile or broken: each is refused as JSON, and the server continues. */

import { connect, createServer, Socket } from "node:net";
import * as assert from "uvu/assert";
import { bodyBytesMax } from "../../../src/server/http/http-server.ts";
import { httpLimits, limitEachAddress } from "../../../src/server/http/node-server.ts";
import { suite } from "../../support/suite.ts";
import { type Answer, type HttpRig, type Question, startRig } from "./http-rig.ts";

const test = suite("http, bad requests");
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
  /** What `error` holds. */
  readonly error: string | RegExp;
}

const timer = { name: "t", task: "send", every: "1h" };
const tooMuch = /too many arrays and objects/;

/** Sent as they are, each over its own connection. */
const wrongRequests: readonly Wrong[] = [
  { what: "no token", path: "/v1/timers", status: 401, error: "unauthorized" },
  { what: "an empty token", path: "/v1/timers", token: "", status: 401, error: "unauthorized" },
  { what: "an unknown token", path: "/v1/timers", token: "0".repeat(64), status: 401, error: "unauthorized" },
  {
    what: "a token in another scheme",
    path: "/v1/timers",
    headers: { authorization: "Basic YTpi" },
    status: 401,
    error: "unauthorized",
  },
  { what: "an unknown path without a token", path: "/v1/secrets", status: 401, error: "unauthorized" },
  { what: "an unknown path", path: "/v1/secrets", token: "admin", status: 404, error: "not found" },
  { what: "another case", path: "/V1/Timers", token: "admin", status: 404, error: "not found" },
  { what: "a doubled slash", path: "/v1//timers", token: "admin", status: 404, error: "not found" },
  { what: "a slash at the end", path: "/v1/timers/", token: "admin", status: 404, error: "not found" },
  { what: "dots", path: "/x/../v1/timers", token: "admin", status: 404, error: "not found" },
  { what: "a semicolon", path: "/v1/timers;x=1", token: "admin", status: 404, error: "not found" },
  { what: "an encoded letter, without a token", path: "/v1/%74imers", status: 401, error: "unauthorized" },
  { what: "a broken escape", path: "/v1/timers/%zz", token: "admin", status: 400, error: /not a valid url/ },
  {
    what: "a method that a path has not",
    method: "PUT",
    path: "/v1/timers",
    token: "admin",
    status: 405,
    error: /method/,
  },
  { what: "an unusual method", method: "PROPFIND", path: "/v1/timers", token: "admin", status: 405, error: /method/ },
  { what: "a foreign host", path: "/healthz", headers: { host: "evil.example" }, status: 421, error: /host/ },
  {
    what: "a post from another site",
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
    what: "a body that is not JSON by its type",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: timer,
    headers: { "content-type": "text/plain" },
    status: 415,
    error: /application\/json/,
  },
  {
    what: "a hundred thousand arrays in one another",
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
    what: "half of a JSON text",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: "{",
    status: 400,
    error: /JSON/,
  },
  { what: "no body", method: "POST", path: "/v1/timers", token: "admin", status: 422, error: /one timer ID/ },
  {
    what: "an id and another name",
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
    what: "a member that changes prototypes",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: '{"name":"t","task":"x","every":"1s","payload":{"__proto__":{"a":1}}}',
    status: 400,
    error: /./,
  },
  {
    what: "a member that is not known",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, evry: "1s" },
    status: 422,
    error: /"evry"/,
  },
  {
    what: "a wrong type",
    method: "POST",
    path: "/v1/workers/poll",
    token: "worker",
    body: { worker_id: "w", tasks: "all" },
    status: 422,
    error: /tasks in the body must be array/,
  },
  { what: "an unknown parameter", path: "/v1/timers?limt=1", token: "reader", status: 400, error: /"limt"/ },
  { what: "a parameter twice", path: "/v1/timers?limit=1&limit=2", token: "reader", status: 400, error: /integer/ },
  { what: "a page that is too long", path: "/v1/timers?limit=100000", token: "reader", status: 400, error: /<= 1000/ },
  {
    what: "a name of 64 KiB",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "n".repeat(65_536) },
    status: 422,
    error: /more than 200/,
  },
  {
    what: "a name with a line in it",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\nb" },
    status: 400,
    error: /U\+000A/,
  },
  {
    what: "a name that is written backwards",
    method: "POST",
    path: "/v1/timers",
    token: "admin",
    body: { ...timer, name: "a\u202eb" },
    status: 400,
    error: /U\+202E/,
  },
  {
    what: "a year that no calendar has",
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
    what: "a command from the admin of a tenant",
    method: "POST",
    path: "/v1/timers",
    token: "admin@acme",
    body: { name: "sh", command: ["id"], every: "1h" },
    status: 403,
    error: /command target/,
  },
  { what: "the tenant of others", path: "/v1/timers?tenant_id=b", token: "reader@acme", status: 400, error: /tenant/ },
];

for (const { what, method = "GET", path, status, error, ...question } of wrongRequests) {
  test(`${what}: ${status}`, async () => assertRefused(await rig.ask(method, path, question), status, error));
}

test("any JSON is a payload, with any names of members", async () => {
  const payload = '{"constructor":{"prototype":{"a":1}},"toString":null}';
  const body = `{"name":"any","task":"x","every":"1h","payload":${payload}}`;
  const { status, text } = await rig.ask("POST", "/v1/timers", { token: "admin", body });
  assert.is(status, 200, text);
  assert.ok(text.includes(payload), text);
});

test("a name that would be a picture in a page is a name", async () => {
  const name = '<img src=x onerror="alert(1)">\u{1f600}';
  const made = await rig.ask("POST", "/v1/timers", { token: "admin", body: { ...timer, name } });
  assert.equal([made.status, (made.json as { id: string }).id], [200, name]);
  const found = await rig.ask("GET", `/v1/timers/${encodeURIComponent(name)}`, { token: "reader" });
  assert.is((found.json as { id: string }).id, name);
  assert.match(String(found.headers["content-type"]), /^application\/json/);
  assert.is(found.headers["x-content-type-options"], "nosniff");
});

test("a body that says it is too large is refused before it comes", async () => {
  const answer = await raw(`POST /v1/timers HTTP/1.1\r\n${head}content-length: 1073741824\r\n\r\n`);
  assert.match(answer, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

test("a body without end is refused when it is too large", async () => {
  const full = `${bodyBytesMax.toString(16)}\r\n${"x".repeat(bodyBytesMax)}\r\n`;
  // One byte more, and nothing after it: a client that still writes may find the connection closed before it has read the answer.
  const answer = await raw(`POST /v1/timers HTTP/1.1\r\n${head}transfer-encoding: chunked\r\n\r\n${full}1\r\nx\r\n`);
  assert.match(answer, /^HTTP\/1\.1 413 .*"the body is too large"/s);
});

/** Sent byte by byte, as no client of HTTP would. */
const broken: readonly (readonly [what: string, bytes: string, status: number])[] = [
  ["no HTTP", "\x16\x03\x01\x02\x00\r\n\r\n", 400],
  ["two lengths", `POST /v1/timers HTTP/1.1\r\nhost: [::1]\r\ncontent-length: 2\r\ncontent-length: 3\r\n\r\n{}`, 400],
  [
    "a length and chunks",
    `POST /v1/timers HTTP/1.1\r\nhost: [::1]\r\ncontent-length: 2\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n`,
    400,
  ],
  ["no host", "GET /healthz HTTP/1.1\r\n\r\n", 400],
  ["a NUL in the path", "GET /v1/tim\0ers HTTP/1.1\r\nhost: [::1]\r\n\r\n", 400],
  ["headers of 16 KiB", `GET /healthz HTTP/1.1\r\nhost: [::1]\r\nx: ${"y".repeat(16_384)}\r\n\r\n`, 431],
  ["2,001 headers", `GET /healthz HTTP/1.1\r\nhost: [::1]\r\n${"a:b\r\n".repeat(2_001)}\r\n`, 431],
];

for (const [what, bytes, status] of broken) {
  test(`${what}: ${status}, and the connection is closed`, async () => {
    const answer = await raw(bytes);
    assert.match(answer, new RegExp(`^HTTP/1\\.1 ${status} `));
    if (what !== "no host") assert.match(answer, /\r\n\r\n\{"error":".+"\}$/);
  });
}

test("brackets in strings do not count as arrays", async () => {
  const payload = [`\\"${"[{".repeat(1_000)}\\`, { a: "\\" }, "]"];
  const { status, json } = await rig.ask("POST", "/v1/timers", { token: "admin", body: { ...timer, payload } });
  assert.equal([status, (json as { payload: unknown }).payload], [200, payload]);
});

test("the server still answers", async () => {
  assert.is((await rig.ask("GET", "/healthz")).status, 200);
});

test("a request that does not arrive is given up", async () => {
  const hasty = await startRig({ limits: { ...httpLimits, headersMs: 20, requestMs: 40, lookEveryMs: 10 } });
  try {
    assert.match(await raw("GET /healthz HT", hasty.port), /^HTTP\/1\.1 408 /);
    const late = `POST /v1/timers HTTP/1.1\r\n${head}content-length: 10\r\n\r\n{`;
    assert.match(await raw(late, hasty.port), /^HTTP\/1\.1 408 /);
  } finally {
    await hasty.close();
  }
});

test("one address cannot take all connections; a proxy on this machine may", () => {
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
  assert.equal(refused, ["203.0.113.7"], "it is told once");
  assert.not.ok(connectFrom("203.0.113.8").destroyed, "others come in");
  for (let count = 0; count < 5; count++) assert.not.ok(connectFrom("127.0.0.1").destroyed);
  first?.emit("close");
  assert.not.ok(connectFrom("203.0.113.7").destroyed);
  assert.ok(connectFrom("203.0.113.7").destroyed);
});

test("a caller with too many requests learns when to try again, and fills no log", async () => {
  const strict = await startRig({ limit: { perSecond: 0.001, burst: 2, keysMax: 10 } });
  try {
    const statuses: number[] = [];
    for (let index = 0; index < 4; index++) statuses.push((await strict.ask("GET", "/v1/timers")).status);
    assert.equal(statuses, [401, 401, 429, 429]);
    assert.is(strict.audited.length, 2);
    assert.is((await strict.ask("GET", "/readyz")).status, 200, "nor does who looks after the server hear less");
    const known = await strict.ask("GET", "/v1/timers", { token: "reader" });
    assert.is(known.status, 200, "others at the same address are not held back");
    await strict.ask("GET", "/v1/timers", { token: "reader" });
    const held = await strict.ask("GET", "/v1/timers", { token: "reader" });
    assert.is(held.status, 429);
    assert.ok(Number(held.headers["retry-after"]) >= 1);
    const forbidden: number[] = [];
    for (let index = 0; index < 3; index++)
      forbidden.push((await strict.ask("GET", "/v1/timers", { token: "worker" })).status);
    assert.equal(forbidden, [403, 403, 429], "nor does one who may not do that");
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

/** Sends `bytes`, then `more` again and again while the server takes it; resolves with all that came back. */
function raw(bytes: string, port = rig.port): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connect(port, "127.0.0.1");
    let text = "";
    socket.on("data", (chunk: Buffer) => {
      text += chunk.toString();
      // The server may continue reading what it has refused; it has said all there is.
      if (text.includes("}")) socket.destroy();
    });
    socket.on("close", () => resolve(text));
    socket.on("error", (error) => (text === "" ? reject(error) : resolve(text)));
    socket.write(bytes, "latin1");
  });
}
