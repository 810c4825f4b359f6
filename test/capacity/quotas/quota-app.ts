/**
 * Tries every quota in one mode, and prints each outcome. Its arguments are the mode, a data directory or
 * a PostgreSQL URL, and optionally some text from the quotas' names.
 */

import { mkdirSync } from "node:fs";
import { quiet } from "../../../scripts/harness/quiet.ts";
import { Client, Worker } from "../../../src/client.ts";
import { Kron, type RunContext } from "../../../src/index.ts";
import { adminToken, ServerRig } from "../../client/server-rig.ts";
import { type Caller, callerQuotas } from "./caller-quotas.ts";
import { emptyObjects, type HandlerQuota, handlerQuotas, type Probe, probe } from "./handler-quotas.ts";
import { type Api, formatOutcome, isForMode, type Mode, nameOf, outcomeOf, type Quota } from "./quota.ts";

const [mode, storage, filter = ""] = process.argv.slice(2) as [Mode, string, string?];
/** There's room for every idle probe, and one more. */
const concurrency = 8;
/** It includes whatever the caller does before it reaches the limit. */
const maxRefusalCpuMs = 30_000;
const noop = (): void => undefined;

async function openApp(): Promise<Caller> {
  const isShared = mode === "PostgreSQL";
  const options = { logger: quiet, ...(isShared ? { store: storage } : { dataDir: storage }) };
  if (isShared) await new Kron(options).start();

  const kron = new Kron(options);
  kron.task("child", { concurrency: 100 }, noop);
  kron.task("large", () => emptyObjects);
  kron.queue("limited", { concurrency: 1 });
  if (mode === "module") {
    const module = new URL("./handler-quotas.js", import.meta.url);
    kron.task("probe", { concurrency, module, export: "probe", maxHeap: "256MB" });
  } else kron.task("probe", { concurrency }, (context: RunContext<Probe>) => probe(context, kron));
  await kron.start();

  const producer = isShared && new Kron({ ...options, role: "producer" });
  return { api: kron, tenant: (name) => kron.tenant(name), ...(producer && { producer }) };
}

async function openWorker(): Promise<Caller> {
  mkdirSync(storage, { recursive: true });
  const server = new ServerRig(storage);
  await server.start();

  const options = { token: adminToken, deadline: "2m" };
  const api = new Client(server.address, options) as Api;
  const createWorker = () => new Worker(server.address, { token: adminToken, logger: quiet, concurrency: 100 });
  void createWorker()
    .queue("limited", { concurrency: 1 })
    .task("child", noop)
    .task("large", () => emptyObjects)
    .task("probe", (context: RunContext<Probe>) => probe(context, api))
    .run();
  return { api, createWorker, tenant: (tenant) => new Client(server.address, { ...options, tenant }) as Api };
}

async function runInHandler(quota: HandlerQuota, size: number): Promise<string> {
  const { api } = caller;
  const job = await api.enqueue("probe", { name: nameOf(quota), size });
  const { state, error, result } = await job.finished();
  const [run] = await api.jobs.history(job.id);

  // A refusal is final, so it takes one attempt.
  if (state !== "completed") return run?.failures.length === 1 ? String(error?.code) : `retried: ${error?.message}`;
  if (run !== undefined && quota.isCut?.(run, size)) return "cut";
  return typeof result === "string" ? result : "ok";
}

async function report(quota: Quota, size: number, run: () => Promise<string>): Promise<void> {
  const start = process.cpuUsage();
  const outcome = await run();
  const { user, system } = process.cpuUsage(start);

  const isSlow = outcome !== "ok" && !quota.isIdle && user + system > maxRefusalCpuMs * 1_000;
  console.log(formatOutcome(quota, size, isSlow ? `${outcome}, but too slowly` : outcome));
}

const caller = await (mode === "Worker" ? openWorker() : openApp());
const isWanted = (quota: Quota): boolean => isForMode(quota, mode) && nameOf(quota).includes(filter);

const idle: Promise<void>[] = [];
for (const quota of handlerQuotas.filter(isWanted).sort((a, b) => Number(b.isIdle ?? 0) - Number(a.isIdle ?? 0))) {
  for (const size of quota.sizes) {
    const reported = report(quota, size, () => runInHandler(quota, size));
    if (quota.isIdle) idle.push(reported);
    else await reported;
  }
}
await Promise.all(idle);

for (const quota of mode === "module" ? [] : callerQuotas.filter(isWanted))
  for (const size of quota.sizes) await report(quota, size, () => outcomeOf(() => quota.run(size, caller)));

// The data is about to be deleted.
process.exit(0);
