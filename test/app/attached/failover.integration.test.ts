/** When the leader is killed, attached apps keep their finished work and don't miss events. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { equal, is } from "uvu/assert";
import { until } from "../../../scripts/harness/deadline.ts";
import { freePort } from "../../../scripts/harness/free-port.ts";
import { PostgresServer, postgresMissing } from "../../../scripts/harness/postgres-server.ts";
import type { Kron } from "../../../src/index.ts";
import { programPath } from "../../bin/command-line.ts";
import { codeOf, createKron, freshDirectory, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("failover with attached apps");
const leaderPath = fileURLToPath(new URL("../killed-leader.js", import.meta.url));

test.after(removeDirectories);

/**
 * Suspends the leader just as a job finishes in `kron`, then kills it. Asserts that the job isn't repeated after
 * `restart` provides a new leader.
 */
async function checkNotRepeated(kron: Kron, leader: ChildProcess, restart: () => Promise<unknown>): Promise<void> {
  let startCount = 0;
  kron.task("charge", () => {
    startCount += 1;
    if (startCount === 1) leader.kill("SIGSTOP");
  });
  kron.enqueue("charge", undefined, { id: "charge" }).catch(() => undefined);
  await until(() => startCount > 0, "the handler has run");
  leader.kill("SIGKILL");
  await once(leader, "exit");
  await restart();
  const { outcome, attempts } = await until(
    async () => (await kron.jobs.history("charge").catch(() => []))[0],
    "the result is recorded",
  );
  equal([outcome, attempts, startCount], ["SUCCEEDED", 1, 1]);
  await kron.shutdown();
}

test("finished work isn't repeated when the server is killed and restarted", async () => {
  const [dataDir, address] = [freshDirectory(), `127.0.0.1:${await freePort()}`];
  const token = "a-token-that-is-long-enough";
  const args = [programPath, "server", "start", "--http", address, "--data-dir", dataDir, "--cluster-token", token];
  const start = (): ChildProcess => spawn(process.execPath, args, { stdio: "ignore" });
  let server = start();
  const kron = createKron({ dataDir });
  await until(async () => (await codeOf(() => kron.start({ attach: true }))) === "none", "the server is up");
  await checkNotRepeated(kron, server, async () => {
    server = start();
  });
  server.kill();
  await once(server, "exit");
});

for (const [service, signal] of [
  ["server", "SIGKILL"],
  ["runtime", "SIGTERM"],
] as const) {
  test(`an app that starts while a ${service} is restarting waits for it and attaches`, async () => {
    const dataDir = freshDirectory();
    const args = [
      programPath,
      service,
      "start",
      "--data-dir",
      dataDir,
      ...(service === "server" ? ["--http", "127.0.0.1:0"] : []),
    ];
    // A runtime reserves its directory only when it's started by systemd.
    const env = { ...process.env, ...(service === "runtime" && { NOTIFY_SOCKET: join(dataDir, "nobody") }) };
    const start = (): ChildProcess => spawn(process.execPath, args, { stdio: "ignore", env });
    const stop = (child: ChildProcess): Promise<unknown> => {
      child.kill(signal);
      return once(child, "exit");
    };
    const first = start();
    const path = join(dataDir, "kron.service");
    await until(() => existsSync(path), "the service has started");
    await stop(first);
    const kron = createKron({ dataDir });
    is(await codeOf(() => kron.start()), "KRON_DIR_LOCKED");
    const attached = kron.start({ attach: true });
    const second = start();
    await attached;
    const lockError = await createKron({ dataDir })
      .start()
      .catch((error) => error);
    is(lockError.details.pid, second.pid);
    await kron.shutdown();
    await stop(second);
    rmSync(path);
    const standalone = createKron({ dataDir });
    await standalone.start();
    await standalone.shutdown();
  });
}

test("start() succeeds if the leader shuts down partway through, as during a deploy", async () => {
  const dataDir = freshDirectory();
  const [old, next] = [createKron({ dataDir }), createKron({ dataDir })];
  await old.start();
  is(await codeOf(() => next.start()), "KRON_DIR_LOCKED");
  const ids = Array.from({ length: 1_000 }, (_, number) => `t${number}`);
  for (const id of ids) await next.schedule(id, { after: "1h" }, () => undefined);
  const attached = until(() => next.state === "running", "the instance has attached");
  await Promise.all([next.start({ attach: true }), attached.then(() => old.shutdown())]);
  is((await next.list()).length, ids.length);
  await next.shutdown();
});

if (postgresMissing !== undefined) test.skip("failover on PostgreSQL", postgresMissing);
else {
  test("finished work isn't repeated when a store's leader is killed before recording the result", async () => {
    const server = await PostgresServer.start("fsync=off");
    const options = { dataDir: undefined, store: { url: server.url, lease: "1h" } } as const;
    const leader = spawn(process.execPath, [leaderPath, JSON.stringify(options), "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    await once(leader.stdout, "data");
    const kron = createKron(options);
    await kron.start();
    await checkNotRepeated(kron, leader, () => Promise.resolve());
    await server.remove();
  });
}

test("an attached app's calls are rejected after 10 s without a leader", async () => {
  const dataDir = freshDirectory();
  const [leader, attached] = [createKron({ dataDir }), createKron({ dataDir })];
  await leader.start();
  await attached.start({ attach: true });
  await Promise.all([once(attached, "warning"), leader.shutdown()]);
  for (const call of [() => attached.enqueue("mail"), () => attached.jobs.finished("mail"), () => attached.list()]) {
    is(await codeOf(call), "KRON_UNREACHABLE");
  }
  await attached.shutdown();
});

test("a read whose response is lost reports that the leader is unreachable", async () => {
  const dataDir = freshDirectory();
  const pipe = freshDirectory();
  execFileSync("mkfifo", [pipe]);
  const leader = spawn(process.execPath, [leaderPath, JSON.stringify({ dataDir }), pipe]);
  await once(leader.stdout, "data");
  const attached = createKron({ dataDir });
  await attached.start({ attach: true });
  await attached.enqueue("mail", undefined, { id: "mail" });

  leader.kill("SIGKILL");
  is(await codeOf(() => attached.status("mail")), "KRON_UNREACHABLE");
  await attached.shutdown();
});

test.run();
