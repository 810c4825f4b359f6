import * as assert from "uvu/assert";
import { decodeTarget, encodeTarget } from "../../../src/core/model/items/definition.ts";
import { parseHttp } from "../../../src/core/options/target-options.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("HTTP target options");

function assertInvalidHttp(value: unknown, option: string, message: RegExp): void {
  assert.throws(
    () => parseHttp(value),
    (error: unknown) =>
      isKronError(error, "KRON_OPTION_INVALID") && error.details?.option === option && message.test(error.message),
    `${option} ${String(message)}`,
  );
}

const url = "https://example.com/";
const get = { kind: "http", method: "GET", headers: [], body: undefined, success: [[200, 299]] };

test("a string is shorthand for a GET request, and a body implies POST", () => {
  assert.equal(parseHttp(` ${url} `), { ...get, url });
  assert.equal(parseHttp({ url }), { ...get, url });
  assert.is(parseHttp({ url, body: null }).method, "POST");
  assert.is(parseHttp({ url, body: "", method: "DELETE" }).method, "DELETE");
  assert.is(parseHttp({ url, method: "HEAD" }).method, "HEAD");
});

test("url: accepts only unambiguous HTTP and HTTPS URLs", () => {
  for (const good of [
    "http://a",
    "HTTPS://EXAMPLE.com",
    "http://localhost:8080",
    "http://a:",
    "http://a:65535/x@y?z=a@b#c",
    "http://127.0.0.1/",
    "http://[::1]:80/ü?x=%20",
    "http://bücher.example/",
  ])
    assert.is(parseHttp(good).url, good);
  assertInvalidHttp({ url: "" }, "http.url", /to be a non-empty string/);
  for (const bad of [5, null, undefined, {}]) assertInvalidHttp({ url: bad }, "http.url", /to be a string/);
  for (const bad of [
    "example.com",
    "ftp://a",
    "http:/a",
    "//a",
    "file:///a",
    "http://a b",
    "http://a\tb",
    "http://a\\b",
  ])
    assertInvalidHttp({ url: bad }, "http.url", /start with http:\/\/ or https:\/\/ and contain no whitespace/);
  assertInvalidHttp({ url: "http://a/\ud800" }, "http.url", /start with/);
  assertInvalidHttp({ url: `http://a/${"x".repeat(4_096)}` }, "http.url", /at most 4096 characters/);
  for (const bad of [
    "http://",
    "http:///x",
    "http://:80",
    "http://a:b",
    "http://a:65536",
    "http://a:123456",
    "http://[::1",
  ])
    assertInvalidHttp({ url: bad }, "http.url", /to have a valid host/);
});

test("url: rejects credentials without echoing them", () => {
  for (const bad of ["http://user:hunter2@a/", "https://hunter2@a", "http://@a", "http://hunter2:@a:80?x"]) {
    assertInvalidHttp({ url: bad }, "http.url", /username or password/);
    assert.throws(
      () => parseHttp(bad),
      (error: Error) => !error.message.includes("hunter2"),
    );
  }
});

test("method: rejects unknown methods, and a body with GET or HEAD", () => {
  for (const method of ["GET", "HEAD"])
    assertInvalidHttp({ url, method, body: {} }, "http.body", /can't be used with (GET|HEAD)/);
  for (const method of ["get", "TRACE", "CONNECT", "", null, 5])
    assertInvalidHttp({ url, method }, "http.method", /one of "GET"/);
});

test("headers: lowercases names, preserves order, and rejects duplicate or invalid names", () => {
  const { headers } = parseHttp({ url, headers: { "X-B": "1", "x-a": " \tü", Authorization: "" } });
  assert.equal(headers, [
    ["x-b", "1"],
    ["x-a", " \tü"],
    ["authorization", ""],
  ]);
  assertInvalidHttp({ url, headers: { "X-A": "1", "x-a": "2" } }, "http.headers", /Duplicate header: x-a/);
  assertInvalidHttp({ url, headers: [["a", "b"]] }, "http.headers", /a plain object, got an array/);
  assertInvalidHttp({ url, headers: new Headers() }, "http.headers", /a plain object, got a Headers/);
  for (const name of ["", "a b", "a:", "ü", "a\n", "x".repeat(201)])
    assertInvalidHttp({ url, headers: { [name]: "x" } }, "http.headers", /Invalid header name in http\.headers:/);
  assertInvalidHttp({ url, headers: JSON.parse('{"__proto__": "x"}') }, "http.headers", /Invalid header name/);
  for (const name of ["Content-Length", "transfer-encoding", "Connection"])
    assertInvalidHttp({ url, headers: { [name]: "x" } }, "http.headers", /Kron manages that header/);
  const many = Object.fromEntries(Array.from({ length: 101 }, (_, n) => [`x-${n}`, ""]));
  assertInvalidHttp({ url, headers: many }, "http.headers", /at most 100 headers in http\.headers, got 101/);
});

test("headers: rejects an invalid value without echoing it", () => {
  for (const value of ["hunter2\r\nx: y", "hunter2\0", "hunter2 €", `hunter2${"x".repeat(4_096)}`]) {
    assertInvalidHttp(
      { url, headers: { a: value } },
      "http.headers.a",
      /a single line of at most 4096 Latin-1 characters/,
    );
    assert.throws(
      () => parseHttp({ url, headers: { a: value } }),
      (error: Error) => !error.message.includes("hunter2"),
    );
  }
  assertInvalidHttp({ url, headers: { a: 5 } }, "http.headers.a", /a string, got 5/);
  assertInvalidHttp({ url, headers: { a: undefined } }, "http.headers.a", /a string, got undefined/);
});

test("body: copies JSON-serializable data", () => {
  const body = { a: [1, "x", null, true, { b: -0, left: undefined }], z: 1.5 };
  const target = parseHttp({ url, body });
  body.a.push(5);
  assert.equal(target.body, { a: [1, "x", null, true, { b: 0 }], z: 1.5 });
  assert.equal(decodeTarget(encodeTarget(target)), target);
  assert.is(parseHttp({ url, body: "text" }).body, "text");
  const tricky = Object.assign([1, 2], { toJSON: () => "other" });
  assert.equal(parseHttp({ url, body: { tricky } }).body, { tricky: "other" });
  const typed = [new Date(0), 5n, Buffer.from("hi")];
  assert.equal(parseHttp({ url, body: typed }).body, ["1970-01-01T00:00:00.000Z", "5", "aGk="]);
});

test("body: rejects anything else and reports its path", () => {
  for (const [body, message] of [
    [new Map(), /http\.body to be plain data, got a Map/],
    [{ a: () => 1 }, /http\.body\.a to be plain data, got a function/],
    [Number.NaN, /http\.body to be a finite number/],
    [JSON.parse('{"__proto__": 1}'), /to have a different name/],
    ["x".repeat(256 * 1024), /limit: 262144 bytes/],
  ] as const) {
    assert.throws(
      () => parseHttp({ url, body }),
      (error: unknown) => isKronError(error, "KRON_PAYLOAD_INVALID") && message.test(error.message),
      String(message),
    );
  }
});

test("body: stores the value that was validated, even if a getter then changes", () => {
  let reads = 0;
  const unstable = {
    get a(): unknown {
      reads += 1;
      return reads === 1 ? 1 : () => 1;
    },
  };
  assert.equal(parseHttp({ url, body: unstable }).body, { a: 1 });
});

test("success: accepts status codes, classes, and ranges", () => {
  for (const [success, ranges] of [
    [204, [[204, 204]]],
    ["200", [[200, 200]]],
    ["2xx", [[200, 299]]],
    ["5xx", [[500, 599]]],
    ["200-204", [[200, 204]]],
    [
      [200, "3xx", "404-410"],
      [
        [200, 200],
        [300, 399],
        [404, 410],
      ],
    ],
  ] as const)
    assert.equal(parseHttp({ url, success }).success, ranges);
  const bad = [99, 600, 200.5, "", "20", "2x", "6xx", "0xx", "200-", "-200", "204-200", "200-600", "200,204", " 200"];
  for (const success of [...bad, null, {}, true, 5n, [[200]], [200, undefined], new Array(1), Symbol("s")])
    assertInvalidHttp({ url, success }, "http.success", /to be status codes such as 200, "2xx", or "200-204", got/);
  assertInvalidHttp({ url, success: [] }, "http.success", /1 to 100 codes in http\.success, got 0/);
  assertInvalidHttp({ url, success: new Array(101).fill(200) }, "http.success", /got 101/);
});

test("rejects other types and unknown options", () => {
  for (const value of [null, 5, [], new URL(url)])
    assertInvalidHttp(value, "http", /Expected http to be a plain object/);
  assertInvalidHttp({ url, methd: "GET" }, "http.methd", /Unknown option: "http\.methd"/);
  assertInvalidHttp(JSON.parse(`{"url": "${url}", "__proto__": {}}`), "http.__proto__", /Unknown option/);
});

test.run();
