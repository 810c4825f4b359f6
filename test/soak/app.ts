/**
 * One process of a `Fleet`: an app with a light, steady mix of timers and queues. It reports every acknowledgment and
 * execution to its parent, which keeps the ledger.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { isDeepStrictEqual } from "node:util";
import { measureHeaps } from "../../scripts/harness/heap.ts";
import type * as Package from "../../src/index.ts";
import { activeJobs, cancelHeldOccurrences, search } from "../support/inspect.ts";
import { addPayloads, checkPayloads, churnPayloads, payloadTenant } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { onceRate, type ReplicaFact } from "../torture/replica-checker.ts";
import { reportFact } from "../torture/report-fact.ts";
import type { WorkflowFact } from "../torture/workflow-checker.ts";
import { Workflows } from "../torture/workflows.ts";
import { createOrder, createOrderError, type Order } from "./order.ts";

export interface AppPlan {
  /** Unique among all processes, including those that have exited. */
  readonly name: string;
  readonly seed: number;
  /** The entry point of the Kron build to load. */
  readonly library: string;
  readonly options: Package.KronOptions;
  readonly hasWorkflows: boolean;
}

/** One line of an app's report. `delayMs` is how long after its due time a job started. */
export type AppFact = ReplicaFact | WorkflowFact | { readonly kind: "latency"; readonly delayMs: number };

/** The requests that the fleet can make. */
export type AppMethods = typeof methods;

const { name, seed, library, options, hasWorkflows } = JSON.parse(process.argv[2] ?? "") as AppPlan;
const { Kron, isKronError } = (await import(pathToFileURL(library).href)) as typeof Package;
const report = reportFact<AppFact>;
const random = new Seeded(seed);
const kron = new Kron(options);
const workflows = hasWorkflows ? new Workflows(kron, seed) : undefined;
const tenants = [kron, kron.tenant("acme")];
const retry = { maxAttempts: 50, maxInterruptions: 1_000, base: 100, maxDelay: 1_000 };
/** After these errors, a request may or may not have taken effect. */
const unknownOutcomeCodes = ["KRON_OUTCOME_UNKNOWN", "KRON_UNREACHABLE", "KRON_STOPPED"];
let churn: Promise<void> | undefined;
let jobCount = 0;
let isGeneratingLoad = true;

const methods = {
  async isLeader() {
    try {
      return /^kron_leader 1$/m.test(await kron.metrics({ maxTimers: 0 }));
    } catch (error) {
      // After a slow failover, a follower may still be waiting to reconnect.
      if (isKronError(error, "KRON_UNREACHABLE")) return false;
      throw error;
    }
  },

  async memory() {
    return { ...(await measureHeaps()), rssBytes: process.memoryUsage.rss() };
  },

  /** Returns the history since `sinceMs`. */
  async rows(sinceMs: number) {
    const rows: Extract<ReplicaFact, { kind: "row" }>[] = [];
    for (const tenant of ["", "acme"]) {
      let cursor: string | undefined;
      do {
        const page = await search(kron, {
          tenant,
          state: ["finished"],
          since: new Date(sinceMs).toISOString(),
          limit: 1_000,
          cursor,
        });
        if (page.isDamaged) throw new Error("Search reports damaged history");
        for (const { tenant, timerId, entry } of page.items) {
          const { runId, outcome, result, scheduledAtMs, lastScheduledAtMs, startedAtMs } =
            entry as Package.HistoryEntry;
          const timer = `${tenant}/${timerId}`;
          const times = { firstMs: scheduledAtMs, lastMs: lastScheduledAtMs, startedMs: startedAtMs };
          rows.push({ kind: "row", timer, run: runId && `${timer} ${runId}`, outcome, token: result, ...times });
        }
        cursor = page.next;
      } while (cursor !== undefined);
    }
    return rows;
  },

  async addPayloads() {
    await addPayloads(kron.tenant(payloadTenant));
    await kron.checkpoint();
  },

  async churnPayloads() {
    const isRunning = (): boolean => isGeneratingLoad && kron.state === "running";
    churn = churnPayloads(kron.tenant(payloadTenant), { from: random.int(0, 999), pauseMs: 2_000 }, isRunning);
  },

  checkPayloads: () => checkPayloads(kron.tenant(payloadTenant)),

  async stopLoad() {
    isGeneratingLoad = false;
    await Promise.all([load, churn]);
    for (const { timers } of tenants) await timers.pause("tick");
  },

  async isIdle() {
    await workflows?.drain();
    await Promise.all(tenants.map(cancelHeldOccurrences));
    const counts = await Promise.all(["mail", "reports", "once"].map((queue) => kron.queue(queue).counts()));
    const runs = await Promise.all(tenants.map((timers) => activeJobs(timers)));
    return runs.flat().length === 0 && counts.every(({ waiting, scheduled }) => waiting + scheduled === 0);
  },
};

kron.queue("mail", { concurrency: 8, groupConcurrency: 2, retry });
kron.queue("reports", { globalConcurrency: 4, retry });
kron.task("email", { queue: "mail" }, work);
kron.task("report", { queue: "reports" }, work);
kron.task("once", { retry: false, rate: `${onceRate}/1s` }, work);
kron.task("tick", { retry }, work);
for (const [index, timers] of tenants.entries()) {
  const schedule = index === 0 ? { cron: "* * * * * *" } : { every: "1s" };
  await timers.schedule("tick", { ...schedule, task: "tick", misfire: "all", overlap: "queue" });
}
await kron.start({ signals: true }).catch((error) => {
  if (!isKronError(error, "KRON_DIR_LOCKED")) throw error;
  return kron.start({ signals: true, attach: true });
});
// Any unexpected rejection crashes the app, which the fleet reports.
const load = Promise.all([keepEnqueuing(), workflows?.run(1_000, () => isGeneratingLoad && kron.state === "running")]);
process.on("disconnect", () => process.exit(1));
process.on("message", async ([method, argument]: [keyof AppMethods, number]) => {
  process.send?.((await methods[method](argument)) ?? null);
});
process.send?.("started");

async function keepEnqueuing(): Promise<void> {
  for (; isGeneratingLoad && kron.state === "running"; await sleep(random.int(0, 250))) {
    await (random.chance(0.1) ? enqueueAndCancel() : enqueue()).catch((error) => {
      if (!isKronError(error) || !unknownOutcomeCodes.includes(error.code)) throw error;
    });
  }
}

async function enqueue(): Promise<void> {
  const task = random.chance(0.8) ? "email" : random.pick(["report", "report", "once"]);
  const mark = `${task} ${name}/${++jobCount}`;
  const timers = random.pick(tenants);
  const after = random.chance(0.2) ? random.int(1, 3_000) : undefined;
  report({ kind: "enqueuing", mark, atMs: Date.now() });
  // Groups come and go, as customers would.
  const group = `customer-${Math.floor(Date.now() / 2_000) + random.int(0, 5)}`;
  const order = createOrder(random.int(0, 2 ** 30));
  const { id } = await timers.enqueue(task, { mark, order }, { after, group, priority: random.int(0, 3) });
  report({ kind: "job", mark, status: "acknowledged", timer: `${timers === kron ? null : "acme"}/${id}` });
}

async function enqueueAndCancel(): Promise<void> {
  const { id } = await kron.enqueue("reminder", { order: createOrder(random.int(0, 2 ** 30)) }, { after: "30d" });
  await kron.jobs.cancel(id);
}

/** Returns the fencing token, so that a run's result identifies the attempt that produced it. */
async function work(context: Package.RunContext): Promise<number> {
  const { tenant, timerId, runId, attempt, fencingToken: token, idempotencyKey: key, payload } = context;
  // A timer's runs have no payload.
  const { mark, order = createOrder(token) } = (payload ?? {}) as { mark?: string; order?: Order };
  const run = `${tenant}/${timerId} ${runId}`;
  report({ kind: "identifiers", key, runId, token, requestMark: mark, atMs: Date.now() });
  report({ kind: "started", run, attempt, token, mark });
  if (attempt === 1) report({ kind: "latency", delayMs: Date.now() - context.scheduledAt.getTime() });
  if (!isDeepStrictEqual(order, createOrder(order.seed)))
    report({ kind: "unexpected-error", message: `Job ${mark} received a different payload than it was given` });

  // Make some runs long enough to be in progress when a process exits.
  await sleep(random.int(0, random.chance(0.2) ? 1_000 : 50));
  if (context.maxAttempts > 1 && random.chance(0.1)) throw createOrderError(order);
  if (!context.signal.aborted) report({ kind: "finished", by: name, run, attempt });
  return token;
}
