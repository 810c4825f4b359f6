/** Implements `TestKron.runJobs`, which moves a virtual clock forward until no job is waiting for it. */

import type { JobState, JobView } from "../contract/results/job-views.ts";
import { parseBoolean, validateOptions } from "../core/options/option-parser.ts";
import type { Delay } from "../core/views/delay.ts";
import { KronError } from "../primitives/errors.ts";
import { internalsOf, type KronInternals } from "./kron-internals.ts";

interface TestClock {
  nowMs(): number;
  advance(durationMs: number): Promise<unknown>;
}

const maxAdvances = 1_000;

export async function runJobs(instance: unknown, clock: TestClock, options: unknown): Promise<void> {
  const kron = internalsOf(instance);
  const { delayed = false } = validateOptions(options, "the runJobs options", "", new Set(["delayed"]));
  const findWaitMs = parseBoolean(delayed, "delayed") ? findLongestWaitMs : findRerunWaitMs;

  await clock.advance(0);
  for (let count = 0; count < maxAdvances; count++) {
    if (kron.skipBatchWaits()) {
      await clock.advance(0);
      continue;
    }

    const waitMs = await findWaitMs(kron, clock.nowMs());
    if (waitMs === 0) return rejectHeldJob(kron);
    await clock.advance(waitMs);
  }

  throw new KronError("KRON_CONFLICT", `Jobs are still delayed after advancing the clock ${maxAdvances} times`, {
    hint: "A job may keep snoozing or enqueuing itself. Use clock.advance() instead",
  });
}

/** Returns the longest that any job is known to be waiting for the clock, or 0 if none is. */
async function findLongestWaitMs(kron: KronInternals, nowMs: number): Promise<number> {
  let untilMs = nowMs;
  for await (const { dueAtMs = 0, delays = [] } of listJobs(kron, ["scheduled", "retrying", "waiting"])) {
    const endsMs = delays.map((delay) => skippableUntilMs(delay, nowMs));
    untilMs = Math.max(untilMs, dueAtMs, endsMs.length === 0 ? 0 : Math.min(...endsMs));
  }
  return untilMs - nowMs;
}

/** Returns a time by which a rate limit or a group's timed pause has ended, or 0 for any other delay. */
function skippableUntilMs(delay: Delay, nowMs: number): number {
  // A whole window at a time, or a long backlog would advance the clock once for each job.
  if (delay.kind === "rate") return Math.max(delay.untilMs ?? 0, delay.cost === undefined ? nowMs + delay.withinMs : 0);
  return delay.kind === "pause" && delay.scope === "group" ? (delay.untilMs ?? 0) : 0;
}

/** No two runs of a job are due at the same time, so one that's requested again at once has to wait a millisecond. */
async function findRerunWaitMs(kron: KronInternals, nowMs: number): Promise<number> {
  const query = { state: ["scheduled"], allTenants: true, limit: 1 } as const;
  const [next] = (await kron.execute("job.list", query, null)).items;
  return next?.dueAtMs === nowMs + 1 ? 1 : 0;
}

/** No amount of time would help a held job, so a test shouldn't have to find out from a missing result. */
async function rejectHeldJob(kron: KronInternals): Promise<void> {
  for await (const { id, hold } of listJobs(kron, ["scheduled"]))
    if (hold !== undefined) throw new KronError("KRON_CONFLICT", `The job "${id}" is held: ${hold.message}`);
}

/** Unlike `kron.jobs`, this covers every tenant. */
async function* listJobs(kron: KronInternals, state: readonly JobState[]): AsyncGenerator<JobView> {
  let cursor: string | undefined;
  do {
    const page = await kron.execute("job.list", { state, allTenants: true, limit: 1_000, cursor }, null);
    yield* page.items;
    cursor = page.cursor;
  } while (cursor !== undefined);
}
