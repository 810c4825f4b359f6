/** Attached processes when the one that runs the timers is killed: their finished work, and the events of their listeners. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { equal, is } from "uvu/assert";
import type { Kron, KronOptions } from "../../../src/index.ts";
import { programPath } from "../../bin/command-line.ts";
import { until } from "../../support/deadline.ts";
import { freePort } from "../../support/free-port.ts";
import { PostgresServer, postgresMissing } from "../../support/postgres-server.ts";
import { codeOf, freshDirectory, make, removeDirectories } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";

const test = suite("runtime/take-over");
const ownerPath = fileURLToPath(new URL("../event-owner.js", import.meta.url));
/** More than an owner can send without a reader. */
const count = 6_000;

test.after(removeDirectories);

/**
 * Starts two processes beside an owner, which creates timers and is killed before it could send all events. One of the two takes over, and
 * the other connects to it. Both must emit each event once.
 */
async function checkTold(options: KronOptions, start: (kron: Kron, at: number) => Promise<void>): Promise<void> {
  const pipe = freshDirectory();
  execFileSync("mkfifo", [pipe]);
  const owner = spawn(process.execPath, [ownerPath, JSON.stringify(options), pipe, `${count}`], {
    stdio: ["pipe", "pipe", "inherit"],
  });
  const exited = once(owner, "exit");
  await once(owner.stdout, "data");
  const others = [make(options), make(options)];
  const told = others.map((): string[] => []);
  for (const [at, kron] of others.entries()) {
    kron.on("timer", ({ type, timerId }) => void told[at]?.push(`${type} ${timerId}`));
    await start(kron, at);
  }
  owner.stdin.write("go\n");
  // This process reads nothing until the owner is dead.
  readFileSync(pipe);
  await exited;
  const expected = Array.from({ length: count }, (_, number) => `TIMER_CREATED t${number}`);
  for (const events of told) {
    await until(
      () => events.length >= count,
      () => `${events.length} of ${count} events`,
    );
    equal(events, expected);
  }
  is((await Promise.all(others.map((kron) => kron.list()))).flat().length, 2 * count);
  for (const kron of others) await kron.shutdown();
}

/** The owner is frozen when a job ends in `kron`, and then killed. `restart` has another process continue. */
async function checkNotRepeated(kron: Kron, owner: ChildProcess, restart: () => Promise<unknown>): Promise<void> {
  let begun = 0;
  kron.task("charge", () => {
    begun += 1;
    if (begun === 1) owner.kill("SIGSTOP");
  });
  kron.enqueue("charge", undefined, { id: "charge" }).catch(() => undefined);
  await until(() => begun > 0, "the work is done");
  owner.kill("SIGKILL");
  await once(owner, "exit");
  await restart();
  const { outcome, attempts } = await until(async () => (await kron.history("charge").catch(() => []))[0], "its end");
  equal([outcome, attempts, begun], ["SUCCEEDED", 1, 1]);
  await kron.shutdown();
}

test("work that was finished for a server is not repeated when the server is killed and started again", async () => {
  const [dataDir, address] = [freshDirectory(), `127.0.0.1:${await freePort()}`];
  const token = "a-token-that-is-long-enough";
  const args = [programPath, "server", "start", "--http", address, "--data-dir", dataDir, "--cluster-token", token];
  const start = (): ChildProcess => spawn(process.execPath, args, { stdio: "ignore" });
  let server = start();
  const kron = make({ dataDir });
  await until(async () => (await codeOf(() => kron.start({ attach: true }))) === "none", "the server answers");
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
  test(`an application that starts while a ${service} restarts leaves the directory to it, and joins it`, async () => {
    const dataDir = freshDirectory();
    const args = [
      programPath,
      service,
      "start",
      "--data-dir",
      dataDir,
      ...(service === "server" ? ["--http", "127.0.0.1:0"] : []),
    ];
    // Of a runtime, this is known only if systemd has started it.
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
    const kron = make({ dataDir });
    is(await codeOf(() => kron.start()), "KRON_DIR_LOCKED");
    const joined = kron.start({ attach: true });
    const second = start();
    await joined;
    const refusal = await make({ dataDir })
      .start()
      .catch((error) => error);
    is(refusal.details.pid, second.pid);
    await kron.shutdown();
    await stop(second);
    rmSync(path);
    const alone = make({ dataDir });
    await alone.start();
    await alone.shutdown();
  });
}

test("listeners get the events that a killed owner of a directory had not sent", async () => {
  await checkTold({ dataDir: freshDirectory() }, async (kron, at) => {
    // Only a process that found the directory held takes it over.
    if (at === 0) is(await codeOf(() => kron.start()), "KRON_DIR_LOCKED");
    await kron.start({ attach: true });
  });
});

test("a start continues although the process that it has joined shuts down meanwhile, as in a deployment", async () => {
  const dataDir = freshDirectory();
  const [old, next] = [make({ dataDir }), make({ dataDir })];
  await old.start();
  is(await codeOf(() => next.start()), "KRON_DIR_LOCKED");
  const ids = Array.from({ length: 1_000 }, (_, number) => `t${number}`);
  for (const id of ids) await next.schedule(id, { after: "1h" }, () => undefined);
  const joined = until(() => next.state === "running", "it has joined");
  await Promise.all([next.start({ attach: true }), joined.then(() => old.shutdown())]);
  is((await next.list()).length, ids.length);
  await next.shutdown();
});

if (postgresMissing !== undefined) test.skip("the same with a store", postgresMissing);
else {
  test("finished work is not repeated when the owner of a store is killed before it has recorded the end", async () => {
    const server = await PostgresServer.start("fsync=off");
    const options = { dataDir: undefined, store: { url: server.url, lease: "1h" } } as const;
    const owner = spawn(process.execPath, [ownerPath, JSON.stringify(options), "/dev/null"], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    await once(owner.stdout, "data");
    const kron = make(options);
    await kron.start();
    await checkNotRepeated(kron, owner, () => Promise.resolve());
    await server.remove();
  });

  test("listeners get the events that a killed owner of a store had not sent", async () => {
    const server = await PostgresServer.start("fsync=off");
    await checkTold({ dataDir: undefined, store: { url: server.url, lease: "1h" } }, (kron) => kron.start());
    await server.remove();
  });
}

test("calls of an attached process are refused when no process has run the timers for 10 s", async () => {
  const dataDir = freshDirectory();
  const [holder, attached] = [make({ dataDir }), make({ dataDir })];
  await holder.start();
  await attached.start({ attach: true });
  await Promise.all([once(attached, "warning"), holder.shutdown()]);
  for (const call of [() => attached.enqueue("mail"), () => attached.finished("mail"), () => attached.list()]) {
    is(await codeOf(call), "KRON_UNREACHABLE");
  }
  await attached.shutdown();
});

test.run();
