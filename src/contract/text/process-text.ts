/** The wording for processes that the CLI, the terminal UI, and the dashboard share. */

import type { ProcessName } from "../../core/model/runs/run-details.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import type { ProcessList } from "../results/dashboard-views.ts";
import type { LostProcess, ProcessView, TaskView } from "../results/results.ts";

/** Returns text like `mail-worker on web-1`. In containers, every PID may be 1. */
export function formatProcessOnHost({ name, host }: ProcessName): string {
  return `${name} on ${host}`;
}

/** Names a supervised instance: `app-0`, or on PostgreSQL, `app-0 on web-1`. */
export function nameOfInstance({ instance, host }: Pick<ProcessView, "instance" | "host">): string {
  return host === undefined ? `app-${instance}` : `app-${instance} on ${host}`;
}

export function nameOfLost({ process, workerId = "a process" }: LostProcess): string {
  return process === null ? workerId : formatProcessOnHost(process);
}

/** Returns text like `between 14:21 and 14:23`, unless the loss's time is known as precisely as `format` would show it. */
export function formatLossWindow(
  { atMs, noticedAtMs = atMs }: { readonly atMs: number; readonly noticedAtMs?: number | undefined },
  format: (atMs: number) => string,
): string | undefined {
  const [from, to] = [atMs, noticedAtMs].map((ms) => format(ms));
  return from === to ? undefined : `between ${from} and ${to}`;
}

/** An app that has stopped responding still has the state that it last reported. */
export function stateOfProcess({ state, unresponsiveSinceMs }: ProcessView): string {
  return unresponsiveSinceMs === undefined ? state : "unresponsive";
}

/** Lists the apps and workers that handle a task. */
export function formatTaskProcesses({ pids, processes, workers }: TaskView): string {
  const apps = pids.map((pid, at) => (processes[at] ? formatProcessOnHost(processes[at]) : `pid ${pid ?? "?"}`));
  return [...apps, ...workers].join(", ");
}

/** Returns text like `2 processes, all healthy` or `3 processes: 2 ready, 1 lost`. */
export function summarizeProcesses({ processCount, countsByState }: ProcessList): string {
  const total = pluralize(processCount, "process", "processes");
  if (countsByState.ready === processCount) return `${total}, ${processCount === 1 ? "healthy" : "all healthy"}`;

  const counts = Object.entries(countsByState).map(([state, count]) => `${formatCount(count)} ${state}`);
  return `${total}: ${counts.join(", ")}`;
}
