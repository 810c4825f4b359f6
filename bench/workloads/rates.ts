import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Kron } from "kron-scheduler";
import { createPayload, type Payload } from "../peers/peer.ts";
import { startWithBacklog } from "../start-with-backlog.ts";
import { type Context, rssMb, type Sample, type Workload } from "../workload.ts";

const limit = 20_000;
const windowMs = 1_000;
/** An occurrence becomes a logged run after ten seconds, and then the log has to catch up. */
const timerWaitMs = 20_000;
const leadMs = 3_000;

interface Start {
  readonly atMs: number;
  readonly cost: number;
}

export const workload: Workload = {
  name: "rates",
  title: "Waiting for a rate",
  description: `Both rows have 2 KB payloads.

- **Costs:** 400 jobs each cost up to 5% of \`rate: "${limit}/1s"\`. The busiest window is the most that started within any one second, by the
  logged times. Handlers are called a little later, and not all equally late.
- **Timers** come due together, and wait for ${timerWaitMs / 1_000} seconds, until the rate is raised. The bytes are what that wait adds to the heap and buffers.`,
  columns: {
    used: { title: "Rate used", unit: "%" },
    peak: { title: "Busiest window", unit: "%" },
    handlerPeak: { title: "As handlers see it", unit: "%" },
    ran: { title: "Timers that ran", unit: "%" },
    bytes: { title: "Bytes per waiting timer", unit: "" },
    rss: { title: "Total RSS", unit: "MB" },
  },
  rows: { costs: "Varied costs", timers: "100,000 timers" },
  measure: (row, context) => (row === "costs" ? measureCosts(context) : measureTimers(context)),
};

async function measureCosts(context: Context): Promise<Sample> {
  // Even a smoke test has to fill several windows.
  const count = Math.max(120, 400 * context.scale);
  const costOf = (n: number): number => 1 + ((n * 7_561) % (0.05 * limit - 1));
  const kron = await startWithBacklog(context, count, (n) => ({ payload: createPayload(n, 2), cost: costOf(n) }));

  const calls: (Start & { readonly jobId: string })[] = [];
  await new Promise<void>((resolve) => {
    kron.task<Payload>("work", { rate: `${limit}/${windowMs}ms` }, ({ jobId, payload }) => {
      if (calls.push({ jobId, atMs: Date.now(), cost: costOf(payload.number) }) === count) resolve();
    });
  });

  const starts: Start[] = [];
  for (const { jobId, cost } of calls) {
    await kron.jobs.finished(jobId);
    starts.push({ atMs: (await kron.jobs.get(jobId))?.startedAtMs ?? Number.NaN, cost });
  }

  // The backlog runs out in the last burst, so that's left out.
  const timesMs = starts.map(({ atMs }) => atMs);
  const lastBurstMs = Math.min(...timesMs.filter((atMs) => atMs > Math.max(...timesMs) - windowMs / 2));
  const used = percentUsed(starts, Math.min(...timesMs), lastBurstMs);
  return { used, peak: peakOf(starts), handlerPeak: peakOf(calls) };
}

function percentUsed(starts: readonly Start[], fromMs: number, toMs: number): number {
  const total = starts.reduce((sum, { atMs, cost }) => (atMs >= fromMs && atMs < toMs ? sum + cost : sum), 0);
  return (100 * total * windowMs) / (limit * (toMs - fromMs));
}

function peakOf(starts: readonly Start[]): number {
  return Math.max(...starts.map(({ atMs }) => percentUsed(starts, atMs, atMs + windowMs)));
}

async function measureTimers({ directory, scale }: Context): Promise<Sample> {
  const count = 100_000 * scale;
  const ran = new Set<number>();
  const kron = new Kron({ dataDir: join(directory, "data") });
  const work = kron.task<Payload>("work", { rate: "1/1s" }, ({ payload }) => void ran.add(payload.number));
  await kron.start();

  // The pause makes them come due together, however long they take to create.
  await kron.pauseAll();
  const schedule = (n: number) =>
    work.schedule(`t${n}`, { every: "30d", starts: Date.now() + leadMs, payload: createPayload(n, 2) });
  for (let first = 0; first < count; first += 500)
    await Promise.all(Array.from({ length: 500 }, (_, i) => schedule(first + i)));
  await sleep(leadMs);

  const before = readMemory();
  await kron.resumeAll();
  await sleep(timerWaitMs);
  const after = readMemory();

  await work.queue.update({ rate: "20000/1s" });
  for (let lastCount = -1; ran.size < count && ran.size > lastCount;) {
    lastCount = ran.size;
    await sleep(3_000);
  }
  return { ran: (100 * ran.size) / count, bytes: (after.heapBytes - before.heapBytes) / count, rss: after.rssMb };
}

function readMemory(): { readonly heapBytes: number; readonly rssMb: number } {
  // Buffers are only freed by the second collection.
  globalThis.gc?.();
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  return { heapBytes: heapUsed + external, rssMb: rssMb() };
}
