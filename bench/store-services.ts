/** Takeovers between supervisors, and between servers, on PostgreSQL. This file is also the supervised app. */

import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { Kron } from "kron-scheduler";
import { Client } from "kron-scheduler/client";
import { until } from "../scripts/harness/deadline.ts";
import { freePort } from "../scripts/harness/free-port.ts";
import { repositoryPath } from "../scripts/harness/repository-path.ts";
import { type Sample, timeMs } from "./workload.ts";

const selfPath = fileURLToPath(import.meta.url);
const token = randomUUID();

export async function measureSupervisors(directory: string, store: string, count: number): Promise<Sample[]> {
  const start = async () => {
    const service = await startService(directory, store, (port) => ["supervise", selfPath, port]);
    const enqueue = async () => Number(await (await fetch(service.url)).text());
    return { ...service, enqueue, appPid: await until(() => enqueue().catch(() => undefined), "the app is serving") };
  };

  const samples: Sample[] = [];
  let leader = await start();
  while (samples.length < count) {
    const follower = await start();
    leader.child.kill("SIGKILL");
    process.kill(leader.appPid, "SIGKILL");
    samples.push({ failover: await timeMs(follower.enqueue) });
    leader = follower;
  }

  // The app isn't in this process's group, so only its supervisor can stop it.
  leader.child.kill();
  await once(leader.child, "exit");
  return samples;
}

export async function measureServers(directory: string, store: string, count: number): Promise<Sample[]> {
  const start = async (expected: string) => {
    const service = await startService(directory, store, (port) => ["server", "start", "--http", `127.0.0.1:${port}`]);
    await until(() => service.output().includes(expected), "the server has started");
    return service;
  };

  const samples: Sample[] = [];
  let active = await start("listening");
  while (samples.length < count) {
    const standby = await start("Standing by");
    const client = new Client([active.url, standby.url], { token });
    await client.enqueue("work");

    active.child.kill("SIGKILL");
    samples.push({ failover: await timeMs(() => client.enqueue("work")) });
    await client.close();
    active = standby;
  }

  active.child.kill("SIGKILL");
  return samples;
}

async function startService(directory: string, store: string, argsFor: (port: string) => string[]) {
  const port = String(await freePort());
  const env = { ...process.env, KRON_STORE: store, KRON_HOME: join(directory, port), KRON_CLUSTER_TOKEN: token };
  const child = spawn(process.execPath, [repositoryPath("dist/lib/kron.js"), ...argsFor(port)], { env });

  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (bytes) => (output += bytes));
  return { child, url: `http://127.0.0.1:${port}`, output: () => output };
}

if (process.argv[1] === selfPath) {
  const kron = new Kron();
  await kron.start();
  createServer(async (_request, response) => {
    await kron.enqueue("work");
    response.end(String(process.pid));
  }).listen(Number(process.argv[2]), "127.0.0.1");
}
