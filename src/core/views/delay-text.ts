/** The only wording of a `Delay`, for `delayedBy`, health, the CLI, and both UIs. It includes user data, so escape it for display. */

import { quote } from "../../primitives/describe.ts";
import { formatCount } from "../../text/format.ts";
import { formatDuration } from "../time/duration.ts";
import { formatInstant } from "../time/instant.ts";
import type { ConcurrencyDelay, Delay, LimitSource, PauseDelay, RateDelay } from "./delay.ts";
import { formatDependencyProgress } from "./dependency-progress.ts";

/** A view that says why it isn't running. Some, such as a task's, only have `delayedBy`. */
export interface Delayed {
  readonly delays?: readonly Delay[] | undefined;
  readonly delayedBy?: string | null | undefined;
}

type FormatTime = (atMs: number) => string;

const sources: Readonly<Record<LimitSource, string>> = {
  default: "the default",
  code: "set in code",
  override: "set by an override",
};

/** Returns a view's `delays` and `delayedBy`, or neither if nothing is holding it up. */
export function viewDelays(delays: readonly Delay[]): { delays?: readonly Delay[]; delayedBy?: string } {
  return delays.length === 0 ? {} : { delays, delayedBy: describeEach({ delays }).join("; ") };
}

/** Returns a view's `delayedBy` with its times in the viewer's format, or undefined if it has none. */
export function describeDelays(view: Delayed, formatTime?: FormatTime): string | undefined {
  return describeEach(view, formatTime).join("; ") || undefined;
}

/** Returns one clause for each of a view's delays. */
export function describeEach({ delays, delayedBy }: Delayed, formatTime?: FormatTime): string[] {
  return delays?.map((delay) => describeDelay(delay, formatTime)) ?? (delayedBy ? [delayedBy] : []);
}

/** Returns a clause, such as `task "resize" is paused until 14:00: bad codec`. */
export function describeDelay(delay: Delay, formatTime: FormatTime = formatInstant): string {
  switch (delay.kind) {
    case "pause":
      return describePause(delay, formatTime);
    case "concurrency":
      return `${describeConcurrency(delay)} (${sources[delay.setBy]})`;
    case "rate":
      return describeRate(delay, formatTime);
    case "dependencies":
      return `dependencies: ${formatDependencyProgress(delay)}`;
    case "noProcess": {
      const since = delay.lostWorker === undefined ? "" : ` since worker ${quote(delay.lostWorker)} was lost`;
      return `no process ${delay.task === undefined ? "has its handler" : `handles task ${quote(delay.task)}`}${since}`;
    }
    case "undeclared":
      return `${delay.isLeftOver ? "it's no longer in the code: " : ""}no running process declares this timer`;
    case "order":
      return `behind ${quote(delay.aheadId)} in an ordered group`;
    case "previousJob":
      return "the previous job hasn't finished";
    case "batch":
      return `its batch is filling until ${formatTime(delay.untilMs)}`;
    case "prefetched":
      return "a busy process has taken it, and hasn't started it yet";
    case "workers":
      return "no worker has asked for it yet";
    case "payload":
      return delay.reason;
    case "payloadLimit":
      return "the running jobs' payloads are at the memory or disk limit";
    case "retryLimit":
      return "retrying jobs are using all of the available memory or disk space";
    case "held":
      return `held at ${quote(delay.step)}, because its handler doesn't match what it has done`;
    case "schema":
      return "its payload doesn't match this release's schema";
    case "clock":
      if (delay.untilMs === undefined) return "the clock is behind Kron's data, so it may be wrong";
      return `the clock has jumped or Kron was down for a long time, so it waits until ${formatTime(delay.untilMs)} in case the clock is wrong`;
    case "crashes":
      return "jobs interrupted by repeated crashes are running one at a time";
  }
}

function describePause({ scope, name = "", untilMs, reason, by }: PauseDelay, formatTime: FormatTime): string {
  if (scope === "timer" || scope === "job") return `the ${scope} is paused`;

  const prefix = scope === "tenant" ? "everything in " : "";
  const subject = scope === "all" ? "everything" : `${prefix}${scope} ${quote(name)}`;
  const end = untilMs === undefined ? "resumed" : formatTime(untilMs);
  return `${subject} is paused${by ? ` by ${by}` : ""} until ${end}${reason === undefined ? "" : `: ${reason}`}`;
}

/** A narrow column only has room for the start, so the kind of limit comes first. */
function describeConcurrency({ scope, name, limit }: ConcurrencyDelay): string {
  if (scope === "process") return `all slots are busy: ${formatCount(limit)} per process, which its queues share`;

  const where = { queue: "per process", global: "across all processes", group: forGroup(name) }[scope];
  return `concurrency limit of ${formatCount(limit)} ${where}`;
}

function describeRate(delay: RateDelay, formatTime: FormatTime): string {
  const { scope, name, limit, withinMs, setBy, untilMs, cost } = delay;
  const where = scope === "group" ? ` ${forGroup(name)}` : "";
  const debt = cost === undefined ? "" : `, paying off a cost of ${formatCount(cost)}`;
  const end = untilMs === undefined ? "" : ` until ${formatTime(untilMs)}`;
  return `rate limit of ${formatCount(limit)} per ${formatDuration(withinMs)}${where} (${sources[setBy]})${debt}${end}`;
}

/** The jobs without a group count as one. */
function forGroup(name: string | undefined): string {
  return name === undefined ? "for jobs without a group" : `for group ${quote(name)}`;
}
