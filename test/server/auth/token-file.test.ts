import { chmodSync, mkdtempSync, renameSync, rmSync, symlinkSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as assert from "uvu/assert";
import { nodeDisk } from "../../../src/journal/fs/node-disk.ts";
import type { Logger } from "../../../src/ports.ts";
import { isKronError } from "../../../src/primitives/errors.ts";
import { digestOf } from "../../../src/server/auth/token-entries.ts";
import { TokenFile } from "../../../src/server/auth/token-file.ts";
import { systemRandom } from "../../../src/system/system.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";

const test = suite("token file");
const directory = mkdtempSync(join(tmpdir(), "kron-tokens-"));
test.after(() => rmSync(directory, { recursive: true }));

/** A token file on disk, and the messages that its `TokenFile` has logged. */
class ServerApi {
  readonly path = join(mkdtempSync(join(directory, "api-")), "kron.tokens.json");
  readonly clock = new VirtualClock();
  readonly said: string[] = [];

  open(clusterToken?: string): TokenFile {
    const say = (_: object, message: string): number => this.said.push(message);
    const logger: Logger = { debug: say, info: say, warn: say, error: say };
    const tools = { disk: nodeDisk, clock: this.clock, random: systemRandom(), logger };
    return new TokenFile({ path: this.path, clusterToken, ...tools });
  }

  /** Writes the file and backdates its modification time by `agoMs`. */
  write(content: string | readonly object[], agoMs = 60_000, mode = 0o600): void {
    writeFileSync(this.path, typeof content === "string" ? content : JSON.stringify({ tokens: content }), { mode });
    chmodSync(this.path, mode);
    const seconds = (this.clock.nowMs() - agoMs) / 1_000;
    utimesSync(this.path, seconds, seconds);
  }
}

const hashed = (name: string, token: string, more: object = {}): object => {
  return { name, token_sha256: digestOf(token), role: "reader", ...more };
};

test("authenticate() returns the caller or the reason for rejection", () => {
  const api = new ServerApi();
  api.write([hashed("a", "token-a", { tenant_id: "t" }), { name: "b", token: "token-b", role: "worker" }]);
  const file = api.open("cluster");
  const cases: readonly (readonly [string | undefined, unknown])[] = [
    ["Bearer token-a", { actor: "a", role: "reader", tenant: "t" }],
    ["bearer  token-b", { actor: "b", role: "worker", tenant: null }],
    ["Bearer token-c", { refusal: "unknown token" }],
    ["Bearer token-", { refusal: "unknown token" }],
    ["Bearer cluster", { refusal: "unknown token" }],
    [`Bearer ${digestOf("token-a")}`, { refusal: "unknown token" }],
    [undefined, { refusal: "missing bearer token" }],
    ["", { refusal: "missing bearer token" }],
    ["Bearer ", { refusal: "missing bearer token" }],
    ["Bearer token-a token-b", { refusal: "missing bearer token" }],
    ["Bearer token-ä", { refusal: "missing bearer token" }],
    ["Basic dG9rZW4tYQ==", { refusal: "missing bearer token" }],
  ];
  for (const [header, want] of cases) assert.equal(file.authenticate(header), want, String(header));
});

test("authenticate() honors validity periods, even when two tokens share a secret", async () => {
  const api = new ServerApi();
  const at = (ms: number): string => new Date(api.clock.nowMs() + ms).toISOString();
  api.write([
    hashed("old", "x", { not_before: at(1_000), expires_at: at(2_000) }),
    hashed("new", "x", { not_before: at(3_000) }),
  ]);
  const file = api.open();
  const actors: unknown[] = [];
  for (const ms of [0, 999, 1, 999, 1, 1_000]) {
    await api.clock.advance(ms);
    const who = file.authenticate("Bearer x");
    actors.push("actor" in who ? who.actor : who.refusal);
  }
  assert.equal(actors, ["unknown token", "unknown token", "old", "old", "unknown token", "new"]);
});

test("without a token file, only the cluster token is accepted, as an admin", () => {
  assert.equal(new ServerApi().open("cluster").authenticate("Bearer cluster"), {
    actor: "legacy-admin-token",
    role: "admin",
    tenant: null,
  });
  assert.equal(new ServerApi().open().authenticate("Bearer cluster"), { refusal: "unknown token" });
});

test("reloads a changed file, and rejects all requests while it's invalid", async () => {
  const api = new ServerApi();
  api.write([hashed("a", "a"), hashed("b", "b")]);
  const file = api.open("cluster");
  const getsIn = (token: string): boolean => "actor" in file.authenticate(`Bearer ${token}`);
  api.write([hashed("b", "b")], 50_000);
  assert.ok(getsIn("a"), "the file isn't checked on every request");
  await api.clock.advance(2);
  assert.equal([getsIn("a"), getsIn("b")], [false, true]);
  api.write('{"tokens":[', 40_000);
  await api.clock.advance(1_000);
  assert.equal(file.authenticate("Bearer b"), { refusal: "invalid token file: not valid JSON" });
  api.write([hashed("b", "b")], 30_000);
  await api.clock.advance(1_000);
  assert.ok(getsIn("b"));
  rmSync(api.path);
  await api.clock.advance(1_000);
  assert.equal([getsIn("b"), getsIn("cluster")], [false, true]);
  assert.equal(api.said, [
    "Reloaded the token file",
    "The token file is invalid; rejecting all requests until it's fixed",
    "Reloaded the token file",
    "Reloaded the token file",
  ]);
});

test("accepts a newly created token immediately", () => {
  const api = new ServerApi();
  const file = api.open("cluster");
  const getsIn = (token: string): boolean => "actor" in file.authenticate(`Bearer ${token}`);
  assert.equal([getsIn("cluster"), getsIn("a")], [true, false]);
  api.write([hashed("a", "a")], 1);
  assert.equal([getsIn("a"), getsIn("cluster"), getsIn("b")], [true, false, false]);
  api.write([hashed("a", "a"), hashed("b", "b")], 0);
  assert.equal([getsIn("b"), getsIn("a"), getsIn("c")], [true, true, false]);
  assert.is(api.said.length, 2, "the file is read once per change");
});

test("keeps the previous tokens for five seconds while the file may be partially written", async () => {
  const api = new ServerApi();
  api.write([hashed("a", "a")]);
  const file = api.open();
  await api.clock.advance(1_000);
  api.write('{"tokens":[', 0);
  for (let second = 1; second < 5; second += 1) {
    await api.clock.advance(1_000);
    assert.ok("actor" in file.authenticate("Bearer a"), `after ${second} s`);
  }
  await api.clock.advance(1_000);
  assert.equal(file.authenticate("Bearer a"), { refusal: "invalid token file: not valid JSON" });
  assert.is(api.said.length, 1);
});

test("rejects an insecure, malformed or oversized file at startup", () => {
  const plain = [{ name: "a", token: "a", role: "admin" }];
  const cases: readonly (readonly [(api: ServerApi) => void, RegExp])[] = [
    [(api) => api.write([hashed("a", "a")], 0, 0o620), /writable by other users/],
    [(api) => api.write(plain, 0, 0o604), /plaintext tokens and is readable by other users/],
    [(api) => api.write("{}"), /expected an object with a `tokens` array/],
    [
      (api) => {
        api.write(plain);
        renameSync(api.path, `${api.path}.real`);
        symlinkSync(`${api.path}.real`, api.path);
      },
      /not a regular file/,
    ],
    [(api) => api.write(" ".repeat(4 * 1024 * 1024 + 1)), /too large \(4194305 bytes\)/],
  ];
  for (const [prepare, message] of cases) {
    const api = new ServerApi();
    prepare(api);
    assert.throws(
      () => api.open(),
      (error: unknown) => isKronError(error, "KRON_TOKEN_INVALID") && message.test(error.message),
    );
  }
  const api = new ServerApi();
  api.write([hashed("a", "a")], 0, 0o644);
  assert.ok("actor" in api.open().authenticate("Bearer a"), "a file that holds only digests can be world-readable");
});

test.run();
