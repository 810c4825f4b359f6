/** The control socket: when Kron listens on it, and how clients use it. */

import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { equal, is, match, ok } from "uvu/assert";
import type { InternalOptions } from "../../src/config/kron-options.ts";
import { methodNames, operations } from "../../src/contract/operations.ts";
import type { RuntimeStatus } from "../../src/contract/results/results.ts";
import { nodeDisk } from "../../src/disk/node-disk.ts";
import { Kron, type KronOptions } from "../../src/index.ts";
import { IpcClient } from "../../src/ipc/client.ts";
import { isKronError, type KronError } from "../../src/primitives/errors.ts";
import { systemClock } from "../../src/system/system.ts";
import { VirtualClock } from "../../src/testing.ts";
import { createRecordingLogger } from "../ipc/ipc-rig.ts";
import { codeOf, freshDirectory, removeDirectories } from "../support/runtimes.ts";
import { ServiceRig } from "../support/service-rig.ts";
import { suite } from "../support/suite.ts";

const test = suite("control socket");
const open = new Set<Kron>();
const methodKinds = Object.fromEntries(
  methodNames.map((name) => [name, operations[name].kind === "stream" ? "stream" : "call"]),
);

test.after(async () => {
  await Promise.all([...open].map((kron) => kron.shutdown({ drain: 0 }).catch(() => undefined)));
  removeDirectories();
});

async function startKron(options: KronOptions = {}, dataDir = freshDirectory()) {
  const log = createRecordingLogger();
  const kron = new Kron({ dataDir, logger: log, ...options });
  open.add(kron);
  await kron.start();
  return { kron, dataDir, log };
}

function connect(dataDir: string): Promise<IpcClient> {
  return IpcClient.connect(dataDir, { clock: systemClock() });
}

test("responds on its socket once started", async () => {
  const { kron, dataDir } = await startKron();
  const client = await connect(dataDir);
  const status = (await client.call("runtime.status")) as RuntimeStatus;
  equal(
    [status.state, status.mode, status.dataDir, status.pid, status.timers, status.isWritable],
    ["running", "embedded", dataDir, process.pid, 0, true],
  );
  equal(status.uuid, client.server.uuid);
  match(status.version, /^\d+\.\d+\.\d+/);
  ok(status.lastIndex >= 0 && status.rssBytes > 0);
  await client.close();
  await kron.shutdown();
  is(existsSync(join(dataDir, "kron.sock")), false);
});

test("the methods advertised before lazy loading match the loaded ones", () => {
  const kinds = [...new ServiceRig().methods].map(([name, { kind }]) => [name, kind === "unary" ? "call" : kind]);
  equal(Object.fromEntries(kinds), methodKinds);
});

test("timers scheduled over the socket are visible to the app", async () => {
  const { kron, dataDir } = await startKron();
  const client = await connect(dataDir);
  await client.call("timer.schedule", { id: "c", options: { every: "1h", command: ["true"] } });
  is((await kron.status("c"))?.state, "scheduled");
  await client.call("timer.pause", { id: "c" });
  is((await kron.status("c"))?.state, "paused");
  await client.close();
});

test("task.list shows the connected processes that handle each task", async () => {
  const { kron, dataDir } = await startKron();
  kron.task("mail", () => undefined);
  const attached = new Kron({ dataDir, logger: createRecordingLogger() });
  attached.task("mail", () => undefined);
  attached.task("print", () => undefined);
  await attached.start({ attach: true });
  const client = await connect(dataDir);
  const handlerPids = async () =>
    ((await client.call("task.list")) as { task: string; pids: number[] }[]).map(({ task, pids }) => [task, pids]);
  const { pid } = process;
  equal(await handlerPids(), [
    ["mail", [pid, pid]],
    ["print", [pid]],
  ]);
  await attached.shutdown();
  equal(await handlerPids(), [["mail", [pid]]]);
  await client.close();
});

test("doesn't listen with ipc: false or a custom disk", async () => {
  for (const options of [{ ipc: false }, { disk: { ...nodeDisk } }]) {
    const { dataDir } = await startKron(options);
    equal([existsSync(join(dataDir, "kron.sock")), existsSync(join(dataDir, "kron.token"))], [false, false]);
  }
});

test("warns but still starts if the socket can't be created", async () => {
  const dataDir = freshDirectory();
  mkdirSync(dataDir, { mode: 0o700 });
  writeFileSync(join(dataDir, "kron.token"), "too short", { mode: 0o600 });
  const warnings: KronError[] = [];
  const log = createRecordingLogger();
  const kron = new Kron({ dataDir, logger: log });
  open.add(kron);
  kron.on("warning", (error) => warnings.push(error));
  await kron.start();
  is(kron.state, "running");
  equal(
    warnings.map(({ code }) => code),
    ["KRON_TOKEN_INVALID"],
  );
  ok(log.lines.some(({ level, message }) => level === "warn" && message.startsWith("CLI commands can't connect")));
});

test("removes the socket if start() fails after listening", async () => {
  const dataDir = freshDirectory();
  let isFull = true;
  const disk = {
    ...nodeDisk,
    write(file: number, from: Uint8Array, position: number) {
      if (isFull && Buffer.from(from).includes("not-to-be-written"))
        throw Object.assign(new Error("no space"), { code: "ENOSPC" });
      return nodeDisk.write(file, from, position);
    },
  };
  const kron = new Kron({ dataDir, logger: createRecordingLogger(), disk, ipc: true } as InternalOptions);
  open.add(kron);
  await kron.schedule("not-to-be-written", { every: "1h" }, () => undefined);
  is(await codeOf(() => kron.start()), "KRON_DISK_FULL");
  equal([kron.state, existsSync(join(dataDir, "kron.sock"))], ["new", false]);
  isFull = false;
  await kron.start();
  is(existsSync(join(dataDir, "kron.sock")), true);
});

test("client deadlines use real time even under a virtual clock", async () => {
  const clock = new VirtualClock("2026-01-01T00:00:00Z");
  const { dataDir, kron } = await startKron({ clock });
  let finish: () => void = () => undefined;
  await kron.schedule("endless", { every: "1h" }, () => {
    return new Promise<void>((resolve) => {
      finish = resolve;
    });
  });
  const client = await connect(dataDir);
  const { id } = await kron.timers.trigger("endless");
  const deadlineError: unknown = await client.call("job.wait", { id }, { deadlineMs: 20 }).then(
    () => undefined,
    (error: unknown) => error,
  );
  ok(isKronError(deadlineError, "KRON_REQUEST_TIMEOUT"), String(deadlineError));
  await client.close();
  finish();
  await kron.shutdown();
});

test("a client can request a graceful shutdown, which notifies the app and waits for runs", async () => {
  const { kron, dataDir } = await startKron();
  let finish: () => void = () => undefined;
  let isFinished = false;
  await kron.schedule("slow", { every: "1h" }, async () => {
    await new Promise<void>((resolve) => {
      finish = resolve;
    });
    isFinished = true;
  });
  await kron.timers.trigger("slow");
  const shutdownEvent = new Promise<number>((resolve) => kron.on("shutdown", ({ drainMs }) => resolve(drainMs)));
  const client = await connect(dataDir);
  const closed = new Promise<KronError | undefined>((resolve) => client.onClose(resolve));
  const response = client.call("runtime.shutdown", { drainMs: 60_000 });
  is(await shutdownEvent, 60_000);
  is(((await client.call("runtime.status")) as RuntimeStatus).state, "draining");
  finish();
  equal(await response, { pid: process.pid, running: 1, interruptedRuns: [] });
  is((await closed)?.code, "KRON_STOPPED");
  await kron.shutdown();
  equal([kron.state, isFinished], ["stopped", true]);
});

test.run();
