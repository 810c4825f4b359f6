/**
 * One board's app in an embedded cluster, controlled by `embedded-lab.ts`. It writes what it observes to a ledger
 * outside of Kron.
 */

import { appendFileSync } from "node:fs";
import { Ledger } from "../races/ledger.ts";
import { Racer } from "../races/racer.ts";
import { cancelHeldOccurrences, liveRuns } from "../support/inspect.ts";
import { addPayloads, checkPayloads, churnPayloads, payloadTenant } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { isKronError, Kron, type KronOptions, type RunContext } from "../support/shipped.ts";
import type { WorkflowFact } from "../torture/workflow-checker.ts";
import { Workflows } from "../torture/workflows.ts";

/** One line of the ledger. */
export type LedgerLine =
  | WorkflowFact
  | { readonly kind: "acknowledged"; readonly timerId: string }
  | ({ readonly kind: "executed"; readonly monotonicMs: number; readonly scheduledAtMs: number } & Pick<
      RunContext,
      "timerId" | "runId" | "attempt" | "fencingToken"
    >);

/** The requests that the lab can make. */
export type AppMethods = typeof methods;

const [ledger = "", options = "", raceLedger, raceSeed] = process.argv.slice(2);
const kron = new Kron(JSON.parse(options) as KronOptions);
const racer =
  raceLedger === undefined ? undefined : new Racer(kron, new Ledger(raceLedger), new Seeded(Number(raceSeed)));
const retry = { maxAttempts: 1_000, maxInterruptions: 1_000, base: 10, backoff: "fixed" } as const;
const transientCodes = ["KRON_UNREACHABLE", "KRON_OUTCOME_UNKNOWN", "KRON_STOPPED", "KRON_DISK_FULL"];
const loadPauseMs = 200;
let load: Promise<void> | undefined;
let churn: Promise<void> | undefined;
let workflowLoad: Promise<void> | undefined;
let isLoading = false;

const record = (line: LedgerLine): void => appendFileSync(ledger, `${JSON.stringify(line)}\n`);
const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const workflows = racer && new Workflows(kron, Number(raceSeed), { report: record });

/** Returns the fencing token, so that a run's result identifies the attempt that produced it. */
async function note({ timerId, runId, attempt, fencingToken, scheduledAt }: RunContext): Promise<number> {
  // Every process on the machine shares the monotonic clock, and the clock faults leave it alone.
  const monotonicMs = Number(process.hrtime.bigint()) / 1e6;
  record({
    kind: "executed",
    timerId,
    runId,
    attempt,
    fencingToken,
    scheduledAtMs: scheduledAt.getTime(),
    monotonicMs,
  });
  // Stay busy for long enough that a fault catches some runs midway.
  if (isLoading) await pause(fencingToken % 200);
  return fencingToken;
}

/** Resolves to the job's ID, or to undefined if the cluster didn't acknowledge it. */
async function enqueue(): Promise<string | undefined> {
  try {
    const { id } = await kron.enqueue("note");
    record({ kind: "acknowledged", timerId: id });
    return id;
  } catch (error) {
    if (isKronError(error) && transientCodes.includes(error.code)) return undefined;
    throw error;
  }
}

/** The second and third jobs of each round share a call. */
async function keepEnqueuing(): Promise<void> {
  for (; isLoading && kron.state === "running"; await pause(3 * loadPauseMs))
    await Promise.all([enqueue(), enqueue(), enqueue()]);
}

const methods = {
  enqueue,
  finished: async (id: string) => (await kron.jobs.finished(id)).state,
  history: (id: string) => (id === "tick" ? kron.timers : kron.jobs).history(id, { limit: 10_000 }),
  /** Schedules a job that's only due if a clock is wrong. */
  scheduleLater: async (id: string) => (await kron.schedule(id, { task: "note", after: "3h" })).action,
  async startLoad(everyMs: number) {
    isLoading = true;
    await kron.schedule(
      "tick",
      { every: everyMs, retry, overlap: "allow", misfire: "all", history: { count: 10_000 } },
      note,
    );
    load ??= keepEnqueuing();
    if (racer !== undefined)
      churn ??= churnPayloads(
        kron.tenant(payloadTenant),
        { from: Number(raceSeed), pauseMs: 400, isRemoving: true },
        () => isLoading && kron.state === "running",
      );
    workflowLoad ??= workflows?.run(400, () => isLoading && kron.state === "running");
    void racer?.race();
  },
  async stopLoad() {
    isLoading = false;
    await Promise.all([load, churn, workflowLoad, racer?.stop()]);
    if ((await kron.status("tick"))?.state !== "paused") await kron.timers.pause("tick");
    await cancelHeldOccurrences(kron);
  },
  /** Blocks the event loop, like a CPU-bound handler. */
  block: async (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms),
  addPayloads: () => addPayloads(kron.tenant(payloadTenant)),
  checkPayloads: () => checkPayloads(kron.tenant(payloadTenant)),
  drainRaces: async () => racer?.drain(),
  drainWorkflows: async () => workflows?.drain(),
  runCount: async () => (await liveRuns(kron)).length,
};

kron.task("note", { retry }, note);
const started = kron.start({ signals: true });
process.on("disconnect", () => process.exit(1));
// An unexpected rejection crashes the app, which fails the test. Node.js would only print the reason if it's an error.
process.on("unhandledRejection", (cause) => {
  throw new Error("Unhandled rejection", { cause });
});
process.on("message", async ([callId, name, argument]: [number, keyof AppMethods, never]) => {
  await started;
  process.send?.([callId, await methods[name](argument)]);
});
await started;
