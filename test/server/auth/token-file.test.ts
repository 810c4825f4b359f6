import { chmodSync, mkdtempSync, renameSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import type { Logger } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { hashToken } from "../../../src/server/auth/token-entries.ts";
import { TokenFile } from "../../../src/server/auth/token-file.ts";
import { systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token file");
const directory = mkdtempSync(join(tmpdir(), "kron-tokens-"));
test.after(() => rmSync(directory, { recursive: true }));

/** A token file on disk, and the messages that its `TokenFile` has logged. */
class TokenFileRig {
  readonly path = join(mkdtempSync(join(directory, "api-")), "kron.tokens.json");
  readonly clock = new VirtualClock();
  readonly messages: string[] = [];

  open(clusterToken?: string): TokenFile {
    const record = (_: object, message: string): number => this.messages.push(message);
    const logger: Logger = { debug: record, info: record, warn: record, error: record };
    const deps = { disk: nodeDisk, clock: this.clock, random: systemRandom(), logger };
    return new TokenFile({ path: this.path, clusterToken, ...deps });
  }

  /** Writes the file and backdates its modification time by `agoMs`. */
  write(content: string | readonly object[], agoMs = 60_000, mode = 0o600): void {
    writeFileSync(this.path, typeof content === "string" ? content : JSON.stringify({ tokens: content }), { mode });
    chmodSync(this.path, mode);
    const seconds = (this.clock.nowMs() - agoMs) / 1_000;
    utimesSync(this.path, seconds, seconds);
  }
}

const hashed = (name: string, token: string, overrides: object = {}): object => {
  return { name, token_sha256: hashToken(token), role: "reader", ...overrides };
};

test("authenticate() returns the caller or the reason for rejection", () => {
  const rig = new TokenFileRig();
  rig.write([hashed("a", "token-a", { tenant_id: "t" }), { name: "b", token: "token-b", role: "worker" }]);
  const file = rig.open("cluster");
  const cases: readonly (readonly [string | undefined, unknown])[] = [
    ["Bearer token-a", { actor: "a", role: "reader", tenant: "t" }],
    ["bearer  token-b", { actor: "b", role: "worker", tenant: null }],
    ["Bearer token-c", { failure: "unknown token" }],
    ["Bearer token-", { failure: "unknown token" }],
    ["Bearer cluster", { failure: "unknown token" }],
    [`Bearer ${hashToken("token-a")}`, { failure: "unknown token" }],
    [undefined, { failure: "missing bearer token" }],
    ["", { failure: "missing bearer token" }],
    ["Bearer ", { failure: "missing bearer token" }],
    ["Bearer token-a token-b", { failure: "missing bearer token" }],
    ["Bearer token-ä", { failure: "missing bearer token" }],
    ["Basic dG9rZW4tYQ==", { failure: "missing bearer token" }],
  ];
  for (const [header, expected] of cases) assert.equal(file.authenticate(header), expected, String(header));
});

test("authenticate() honors validity periods, even when two tokens share a secret", async () => {
  const rig = new TokenFileRig();
  const at = (ms: number): string => new Date(rig.clock.nowMs() + ms).toISOString();
  rig.write([
    hashed("old", "x", { not_before: at(1_000), expires_at: at(2_000) }),
    hashed("new", "x", { not_before: at(3_000) }),
  ]);
  const file = rig.open();
  const actors: unknown[] = [];
  for (const ms of [0, 999, 1, 999, 1, 1_000]) {
    await rig.clock.advance(ms);
    const caller = file.authenticate("Bearer x");
    actors.push("actor" in caller ? caller.actor : caller.failure);
  }
  assert.equal(actors, ["unknown token", "unknown token", "old", "old", "unknown token", "new"]);
});

test("without a token file, only the cluster token is accepted, as an admin", () => {
  assert.equal(new TokenFileRig().open("cluster").authenticate("Bearer cluster"), {
    actor: "legacy-admin-token",
    role: "admin",
    tenant: null,
  });
  assert.equal(new TokenFileRig().open().authenticate("Bearer cluster"), { failure: "unknown token" });
});

test("reloads a changed file, and rejects all requests while it's invalid", async () => {
  const rig = new TokenFileRig();
  rig.write([hashed("a", "a"), hashed("b", "b")]);
  const file = rig.open("cluster");
  const isAccepted = (token: string): boolean => "actor" in file.authenticate(`Bearer ${token}`);
  rig.write([hashed("b", "b")], 50_000);
  assert.ok(isAccepted("a"), "the file isn't checked on every request");
  await rig.clock.advance(2);
  assert.equal([isAccepted("a"), isAccepted("b")], [false, true]);
  rig.write('{"tokens":[', 40_000);
  await rig.clock.advance(1_000);
  assert.equal(file.authenticate("Bearer b"), { failure: "invalid token file: not valid JSON" });
  rig.write([hashed("b", "b")], 30_000);
  await rig.clock.advance(1_000);
  assert.ok(isAccepted("b"));
  rmSync(rig.path);
  await rig.clock.advance(1_000);
  assert.equal([isAccepted("b"), isAccepted("cluster")], [false, true]);
  assert.equal(rig.messages, [
    "Reloaded the token file",
    "The token file is invalid; rejecting all requests until it's fixed",
    "Reloaded the token file",
    "Reloaded the token file",
  ]);
});

test("accepts a newly created token immediately", () => {
  const rig = new TokenFileRig();
  const file = rig.open("cluster");
  const isAccepted = (token: string): boolean => "actor" in file.authenticate(`Bearer ${token}`);
  assert.equal([isAccepted("cluster"), isAccepted("a")], [true, false]);
  rig.write([hashed("a", "a")], 1);
  assert.equal([isAccepted("a"), isAccepted("cluster"), isAccepted("b")], [true, false, false]);
  rig.write([hashed("a", "a"), hashed("b", "b")], 0);
  assert.equal([isAccepted("b"), isAccepted("a"), isAccepted("c")], [true, true, false]);
  assert.is(rig.messages.length, 2, "the file is read once per change");
});

test("keeps the previous tokens for five seconds while the file may be partially written", async () => {
  const rig = new TokenFileRig();
  rig.write([hashed("a", "a")]);
  const file = rig.open();
  await rig.clock.advance(1_000);
  rig.write('{"tokens":[', 0);
  for (let second = 1; second < 5; second += 1) {
    await rig.clock.advance(1_000);
    assert.ok("actor" in file.authenticate("Bearer a"), `after ${second} s`);
  }
  await rig.clock.advance(1_000);
  assert.equal(file.authenticate("Bearer a"), { failure: "invalid token file: not valid JSON" });
  assert.is(rig.messages.length, 1);
});

test("rejects an insecure, malformed or oversized file at startup", () => {
  const plain = [{ name: "a", token: "a", role: "admin" }];
  const cases: readonly (readonly [(rig: TokenFileRig) => void, RegExp])[] = [
    [(rig) => rig.write([hashed("a", "a")], 0, 0o620), /writable by other users/],
    [(rig) => rig.write(plain, 0, 0o604), /plaintext tokens and is readable by other users/],
    [(rig) => rig.write("{}"), /expected an object with a `tokens` array/],
    [
      (rig) => {
        rig.write(plain);
        renameSync(rig.path, `${rig.path}.real`);
        symlinkSync(`${rig.path}.real`, rig.path);
      },
      /not a regular file/,
    ],
    [(rig) => rig.write(" ".repeat(4 * 1024 * 1024 + 1)), /too large \(4194305 bytes\)/],
  ];
  for (const [prepare, message] of cases) {
    const rig = new TokenFileRig();
    prepare(rig);
    assert.throws(
      () => rig.open(),
      (error: unknown) => isKronError(error, "KRON_TOKEN_INVALID") && message.test(error.message),
    );
  }
  const digestOnly = new TokenFileRig();
  digestOnly.write([hashed("a", "a")], 0, 0o644);
  assert.ok(
    "actor" in digestOnly.open().authenticate("Bearer a"),
    "a file that holds only digests can be world-readable",
  );
});

test.run();
