/** What's kept is whole, what's removed is gone, and a copy starts in a state that once existed. */

import assert from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import { VirtualClock } from "../../src/testing.ts";
import { findIn } from "../host/erasure/markers.ts";
import { allowNeededResults } from "../support/erasure-leftovers.ts";
import { createKron } from "../support/runtimes.ts";
import type { Kron } from "../support/shipped.ts";
import { type App, defineTasks } from "./app.ts";
import { type Caller, checkResult, type Jobs, type KnownJob } from "./caller.ts";

/** Erases, and checks that nothing is stored of the payloads that had gone by then. */
export async function checkErasure(app: App, callers: readonly Caller[]): Promise<void> {
  const markers = callers.flatMap(({ goneMarkers }) => goneMarkers);
  await app.call((kron) => kron.checkpoint().catch(allowNeededResults));

  const stored = await app.readStored();
  for (const marker of markers) assert.deepEqual(findIn(stored, marker), [], `${marker} is still stored`);
}

/** Call once everything has stopped changing. */
export async function checkOriginal(app: App, callers: readonly Caller[]): Promise<void> {
  // This process may have cached rows that are no longer stored.
  await app.restart();
  for (const caller of callers) {
    await findState(app.kron, caller, [caller.jobs], app.hasPruned);
    while (caller.jobs.values().some(({ kind }) => kind === "dependent")) await caller.finishDependent();
  }
  await checkErasure(app, callers);

  for (const caller of callers) {
    const jobs = await findState(app.kron, caller, [caller.jobs], app.hasPruned);
    await checkResults(app.kron, new Map([...jobs].filter(([, { kind }]) => kind === "completed")));
  }
}

export interface Copy {
  readonly dataDir: string;
  /** Fills a copy that starts out empty. */
  readonly load?: (kron: Kron, nowMs: number) => Promise<unknown>;
  /** The states that each caller's jobs were in while it was being made. */
  readonly candidates: ReadonlyMap<Caller, readonly Jobs[]>;
}

/** Starts a copy, and runs all of its jobs. */
export async function checkCopy({ dataDir, load, candidates }: Copy, hasPruned: boolean): Promise<void> {
  const clock = new VirtualClock(Date.now());
  await using kron = createKron({ dataDir, clock });
  defineTasks(kron);
  await kron.start();
  await load?.(kron, clock.nowMs());

  const found: Jobs[] = [];
  for (const [caller, states] of candidates) found.push(await findState(kron, caller, states, hasPruned));
  // A copy of a store gives the original's workers ten real seconds to report their attempts.
  await until(async () => {
    await clock.advance(1);
    return (await kron.jobs.count({ state: "running" })) === 0;
  }, "no attempt is left over");
  await clock.advance("25h");
  for (const jobs of found) await checkResults(kron, jobs);
}

/** Resolves to the jobs of the state that `kron` is in, apart from the pruned and cancelled ones. */
async function findState(kron: Kron, caller: Caller, states: readonly Jobs[], hasPruned: boolean): Promise<Jobs> {
  const views = await Promise.all(caller.ids.map((id) => kron.jobs.get(id)));
  const found = new Map(views.flatMap((job) => (job ? [[job.id, job]] : [])));

  const differs = (known: KnownJob | undefined, job: (typeof views)[number]): boolean => {
    if (job === undefined) return known !== undefined && !(hasPruned && known.kind === "completed");
    const isCancelled = job.state === "cancelled";
    return (
      known === undefined || Object(job.payload).marker !== known.marker || isCancelled !== (known.kind === "cancelled")
    );
  };
  const differencesOf = (jobs: Jobs): string[] => caller.ids.filter((id) => differs(jobs.get(id), found.get(id)));
  const [closest = new Map()] = states.toSorted((a, b) => differencesOf(a).length - differencesOf(b).length);
  assert.deepEqual(differencesOf(closest), [], "These jobs differ from the closest state that ever existed");
  return new Map([...closest].filter(([id, { kind }]) => found.has(id) && kind !== "cancelled"));
}

async function checkResults(kron: Kron, jobs: Jobs): Promise<void> {
  for (const [id, job] of jobs) checkResult(id, job, await kron.jobs.get(id));
}
