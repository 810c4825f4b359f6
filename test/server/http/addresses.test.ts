/** Listen addresses, and the Host and Origin headers that a server accepts. */

import * as assert from "uvu/assert";
import { formatAddress, parseAddress } from "../../../src/core/options/option-parser.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { checkTransportSecurity, isLoopback, resolveHost } from "../../../src/server/http/addresses.ts";
import { isAllowedHostName, isOwnOrigin } from "../../../src/server/http/gate.ts";
import { suite } from "../../support/suite.ts";

const test = suite("HTTP addresses");

test("addresses round-trip through parsing and formatting", () => {
  for (const text of ["127.0.0.1:7379", "localhost:0", "[::1]:65535", "kron.example:80"]) {
    assert.is(formatAddress(parseAddress(text, "--http")), text);
  }
  for (const text of ["", "7379", ":7379", "::1:7379", "host:", "host:65536", "host:1:2", "[::1]"]) {
    assert.throws(
      () => parseAddress(text, "--http"),
      (error: unknown) => isKronError(error, "KRON_OPTION_INVALID"),
      text,
    );
  }
});

test("only loopback addresses are exempt from TLS by default", () => {
  for (const ip of ["127.0.0.1", "127.8.8.8", "::1", "::ffff:127.0.0.1"]) assert.ok(isLoopback(ip), ip);
  for (const ip of ["0.0.0.0", "::", "10.0.0.1", "128.0.0.1", "::ffff:10.0.0.1", "fe80::1"]) {
    assert.not.ok(isLoopback(ip), ip);
    assert.throws(() => checkTransportSecurity(ip, false, false), /requires TLS/);
    checkTransportSecurity(ip, true, false);
    checkTransportSecurity(ip, false, true);
  }
});

test("resolveHost() returns an IP address and rejects unknown names", async () => {
  assert.is(await resolveHost("127.0.0.1"), "127.0.0.1");
  assert.ok(isLoopback(await resolveHost("localhost")));
  await resolveHost("nobody.invalid").then(
    () => assert.unreachable(),
    (error: unknown) => assert.ok(isKronError(error, "KRON_LISTEN_FAILED")),
  );
});

test("accepts IP addresses, localhost and configured names in the Host header", () => {
  const names = new Set(["kron.example"]);
  const ours = ["127.0.0.1", "127.0.0.1:7379", "[::1]:7379", "10.1.2.3", "localhost:1", "Kron.Example:7379", undefined];
  for (const host of ours) assert.ok(isAllowedHostName(host, names), host);
  for (const host of ["evil.example", "127.0.0.1.evil.example", "", "kron.example.evil", "a b", "1.2.3", "[x]"]) {
    assert.not.ok(isAllowedHostName(host, names), host);
  }
});

test("rejects cross-origin requests", () => {
  assert.ok(isOwnOrigin(undefined, "kron.example"));
  assert.ok(isOwnOrigin("https://kron.example:7379", "kron.example:7379"));
  for (const origin of ["null", "http://evil.example", "https://kron.example", "kron.example:7379"]) {
    assert.not.ok(isOwnOrigin(origin, "kron.example:7379"), origin);
  }
});

test.run();
