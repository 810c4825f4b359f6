import * as assert from "uvu/assert";
import { tenantSeparator } from "../../../src/core/model/ids.ts";
import { hashToken } from "../../../src/server/auth/secrets.ts";
import { checkName, parseTokenEntries, type TokenEntry } from "../../../src/server/auth/token-file.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token file");
// The SHA-256 of "test".
const digest = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";

function entriesOf(...tokens: unknown[]): readonly TokenEntry[] {
  const parsed = parseTokenEntries(JSON.stringify({ tokens }));
  if (parsed.kind === "rejected") throw new Error(parsed.reason);
  return parsed.entries;
}

function reasonOf(text: string): string {
  const parsed = parseTokenEntries(text);
  return parsed.kind === "rejected" ? parsed.reason : "accepted";
}

test("parses digests in either case, plaintext tokens, validity periods and tenants", () => {
  assert.equal(
    entriesOf(
      { name: "ci", token_sha256: digest.toUpperCase(), role: "operator", tenant_id: "shop", note: "ignored" },
      {
        name: "old",
        token: "test",
        role: "raft",
        tenant_id: "*",
        not_before: null,
        expires_at: "2026-06-10T10:00:00Z",
      },
    ),
    [
      {
        name: "ci",
        digest,
        role: "operator",
        tenant: "shop",
        isPlaintext: false,
        notBeforeMs: null,
        expiresAtMs: null,
      },
      {
        name: "old",
        digest,
        role: "raft",
        tenant: null,
        isPlaintext: true,
        notBeforeMs: null,
        expiresAtMs: Date.UTC(2026, 5, 10, 10),
      },
    ],
  );
  assert.equal(entriesOf(), []);
  assert.is(hashToken("test"), digest);
});

test("parses the tasks that a worker may invoke", () => {
  const worker = { name: "media", token: "x", role: "worker" };
  assert.equal(entriesOf({ ...worker, invoke: ["resize"] })[0]?.invoke, ["resize"]);

  for (const change of [{ invoke: "resize" }, { invoke: [7] }, { invoke: ["resize"], role: "reader" }])
    assert.match(reasonOf(JSON.stringify({ tokens: [{ ...worker, ...change }] })), /invalid invoke list/);
});

test("rejects the whole file for one invalid entry, and names the entry", () => {
  const good = { name: "good", token: "x", role: "reader" };
  const bad = (entry: unknown): string => reasonOf(JSON.stringify({ tokens: [good, entry] }));
  const cases: readonly (readonly [reason: string, expected: string | RegExp])[] = [
    [
      bad({ ...good, name: "a", token_sha256: digest }),
      "token entry 'a' must set exactly one of token or token_sha256",
    ],
    [bad({ name: "a", role: "reader" }), "token entry 'a' must set exactly one of token or token_sha256"],
    [
      bad({ name: "a", role: "reader", token_sha256: digest.slice(1) }),
      "token entry 'a' has invalid token_sha256; expected 64 hex characters",
    ],
    [bad({ name: "a", role: "reader", token_sha256: `${digest}\n` }), /has invalid token_sha256/],
    [bad({ ...good, role: "root" }), /entry 'good' has an invalid role/],
    [bad({ ...good, role: "toString" }), /has an invalid role/],
    [bad({ ...good, token: "" }), /has an invalid token/],
    [bad({ ...good, token: "a b" }), /has an invalid token/],
    [bad({ ...good, tenant_id: "" }), /has an invalid tenant_id/],
    [bad({ ...good, tenant_id: "a\u0000b" }), /has an invalid tenant_id/],
    [bad({ ...good, tenant_id: `a${tenantSeparator}b` }), /has an invalid tenant_id/],
    [bad({ ...good, expires_at: "tomorrow" }), /has an invalid expires_at; Expected expires_at/],
    [bad({ ...good, tenant: "shop" }), /has an unknown field "tenant"; expected tenant_id/],
    [bad({ ...good, expiresAt: "2026-06-10T10:00:00Z" }), /has an unknown field "expiresAt"; expected expires_at/],
    [bad({ ...good, not_before: 5 }), /has an invalid not_before; expected a string/],
    [bad({ ...good, name: "" }), /name of entry 2: expected a short, printable string/],
    [bad({ ...good, name: "x".repeat(101) }), /at most 100 characters/],
    [bad({ ...good, name: "a\ud800" }), /expected a short, printable string/],
    [bad(null), /entry 2 is null/],
    [bad([]), /entry 2 is an array/],
    [reasonOf("[]"), /expected an object with a `tokens` array/],
    [reasonOf('{"tokens":{}}'), /expected an object with a `tokens` array/],
    [reasonOf(""), /not valid JSON/],
  ];
  for (const [reason, expected] of cases) {
    if (typeof expected === "string") assert.is(reason, expected);
    else assert.match(reason, expected);
  }
});

test("never includes a token in an error message", () => {
  assert.not.match(reasonOf('{"tokens":[{"token":"kron_verysecret" "role":"admin"}]}'), /verysecret/);
  // Here, the error from `JSON.parse` quotes the start of the token.
  assert.not.match(reasonOf('{"tokens":[{"token":kron_verysecret}]}'), /kron_very/);
  assert.not.match(reasonOf('{"tokens":[{"name":"a","role":"admin","token":"kron_very secret"}]}'), /very/);
});

test("token names can use letters from any script", () => {
  assert.equal(["ci", "Ōsaka 大阪", "a:b/c"].map(checkName), [undefined, undefined, undefined]);
  assert.ok([" a", "a\n", "\u202eabc", 5].every((name) => checkName(name) !== undefined));
});

test.run();
