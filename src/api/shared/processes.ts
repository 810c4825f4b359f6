/** Which processes execute runs, which are unresponsive or lost, and when they started. */

import { basename } from "node:path";
import type {
  Absence,
  Downtime,
  ProcessList,
  ProcessRow,
  ProcessStart,
} from "../../contract/results/dashboard-views.ts";
import type { LostProcess, ProcessView } from "../../contract/results/results.ts";
import { formatProcessOnHost, nameOfInstance, stateOfProcess } from "../../contract/text/process-text.ts";
import { splitScopedId, type Tenant } from "../../core/model/ids.ts";
import { type ProcessName, parseProcess } from "../../core/model/runs/run-details.ts";
import type { State } from "../../core/state/state.ts";
import { dayMs } from "../../core/time/units.ts";
import { increment } from "../../primitives/maps.ts";
import { processName } from "../../system/process/process-name.ts";
import { findLosses, hasDied } from "./lost-processes.ts";
import type { QueryContext } from "./query-context.ts";
import type { ServedRuntime } from "./served-runtime.ts";

/** What dashboard queries read: a live runtime, or offline data, which has no processes. */
export type DashboardContext = QueryContext &
  Partial<
    Pick<
      ServedRuntime,
      "dataDir" | "phase" | "startedAtMs" | "apps" | "hosts" | "taskProcesses" | "cluster" | "hasStore" | "absence"
    >
  >;

const maxListed = 200;
const maxEvents = 20;
/** Shorter downtime counts as an ordinary restart. */
const minDowntimeMs = 10_000;

/** Lists the processes that a tenant can see. */
export async function listProcesses(
  context: DashboardContext,
  tenant: Tenant,
): Promise<Omit<ProcessList, "unservedQueues">> {
  const all = processesOf(context, tenant);
  const counts = new Map<string, number>();
  for (const { state } of all.toReversed()) increment(counts, state);

  return {
    processes: all.slice(0, maxListed),
    processCount: all.length,
    countsByState: Object.fromEntries(counts),
    cluster: (tenant === null && (await context.cluster?.()?.leaderView())) || undefined,
    starts: startsOf(context.engine.state, tenant).slice(0, maxEvents),
    losses: lossesOf(context, tenant).slice(0, maxEvents),
  };
}

/** Returns the losses of the last 24 hours, newest first. */
export function lossesOf(context: DashboardContext, tenant: Tenant): ProcessList["losses"] {
  return findLosses(context, tenant).map((loss) => {
    const { atMs, noticedAtMs } = loss;
    return { name: nameOfLoss(loss), atMs, ...(noticedAtMs && { noticedAtMs }) };
  });
}

function nameOfLoss({ workerId, process }: LostProcess): string {
  return workerId ?? formatProcessName(process) ?? "application";
}

/** Whether the query is being served by a live runtime rather than from offline data. */
export function isLive({ phase }: DashboardContext): boolean {
  return phase !== undefined && !["new", "stopped"].includes(phase());
}

/** Says why the query isn't being served by a live runtime, if it isn't. One that has just stopped may have a successor. */
export function absenceOf(context: DashboardContext): Absence | undefined {
  if (isLive(context)) return undefined;
  return context.absence?.() ?? { kind: context.hasStore || context.cluster?.() ? "no-leader" : "stopped" };
}

/**
 * Returns all processes, lost and unresponsive ones first, or none from offline data. A tenant sees only its own workers.
 */
export function processesOf(context: DashboardContext, tenant: Tenant): ProcessRow[] {
  if (!isLive(context)) return [];

  const missing = findLosses(context, tenant).filter(({ isMissing }) => isMissing);
  const all = [
    ...missing.filter(({ kind }) => kind !== "worker").map(lostRowOf),
    ...(tenant === null ? localProcesses(context) : []),
    ...workersOf(context, tenant, new Set(missing.map(({ workerId }) => workerId))),
  ];
  return all.sort((a, b) => Number(isSilent(b)) - Number(isSilent(a)));
}

export function isSilent({ state }: ProcessRow): boolean {
  return state === "lost" || state === "unresponsive";
}

function lostRowOf(loss: LostProcess): ProcessRow {
  const { kind, process, atMs: lostAtMs, noticedAtMs } = loss;
  const name = nameOfLoss(loss);
  return { kind, name, state: "lost", pid: process?.pid, tasks: [], runningCount: 0, lostAtMs, noticedAtMs };
}

function localProcesses(context: DashboardContext): ProcessRow[] {
  const { engine, phase, startedAtMs, apps, hosts, taskProcesses, hasStore, cluster } = context;
  const rowOf = (kind: ProcessRow["kind"], view: ProcessView): ProcessRow => ({
    kind,
    name:
      view.host === undefined ? (formatProcessName(view.process) ?? fallbackName(kind, view)) : nameOfInstance(view),
    processName: view.host === undefined ? undefined : view.process?.name,
    state: stateOfProcess(view),
    pid: view.pid ?? undefined,
    tasks: view.tasks ?? [],
    runningCount: view.running ?? 0,
    startedAtMs: view.startedAtMs ?? view.attachedAtMs,
    unresponsiveSinceMs: view.unresponsiveSinceMs,
  });

  // With a store or cluster, or after a takeover, the scheduler's own process attaches as an app.
  const attached = apps?.() ?? [];
  const hasOwnApp = hasStore || cluster?.() || engine.apps.registry.connected.some(({ isOwn }) => isOwn);
  const ownApp = hasOwnApp ? attached.find(isThisProcess) : undefined;

  const state = phase?.() ?? "running";
  const self = {
    pid: process.pid,
    process: processName(),
    tasks: [...new Set([...(taskProcesses?.()[0]?.tasks ?? []), ...(ownApp?.tasks ?? [])])],
    state: state === "running" ? "ready" : state,
    // Prefetched jobs are running as far as the log knows, but are still waiting for a slot.
    running: engine.localRunCount - engine.dispatcher.prefetch.size + (ownApp?.running ?? 0),
    startedAtMs: ownApp?.startedAtMs ?? startedAtMs ?? null,
  };

  return [
    rowOf("runtime", { ...ownApp, ...self }),
    ...attached.filter((view) => view !== ownApp).map((view) => rowOf("application", view)),
    ...(hosts?.() ?? []).map((view) => rowOf("host", view)),
  ];
}

function isThisProcess({ process: named }: ProcessView): boolean {
  const { host, pid } = processName();
  return named?.host === host && named.pid === pid;
}

/** Always includes the host, so that a process keeps its name whichever machine leads. */
function formatProcessName(named: ProcessName | null | undefined): string | undefined {
  return named ? formatProcessOnHost(named) : undefined;
}

/**
 * Names a process that hasn't reported a name: an app that's still starting, or a host. A single-module host's key ends
 * with that module.
 */
function fallbackName(kind: ProcessRow["kind"], { key = "", instance }: ProcessView): string {
  if (kind === "host") return basename(key.replace(/^\S+ ?/, "")) || "modules";
  return typeof instance === "number" ? `instance ${instance}` : "application";
}

/**
 * A lost worker is listed while it's in `missingIds`, and for a day if no other worker of one of its tasks has outlasted
 * it. One that has shut down has no tasks, and one that may have is only unresponsive.
 */
function workersOf({ engine }: DashboardContext, tenant: Tenant, missingIds: ReadonlySet<unknown>): ProcessRow[] {
  const { workers } = engine.state;
  const all = [...workers.values()].filter(({ number }) => !workers.isApp(number));
  // When each task last had a worker, or Infinity if it still has one.
  const servedAtMs = new Map<string, number>();
  for (const { id, isLost, tasks, seenAtMs } of all) {
    if (![null, tenant].includes(splitScopedId(id).tenant)) continue;
    const atMs = isLost ? seenAtMs : Number.POSITIVE_INFINITY;
    for (const task of tasks) servedAtMs.set(task, Math.max(atMs, servedAtMs.get(task) ?? 0));
  }

  return all.flatMap((worker): ProcessRow[] => {
    const { id, isLost, tasks, runningCount, registeredAtMs, seenAtMs, leaseMs, process } = worker;
    const { name, tenant: workerTenant } = splitScopedId(id);
    if (workerTenant !== tenant || tasks.length + runningCount === 0) return [];

    const processName = formatProcessName(parseProcess(process ?? ""));
    const row = { kind: "worker", name, processName, tasks, runningCount, startedAtMs: registeredAtMs } as const;
    if (!isLost) return [{ ...row, state: "ready" }];

    const lost = {
      ...row,
      ...(hasDied(engine.state, worker) ? { state: "lost", lostAtMs: seenAtMs } : { state: "unresponsive" }),
    };
    const wasLast = tasks.some((task) => (servedAtMs.get(task) ?? 0) <= seenAtMs + leaseMs);
    if (wasLast && seenAtMs > engine.clock.nowMs() - dayMs) return [{ ...lost, unresponsiveSinceMs: seenAtMs }];
    return missingIds.has(name) ? [lost] : [];
  });
}

/**
 * Returns the recorded process starts, newest first. A log's very first start is omitted, since it isn't a restart, and
 * so is an app's taking over as the scheduler.
 */
export function startsOf({ restarts, workers }: State, tenant: Tenant): ProcessStart[] {
  const apps = new Set(restarts.all.flatMap(({ kind, process }) => (kind === "application" && process) || []));
  const starts = restarts.all.flatMap(({ kind, atMs, lastMs, process }): ProcessStart[] => {
    const name = tenant === null ? formatProcessName(parseProcess(process)) : undefined;
    if (kind === "application") return [{ kind, atMs, name }];
    return lastMs === 0 || apps.has(process) ? [] : [{ kind: "runtime", atMs, name }];
  });

  for (const { id, number, registeredAtMs } of workers.values()) {
    const { name, tenant: workerTenant } = splitScopedId(id);
    if (!workers.isApp(number) && workerTenant === tenant)
      starts.push({ kind: "application", atMs: registeredAtMs, name });
  }

  return starts.sort((a, b) => b.atMs - a.atMs);
}

/**
 * Returns the recorded periods of downtime, oldest first. If Kron is stopped after a clean shutdown, the last period
 * ends now.
 */
export function downtimes(context: DashboardContext): Downtime[] {
  const { state, clock } = context.engine;
  const { all, stoppedAtMs } = state.restarts;
  const times = all.map(({ kind, atMs: toMs, lastMs: fromMs }) => ({ fromMs, toMs, isExact: kind === "after-stop" }));
  if (absenceOf(context)?.kind === "stopped") times.push({ fromMs: stoppedAtMs, toMs: clock.nowMs(), isExact: true });
  return times.filter(({ fromMs, toMs }) => fromMs > 0 && toMs - fromMs >= minDowntimeMs);
}
