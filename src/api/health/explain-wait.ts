import type { IssueExplanation, IssueSubject } from "../../core/health/health.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import type { Delay } from "../../core/views/delay.ts";
import { describeDelays } from "../../core/views/delay-text.ts";
import type { Engine } from "../../engine/engine.ts";
import type { Lane } from "../../engine/scheduling/lanes.ts";
import { increment } from "../../primitives/maps.ts";
import { didYouMean } from "../../primitives/suggest.ts";
import { formatList } from "../../text/prose.ts";
import { isSilent } from "../shared/processes.ts";
import type { listTaskProcesses } from "./runtime-facts.ts";

export type Cause = Pick<IssueExplanation, "cause" | "reason">;
type Processes = ReturnType<typeof listTaskProcesses>;

const maxNames = 10;

/** Says why a late job hasn't started. This only affects what an issue says, and not whether there is one. */
export function explainWait(engine: Engine, processes: Processes, subject: IssueSubject, item = -1): Cause {
  const { scheduler, state } = engine;
  const itemIndex = state.items.resolve(item);
  if (itemIndex === undefined) return { cause: "waiting" };

  const delays = scheduler.delays.ofJob(itemIndex, undefined).map(withoutNextStart);
  const missing = delays.find((delay) => delay.kind === "noProcess");
  const silent = describeSilentProcesses(processes, subject);
  if (missing !== undefined || silent !== undefined) {
    const reason = silent ?? (missing && describeMissingHandler(engine, missing, subject));
    return { cause: "no-process", ...(reason && { reason }) };
  }

  const lane = scheduler.dueLaneOf(itemIndex);
  const holder = lane && findSlotHolder(engine, lane, delays);
  const rival = holder === undefined || holder === subject.task ? [] : `${holder} holds the most slots`;
  const reason = [describeDelays({ delays }) ?? [], rival].flat().join("; ");
  return { cause: "waiting", ...(reason && { reason }) };
}

/** An issue outlasts a rate's next start, and its text has no time zone. */
function withoutNextStart(delay: Delay): Delay {
  return delay.kind === "rate" ? { ...delay, untilMs: undefined } : delay;
}

/** An unresponsive process stays registered until its lease expires, so the scheduler still counts on it. */
function describeSilentProcesses(processes: Processes, { tenant, task = "" }: IssueSubject): string | undefined {
  const holders = processes.filter((each) => (each.tenant ?? tenant) === tenant && each.tasks.includes(task));
  if (holders.length === 0 || !holders.every(isSilent)) return undefined;

  // A tenant mustn't learn the names of other tenants' processes.
  const names = holders.flatMap((each) => (each.tenant === tenant ? each.name : [])).slice(0, maxNames);
  return names.length === 0 ? "" : `${formatList(names)} stopped responding.`;
}

function describeMissingHandler(
  { scheduler: { router } }: Engine,
  { task, lostWorker }: Extract<Delay, { kind: "noProcess" }>,
  { tenant }: IssueSubject,
): string | undefined {
  if (lostWorker !== undefined) return `${lostWorker} stopped responding.`;

  // A tenant mustn't learn the names of other tenants' tasks.
  const isUnknown = task !== undefined && tenant === null && !router.hasProcessFor(task);
  return isUnknown ? didYouMean(task, router.knownTasks(), (name) => `"${name}"`) : undefined;
}

/** Returns the task or timer that holds the most of the slots that a lane needs, unless it's another tenant's. */
function findSlotHolder({ scheduler, state }: Engine, lane: Lane, delays: readonly Delay[]): string | undefined {
  const { queue } = lane.groupState;
  const needsSharedSlot = delays.some((delay) => delay.kind === "concurrency" && delay.scope === "process");

  const counts = new Map<string, number>();
  for (const { run, group, shared, isCounted } of scheduler.slots.values()) {
    const isRival = group?.queue === queue || (needsSharedSlot && shared !== undefined);
    if (run === undefined || !isRival || !isCounted) continue;

    const { tenant, name } = splitScopedId(state.items.idOf(run.itemIndex) ?? "");
    if (tenant === lane.tenant) increment(counts, scheduler.router.taskOf(run.itemIndex) ?? name);
  }
  return [...counts].sort((a, b) => b[1] - a[1])[0]?.[0];
}
