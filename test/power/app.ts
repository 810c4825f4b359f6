/** Looks up every job in the ledger. Then it either works until the power goes, or finishes what's due and exits. */

import { appendFileSync, writeFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { findInFiles } from "../host/erasure/markers.ts";
import { createOrder, createOrderError, type Order } from "../soak/order.ts";
import { Kron, type KronOptions } from "../support/shipped.ts";
import { type Fact, formatFact, readLedger } from "./ledger.ts";

export interface AppPlan {
  readonly goal: "work" | "drain";
  readonly options: KronOptions;
  /** Whether to keep enough large payloads waiting that they go to files. */
  readonly hasBacklog: boolean;
  /** Whether to remove and erase some of the cancelled jobs. */
  readonly isErasing: boolean;
  readonly ledgerPath: string;
  /** The file to create once the work is under way. */
  readonly workingPath: string;
  /** The first order's seed. A job's ID is its purpose and its order's seed, such as `due-17-job`. */
  readonly firstSeed: number;
}

const callerCount = 6;
const warmUpJobs = 20;

const plan = JSON.parse(process.argv[2] ?? "") as AppPlan;
// In a backlog, unwanted jobs wait until they're in a file, and then leave the delayed ones behind as stragglers.
const { purposes, paddingBytes, maxUnwanted } = plan.hasBacklog
  ? { purposes: ["due", "delayed", "unwanted", "unwanted", "unwanted"], paddingBytes: 200_000, maxUnwanted: 30 }
  : { purposes: ["due", "due", "due", "delayed", "unwanted"], paddingBytes: 0, maxUnwanted: 0 };

const note = (fact: Fact): void => appendFileSync(plan.ledgerPath, formatFact(fact));
const orderOf = (id: string) => ({ ...createOrder(Number(id.split("-")[1])), padding: "".padEnd(paddingBytes, id) });
const unwantedIds: string[] = [];
const unfinishedIds: string[] = [];
let jobCount = 0;
let isErasureRunning = false;

const kron = new Kron(plan.options);
const retry = { maxAttempts: 5, base: "10ms", maxInterruptions: 100 };
const ship = kron.task<Order, Order | undefined>("ship", { retry }, ({ payload, attempt, fencingToken, jobId: id }) => {
  note({ id, kind: "started", token: fencingToken });
  if (!isDeepStrictEqual(payload, orderOf(id))) note({ id, kind: "corrupt" });

  if (attempt === 1 && payload.seed % 10 === 0) throw createOrderError(payload);
  return plan.hasBacklog ? undefined : payload;
});
await kron.schedule("tick", { every: "1s" }, () => undefined);
await kron.start({ setup: lookUpJobs });

if (plan.goal === "work") await Promise.all(Array.from({ length: callerCount }, work));
else await Promise.all(unfinishedIds.map(awaitCompletion));
await kron.shutdown();

async function lookUpJobs(): Promise<void> {
  const facts = readLedger(plan.ledgerPath);
  for (const { id } of facts.filter(({ kind }) => kind === "erased").slice(-3))
    if (findInFiles(plan.options.dataDir as string, id).length > 0) note({ id, kind: "still stored" });

  for (const { id } of facts.filter(({ kind }) => kind === "enqueued")) {
    const job = await kron.jobs.get(id);
    if (!job) {
      note({ id, kind: "missing" });
      continue;
    }

    note({ id, kind: "found", state: job.state });
    if (id.startsWith("due") && job.state !== "completed") unfinishedIds.push(id);

    // Results are in the history, so pruning takes them. In a backlog, jobs return nothing.
    const hasResult = job.state === "completed" && !plan.hasBacklog && plan.options.history === undefined;
    const values = hasResult ? [job.payload, job.result] : [job.payload];
    if (!values.every((value) => isDeepStrictEqual(value, orderOf(id)))) note({ id, kind: "corrupt" });
  }
}

async function work(): Promise<never> {
  for (;;) {
    jobCount += 1;
    if (jobCount === warmUpJobs) writeFileSync(plan.workingPath, "");
    const seed = plan.firstSeed + jobCount;
    const purpose = purposes[seed % purposes.length];
    const id = `${purpose}-${seed}-job`;

    await ship.enqueue(orderOf(id), purpose === "due" ? { id } : { id, after: "5h" });
    note({ id, kind: "enqueued" });

    if (purpose === "due") await awaitCompletion(id);
    if (purpose === "unwanted") unwantedIds.push(id);
    if (unwantedIds.length > maxUnwanted) await cancel(unwantedIds.shift() as string);
  }
}

async function cancel(id: string): Promise<void> {
  note({ id, kind: "cancelling" });
  await kron.jobs.cancel(id);
  note({ id, kind: "cancelled" });
  if (plan.isErasing && !isErasureRunning) await erase(id);
}

/** The other callers keep working in the meantime. */
async function erase(id: string): Promise<void> {
  isErasureRunning = true;
  note({ id, kind: "removing" });
  await kron.jobs.remove(id);
  await kron.checkpoint();
  note({ id, kind: "erased" });
  isErasureRunning = false;
}

async function awaitCompletion(id: string): Promise<void> {
  const { state } = await kron.jobs.finished(id);
  if (state !== "completed") throw new Error(`${id} finished as ${state}`);
  note({ id, kind: "completed" });
}
