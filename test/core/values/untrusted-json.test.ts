import * as assert from "uvu/assert";
import { encodePayload } from "../../../src/core/model/payload.ts";
import { stringifyJson } from "../../../src/core/values/json.ts";
import { maxValueDepth, maxValueObjects } from "../../../src/core/values/plain-data.ts";
import { parseUntrustedJson } from "../../../src/core/values/untrusted-json.ts";
import { codeOf } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("untrusted JSON");

const codeOfParsing = (text: string): Promise<string> => codeOf(() => parseUntrustedJson(text));

test("rejects too much structure without parsing it", async () => {
  for (const text of ["[".repeat(65), `["\\\\",${"[],".repeat(300_000)}`, `[${'{"$object":0},'.repeat(300_001)}`])
    assert.is(await codeOfParsing(text), "KRON_PAYLOAD_INVALID");
});

test("rejects too many properties, which are costly if each object has a shape of its own", async () => {
  const properties = Array.from({ length: 50 }, (_, index) => `"${index}":0`).join();
  assert.is(await codeOfParsing(`[${`{${properties}},`.repeat(12_000)}`), "KRON_PAYLOAD_INVALID");
});

test.slow("accepts as many properties as a payload can have, and no payload has more", async () => {
  const object = Object.fromEntries(Array.from({ length: 16 }, (_, index) => [index.toString(16), 0]));
  const payload = Array(2 ** 19 / 16).fill(object);
  assert.is(await codeOf(() => encodePayload(payload)), "none");
  assert.is(await codeOfParsing(stringifyJson({ jobs: [{ task: "t", payload }] }, "tagged")), "none");
  assert.is(await codeOf(() => encodePayload([...payload, { a: 0 }])), "KRON_PAYLOAD_INVALID");
});

test("rejects invalid JSON, inexact integers, and __proto__ keys", async () => {
  for (const text of ["", "{", '"a\\"']) assert.is(await codeOfParsing(text), "KRON_OPTION_INVALID", text);
  for (const text of ["9007199254740993", '{"__proto__":1}', '[{"\\u005F_pr\\u006fto__" :1}]'])
    assert.is(await codeOfParsing(text), "KRON_PAYLOAD_INVALID", text);
});

test("ignores what's inside strings", () => {
  const value = { [`"${"[".repeat(100)}`]: "__proto__", 'a"__proto__': "\\", _id: '{"__proto__":1}', __PROTO__: 1 };
  assert.equal(parseUntrustedJson(JSON.stringify(value)), value);
});

test.slow("accepts the deepest and widest payloads, even if every object needs a wrapper", async () => {
  let deepest: unknown = new Date(0);
  for (let depth = 0; depth < maxValueDepth; depth++) deepest = { $object: deepest };
  const widest = Array(maxValueObjects - 1).fill({ $bytes: 0 });

  for (const payload of [deepest, widest])
    assert.is(await codeOfParsing(stringifyJson({ jobs: [{ task: "t", payload }] }, "tagged")), "none");
});

test.run();
