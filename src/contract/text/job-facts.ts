/**
 * The one list of a job's facts, for the dashboard, the terminal UI, and the CLI. It has an entry for every property of
 * `JobView`, so a new one doesn't compile until it has a label, or is known to be shown some other way. Values are user
 * data, so escape them for display.
 */

import { waitReasons } from "../../core/model/runs/run-details.ts";
import type { Delayed } from "../../core/views/delay-text.ts";
import type { HistoryEntry, RunView } from "../../core/views/views.ts";
import { formatCount, pluralize } from "../../text/format.ts";
import { bidiIsolate } from "../../text/prose.ts";
import type { JobSteps } from "../results/job-steps.ts";
import type { JobDetails, JobProgress, JobView } from "../results/job-views.ts";
import { deadRunsOf, describeOmittedAttempts, formatAttempts } from "./attempt-text.ts";
import { describeChange } from "./history-text.ts";
import { describeHold, isHeld } from "./job-text.ts";
import { currentRunOf, describeWait, followUpNote } from "./step-text.ts";

/** Each interface formats times and JSON in its own way. */
export type FactValue =
  | { readonly kind: "text"; readonly text: string }
  | { readonly kind: "time"; readonly atMs: number; readonly event?: string }
  | { readonly kind: "delays"; readonly job: Delayed }
  | { readonly kind: "json"; readonly value: unknown; readonly note?: string };

export interface JobFact {
  readonly name: FactName;
  readonly label: string;
  readonly value: FactValue;
}

/** The properties of `JobView`, and the facts that only `job.explain` has. */
export type FactName = keyof JobView | "trigger" | "waitedFor" | "snoozeCount" | "idempotencyKey";

export interface FactSource {
  readonly job: JobView;
  readonly details: JobDetails;
  readonly record: JobSteps;
  /** The run to describe, if it isn't the current one. */
  readonly run?: HistoryEntry | RunView | undefined;
}

/** Returns the facts that apply to a job, in display order, except for those that the caller shows in its own way. */
export function listJobFacts(source: FactSource, except: readonly FactName[] = []): JobFact[] {
  const current = currentRunOf(source.details);
  const { run = current } = source;
  const withRun =
    run !== undefined && "outcome" in run && run.runId !== current?.runId ? asOfRun(source, run) : { ...source, run };
  return (Object.keys(facts) as FactName[]).flatMap((name) => {
    const fact = facts[name];
    if (fact === undefined || except.includes(name)) return [];

    const [label, read] = fact;
    return [read(withRun)].flat().flatMap((value) => (value === undefined ? [] : [{ name, label, value }]));
  });
}

/** Gives a job an earlier run's times and attempts. */
function asOfRun({ job, details, record }: FactSource, run: HistoryEntry): FactSource {
  const { scheduledAtMs: dueAtMs, startedAtMs, finishedAtMs, attempts: attempt } = run;
  const { progress, startedAtMs: _, ...rest } = job;
  const maxAttempts = Math.max(attempt, details.job.policyAttempts ?? 0);
  return {
    job: { ...rest, dueAtMs, finishedAtMs, ...(startedAtMs !== undefined && { startedAtMs }) },
    details: { ...details, job: { ...details.job, attempt, maxAttempts }, history: [], snoozeCount: 0 },
    record,
    run,
  };
}

type Fact = readonly [label: string, read: (source: FactSource) => FactValue | FactValue[] | undefined];

const facts: Readonly<Record<FactName, Fact | undefined>> = {
  id: ["Job", ({ job }) => text(job.id)],
  tenant: ["Tenant", ({ job }) => text(job.tenant)],
  state: ["Status", ({ job }) => text(job.isCancelling ? `${job.state} (cancelling)` : job.state)],
  delays: ["Delayed", ({ job }) => (job.delayedBy === undefined || isHeld(job) ? undefined : { kind: "delays", job })],
  waitingFor: ["Wait", ({ job }) => text(job.waitingFor && describeWait(job.waitingFor))],
  hold: ["Held", ({ job }) => text(job.hold && describeHold(job.hold))],
  parentId: ["Parent", ({ job }) => text(job.parentId)],
  timerId: ["Timer", ({ job }) => text(job.timerId)],
  trigger: ["Trigger", ({ job, run }) => text(job.timerId && run && describeTrigger(run))],
  task: ["Task", ({ job }) => text(job.task)],
  queue: ["Queue", ({ job }) => text(job.queue)],
  group: ["Group", ({ job }) => text(job.group)],
  priority: ["Priority", ({ job }) => text(job.priority !== 0 && `${job.priority} (lower runs first)`)],
  cost: ["Cost", ({ job }) => text(job.cost?.toString())],
  tags: ["Tags", ({ job }) => text(job.tags.join(", "))],
  createdAtMs: ["Created", ({ job }) => time(job.createdAtMs)],
  dueAtMs: ["Due", ({ job }) => time(job.dueAtMs)],
  startedAtMs: ["Started", ({ job }) => time(job.startedAtMs)],
  finishedAtMs: ["Finished", ({ job }) => time(job.finishedAtMs)],
  changes: [
    "Change",
    ({ job }) => job.changes?.map((change) => ({ kind: "time", atMs: change.atMs, event: describeChange(change) })),
  ],
  waitedFor: ["Waited", ({ run }) => text(run?.waitedFor && `for ${waitReasons[run.waitedFor]}`)],
  attempts: [
    "Attempts",
    ({ details, record }) =>
      text(formatAttempts(details.job, record.steps.length > 0) + describeEarlierAttempts(details)),
  ],
  // A job with steps also snoozes for each of its waits, which are among its steps.
  snoozeCount: [
    "Snoozed",
    ({ record, details: { snoozeCount } }) =>
      text(snoozeCount > 0 && record.steps.length === 0 && pluralize(snoozeCount, "time")),
  ],
  failures: [
    "Error",
    ({ job }) =>
      [...job.failures.map(describeFailure), describeOmittedAttempts(job.failures)].flatMap((line) => text(line) ?? []),
  ],
  progress: ["Progress", ({ job }) => job.progress && describeProgress(job.progress)],
  cursor: ["Cursor", ({ job }) => json(job.cursor)],
  payload: ["Payload", ({ job }) => json(job.payload)],
  followUp: [
    "Follow-up",
    ({ job }) => job.followUp && { kind: "json", value: job.followUp.payload ?? null, note: followUpNote },
  ],
  result: ["Result", ({ job }) => text(job.resultOmittedReason) ?? json(job.result)],
  idempotencyKey: ["Key", ({ details }) => text(details.idempotencyKey)],

  // Part of another fact.
  isPaused: undefined,
  isCancelling: undefined,
  delayedBy: undefined,
  dependencies: undefined,
  maxAttempts: undefined,
  error: undefined,
  resultOmittedReason: undefined,
  // The waterfall draws these.
  steps: undefined,
  timeline: undefined,
  omittedTimelineCount: undefined,
  restartPoints: undefined,
  // People know a job by its ID.
  runId: undefined,
};

function text(value: string | false | null | undefined): FactValue | undefined {
  return value ? { kind: "text", text: value } : undefined;
}

function time(atMs: number | undefined): FactValue | undefined {
  return atMs === undefined ? undefined : { kind: "time", atMs };
}

function json(value: unknown): FactValue | undefined {
  return value === undefined ? undefined : { kind: "json", value };
}

function describeEarlierAttempts(details: JobDetails): string {
  const runs = deadRunsOf(details);
  const count = runs.reduce((sum, { attempts }) => sum + attempts, 0);
  return count === 0 ? "" : `, after ${formatCount(count)} in ${runs.length === 1 ? "an earlier run" : "earlier runs"}`;
}

function describeTrigger({ isManual, startedBy, missedCount }: HistoryEntry | RunView): string {
  if (isManual) return startedBy ? `manual, by ${bidiIsolate(startedBy)}` : "manual";
  return missedCount > 0 ? `schedule, also covering ${pluralize(missedCount, "earlier occurrence")}` : "schedule";
}

function describeFailure({ attempt, error: { name, message, step } }: JobView["failures"][number]): string {
  return `attempt ${attempt}: ${step === undefined ? "" : `step "${step}": `}${name}: ${message}`;
}

/** A handler can report an object of its own, and a worker in another language can report anything. */
function describeProgress(progress: JobProgress): FactValue | undefined {
  const { fraction, note, ...rest } = progress;
  if (typeof fraction !== "number" || Object.keys(rest).length > 0) return json(progress);
  return text(`${Math.floor(fraction * 100)}%${note ? `, ${bidiIsolate(String(note))}` : ""}`);
}
