/** What every program is owed, whatever happens to it. Each function returns the problems that it finds. */

import { isDeepStrictEqual } from "node:util";
import type { Kron } from "../../src/index.ts";
import type { Event } from "./events.ts";
import type { Production } from "./production.ts";

/** Judges a story that has ended. */
export async function judge(production: Production, event: Event): Promise<string[]> {
  const stuck = await findStuckWork(production.kron);
  return [
    ...checkEffects(production, event, stuck.length === 0),
    ...(await checkCompletedJobs(production.kron)),
    ...stuck,
    ...checkAlerts(production, event),
  ];
}

/** Every effect happens, no other does, and one only repeats under the same idempotency key. */
function checkEffects({ program, services }: Production, event: Event, looksDone: boolean): string[] {
  const expected = new Set(event.effectsOf?.(program) ?? program.effects);
  const problems = [...expected.difference(services.keysByEffect)].map(
    (effect) => `"${effect}" never happened${looksDone ? ", but Kron reports that everything is done" : ""}`,
  );

  for (const [effect, keys] of services.keysByEffect) {
    if (!expected.has(effect)) problems.push(`"${effect}" happened, but shouldn't have`);
    if (keys.size > 1) problems.push(`"${effect}" was repeated under different keys: ${[...keys].join(", ")}`);
  }
  return problems;
}

/** A job that's listed as completed has run, and every call agrees on its result, unless it says why that's gone. */
async function checkCompletedJobs({ jobs }: Kron): Promise<string[]> {
  const { items } = await jobs.list({ state: "completed", limit: 1_000 });
  const problems: string[] = [];
  for (const { id, task = id, attempts, result, resultOmittedReason } of items) {
    if (resultOmittedReason !== undefined) continue;

    const finished = await jobs.finished(id).catch(() => undefined);
    if (attempts === 0 || finished?.state !== "completed" || !isDeepStrictEqual(finished.result, result))
      problems.push(`A job of ${task} is listed as completed, but has lost its attempts or its result`);
  }
  return problems;
}

/** Once the operator has done as they were told, a job has either finished or is waiting for its time. */
async function findStuckWork(kron: Kron): Promise<string[]> {
  const { issues } = await kron.health();
  const { items } = await kron.jobs.list({ state: ["waiting", "running", "retrying", "scheduled", "blocked"] });
  const stuck = items.filter(({ state, hold }) => state !== "scheduled" || hold !== undefined);

  return [
    ...issues.map(({ message }) => `An issue is still open: ${message}`),
    ...stuck.map(({ id, state, hold }) => `${id} is still ${hold === undefined ? state : "held"}`),
  ];
}

/** Nobody is alerted about what they did on purpose, and whoever asked for an alert gets it. */
function checkAlerts({ program, services, alerts }: Production, event: Event): string[] {
  if (program.mustAlert) return alerts.length === 0 ? ["Nobody was alerted"] : [];

  const { heldBy = [], droppedBy = [] } = program;
  const needsAuthor = program.correction !== undefined || [...heldBy, ...droppedBy].includes(event.name);
  const isFair = event.isAccident || services.hasRefused || needsAuthor;
  return isFair ? [] : alerts.map((text) => `Someone was alerted: ${text}`);
}
