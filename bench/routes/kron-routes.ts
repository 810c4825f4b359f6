/** Each way of running Kron. This file is also the other processes that a route needs. */

import { fork, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Kron, type KronOptions } from "kron-scheduler";
import { Client, Worker } from "kron-scheduler/client";
import { until } from "../../scripts/harness/deadline.ts";
import { freePort } from "../../scripts/harness/free-port.ts";
import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { concurrency } from "../peers/peer.ts";
import type { Context, Sample } from "../workload.ts";
import runJob, { type Order } from "./job.ts";
import { jobPath, type Lane, measureRoute, poolSize, type Route } from "./route.ts";

type Role =
  | { readonly kind: "app"; readonly options: KronOptions }
  | { readonly kind: "worker"; readonly url: string; readonly token: string }
  | { readonly kind: "supervised"; readonly jobCount: number; readonly samplePath: string };

const selfPath = fileURLToPath(import.meta.url);
const cliPath = repositoryPath("dist/lib/kron.js");
/** How often a drain asks whether it's done. */
const pollMs = 10;

/** The handlers run in this process, or in its pool. */
export async function openAppRoute(options: KronOptions, isolate?: "thread" | "process"): Promise<Route> {
  return toRoute(await startApp(options, isolate));
}

/** This process is one of three nodes, which all run the wide queue's jobs. Only this one has the serial queue, as with any other route. */
export async function openClusterRoute({ directory }: Context): Promise<Route> {
  const secret = randomUUID();
  const peers: Record<string, string> = {};
  for (const id of ["n1", "n2", "n3"]) peers[id] = `127.0.0.1:${await freePort()}`;
  const optionsOf = (id: string): KronOptions => ({ dataDir: join(directory, id), cluster: { id, peers, secret } });

  for (const id of ["n2", "n3"]) fork(selfPath, toArguments({ kind: "app", options: optionsOf(id) }));
  return openAppRoute(optionsOf("n1"));
}

/** This process has the `Client`. The server and the `Worker` each have their own. */
export async function openServerRoute({ directory }: Context, store?: string): Promise<Route> {
  const address = `127.0.0.1:${await freePort()}`;
  const url = `http://${address}`;
  const token = randomUUID();
  spawn(process.execPath, [cliPath, "server", "start", ...storageFlags(directory, store), "--http", address], {
    env: { ...process.env, KRON_CLUSTER_TOKEN: token },
    stdio: "ignore",
  });
  const isReady = () => fetch(`${url}/readyz`).then(({ ok }) => ok);
  await until(() => isReady().catch(() => false), "the server is ready");

  fork(selfPath, toArguments({ kind: "worker", url, token }));
  return toRoute(new Client(url, { token }));
}

/** The supervised app does the measuring. */
export async function measureSupervised({ directory }: Context, jobCount: number, store?: string): Promise<Sample> {
  const samplePath = join(directory, "sample.json");
  const appArguments = toArguments({ kind: "supervised", jobCount, samplePath });
  const args = [cliPath, "supervise", selfPath, ...storageFlags(directory, store), "--", ...appArguments];
  const supervisor = spawn(process.execPath, args, { stdio: "ignore" });
  await until(() => existsSync(samplePath), "the app has measured itself", 300_000);

  // The app isn't in this process's group, so only its supervisor can stop it.
  supervisor.kill();
  await until(() => supervisor.exitCode !== null, "the supervisor has stopped");
  return JSON.parse(readFileSync(samplePath, "utf8"));
}

function storageFlags(directory: string, store: string | undefined): string[] {
  return store === undefined ? ["--data-dir", join(directory, "data")] : ["--store", store];
}

async function startApp(options: KronOptions, isolate?: "thread" | "process"): Promise<Kron> {
  const kron = new Kron({ ...options, logger: false });
  if (isolate === undefined) {
    kron.task<Order>("wide", runJob);
    kron.task<Order>("serial", { concurrency: 1 }, runJob);
  } else {
    kron.task("wide", { module: jobPath, isolate, concurrency: poolSize });
    kron.task("serial", { module: jobPath, isolate, concurrency: 1 });
  }
  await kron.start();
  return kron;
}

async function toRoute(kron: Kron | Client): Promise<Route> {
  const openLane = async (task: string): Promise<Lane> => {
    const runOne = async (order: Order) => (await kron.enqueue(task, order)).result();
    const queue = kron.queue(task);
    // This waits for an executor to arrive.
    await runOne({ number: 0, to: "", template: "" });
    await queue.pause();

    const isDrained = async (): Promise<boolean> => {
      const { waiting, running, retrying, dead } = await queue.counts();
      if (retrying + dead > 0) throw new Error("A job failed");
      return waiting + running === 0;
    };
    return {
      enqueue: (order) => kron.enqueue(task, order),
      async drain(_count, fill) {
        await queue.resume();
        await fill?.();
        while (!(await isDrained())) await sleep(pollMs);
        await queue.pause();
      },
      async open() {
        await queue.resume();
        return runOne;
      },
    };
  };
  return { wide: await openLane("wide"), serial: await openLane("serial") };
}

function toArguments(role: Role): string[] {
  return [JSON.stringify(role)];
}

async function play(role: Role): Promise<void> {
  if (role.kind === "app") {
    const kron = new Kron({ ...role.options, logger: false });
    kron.task<Order>("wide", runJob);
    await kron.start();
  } else if (role.kind === "worker") {
    const worker = new Worker(role.url, { token: role.token, concurrency, logger: false });
    worker.task<Order>("wide", runJob);
    worker.task<Order>("serial", { concurrency: 1 }, runJob);
    await worker.run();
  } else {
    const sample = await measureRoute(await openAppRoute({}), role.jobCount);
    writeFileSync(`${role.samplePath}.part`, JSON.stringify(sample));
    renameSync(`${role.samplePath}.part`, role.samplePath);
  }
}

if (process.argv[1] === selfPath) await play(JSON.parse(process.argv[2] ?? ""));
