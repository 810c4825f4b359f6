import * as assert from "uvu/assert";
import type { Random } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import {
  createSecret,
  type EditableTokens,
  emptyTokenFile,
  hashToken,
  type NewToken,
  readEditable,
  withoutToken,
  withToken,
  writeTokens,
} from "../../../src/server/auth/token-entries.ts";
import { SimDisk } from "../../support/sim-disk.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token editing");
const path = "/data/kron.tokens.json";
const nowMs = Date.UTC(2026, 0, 1);
const hourMs = 3_600_000;

const newToken = (name: string, overrides: Partial<NewToken> = {}): NewToken => ({
  name,
  role: "reader",
  tenant: null,
  notBeforeMs: undefined,
  expiresAtMs: undefined,
  ...overrides,
});
const tokensNamed = (...names: string[]): EditableTokens =>
  names.reduce((tokens, name) => withToken(tokens, newToken(name), `secret-${name}`, nowMs, undefined), emptyTokenFile);

test("a generated secret is a prefix plus 43 characters", () => {
  const random: Random = { bytes: (count) => new Uint8Array(count).fill(0xff) };
  assert.is(createSecret(random), `kron_${"_".repeat(42)}8`);
});

test("withToken() stores a digest and validity period, and preserves unknown fields", () => {
  const old = { name: "old", token: "plain", role: "admin", note: "keep me" };
  const disk = new SimDisk();
  disk.put(path, Buffer.from(JSON.stringify({ comment: "ours", tokens: [old] })));
  const token = newToken("ci", { tenant: "shop", notBeforeMs: nowMs, expiresAtMs: nowMs + hourMs });
  writeTokens(disk, path, withToken(readEditable(disk, path) ?? emptyTokenFile, token, "secret", nowMs, undefined));
  assert.equal(JSON.parse(disk.contents(path).toString("utf8")), {
    comment: "ours",
    tokens: [
      old,
      {
        name: "ci",
        token_sha256: hashToken("secret"),
        role: "reader",
        tenant_id: "shop",
        not_before: "2026-01-01T00:00:00.000Z",
        expires_at: "2026-01-01T01:00:00.000Z",
      },
    ],
  });
});

test("withToken() rejects a duplicate name unless the old token gets an expiry", () => {
  const tokens = tokensNamed("a", "b");
  assert.throws(
    () => withToken(tokens, newToken("a"), "new", nowMs, undefined),
    (error: unknown) => isKronError(error, "KRON_CONFLICT"),
  );
  const replaced = withToken(tokens, newToken("a"), "new", nowMs, hourMs);
  assert.equal(
    replaced.entries.map(({ name, expiresAtMs }) => [name, expiresAtMs]),
    [
      ["a", nowMs + hourMs],
      ["b", Number.POSITIVE_INFINITY],
      ["a", Number.POSITIVE_INFINITY],
    ],
  );
  const again = withToken(replaced, newToken("a"), "newer", nowMs, 2 * hourMs);
  assert.equal(
    again.entries.map(({ expiresAtMs }) => expiresAtMs - nowMs),
    [hourMs, Number.POSITIVE_INFINITY, 2 * hourMs, Number.POSITIVE_INFINITY],
    "an expiry is never extended",
  );
  assert.is(withToken(again, newToken("c"), "c", nowMs, undefined).entries.length, 5);
});

test("withoutToken() removes every token with the name", () => {
  const tokens = withToken(tokensNamed("a", "b"), newToken("a"), "new", nowMs, hourMs);
  const without = withoutToken(tokens, "a");
  assert.equal([without.removed, without.tokens.entries.map(({ name }) => name)], [2, ["b"]]);
  assert.is(withoutToken(tokens, "c").removed, 0);
});

test("writeTokens() is atomic under disk faults and power loss", () => {
  const before = new SimDisk();
  writeTokens(before, path, tokensNamed("a"));
  const calls = before.calls;
  const namesOn = (disk: SimDisk): string => (readEditable(disk, path)?.entries ?? []).map(({ name }) => name).join();
  let oldFileCount = 0;
  for (let call = 1; call <= calls + 2; call += 1) {
    const disk = before.copy();
    disk.failAt = { call, code: "EIO" };
    let isDone = true;
    try {
      writeTokens(disk, path, tokensNamed("a", "b"));
    } catch {
      isDone = false;
    }
    disk.failAt = undefined;
    for (const names of [0, 1, 2, 3]) {
      const after = disk.crash({
        sector: () => "garbage",
        size: () => "new",
        names: (count) => Math.min(count, names),
      });
      const found = namesOn(after);
      assert.ok(found === "a,b" || (found === "a" && !isDone), `call ${call}, ${names} names: ${found}`);
      if (found === "a") oldFileCount += 1;
    }
    writeTokens(disk, path, tokensNamed("c"));
    assert.is(namesOn(disk), "c", "leftovers from an interrupted write don't block the next one");
  }
  assert.ok(oldFileCount > 0);
});

test("readEditable() rejects a file that the server would reject", () => {
  const disk = new SimDisk();
  assert.is(readEditable(disk, path), undefined);
  disk.put(path, Buffer.from("{}"));
  assert.throws(
    () => readEditable(disk, path),
    (error: unknown) => isKronError(error, "KRON_TOKEN_INVALID"),
  );
});

test.run();
