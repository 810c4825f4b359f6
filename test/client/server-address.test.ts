import * as assert from "uvu/assert";
import { leaderAddress, parseAddresses } from "../../src/client/connection-options.ts";
import { formatAddress } from "../../src/core/options/option-parser.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("server address");

function format(server: unknown): string {
  const formatted = parseAddresses(server).map(
    (address) => `${address.isSecure ? "secure " : ""}${formatAddress(address)}${address.basePath}`,
  );
  return formatted.join(", ");
}

test("parses common address formats", () => {
  assert.is(format("http://127.0.0.1:7379/"), "127.0.0.1:7379");
  assert.is(format("127.0.0.1:7379"), "127.0.0.1:7379");
  assert.is(format("localhost"), "localhost:7379");
  assert.is(format("localhost:80"), "localhost:80");
  assert.is(format("http://localhost"), "localhost:80");
  assert.is(format("https://kron.example.org"), "secure kron.example.org:443");
  assert.is(format("https://example.org/kron/"), "secure example.org:443/kron");
  assert.is(format("https://[::1]:7379"), "secure [::1]:7379");
  assert.is(format(["a:1", "http://b:2"]), "a:1, b:2");
});

test("rejects an invalid address without echoing credentials", () => {
  const invalid = ["", 5, [], ["a:1", "ftp://b:1"], "ftp://a", "http://", "a b", "http://me:secret@a", "http://a?x=1"];
  for (const server of invalid) {
    try {
      parseAddresses(server);
    } catch (error) {
      assert.ok(isKronError(error, "KRON_OPTION_INVALID"));
      assert.not.match(error.message, "secret");
      continue;
    }
    assert.unreachable(`${JSON.stringify(server)} was accepted`);
  }
});

test("a leader redirect keeps the protocol and must be a usable host and port", () => {
  const [from] = parseAddresses("https://a:1/kron");
  assert.ok(from);
  assert.equal(leaderAddress("10.0.0.2:7379", from), { isSecure: true, host: "10.0.0.2", port: 7379, basePath: "" });
  assert.equal(leaderAddress("[::1]:80", from), { isSecure: true, host: "::1", port: 80, basePath: "" });
  for (const named of [null, 5, "", "a", "a/b:1", "user@a:1", "0.0.0.0:7379", "[::]:7379", "a:99999"]) {
    assert.is(leaderAddress(named, from), undefined, String(named));
  }
});

test("keeps an explicit port 80 that's followed by a path", () => {
  assert.is(parseAddresses("localhost:80/kron")[0]?.port, 80);
});

test.run();
