/**
 * One of several processes that share a database or a data directory. It enqueues jobs, changes its own timers, and
 * immediately reports each acknowledged change to its parent. `replicas.ts` starts it as
 * `node replica.js <plan as JSON>`.
 */

import { isKronError, Kron, type RunContext, type TenantKron } from "../../src/index.ts";
import { Database } from "../../src/postgres/database.ts";
import { poolWith } from "../postgres/pools.ts";
import { Ledger } from "../races/ledger.ts";
import { Racer } from "../races/racer.ts";
import { Sequencer } from "../races/sequencer.ts";
import { cancelHeldOccurrences, liveRuns, search } from "../support/inspect.ts";
import { listAll } from "../support/list-all.ts";
import { checkPayloads, churnPayloads, erase, payloadTenant } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { skewedClock } from "../support/skewed-clock.ts";
import { faultyDisk } from "./faulty-disk.ts";
import { PoolJobs } from "./pool-jobs.ts";
import { randomOptions } from "./random-options.ts";
import { checkReminders, defineReminders, runReminders } from "./reminders.ts";
import { type Change, onceRate, type RequestFact } from "./replica-checker.ts";
import { reportFact } from "./report-fact.ts";
import { Workflows } from "./workflows.ts";

/** A replica's configuration. */
export interface ReplicaPlan {
  /** The database URL, or undefined if the processes share `dataDir`. */
  readonly url: string | undefined;
  readonly dataDir: string;
  /** The path of the racing workload's ledger. */
  readonly ledger: string;
  /** Unique among replicas. */
  readonly name: string;
  readonly seed: number;
  /** Make no new requests, wait for all runs to finish, and report the final state. */
  readonly shouldDrain: boolean;
}

const { url, dataDir, ledger, name, seed, shouldDrain } = JSON.parse(process.argv[2] ?? "") as ReplicaPlan;
const random = new Seeded(seed);
const database = url === undefined ? undefined : Database.open(url);
const noop = (): void => undefined;
const log = (fields: object, message: string): void =>
  reportFact({
    kind: "log",
    message,
    reason: Object(fields).reason ?? Object(fields).err?.message,
    wasStandby: Object(fields).wasStandby,
  });
const logger = { debug: noop, info: log, warn: log, error: log };
/** With a data directory, half of the replicas get a disk that's briefly full. */
const full =
  shouldDrain || random.chance(0.5) ? undefined : { fromWrite: random.int(1, 2_000), times: random.int(1, 10) };
const diskPlan = { maxSyncDelayMs: 0, full, failsAtSync: undefined, diesAtOperation: undefined };
const skews = [0, 0, -3_600_000, -40_000, 2_000, 40_000, 3_600_000];
const clock = skewedClock(random.pick(skews));
/** How long the next handler blocks the event loop. When set, it's longer than the lease. */
let blockMs = 0;
/** The heartbeat thread can't copy this kind of pool, so a process that has one must not block past its lease. */
const hasCustomPool = url !== undefined && random.chance(0.3);
/** A custom clock or pool keeps the engine in the app's thread. */
const hasCustomClock = hasCustomPool || random.chance(0.3);
const kron = new Kron({
  ...(url === undefined
    ? { dataDir, disk: faultyDisk(diskPlan, random, noop), ipc: true }
    : {
        store: { ...(hasCustomPool ? { pool: poolWith("stream", url) } : { url }), lease: "2s" },
        ...(hasCustomClock && { clock }),
      }),
  logger,
  history: { count: 100_000 },
  // Small enough that the leader often writes a snapshot to the database.
  checkpoint: { records: random.int(50, 500), size: 65_536 },
});
const tenants = [null, "acme", "globex"] as const;
type Tenant = (typeof tenants)[number];
const jobCallers = 3;
const ownTimers = 3;
const rejectionCodes = [
  "KRON_TIMER_NOT_FOUND",
  "KRON_TIMER_STATE",
  "KRON_JOB_NOT_FOUND",
  "KRON_JOB_STATE",
  "KRON_CONFLICT",
  "KRON_BACKLOG_FULL",
  "KRON_LIMIT_REACHED",
  "KRON_DISK_FULL",
];
/** After these errors, the request may or may not have taken effect. */
const unknownOutcomeCodes = ["KRON_OUTCOME_UNKNOWN", "KRON_DISCONNECTED", "KRON_UNREACHABLE", "KRON_STOPPED"];
/** Startup errors to retry, as a service manager would. */
const retryableStartCodes = [
  "KRON_STORE_FAILED",
  "KRON_UNREACHABLE",
  "KRON_OUTCOME_UNKNOWN",
  "KRON_DIR_LOCKED",
  "KRON_DISK_FULL",
];
let markCount = 0;
/** Timers that no other process changes. */
const ownTimerIds = Array.from({ length: ownTimers }, nextMark);
/** The subset of `ownTimerIds` that are currently one-time timers. */
const ownJobIds = new Set<string>();

process.on("uncaughtException", reportError);
process.on("unhandledRejection", reportError);
process.on("SIGWINCH", () => {
  clock.aheadMs = random.pick(skews);
});
process.on("SIGURG", () => {
  if (!hasCustomPool) blockMs = random.int(2_500, 5_000);
});
const task = kron.task("work", { retry: { maxAttempts: 50, maxInterruptions: 1_000, base: 5, maxDelay: 50 } }, work);
kron.on("warning", ({ code }) => code === "KRON_CHANGES_LOST" && reportFact({ kind: "warned" }));
kron.on("warning", ({ message, cause }) => log({ err: cause }, message));
kron.task("once", { retry: false, rate: `${onceRate}/1s` }, work);
for (const tenant of tenants) {
  const options = {
    cron: "* * * * * *",
    misfire: "all",
    overlap: "queue",
    retry: { maxInterruptions: 1_000 },
  } as const;
  if (!shouldDrain) void timersFor(tenant).schedule("tick", { ...options, task: "work" });
}
defineReminders(kron);
const poolJobs = new PoolJobs(kron, `${dataDir}-pool.log`);
const racer = new Racer(kron, new Ledger(ledger), new Seeded(seed + 1));
const workflows = new Workflows(kron, seed + 3);
const sequencer =
  database &&
  new Sequencer({
    worker: kron,
    producer: new Kron({ store: url, role: "producer", logger }),
    database,
    ledger: new Ledger(ledger),
    random: new Seeded(seed + 2),
  });
await start();
if (shouldDrain) await drain();
else {
  void racer.race();
  void workflows.run(200, () => kron.state === "running");
  void churnPayloads(kron.tenant(payloadTenant), { from: seed }, () => kron.state === "running");
  void sequencer?.run();
  void poolJobs.run(name, new Seeded(seed + 5));
  for (let n = 0; n < jobCallers; n += 1) void repeat(enqueueJobs);
  for (let n = 0; n < ownTimers; n += 1) void repeat(() => change(n));
  void repeat(maybeCheckpoint);
  if (url !== undefined) void runReminders(kron, new Seeded(seed + 4));
}

/** Retries while the database is down or no process can become leader. */
async function start(): Promise<void> {
  for (let attach = false; ;) {
    try {
      return await kron.start({ signals: true, attach });
    } catch (error) {
      attach = url === undefined;
      if (!isKronError(error) || !retryableStartCodes.includes(error.code)) throw error;
      await sleep(100);
    }
  }
}

async function repeat(step: () => Promise<void>): Promise<void> {
  while (kron.state === "running") {
    await step();
    await sleep(random.int(0, 30));
  }
}

/** Occasionally erases, or in a database, writes a snapshot, which replaces entries. */
async function maybeCheckpoint(): Promise<void> {
  // This can fail in many ways while the database is down.
  if (random.chance(0.005)) await erase(kron).then(() => reportFact({ kind: "erased" }), noop);
  else if (url !== undefined && random.chance(0.01)) await kron.checkpoint().catch(noop);
}

/** An attached app combines the jobs that it enqueues together. */
async function enqueueJobs(): Promise<void> {
  await Promise.all(Array.from({ length: random.chance(0.1) ? 10 : 1 }, enqueueJob));
}

/** Enqueues a job, sometimes in a transaction that may be rolled back. */
async function enqueueJob(): Promise<void> {
  const tenant = random.pick(tenants);
  const task = random.chance(0.1) ? "once" : "work";
  const mark = `${task} ${nextMark()}`;
  reportFact({ kind: "enqueuing", mark, atMs: Date.now() });
  if (database !== undefined && random.chance(0.3)) return enqueueInTransaction(database, tenant, task, mark);
  const requestFact = { kind: "job" as const, mark, status: "requested" as const, timer: "" };
  await request(requestFact, async () => {
    const job = await timersFor(tenant).enqueue(task, mark);
    requestFact.timer = `${tenant}/${job.id}`;
    if (random.chance(0.2)) void reportResult(mark, job.finished());
  });
}

async function enqueueInTransaction(database: Database, tenant: Tenant, task: string, mark: string): Promise<void> {
  const isRolledBack = random.chance(0.2);
  const rollback = new Error("Deliberate rollback");
  reportFact({ kind: "job", mark, status: isRolledBack ? "rolled-back" : "requested" });
  try {
    const { id } = await database.transaction(async (query) => {
      const job = await timersFor(tenant)
        .within((statement) => query(statement))
        .enqueue(task, mark);
      if (isRolledBack) throw rollback;
      return job;
    });
    reportFact({ kind: "job", mark, status: "acknowledged", timer: `${tenant}/${id}` });
  } catch (error) {
    // Any other error means that the database is down.
    if (error !== rollback) await sleep(20);
  }
}

/** Reports the result of `finished` for a job. */
async function reportResult(mark: string, finished: Promise<{ readonly result: unknown }>): Promise<void> {
  try {
    reportFact({ kind: "result", mark, token: (await finished).result });
  } catch (error) {
    if (isKronError(error, "KRON_JOB_NOT_FOUND")) reportFact({ kind: "not-found", mark });
    else if (!isKronError(error) || !unknownOutcomeCodes.includes(error.code)) reportError(error);
  }
}

/** Changes a timer that no other process changes. */
async function change(index: number): Promise<void> {
  const id = ownTimerIds[index] ?? "";
  const applyChange = (action: Change, work: () => Promise<unknown>): Promise<void> =>
    request({ kind: "change", id, action, status: "requested", isJob: ownJobIds.has(id) }, work);
  switch (random.int(0, 5)) {
    case 0:
      return applyChange("paused", () => kron.timers.pause(id));
    case 1:
      return applyChange("active", () => kron.timers.resume(id));
    case 2:
      return applyChange("cancelled", () => kron.timers.cancel(id));
    case 3: {
      const mark = nextMark();
      const trigger = () => kron.timers.trigger(id, { payload: { requestMark: mark, mark } });
      // Triggering a finished job reactivates it and replaces its payload.
      return ownJobIds.has(id) ? applyChange({ mark }, trigger) : request(undefined, trigger);
    }
    default: {
      const mark = nextMark();
      const options = randomOptions(random, mark, Date.now()) as Parameters<typeof task.schedule>[1];
      return applyChange({ mark }, async () => {
        await task.schedule(id, options);
        if ("after" in options || "at" in options) ownJobIds.add(id);
        else ownJobIds.delete(id);
      });
    }
  }
}

/** Reports a request, runs `work`, and reports the result. */
async function request(requestFact: RequestFact | undefined, work: () => Promise<unknown>): Promise<void> {
  const reportStatus = (status: RequestFact["status"]): void => requestFact && reportFact({ ...requestFact, status });
  reportStatus("requested");
  try {
    const { changed } = Object(await work());
    reportStatus(changed === false ? "unchanged" : "acknowledged");
  } catch (error) {
    if (!isKronError(error)) return reportError(error);
    if (rejectionCodes.includes(error.code)) return reportStatus("rejected");
    if (!unknownOutcomeCodes.includes(error.code)) return reportError(error);
    // The change may still take effect, so switch to a new timer.
    if (requestFact?.kind === "change") ownTimerIds[ownTimerIds.indexOf(requestFact.id)] = nextMark();
  }
}

async function work({
  timerId,
  tenant,
  runId,
  attempt,
  fencingToken: token,
  idempotencyKey: key,
  payload,
  signal,
}: RunContext): Promise<number> {
  const mark = typeof payload === "string" ? payload : undefined;
  const requestMark = mark ?? (Object(payload) as { readonly requestMark?: string }).requestMark;
  reportFact({ kind: "identifiers", key, runId, token, requestMark, atMs: Date.now() });
  reportFact({ kind: "started", run: runKey(tenant, timerId, runId), attempt, token, mark });
  const finish = (): number => {
    // After an abort, Kron has already decided to repeat the work. Other timers may time out before the signal arrives.
    if (!signal.aborted && (mark !== undefined || timerId === "tick"))
      reportFact({ kind: "finished", by: name, run: runKey(tenant, timerId, runId), attempt });
    return token;
  };
  if (blockMs > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs);
  blockMs = 0;
  if (shouldDrain || random.chance(0.5)) return finish();
  // Make some runs long enough to be in progress when a fault hits.
  const workMs = random.int(0, random.chance(0.3) ? 1_000 : 60);
  await Promise.race([sleep(workMs), new Promise((resolve) => signal.addEventListener("abort", resolve))]);
  if (random.chance(0.2)) throw new Error("boom");
  return finish();
}

/** Waits for all enqueued jobs to finish, and reports the final state. */
async function drain(): Promise<void> {
  const outboxQuery = `select count(*)::int as count, max(error) as error from kron.outbox`;
  while (database !== undefined) {
    const [row] = (await database.query(outboxQuery)).rows;
    if (row?.error) reportError(new Error(`The outbox contains a rejected job: ${row.error}`));
    if (row?.count === 0) break;
    await sleep(100);
  }
  for (const tenant of tenants) {
    const scoped = timersFor(tenant);
    for (const { id, state, payload } of await listAll(scoped)) {
      const isJob = typeof payload === "string";
      const { mark, rule } = (payload ?? {}) as { readonly mark?: string; readonly rule?: { readonly kind: string } };
      const [lastRun] = !isJob && state === "cancelled" && rule?.kind === "once" ? await scoped.timers.history(id) : [];
      if (!isJob) reportFact({ kind: "timer", id, state, mark, wasReplaced: lastRun?.reason === "replaced" });
      // `pause` rejects if the timer has finished.
      if (!isJob)
        await scoped.timers.pause(id).catch((error) => isKronError(error, "KRON_TIMER_STATE") || reportError(error));
    }
    // A job is `waiting` while its task is at its rate limit.
    const isPending = ({ state }: { readonly state: string }): boolean => state === "scheduled" || state === "waiting";
    while (
      (await liveRuns(kron, tenant)).length > 0 ||
      (await scoped.list()).some(isPending) ||
      (await scoped.jobs.count("scheduled waiting")) > 0
    ) {
      await resumeHeldJobs(tenant);
      await cancelHeldOccurrences(scoped);
      await sleep(100);
    }
    const searchCounts = await countSearchResults(tenant);
    for (const { id } of await listAll(scoped)) {
      const handle = (await scoped.timers.get(id)) ? scoped.timers : scoped.jobs;
      for (const { runId, outcome, result, scheduledAtMs, lastScheduledAtMs, startedAtMs } of await handle.history(id, {
        limit: 100_000,
      })) {
        const times = { firstMs: scheduledAtMs, lastMs: lastScheduledAtMs, startedMs: startedAtMs };
        const run = runId && runKey(tenant, id, runId);
        const foundCount = searchCounts.get(`${id} ${runId}`) ?? 0;
        if (run && foundCount !== 1) reportError(new Error(`Search found ${run} ${foundCount} times`));
        reportFact({ kind: "row", timer: `${tenant}/${id}`, run, outcome, token: result, ...times });
      }
    }
  }
  await checkPayloads(kron.tenant(payloadTenant));
  if (url !== undefined) await checkReminders(kron);
  await poolJobs.drain({ mayRollBack: url !== undefined });
  await workflows.drain();
  await racer.drain();
  await sequencer?.drain();
  await kron.shutdown();
  await database?.close();
}

/** Pausing a job also holds its retry. One that was running doesn't show as `paused` until that attempt fails. */
async function resumeHeldJobs(tenant: Tenant): Promise<void> {
  const scoped = timersFor(tenant);
  for (const { id, state, options } of await scoped.list()) {
    const isHeld = state === "paused" && (options.after ?? options.at) !== undefined;
    if (isHeld && (await liveRuns(kron, tenant)).some(({ timerId }) => timerId === id))
      await scoped.timers.resume(id).catch((error) => isKronError(error, "KRON_TIMER_STATE") || reportError(error));
  }
}

/** How often a search finds each finished run, keyed by timer ID and run ID. */
async function countSearchResults(tenant: Tenant): Promise<ReadonlyMap<string, number>> {
  const counts = new Map<string, number>();
  for (let cursor: string | undefined; ;) {
    const { items, next, isDamaged } = await search(kron, {
      tenant: tenant ?? "",
      state: ["finished"],
      limit: 1_000,
      cursor,
    });
    if (isDamaged) reportError(new Error("Search reports damaged history"));
    for (const key of items.map(({ timerId, runId }) => `${timerId} ${runId}`))
      counts.set(key, (counts.get(key) ?? 0) + 1);
    if (next === undefined) return counts;
    cursor = next;
  }
}

function runKey(tenant: string | null, timerId: string, runId: string): string {
  return `${tenant}/${timerId} ${runId}`;
}

function timersFor(tenant: Tenant): TenantKron {
  return tenant === null ? kron : kron.tenant(tenant);
}

function nextMark(): string {
  markCount += 1;
  return `${name}/${markCount}`;
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function reportError(error: unknown): void {
  reportFact({
    kind: "unexpected-error",
    message: error instanceof Error ? (error.stack ?? error.message) : String(error),
  });
}
