/**
 * Puts heavy load on a data directory until it's killed, and immediately reports each acknowledged change to its
 * parent. `run-process.ts` starts it as `node workload.js <plan as JSON>`.
 */

import { isKronError, Kron, type RunContext, type ScheduleOptions } from "../../src/index.ts";
import { liveRuns } from "../support/inspect.ts";
import { checkPayloads, churnPayloads, isPayloadJob, payloadTenant } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import type { Mark } from "./facts.ts";
import { faultyDisk } from "./faulty-disk.ts";
import type { ProcessPlan } from "./process-plan.ts";
import { farFutureOptions, randomBulkOptions, randomOptions, randomPadding } from "./random-options.ts";
import { reportFact } from "./report-fact.ts";
import { Requester } from "./requester.ts";
import { runtimeOptions } from "./runtime-options.ts";
import { survey } from "./survey.ts";
import { isWorkflow, Workflows } from "./workflows.ts";

const processPlan = JSON.parse(process.argv[2] ?? "") as ProcessPlan;
const random = new Seeded(processPlan.seed);
const ids = Array.from({ length: 12 }, (_, n) => `t${n}`);
/** Only these are triggered with a payload, because on a job it would replace the `Mark`. */
const alwaysRecurring = new Set(ids.slice(0, 4));
const maxBulk = 3_000;
const noop = (): void => undefined;
let markCount = 0;

const options = runtimeOptions(random, processPlan.plan);
reportFact({ kind: "options", syncsBeforeAck: options.durability !== "everysec" });
const kron = new Kron({
  ...options,
  ...(processPlan.disk !== undefined && {
    disk: faultyDisk(processPlan.disk, random, (fault) => reportFact({ kind: "disk", fault })),
  }),
  dataDir: processPlan.directory,
  logger: { debug: noop, info: noop, warn: noop, error: noop },
});
kron.on(
  "run",
  ({ type, jobId, timerId = jobId, runId, attempt, atMs, scheduledAtMs }) =>
    isWorkflow(timerId) || reportFact({ kind: "run", event: { type, timerId, runId, attempt, atMs, scheduledAtMs } }),
);
kron.on("missed", ({ timerId = "", ...event }) => reportFact({ kind: "missed", event: { timerId, ...event } }));
kron.on(
  "timer",
  (event) => isPayloadJob(event.timerId) || isWorkflow(event.timerId) || reportFact({ kind: "timer", event }),
);
kron.on("error", ({ code, message }) => reportFact({ kind: "failed", code, message }));
process.on("uncaughtException", (error) => reportError(error));
process.on("unhandledRejection", (error) => reportError(error));

const requester = new Requester(kron);
const workflows = new Workflows(kron, processPlan.seed, { isPruned: processPlan.plan.isPruned });
await main();

async function main(): Promise<void> {
  if (!processPlan.shouldDrain) for (const id of ids) if (random.chance(0.25)) void schedule(id);
  reportFact({ kind: "loaded" });
  try {
    await kron.start();
  } catch (error) {
    if (!isKronError(error)) throw error;
    reportFact({ kind: "failed", code: error.code, message: error.stack ?? error.message });
    return;
  }
  requester.onStarted();
  await survey(kron, reportFact);
  reportFact({ kind: "open" });
  await reregisterHandlers();
  if (processPlan.shouldDrain) return drain();
  void workflows.run(20, () => kron.state === "running");
  if (processPlan.plan.hasPayloadFiles) void churn();
  if (processPlan.closesAfterMs !== undefined) setTimeout(() => void close(), processPlan.closesAfterMs);
  if (processPlan.checkpointsAfterMs !== undefined)
    setTimeout(
      () => void requester.checkpoint({ isErasing: processPlan.seed % 2 === 0 }),
      processPlan.checkpointsAfterMs,
    );
  if (processPlan.plan.hasBulkLoad && random.chance(0.2)) {
    for (let n = random.int(500, maxBulk); n > 0; n--) {
      void requester.schedule(`b${n}`, randomBulkOptions(random, nextMark()), callback);
    }
  }
  // Runs until the parent kills this process or it shuts down.
  while (kron.state === "running" || kron.state === "failed") {
    for (let n = random.int(0, 4); n > 0; n--) sendRandomRequest();
    await sleep(random.int(1, 8));
  }
}

/** Keeps replacing large payloads, and reports once that's been enough to fill a file. */
async function churn(): Promise<void> {
  const first = random.int(0, 999);
  const churnWhile = (condition: () => boolean) => {
    const isRunning = (): boolean => kron.state === "running" && condition();
    const run = (offset: number) =>
      churnPayloads(kron.tenant(payloadTenant), { from: first + offset, pauseMs: 0 }, isRunning);
    return Promise.all([0, 12, 24, 36].map(run));
  };

  let turns = random.int(30, 60);
  await churnWhile(() => turns-- > 0);
  reportFact({ kind: "churned" });
  await churnWhile(() => true);
}

/** Re-registers handlers for existing timers, as a restarted app would. Some are left orphaned on purpose. */
async function reregisterHandlers(): Promise<void> {
  for (const { id, payload } of await kron.list()) {
    if (!processPlan.shouldDrain && random.chance(0.1)) continue;
    if ((await kron.status(id))?.state === "cancelled") continue;
    const { options, rule } = payload as Mark;
    const declared = { ...options, ...(rule.kind === "once" && { declare: true }) };
    void requester.schedule(id, { ...declared, payload: payload as Mark } as ScheduleOptions<Mark>, callback);
  }
}

async function callback(context: RunContext<Mark>): Promise<unknown> {
  const { timerId, runId, attempt, fencingToken: token, isManual, scheduledAt, dueAt } = context;
  reportFact({
    kind: "started",
    timerId,
    runId,
    attempt,
    token,
    isManual,
    scheduledMs: scheduledAt.getTime(),
    dueMs: dueAt.getTime(),
  });
  if (processPlan.shouldDrain || random.chance(0.3)) return { token };
  const { signal } = context;
  const ignoresAbort = random.chance(0.05);
  await Promise.race([
    sleep(random.int(0, 60)),
    new Promise((_, reject) => {
      if (!ignoresAbort) signal.addEventListener("abort", () => reject(signal.reason));
    }),
  ]);
  if (random.chance(0.25)) throw new Error("boom");
  return { token, fill: randomPadding(random) };
}

function sendRandomRequest(): void {
  const id = random.pick(ids);
  switch (random.int(0, 7)) {
    case 0:
      void requester.change("pause", id, () => kron.timers.pause(id));
      break;
    case 1:
    case 2:
      void requester.change("resume", id, () => kron.timers.resume(id));
      break;
    case 3: {
      const abort = random.chance(0.5);
      void requester.change("cancel", id, () => kron.timers.cancel(id, { abort }));
      break;
    }
    case 4:
    case 5:
      void requester.trigger(id, alwaysRecurring.has(id) && random.chance(0.7) ? randomPadding(random) : undefined);
      break;
    default:
      void schedule(id);
  }
}

function schedule(id: string): Promise<void> {
  // Before the start, stay in the future, because redeclaring the time of a job's last run doesn't request another run.
  const earliestMs = Date.now() + (kron.state === "new" ? 1 : -100);
  const timerOptions = randomOptions(random, nextMark(), earliestMs);
  if (alwaysRecurring.has(id) && (timerOptions.payload as Mark).rule.kind === "once") return schedule(id);
  return requester.schedule(id, timerOptions, callback);
}

function nextMark(): string {
  markCount += 1;
  return `${processPlan.seed}/${markCount}`;
}

/** Pauses all timers, waits until no runs or writes are pending, and shuts down. */
async function drain(): Promise<void> {
  if (processPlan.plan.hasPayloadFiles) await checkPayloads(kron.tenant(payloadTenant));
  for (const { id, state } of await kron.list()) {
    if (!["cancelled", "completed", "dead", "missed"].includes(state))
      void requester.change("pause", id, () => kron.timers.pause(id));
  }
  await workflows.drain();

  const hasUnfinishedRuns = async (): Promise<boolean> => (await liveRuns(kron)).length > 0;
  for (;;) {
    // A paused job starts no attempts, and a paused timer holds its waiting occurrence, so those would never finish.
    const runs = await liveRuns(kron);
    for (const { timerId } of runs) {
      const { state, payload } = (await kron.status(timerId)) ?? {};
      if (state !== "paused") continue;

      if ((payload as Mark).rule.kind === "once")
        await requester.change("resume", timerId, () => kron.timers.resume(timerId));
      else if (runs.every((run) => run.timerId !== timerId || (run.state === "waiting" && !run.isManual)))
        await requester.change("cancel", timerId, () => kron.timers.cancel(timerId));
    }

    // The log is ordered, so once this is durable, so is everything proposed before it.
    const wasBusy = requester.isBusy || (await hasUnfinishedRuns());
    await requester.schedule("fence", farFutureOptions(nextMark()), callback);
    if (!wasBusy && !(await hasUnfinishedRuns())) break;
    await sleep(10);
  }
  await survey(kron, reportFact);
  reportFact({ kind: "settled" });
  await close();
}

async function close(): Promise<void> {
  reportFact({ kind: "closing" });
  try {
    await kron.shutdown({ drain: random.int(0, 50) });
  } catch (error) {
    if (!isKronError(error)) throw error;
    // Abandoned runs are treated as lost. A disk that fails here has already reported a fault.
    if (error.code !== "KRON_SHUTDOWN_TIMEOUT")
      reportFact({ kind: "failed", code: error.code, message: error.message });
  }
  reportFact({ kind: "closed" });
}

/** Any call can be the one that a disk fault interrupts, even a read. The parent checks that there was such a fault. */
function reportError(error: unknown): void {
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  if (isKronError(error, "KRON_JOURNAL_FAILED")) reportFact({ kind: "failed", code: error.code, message });
  else reportFact({ kind: "unexpected-error", message });
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
