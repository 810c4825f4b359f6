/**
 * Malformed MessagePack, sent as request parameters to a server and as a response to a client. Each input must either
 * be rejected before it reaches the decoder or be decoded correctly.
 */

import { deepStrictEqual } from "node:assert";
import { equal, is } from "uvu/assert";
import { FRAME_KIND } from "../../src/journal/format/frame.ts";
import { suite } from "../support/suite.ts";
import { frame, newServer, openClient, openServer, sent, verdict } from "./session-rig.ts";

const test = suite("malformed IPC bodies");

const bytes = (...parts: readonly (number | string | Uint8Array)[]): Buffer =>
  Buffer.concat(
    parts.map((part) => (typeof part === "number" ? Buffer.of(part) : typeof part === "string" ? fixstr(part) : part)),
  );
const fixstr = (value: string): Buffer =>
  Buffer.concat([Buffer.of(0xa0 | Buffer.byteLength(value)), Buffer.from(value)]);
const hex = (digits: string): Buffer => Buffer.from(digits.replaceAll(" ", ""), "hex");

/**
 * Sends `["echo", 0, params]` to a server, with `params` as raw bytes, and returns the verdict. Decoded parameters are
 * pushed to `calls`.
 */
function asParams(params: Uint8Array, calls: unknown[] = []): string {
  const { session, reports } = openServer({
    methods: {
      echo: {
        kind: "unary",
        call: (value) => {
          calls.push(value);
          return null;
        },
      },
    },
  });
  session.feed(frame(FRAME_KIND.request, bytes(0x93, "echo", 0, params), { seq: 1 }));
  equal(reports, [], "no unexpected errors");
  return verdict(session);
}

/** Sends `value` to a client as a response, and returns the verdict. */
function asResponse(value: Uint8Array): string {
  const { session } = openClient();
  session.requests.begin({
    channel: 0,
    method: "echo",
    params: null,
    window: 0,
    deadlineMs: 0,
    deadlineAtMs: Number.POSITIVE_INFINITY,
    seq: 0,
    onResponse: () => true,
    failed: () => undefined,
  });
  sent(session);
  session.feed(frame(FRAME_KIND.response, bytes(0x91, value), { seq: 1 }));
  return verdict(session);
}

/** Sends `body` to a server as the entire HELLO body, and returns the verdict. */
function asHello(body: Uint8Array): string {
  const { session } = newServer();
  session.feed(frame(FRAME_KIND.hello, body, { term: 0 }));
  return verdict(session);
}

function assertRejected(body: Uint8Array): void {
  const rejection = "KRON_IPC_PROTOCOL body";
  is(asParams(body), rejection, `params ${body.toString().slice(0, 40)}`);
  is(asResponse(body), rejection);
  is(asHello(body), body.length > 4_096 ? "KRON_IPC_PROTOCOL length" : rejection);
}

/** Asserts that `body` decodes to `value` and the connection stays open. */
function assertDecodes(body: Uint8Array, value: unknown): void {
  const calls: unknown[] = [];
  is(asParams(body, calls), "continues");
  // uvu's `equal` doesn't distinguish 0 from -0.
  deepStrictEqual(calls, [value]);
  is(asResponse(body), "continues");
}

test("rejects array32, map32, str32, bin32 and ext32 with a length of 2^32 - 1", () => {
  for (const head of ["dd", "df", "db", "c6", "c9"]) {
    assertRejected(hex(`${head} ff ff ff ff`));
    assertRejected(hex(`${head} ff ff ff ff 01 01 01 01`));
  }
});

test("rejects an array32 that claims 16 million elements but has 5 bytes", () => {
  assertRejected(hex("dd 01 00 00 00 01 01 01 01 01"));
});

test("rejects deeply nested arrays and maps", () => {
  assertRejected(Buffer.alloc(100_000, 0x91));
  assertRejected(Buffer.concat(Array.from({ length: 50_000 }, () => hex("81 a1 61"))));
  assertDecodes(Buffer.concat([Buffer.alloc(39, 0x91), Buffer.of(1)]), nested(39));
  is(
    asParams(Buffer.concat([Buffer.alloc(40, 0x91), Buffer.of(1)])),
    "KRON_IPC_PROTOCOL body",
    "the request tuple adds a 41st level",
  );
});

test("rejects __proto__ as a key but allows constructor and prototype", () => {
  assertRejected(bytes(0x81, "__proto__", 0x81, "polluted", 1));
  is(asParams(bytes(0x81, "constructor", 0x81, "prototype", 0x80)), "continues");
  assertDecodes(bytes(0x81, "prototype", 1), { prototype: 1 });
  is(({} as { polluted?: unknown }).polluted, undefined);
});

test("rejects the reserved byte 0xc1", () => assertRejected(hex("c1")));

test("rejects duplicate keys in small and large maps", () => {
  assertRejected(bytes(0x82, "a", 1, "a", 2));
  const large = Array.from({ length: 40 }, (_, index) => bytes(`k${index % 39}`, index));
  assertRejected(bytes(hex("de 00 28"), ...large));
});

test("rejects keys that aren't strings", () => {
  for (const key of ["01", "c0", "80", "90", "c4 01 61", "c3", "ca 00 00 00 00"])
    assertRejected(bytes(0x81, hex(key), 1));
});

test("rejects invalid UTF-8 and lone surrogates", () => {
  for (const broken of ["a1 ff", "a2 c3 28", "a3 ed a0 80", "a2 c0 80", "a4 f5 80 80 80", "a1 e2"])
    assertRejected(hex(broken));
  assertRejected(bytes(0x81, hex("a1 ff"), 1));
});

test("decodes 64-bit integers exactly but rejects them as deadlines", () => {
  assertDecodes(hex("cf ff ff ff ff ff ff ff ff"), 2n ** 64n - 1n);
  assertDecodes(hex("cf 00 20 00 00 00 00 00 01"), 2n ** 53n + 1n);
  assertDecodes(hex("d3 80 00 00 00 00 00 00 00"), -(2n ** 63n));
  for (const deadline of ["cf ff ff ff ff ff ff ff ff", "cf 00 20 00 00 00 00 00 01"]) {
    is(asDeadline(hex(deadline)), "KRON_IPC_PROTOCOL");
  }
});

test("decodes NaN, Infinity and -0, but rejects non-finite or negative deadlines", () => {
  assertDecodes(hex("cb 7f f8 00 00 00 00 00 00"), Number.NaN);
  assertDecodes(hex("cb 7f f0 00 00 00 00 00 00"), Number.POSITIVE_INFINITY);
  assertDecodes(hex("cb 80 00 00 00 00 00 00 00"), -0);
  for (const deadline of ["cb 7f f8 00 00 00 00 00 00", "cb 7f f0 00 00 00 00 00 00", "cb bf f0 00 00 00 00 00 00"]) {
    is(asDeadline(hex(deadline)), "KRON_IPC_PROTOCOL");
  }
  is(asDeadline(hex("cb 80 00 00 00 00 00 00 00")), "continues", "-0 is 0");
});

test("rejects timestamps with too many nanoseconds or an invalid length", () => {
  assertRejected(hex("d7 ff ee 6b 28 00 00 00 00 00"));
  assertRejected(hex("c7 0c ff 3b 9a ca 00 00 00 00 00 00 00 00 00"));
  assertRejected(hex("c7 05 ff 00 00 00 00 00"));
  assertDecodes(hex("d6 ff 00 00 00 01"), new Date(1_000));
});

test("rejects msgpackr's extension types, such as records, errors, regular expressions and sets", () => {
  for (const type of ["72", "65", "78", "73", "70", "69", "62", "42", "74", "00", "01"]) {
    if (type !== "00") assertRejected(hex(`d4 ${type} 00`));
    assertRejected(hex(`c7 02 ${type} 91 00`));
    assertRejected(hex(`d5 ${type} 91 00`));
  }
});

test("accepts undefined in a response, but not in parameters", () => {
  is(asResponse(hex("d4 00 00")), "continues");
  is(asParams(hex("d4 00 00")), "KRON_IPC_PROTOCOL body");
});

test("rejects trailing bytes and empty bodies", () => {
  assertRejected(bytes(1, 1));
  is(asHello(hex("")), "KRON_IPC_PROTOCOL body");
  is(asParams(hex("")), "KRON_IPC_PROTOCOL body");
  const { session } = openServer();
  session.feed(frame(FRAME_KIND.request, hex(""), { seq: 1 }));
  is(verdict(session), "KRON_IPC_PROTOCOL body");
});

test("rejects a body truncated at any length", () => {
  const complete = bytes(
    0x83,
    "a",
    hex("cb 3f f0 00 00 00 00 00 00"),
    "b",
    hex("c4 02 01 02"),
    "c",
    0x92,
    "x",
    hex("d6 ff 00 00 00 01"),
  );
  is(asParams(complete), "continues");
  for (let cut = 1; cut < complete.length; cut += 1) is(asParams(complete.subarray(0, cut)), "KRON_IPC_PROTOCOL body");
});

test.run();

function nested(depth: number): unknown {
  let value: unknown = 1;
  for (let level = 0; level < depth; level += 1) value = [value];
  return value;
}

function asDeadline(deadline: Uint8Array): string {
  const { session } = openServer({ methods: { echo: { kind: "unary", call: () => null } } });
  session.feed(frame(FRAME_KIND.request, bytes(0x93, "echo", deadline, 1), { seq: 1 }));
  return verdict(session);
}
