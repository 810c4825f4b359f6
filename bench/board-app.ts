/** The app that `board.ts` measures. Its argument is its `KronOptions` as JSON, and it answers each `Step` over IPC. */

import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Kron } from "../src/index.ts";
import { isKronError } from "../src/primitives/errors.ts";

export type Step =
  /** Stops early if the backlog is full, and answers with the number of jobs. */
  | { readonly kind: "enqueue"; readonly payloadBytes: number; readonly maxCount?: number }
  /** Runs one job a minute. */
  | { readonly kind: "trickle"; readonly payloadBytes: number; readonly minutes: number }
  | { readonly kind: "wait"; readonly minutes: number }
  | { readonly kind: "drain" | "schedule"; readonly count: number }
  | { readonly kind: "checkpoint" | "rss" | "peakRss" };

const batchSize = 50;
const kron = new Kron({ ...JSON.parse(process.argv[2] ?? "{}"), logger: false });
const started = kron.start();

process.on("disconnect", () => process.exit(1));
process.on("message", (step: Step) => void started.then(async () => process.send?.((await run(step)) ?? 0)));

function run(step: Step): unknown {
  switch (step.kind) {
    case "enqueue":
      return enqueue(step.payloadBytes, step.maxCount);
    case "trickle":
      return trickle(step.payloadBytes, step.minutes);
    case "wait":
      return sleep(step.minutes * 60_000);
    case "drain":
      return drain(step.count);
    case "schedule":
      return schedule(step.count);
    case "checkpoint":
      return kron.checkpoint();
    case "rss":
      return process.memoryUsage().rss;
    case "peakRss":
      return process.resourceUsage().maxRSS * 1_024;
  }
}

async function enqueue(payloadBytes: number, maxCount = Number.POSITIVE_INFINITY): Promise<number> {
  const createJob = () => ({ task: "upload", payload: randomBytes(payloadBytes) });
  let count = 0;
  try {
    for (; count < maxCount; count += batchSize) await kron.enqueueMany(Array.from({ length: batchSize }, createJob));
  } catch (error) {
    if (!isKronError(error, "KRON_BACKLOG_FULL")) throw error;
  }
  return count;
}

async function trickle(payloadBytes: number, minutes: number): Promise<void> {
  const upload = kron.task<Uint8Array>("upload", () => undefined);
  for (let minute = 0; minute < minutes; minute++) {
    await upload.enqueue(randomBytes(payloadBytes));
    await sleep(60_000);
  }
}

function drain(count: number): Promise<void> {
  let remaining = count;
  return new Promise((resolve) => {
    kron.task("upload", ({ payload }) => {
      if (payload !== undefined && --remaining === 0) resolve();
    });
  });
}

/** Spreads the timers evenly over each minute. */
async function schedule(count: number): Promise<void> {
  for (let number = 0; number < count; number++) {
    const second = Math.floor((60 * number) / count);
    await kron.schedule(`timer-${number}`, { cron: `${second} * * * * *`, overlap: "skip" }, () => undefined);
  }
}
