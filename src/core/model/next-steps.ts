/**
 * What a notification tells its reader to do next: the dashboard page to open, and the commands to retry what failed.
 */

import { shellQuote } from "../../text/shell.ts";
import type { IssueReport } from "../health/issue-report.ts";
import { lookupId, type Tenant } from "./ids.ts";
import type { NotificationFacts, NotificationSubject, NotifiedTimer } from "./notification.ts";
import { fingerprintTerm } from "./runs/error-fingerprint.ts";

/**
 * Returns the dashboard route, such as `#/job/mail:1`, of the most specific page that covers the whole notification.
 */
export function dashboardRoute(
  facts: NotificationFacts,
  subjects: readonly NotificationSubject[],
  queueOf: (task: string, tenant: Tenant) => string,
): string {
  const { event, count } = facts;
  const [subject] = subjects;
  if (subject === undefined) return route("overview");
  if (subjects.every(({ kind }) => kind === "node")) return route("processes");
  if (subjects.length > 1) return route("overview");
  if (subject.issue !== undefined) return issueRoute(subject.issue, event === "recovered");

  const { kind, id, tenant, task = "", runId } = subject;
  if (kind === "timer")
    return runId === undefined ? route("timer", id, { tenant }) : route("run", id, { run: runId, tenant });
  if (kind === "job" && count === 1) return route("job", id, { tenant });
  const queue = queueOf(task, tenant ?? null);
  if (event !== "dead") return route("queue", queue, { tenant });
  return route("queue", queue, {
    state: "dead",
    q: [taskQuery(task, queue), errorQuery(facts)].join(" ").trim(),
    tenant,
  });
}

function issueRoute(issue: IssueReport, hasRecovered: boolean): string {
  const { timerId, queue, task, jobState } = issue;
  const tenant = issue.tenant ?? undefined;
  // The job keeps changing state, so no list is sure to have it. The overview has a button that cancels it.
  if (issue.kind === "crash-loop" && !hasRecovered) return route("overview", undefined, { tenant });
  if (timerId !== undefined) return route("timer", timerId, { tenant });
  if (queue === undefined) return route("overview", undefined, { tenant });
  if (hasRecovered) return route("queue", queue, { tenant });
  return route("queue", queue, { state: jobState, q: task && taskQuery(task, queue), tenant });
}

function taskQuery(task: string, queue: string): string | undefined {
  if (queue === task) return undefined;
  return /\s/.test(task) ? `task:"${task}"` : `task:${task}`;
}

function route(screen: string, id?: string, query: Readonly<Record<string, string | undefined>> = {}): string {
  const params = Object.entries(query).flatMap(([name, value]) => (value ? [`${name}=${encode(value)}`] : []));
  const path = id === undefined ? `#/${screen}` : `#/${screen}/${encode(id)}`;
  return params.length === 0 ? path : `${path}?${params.join("&")}`;
}

/** Also escapes the punctuation that chat apps leave out when they turn text into a link. */
function encode(text: string): string {
  return encodeURIComponent(text)
    .replaceAll("%3A", ":")
    .replace(/[!'()*]|[.:]$/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
}

/**
 * Returns the shell commands that retry the dead jobs of `timers`. A notification only has the ID of each task's first
 * job, so for several jobs or for a timer, the command selects the dead jobs that have the same error.
 */
export function retryCommands(facts: NotificationFacts): string[] {
  const { timers } = facts;
  const query = errorQuery(facts);
  const isOneJob = ({ isTask, count = 1 }: NotifiedTimer): boolean => isTask === true && count === 1;

  const ids = timers.filter(isOneJob).map(({ tenant, timerId }) => scoped(tenant, timerId));
  const byId =
    ids.length === 0 ? [] : [["job", "retry", ...(ids.some((id) => id.startsWith("-")) ? ["--"] : []), ...ids]];

  const byFilter = timers
    .filter((timer) => !isOneJob(timer))
    .map(({ isTask, task, timerId, tenant }) => {
      const flags = Object.entries({ ...(isTask ? { task } : { timer: timerId }), state: "dead", query, tenant });
      return ["job", "retry", ...flags.flatMap(([name, value]) => (value === undefined ? [] : [`--${name}`, value]))];
    });

  return [...byId, ...byFilter].map((args) => `kron ${args.map(shellQuote).join(" ")}`);
}

function errorQuery({ fingerprint, hasOtherErrors }: NotificationFacts): string | undefined {
  return fingerprint === undefined || hasOtherErrors ? undefined : fingerprintTerm(fingerprint);
}

function scoped(tenant: string | undefined, name: string): string {
  return lookupId(tenant ?? null, name) ?? name;
}
