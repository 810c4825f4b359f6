/** The files that decide who may connect, and the limits on those who haven't proved it. */

import { rejects, throws } from "node:assert/strict";
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { is } from "uvu/assert";
import { until } from "../../scripts/harness/deadline.ts";
import { isPrivateDirectory, readPrivateFile, readToken } from "../../src/ipc/endpoint.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { VirtualClock } from "../../src/testing.ts";
import { openIdleSockets } from "../support/idle-sockets.ts";
import { suite } from "../support/suite.ts";
import { type Rig, serve } from "./ipc-rig.ts";

const test = suite("IPC access");
let rig: Rig;

test.beforeEach(async () => {
  const limits = { maxUnauthenticated: 2 };
  rig = await serve({ ping: { kind: "unary", call: () => "pong" } }, { clock: new VirtualClock(), limits });
});
test.afterEach(() => rig.stop());

test("idle connections displace each other, but not a client", async () => {
  const client = await rig.connect();
  using idle = await openIdleSockets(rig.server.endpoint, 5);

  await until(() => idle.openCount() === 2, "the oldest are closed");
  is(rig.server.connectionCount, 3);
  is(await client.call("ping", null), "pong");
});

test("rejects a token of the wrong length", () => {
  for (const length of [0, 31, 33]) {
    writeFileSync(join(rig.directory, "kron.token"), Buffer.alloc(length));
    throws(() => readToken(rig.directory), { code: "KRON_TOKEN_INVALID" });
  }
});

test("doesn't read a private file that's too large", () => {
  const read = (maxBytes: number) =>
    readPrivateFile(
      join(rig.directory, "kron.token"),
      maxBytes,
      (reason) => new KronError("KRON_TOKEN_INVALID", reason),
    );

  is(read(32)?.length, 32);
  throws(() => read(31), { code: "KRON_TOKEN_INVALID" });
});

test("rejects a directory that's missing, or is a file", async () => {
  await rejects(serve({}, {}, join(rig.directory, "missing")), { code: "KRON_DIR_UNUSABLE" });
  throws(() => isPrivateDirectory(join(rig.directory, "kron.token")), { code: "KRON_DIR_UNUSABLE" });
});

test.skipRest(process.platform === "win32" ? "Windows has no file modes" : undefined);

test("rejects a token or directory that others can read", () => {
  chmodSync(join(rig.directory, "kron.token"), 0o644);
  throws(() => readToken(rig.directory), { code: "KRON_TOKEN_INVALID" });

  chmodSync(rig.directory, 0o755);
  throws(() => isPrivateDirectory(rig.directory), { code: "KRON_DIR_UNUSABLE" });
});

test.run();
