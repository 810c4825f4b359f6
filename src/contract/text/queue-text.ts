/** Queue text for the dashboard and the terminal UI. Like `job-text.ts`, it's pure, and its text includes user data. */

import { describeIssue } from "../../core/health/describe.ts";
import type { Health, HealthIssue } from "../../core/health/health.ts";
import type { QueueLimitOptions } from "../../core/options/queue-options.ts";
import { minuteMs } from "../../core/time/units.ts";
import { type Delay, delayOfPause, isStanding } from "../../core/views/delay.ts";
import { describeDelay, describeDelays } from "../../core/views/delay-text.ts";
import { nearestWord } from "../../primitives/suggest.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import { bidiIsolate, capitalize, formatRoughDuration, sentence, sentences } from "../../text/prose.ts";
import type { Activity, RecentActivity } from "../results/activity-view.ts";
import type { JobState, QueueGroup } from "../results/job-views.ts";
import type { GroupMatches, QueueLoad } from "../results/queue-load.ts";
import type { QueueView } from "../schemas/queue-schemas.ts";
import type { Times } from "./job-text.ts";

/** A short status label for a queue, and its severity. */
export interface StatusLabel {
  readonly label: string;
  readonly severity?: "critical" | "warning" | undefined;
}

/** A queue's status, and its most urgent issue if it has one. */
export interface QueueStatus extends StatusLabel {
  readonly issue?: HealthIssue | undefined;
  /** Whether the label is about a pause, which someone chose. */
  readonly isPaused?: true;
}

/** Returns a queue's status. It's only "Healthy" if every check has run, so pass undefined if `health` is stale. */
export function queueStatus(queue: QueueView, health: Health | undefined): QueueStatus {
  const issue = health?.issues.find((issue) => issue.queue === queue.name);
  if (health !== undefined && issue !== undefined) {
    const { label } = describeIssue(issue, health.asOfMs);
    const isAlsoPaused = isPausedWhole(queue) && issue.check !== "pauses";
    return { label: isAlsoPaused ? `${label}, paused` : label, severity: issue.severity, issue };
  }
  if (isPausedWhole(queue)) return { label: "Paused", severity: "warning", isPaused: true };
  if (lacksProcess(queue)) return { label: "No process", severity: "warning" };
  if (queue.held !== undefined) return { label: `${formatCount(queue.held)} held`, severity: "warning" };
  if (describePausedParts(queue) !== "")
    return { label: describePausedParts(queue), severity: "warning", isPaused: true };

  // The list of issues is capped, so this queue's may have been left out.
  const isFullyChecked =
    health?.issues.length === health?.issueCount && health?.checks.every(({ status }) => status !== "pending");
  // A summary of a tenant's issues doesn't say which queues they're in.
  const mayHaveTenantIssue =
    queue.waiting + queue.retrying + queue.dead > 0 && health?.issues.some(({ kind }) => kind === "tenant-issues");
  return { label: isFullyChecked && !mayHaveTenantIssue ? "Healthy" : "Unknown" };
}

/** Whether a report doesn't know that the leader is gone. If it is, the report is stale, however recent. */
export function assumesLeader({ issues }: Health): boolean {
  return issues.every(({ kind }) => kind !== "no-leader");
}

function isPausedWhole({ isPaused, pauseAll }: QueueView): boolean {
  return isPaused || pauseAll !== undefined;
}

/** Whether any of its waiting jobs has no process to run it. Health allows time for a deploy before that's an issue. */
export function lacksProcess({ delays = [] }: QueueView): boolean {
  return delays.some(({ kind }) => kind === "noProcess");
}

/** Returns text like `1 task paused`, or an empty string. */
function describePausedParts({ pausedTasks = [], pausedGroupCount = 0 }: QueueView): string {
  const parts = [
    ...(pausedTasks.length > 0 ? [pluralize(pausedTasks.length, "task")] : []),
    ...(pausedGroupCount > 0 ? [pluralize(pausedGroupCount, "group")] : []),
  ];
  return parts.length === 0 ? "" : `${parts.join(", ")} paused`;
}

/** Returns a sentence for each of a queue's pauses and missing processes, which last until someone acts. */
export function describeHolds(queue: QueueView, times: Times): string[] {
  const { name, pause, pausedTasks = [], pausedGroups = [], delays = [] } = queue;
  const holds: Delay[] = [
    ...delays.filter(({ kind }) => kind === "noProcess"),
    ...(pause === undefined ? [] : [delayOfPause("queue", name, pause)]),
    ...pausedTasks.map((each) => delayOfPause("task", each.task, each)),
    ...pausedGroups.map((each) => delayOfPause("group", each.group, each)),
  ];
  return holds.map((delay) => sentence(capitalize(describeDelay(delay, (atMs) => times.when(atMs)))));
}

/** Sums up a list of queues from their own statuses, so that the two can't disagree. */
export function describeStatuses(statuses: readonly QueueStatus[]): string {
  const queues = pluralize(statuses.length, "queue");
  if (statuses.every(({ label }) => label === "Healthy"))
    return `${queues}, ${statuses.length === 1 ? "" : "all "}healthy.`;

  const pausedCount = statuses.filter(({ isPaused }) => isPaused).length;
  const partCount = statuses.filter(({ isPaused, label }) => isPaused && label !== "Paused").length;
  const urgentCount = statuses.filter(({ severity }) => severity !== undefined).length - pausedCount;
  return sentences(
    urgentCount > 0 && `${urgentCount} of ${queues} ${urgentCount === 1 ? "needs" : "need"} attention.`,
    pausedCount > partCount && `${pluralize(pausedCount - partCount, "queue is", "queues are")} paused.`,
    partCount > 0 && `${pluralize(partCount, "queue is", "queues are")} partly paused.`,
  );
}

/**
 * Sorts queues by their most urgent issue, then busiest first. A queue's load is its backlog plus a minute of
 * throughput. Only its order of magnitude counts, so that rows don't trade places on every refresh.
 */
export function sortByUrgency(
  queues: readonly QueueView[],
  health: Health | undefined,
  activity: Activity | undefined,
): QueueView[] {
  const urgent = (health?.issues ?? []).map(({ queue }) => queue);
  const rankOf = ({ name }: QueueView): number => (urgent.includes(name) ? urgent.indexOf(name) : urgent.length);

  const rates = new Map(activity?.queues.map(({ name, recent }) => [name, recent.completedPerMinute]));
  const magnitudeOf = ({ name, waiting, running, retrying }: QueueView): number => {
    const load = waiting + running + retrying + (rates.get(name) ?? 0);
    // Among idle queues, those that ran something earlier come first.
    if (load === 0) return rates.has(name) ? 0 : -1;
    return Math.ceil(Math.log10(1 + load));
  };

  return queues.toSorted((a, b) => rankOf(a) - rankOf(b) || magnitudeOf(b) - magnitudeOf(a));
}

/** Returns the queues that have every word of `filter` in their name or a task's name, ignoring case. */
export function filterQueues(queues: readonly QueueView[], filter: string): QueueView[] {
  const words = filter.toLowerCase().split(/\s+/);
  return queues.filter(({ name, tasks }) => {
    const text = [name, ...tasks].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  });
}

type Counts = Pick<QueueView, "waiting" | "running" | "retrying" | "scheduled" | "blocked" | "dead">;

/** Adds up the queues' jobs by state. */
export function sumCounts(queues: readonly QueueView[]): Counts {
  const sum = (state: keyof Counts): number => queues.reduce((total, queue) => total + queue[state], 0);
  return {
    waiting: sum("waiting"),
    running: sum("running"),
    retrying: sum("retrying"),
    scheduled: sum("scheduled"),
    blocked: sum("blocked"),
    dead: sum("dead"),
  };
}

/** Returns the state to show first: the one with the issue, or else the first that has work. */
export function defaultJobState(counts: Counts, issue: HealthIssue | undefined): JobState {
  const states = ["dead", "waiting", "running", "retrying", "blocked", "scheduled"] as const;
  return issue?.filter?.state ?? states.find((state) => counts[state] > 0) ?? "completed";
}

/** Returns the "Drains in" value. The label is empty if nothing is waiting, or it's too early to tell. */
export function drainsIn(queue: QueueView, recent: RecentActivity | undefined): StatusLabel {
  if (queue.waiting === 0) return { label: "" };
  if (isPausedWhole(queue)) return { label: "Paused" };
  // The trend says nothing about jobs that can't start.
  if (queue.delays?.some(isStanding) || queue.pausedGroupCount !== undefined) return { label: "" };

  const { drainsInMs, isGrowing } = recent ?? {};
  if (drainsInMs !== undefined)
    return { label: drainsInMs < minuteMs ? "< 1 min" : `~${formatRoughDuration(drainsInMs)}` };
  // A few jobs that came due a moment ago aren't a trend.
  return isGrowing && queue.oldestWaitingMs >= minuteMs ? { label: "Growing", severity: "warning" } : { label: "" };
}

/** Each limit's name, and its unit in a summary. */
export const limitText = {
  concurrency: { name: "Concurrency per process", unit: " per process" },
  globalConcurrency: { name: "Global concurrency", unit: " global" },
  groupConcurrency: { name: "Concurrency per group", unit: " per group" },
  rate: { name: "Rate limit", unit: "" },
  groupRate: { name: "Rate limit per group", unit: " per group" },
} as const;

/** The names of a queue's limits, in display order. */
export const limitNames = Object.keys(limitText) as readonly (keyof typeof limitText)[];

/**
 * Returns text like `8 per process, 6 per group`, or an empty string if there are no limits. Marks the ones in
 * `overrides`.
 */
export function formatLimits(limits: QueueLimitOptions, overrides: QueueLimitOptions = {}): string {
  const parts = limitNames
    .filter((name) => limits[name])
    .map((name) => `${limits[name]}${limitText[name].unit}${overrides[name] === undefined ? "" : " (override)"}`);
  return [...parts, ...(limits.ordered ? ["ordered"] : [])].join(", ");
}

/** Like `formatLimits`, but includes the slots that the queue shares with others. */
export function formatAllLimits({ limits, sharedSlots }: QueueView): string {
  const shared = sharedSlots !== undefined && pluralize(sharedSlots, "shared slot");
  return [formatLimits(limits), shared].filter(Boolean).join(", ");
}

/** Says what a queue's `concurrency` would change, given the slots that it shares today. */
export function describeSharedSlots({ limits }: QueueView, sharedSlots: number): string {
  const slots = `Each process has ${pluralize(sharedSlots, "slot")} for all of its queues`;
  return limits.concurrency === undefined
    ? `${slots}, so this one can already run up to ${formatCount(sharedSlots)} at once. A lower concurrency slows it down.`
    : `${slots}, so a higher concurrency has no effect. To add slots, raise the concurrency of new Kron().`;
}

/** Returns text like `8 at a time, 600/1m` for one group, or an empty string if it has no limits. */
export function formatGroupLimits({ groupConcurrency, groupRate }: QueueLimitOptions): string {
  return [groupConcurrency && `${formatCount(groupConcurrency)} at a time`, groupRate].filter(Boolean).join(", ");
}

/** Returns a group's own concurrency limit, or else the queue's, or else infinity. */
export function groupConcurrencyOf(group: QueueGroup, queueLimits: QueueLimitOptions): number {
  return group.limits?.groupConcurrency ?? queueLimits.groupConcurrency ?? Infinity;
}

export function describePausing({ running }: QueueView): string {
  return sentences(
    "No jobs or retries will start, and new jobs will wait.",
    running > 0 && `${pluralize(running, "running job")} will finish.`,
  );
}

/** Only the scheduler knows what starts when a pause ends, so no confirmation says. */
export const otherLimitsApply = "Other pauses and limits still apply.";

export const pausingPartText =
  "None of its jobs or retries will start, including future ones. Running jobs will finish.";

export function describeResuming({ waiting }: QueueView): string {
  return `${waiting === 0 ? "No jobs are" : pluralize(waiting, "job is", "jobs are")} waiting. ${otherLimitsApply}`;
}

/** Quotes a group that starts or ends with a space, which would look like another. */
export function formatGroup(group: string): string {
  return group === group.trim() ? group : `"${group}"`;
}

/** Warns that a typed group has no jobs. Returns an empty string if it has some. */
export function describeUnknownGroup(group: string, { isKnown, similar }: GroupMatches): string {
  if (isKnown) return "";
  const suggestion = nearestWord(group.trim(), similar);
  return sentences(
    `No current job in this queue has the group "${bidiIsolate(group)}".`,
    suggestion !== undefined && `Did you mean "${bidiIsolate(suggestion)}"?`,
  );
}

/** Summarizes the work in one queue or several. */
export function describeWork({ waiting, running }: Pick<QueueView, "waiting" | "running">, isLive: boolean): string {
  if (!isLive && running > 0) {
    const stopped = `${pluralize(running, "job was", "jobs were")} running at the last update.`;
    return sentences(waiting > 0 && `${pluralize(waiting, "job is", "jobs are")} waiting.`, stopped);
  }

  if (waiting === 0)
    return running === 0 ? "Nothing is waiting or running." : `${pluralize(running, "job is", "jobs are")} running.`;

  const runningText = running === 0 ? "none are" : pluralize(running, "is", "are");
  return `${pluralize(waiting, "job is", "jobs are")} waiting and ${runningText} running.`;
}

/** Gives the scheduler's reason why a queue's jobs are waiting, or an empty string if it has none. */
export function describeOldestDelay(load: QueueLoad, times: Times): string {
  const text = describeDelays(load, (atMs) => times.when(atMs));
  return text === undefined ? "" : sentence(`The oldest is held up: ${bidiIsolate(text)}`);
}
