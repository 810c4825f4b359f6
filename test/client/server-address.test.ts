import * as assert from "uvu/assert";
import { leaderAddress, readAddresses } from "../../src/client/connection-options.ts";
import { addressText } from "../../src/core/options/option-parser.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("server address");

function shown(server: unknown): string {
  const texts = readAddresses(server).map(
    (one) => `${one.isSecure ? "secure " : ""}${addressText(one)}${one.basePath}`,
  );
  return texts.join(", ");
}

test("parses common address formats", () => {
  assert.is(shown("http://127.0.0.1:7379/"), "127.0.0.1:7379");
  assert.is(shown("127.0.0.1:7379"), "127.0.0.1:7379");
  assert.is(shown("localhost"), "localhost:7379");
  assert.is(shown("localhost:80"), "localhost:80");
  assert.is(shown("http://localhost"), "localhost:80");
  assert.is(shown("https://kron.example.org"), "secure kron.example.org:443");
  assert.is(shown("https://example.org/kron/"), "secure example.org:443/kron");
  assert.is(shown("https://[::1]:7379"), "secure [::1]:7379");
  assert.is(shown(["a:1", "http://b:2"]), "a:1, b:2");
});

test("rejects an invalid address without echoing credentials", () => {
  const wrong = ["", 5, [], ["a:1", "ftp://b:1"], "ftp://a", "http://", "a b", "http://me:secret@a", "http://a?x=1"];
  for (const server of wrong) {
    try {
      readAddresses(server);
    } catch (error) {
      assert.ok(isKronError(error, "KRON_OPTION_INVALID"));
      assert.not.match(error.message, "secret");
      continue;
    }
    assert.unreachable(`${JSON.stringify(server)} was accepted`);
  }
});

test("a leader redirect keeps the protocol and must be a usable host and port", () => {
  const [from] = readAddresses("https://a:1/kron");
  assert.ok(from);
  assert.equal(leaderAddress("10.0.0.2:7379", from), { isSecure: true, host: "10.0.0.2", port: 7379, basePath: "" });
  assert.equal(leaderAddress("[::1]:80", from), { isSecure: true, host: "::1", port: 80, basePath: "" });
  for (const named of [null, 5, "", "a", "a/b:1", "user@a:1", "0.0.0.0:7379", "[::]:7379", "a:99999"]) {
    assert.is(leaderAddress(named, from), undefined, String(named));
  }
});

test.run();
