/** Sample health, queues, and jobs for the terminal UI's tests and golden screens. */

import type { Activity, ActivityBucket, ActivitySeries } from "../../src/contract/results/activity-view.ts";
import {
  type JobPage,
  type JobRow,
  type JobState,
  jobStates,
  type QueueDetails,
} from "../../src/contract/results/job-views.ts";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { type Health, type HealthIssue, healthCheckNames } from "../../src/core/health/health.ts";
import type { Model, QueuePane, TuiEvent } from "../../src/tui/model/model.ts";
import { jobsQuery } from "../../src/tui/model/queues.ts";
import type { JobInfo } from "../../src/tui/source.ts";
import { nowMs, timers } from "./example.ts";

const atLimit = { kind: "concurrency", scope: "queue", limit: 8, setBy: "code" } as const;
const minute = 60_000;
const noVatId = { name: "TypeError", message: "Cannot read properties of undefined (reading 'vatId')" };

function queueOf(name: string, tasks: readonly string[], overrides: Partial<QueueView>): QueueView {
  const { limits = {} } = overrides;
  const counts = { waiting: 0, scheduled: 0, blocked: 0, running: 0, retrying: 0, dead: 0, oldestWaitingMs: 0 };
  return {
    name,
    tenant: null,
    tasks,
    ...counts,
    isPaused: false,
    limits,
    declared: limits,
    processCount: 2,
    ...overrides,
  };
}

const media = queueOf("media", ["thumbnail", "transcode"], {
  waiting: 4_578,
  running: 8,
  slots: 8,
  oldestWaitingMs: 37 * minute,
  limits: { concurrency: 4, groupConcurrency: 6 },
});

/** Queues, sorted by name. */
export const queues: readonly QueueView[] = [
  queueOf("billing", ["invoice", "refund"], { dead: 23, running: 1, slots: 4, limits: { concurrency: 2 } }),
  queueOf("mail", ["newsletter", "receipt"], { running: 3, scheduled: 1_204, limits: { rate: "300/1m" } }),
  media,
  queueOf("webhooks", ["webhook"], {
    waiting: 12,
    retrying: 4,
    oldestWaitingMs: 4 * minute,
    isPaused: true,
    pause: { sinceMs: nowMs - 4 * minute, untilMs: nowMs + 56 * minute, by: "dana" },
  }),
];

const common = { tenant: null, message: "" };
const issues: readonly HealthIssue[] = [
  {
    ...common,
    key: "dead-jobs invoice",
    check: "dead-jobs",
    kind: "dead-jobs",
    severity: "critical",
    sinceMs: nowMs - 165 * minute,
    queue: "billing",
    task: "invoice",
    count: 23,
    errorCount: 23,
    error: noVatId.message,
    filter: { queue: "billing", state: "dead", task: "invoice" },
  },
  {
    ...common,
    key: "backlog media",
    check: "progress",
    kind: "late",
    cause: "waiting",
    severity: "warning",
    sinceMs: nowMs - 37 * minute,
    queue: "media",
    count: 4_578,
    reason: "concurrency",
    limitMs: 5 * minute,
    filter: { queue: "media", state: "waiting" },
  },
];

const values = [0, 0, 1, 51 * 60 * minute];

/** A health report in which every check passed. */
export const healthy: Health = {
  asOfMs: nowMs,
  status: "ok",
  checks: healthCheckNames.map((name, at) => ({ name, status: "passed", value: values[at] })),
  issues: [],
  issueCount: 0,
  resolved: [
    {
      key: "failing webhook",
      check: "progress",
      kind: "failing",
      severity: "critical",
      tenant: null,
      task: "webhook",
      sinceMs: nowMs - 204 * minute,
      resolvedAtMs: nowMs - 180 * minute,
    },
  ],
  queueCount: 4,
  unhealthyQueueCount: 0,
  timerCount: 1_284,
  unhealthyTimerCount: 0,
};

/** A health report with dead jobs and a backlog. */
export const unhealthy: Health = { ...healthy, status: "critical", issues, issueCount: 2, unhealthyQueueCount: 2 };

/** An hour in which Kron was down for three minutes, and then got a bulk upload. */
function seriesOf(scale: number, hasBacklog: boolean): ActivitySeries {
  const buckets = Array.from({ length: 60 }, (_, at): ActivityBucket | null => {
    if (at >= 8 && at < 11) return null;
    const dead = at % 17 === 14 ? 9 : 0;
    const waiting = hasBacklog && at >= 23 ? 4_578 + (59 - at) * 112 : 0;
    const completed = Math.round(scale * (2 + Math.sin(at / 5) + (at >= 23 ? 1 : 0)));
    return { completed, failed: dead + (at % 7 < 2 ? 6 : 0), dead, waiting, retrying: 0 };
  });
  const drainsInMs = hasBacklog ? 41 * minute : undefined;
  return { buckets, recent: { completedPerMinute: scale * 2.1, failedPerMinute: 2.4, drainsInMs, isGrowing: false } };
}

const activity: Activity = {
  ...seriesOf(120, true),
  atMs: nowMs,
  isComplete: true,
  fromMs: nowMs - 60 * minute,
  stepMs: minute,
  events: [],
  queues: [
    { name: "media", ...seriesOf(60, true) },
    { name: "mail", ...seriesOf(45, false) },
    { name: "billing", ...seriesOf(15, false) },
  ],
};

/** The responses that fill the Overview and Queues views. */
export const overviewResponses: readonly TuiEvent[] = [
  { kind: "health", query: true, response: unhealthy },
  { kind: "queues", query: true, response: { queues } },
  { kind: "activity", query: "1h", response: activity },
  { kind: "upcoming", query: 5, response: { timers: timers.slice(1, 4), scanMs: 0 } },
];

/** Returns the job at a position in a list. Dead ones are invoices, and the rest are photos. */
export function jobAt(at: number, state: JobState): JobRow {
  const isDead = state === "dead";
  const task = isDead ? "invoice" : "thumbnail";
  return {
    id: `${task}:${88_001 + at}`,
    tenant: null,
    task,
    queue: isDead ? "billing" : "media",
    state,
    payloadPreview: JSON.stringify(isDead ? { order: 4_711 + at } : { file: `IMG_${2_040 + at}.jpg` }),
    group: at % 4 === 0 ? "globex" : "acme",
    priority: isDead || at < 2 ? 0 : 10,
    createdAtMs: nowMs - 37 * minute,
    atMs: nowMs - (isDead ? 7 * (at + 1) : at < 2 ? 1 : 37) * minute,
    attempt: isDead ? 3 : 0,
    maxAttempts: 3,
    isSnoozed: false,
    ...(isDead ? { error: noVatId } : { delays: [atLimit] }),
  };
}

/** Responds to the open queue's current query, as if it had `total` jobs in that state, in pages of 100. */
export function jobsResponse(model: Model, total: number, fields: Partial<JobRow> = {}): TuiEvent {
  const query = jobsQuery(model.queue as QueuePane);
  const first = Number(query.cursor ?? 0);
  const totals = { ...Object.fromEntries(jobStates.map((state) => [state, 0])), running: 8, completed: 1_000 };
  const page: JobPage = {
    asOfMs: nowMs,
    rows: Array.from({ length: Math.min(100, total - first) }, (_, at) => ({
      ...jobAt(first + at, query.state),
      ...fields,
    })),
    next: first + 100 < total ? String(first + 100) : undefined,
    totals: { ...totals, [query.state]: total } as JobPage["totals"],
    partialStates: ["completed"],
  };
  return { kind: "jobs", query, response: { page, scanMs: 0 } };
}

/** The media queue's groups and tasks. */
export const mediaDetails: QueueDetails = {
  queue: media,
  groups: [
    { group: "acme", waitingCount: 3_433, retryingCount: 0, runningCount: 6 },
    { group: "globex", waitingCount: 1_145, retryingCount: 0, runningCount: 2 },
  ],
  maxGroupRunningCount: 6,
  errors: [
    {
      name: "Error",
      message: "Unsupported image format",
      query: "fingerprint:3fa94c07be12",
      retryingCount: 2,
      deadCount: 0,
    },
  ],
  tasks: [{ task: "thumbnail", medianMs: 2_100 }, { task: "transcode" }],
  processes: [],
  hasAllErrors: true,
};

/** Responds to the open job's query. */
export function jobResponse(job: JobRow, overrides: Partial<JobInfo> = {}): TuiEvent {
  const isDead = job.state === "dead";
  const failure = (attempt: number) => ({
    attempt,
    outcome: "FAILED",
    endedAtMs: job.atMs - (3 - attempt) * minute,
    durationMs: 310,
    error: noVatId,
  });
  const log = [{ atMs: job.atMs, attempt: 3, level: "info", message: "Rendering the invoice for ada@example.org" }];
  const response: JobInfo = {
    asOfMs: nowMs,
    job,
    // The layout only uses what the source has already formatted.
    payload: undefined,
    tags: [],
    history: isDead ? [{ attempts: 3, failures: [1, 2, 3].map(failure), log } as never] : [],
    version: "seen",
    record: { steps: [], omittedCount: 0, totalMs: 0, workingMs: 0, keepsResults: false },
    snoozeCount: 0,
    conditions: [],
    ...(!isDead && { delays: [atLimit, { ...atLimit, scope: "group", name: job.group, limit: 6 }], aheadCount: 1 }),
    fields: [
      ["task", `${job.task} (queue ${job.queue}, group ${job.group}, priority ${job.priority})`],
      ["payload", '{"order":88001}'],
      ["attempts", `${job.attempt} of 3`],
    ],
    errorLines: isDead
      ? [`${noVatId.name}: ${noVatId.message}`, "    at renderInvoice (file:///srv/shop/billing.js:31:18)"]
      : [],
    scanMs: 0,
  };
  return { kind: "job", query: job.id, response: { ...response, ...overrides } };
}
