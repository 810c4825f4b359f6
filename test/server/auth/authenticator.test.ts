import { chmodSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { State } from "../../../src/core/state/state.ts";
import { nodeDisk } from "../../../src/disk/node-disk.ts";
import type { Logger } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { TokenAuthenticator } from "../../../src/server/auth/authenticator.ts";
import { hashToken } from "../../../src/server/auth/secrets.ts";
import { systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token authenticator");
const directory = mkdtempSync(join(tmpdir(), "kron-tokens-"));
test.after(() => rmSync(directory, { recursive: true }));

const ignore = (): void => undefined;
const logger: Logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

/** A data directory that may have a token file, and the tokens in its journal. */
class TokenFileRig {
  readonly dataDir = mkdtempSync(join(directory, "api-"));
  readonly path = join(this.dataDir, "kron.tokens.json");
  readonly clock = new VirtualClock();
  readonly state = new State();

  open(clusterToken?: string): TokenAuthenticator {
    const { dataDir, state, clock } = this;
    return new TokenAuthenticator({
      dataDir,
      state,
      clusterToken,
      disk: nodeDisk,
      clock,
      random: systemRandom(),
      logger,
    });
  }

  write(content: string | readonly object[], mode = 0o600): void {
    writeFileSync(this.path, typeof content === "string" ? content : JSON.stringify({ tokens: content }), { mode });
    chmodSync(this.path, mode);
  }
}

const hashed = (name: string, token: string, overrides: object = {}): object => {
  return { name, token_sha256: hashToken(token), role: "reader", ...overrides };
};

test("authenticate() returns the caller or the reason for rejection", () => {
  const rig = new TokenFileRig();
  rig.write([hashed("a", "token-a", { tenant_id: "t" }), { name: "b", token: "token-b", role: "worker" }]);
  const authenticator = rig.open("cluster");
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
  for (const [header, expected] of cases) assert.equal(authenticator.authenticate(header), expected, String(header));
});

test("authenticate() honors validity periods, even when two tokens share a secret", async () => {
  const rig = new TokenFileRig();
  const at = (ms: number): string => new Date(rig.clock.nowMs() + ms).toISOString();
  rig.write([
    hashed("old", "x", { not_before: at(1_000), expires_at: at(2_000) }),
    hashed("new", "x", { not_before: at(3_000) }),
  ]);
  const authenticator = rig.open();
  const actors: unknown[] = [];
  for (const ms of [0, 999, 1, 999, 1, 1_000]) {
    await rig.clock.advance(ms);
    const caller = authenticator.authenticate("Bearer x");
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

test("once the journal has tokens, only those are accepted, even after the last one is revoked", () => {
  for (const hasFile of [false, true]) {
    const rig = new TokenFileRig();
    if (hasFile) rig.write([hashed("file", "file")]);
    const authenticator = rig.open("cluster");
    const accepted = () =>
      ["cluster", "file", "log"].filter((secret) => "actor" in authenticator.authenticate(`Bearer ${secret}`));
    assert.equal(accepted(), [hasFile ? "file" : "cluster"]);
    const limits = { tenant: null, notBeforeMs: null, expiresAtMs: null };
    rig.state.tokens = [{ name: "log", digest: hashToken("log"), role: "reader", ...limits }];
    assert.equal(accepted(), ["log"]);
    rig.state.tokens = [];
    assert.equal(accepted(), []);
  }
});

test("rejects an insecure, malformed or oversized file at startup", () => {
  const plain = [{ name: "a", token: "a", role: "admin" }];
  const cases: readonly (readonly [(rig: TokenFileRig) => void, RegExp])[] = [
    [(rig) => rig.write([hashed("a", "a")], 0o620), /writable by other users/],
    [(rig) => rig.write(plain, 0o604), /plaintext tokens and is readable by other users/],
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
  digestOnly.write([hashed("a", "a")], 0o644);
  assert.ok(
    "actor" in digestOnly.open().authenticate("Bearer a"),
    "a file that holds only digests can be world-readable",
  );
});

test("a clock that's behind the log doesn't revive an expired token", () => {
  const rig = new TokenFileRig();
  const { state, clock } = rig;
  const expiresAtMs = clock.nowMs() + 1_000;
  state.tokens = [{ name: "a", digest: hashToken("a"), role: "admin", tenant: null, notBeforeMs: null, expiresAtMs }];
  const isAccepted = (): boolean => "actor" in rig.open().authenticate("Bearer a");
  assert.ok(isAccepted());

  state.atMs = expiresAtMs;
  assert.not.ok(isAccepted(), "on a follower");

  state.atMs = clock.nowMs();
  state.untrustedClock = { untilMs: expiresAtMs, shiftMs: 0, items: new Set(), runs: new Set() };
  assert.not.ok(isAccepted(), "on a leader that has written with its old clock");
});

test.run();
