/** The schema of the `health` response. */

import { type Health, healthCheckNames } from "../../core/health/health.ts";
import type { IssueReport } from "../../core/health/issue-report.ts";
import {
  array,
  boolean,
  instant,
  integer,
  nullable,
  number,
  object,
  oneOf,
  optional,
  schemaOf,
  string,
} from "./schema.ts";

const severities = ["critical", "warning"] as const;

const identity = {
  key: string("Identifies the issue for as long as it's open"),
  check: oneOf(healthCheckNames),
  kind: string("Determines which other properties are set. See docs/operations/health.md"),
  severity: oneOf(severities),
  sinceMs: instant("When the problem began"),
  tenant: nullable(string()),
  queue: optional(string()),
  task: optional(string()),
  timerId: optional(string()),
};

const issue = object({
  ...identity,
  message: string("A human-readable description of the problem and its cause"),
  filter: optional(object({ queue: string(), state: string(), task: optional(string()), held: optional(boolean()) })),
  count: optional(integer("How many jobs or timers are involved")),
  error: optional(string("Their most common error")),
  errorCount: optional(integer("How many have that error")),
  badCount: optional(integer("How many of the last `sampleCount` jobs are late, dead, or missed")),
  sampleCount: optional(integer()),
  streak: optional(
    object({
      count: integer("How many jobs have failed since the task's last good attempt"),
      group: optional(string("The group that they're all in, if there is one")),
      isPaused: boolean(),
      isQueueShared: boolean("Whether its queue has other tasks"),
    }),
  ),
  jobId: optional(string("The job that has been tried for the longest, or that keeps crashing")),
  cause: optional(string("What the jobs are doing instead of succeeding, such as `retrying` or `no-process`")),
  crashCount: optional(integer()),
  runId: optional(string()),
  limitMs: optional(integer("How long the late jobs were allowed to take")),
  reason: optional(string()),
  by: optional(string("Who paused the queue")),
  names: optional(array(string(), "The processes, nodes or groups involved")),
  peers: optional(array(string(), "The other nodes' addresses, if it's only this node that's stopped")),
  unreachable: optional(array(string(), "The nodes that a node without a leader can't reach")),
  freeBytes: optional(integer()),
  keptUntilMs: optional(integer("The time of the last change that a recovered directory has")),
  lacksHistory: optional(boolean("Whether it also lacks some jobs that had finished by then")),
  resource: optional(string("What limits the backlog: `payloads`, `heap`, `memory` or `disk`")),
  usedBytes: optional(integer()),
  limitBytes: optional(integer()),
  limit: optional(integer("The most that `count` can be")),
  isOverdue: optional(boolean("Whether the undeclared timer is a one-time timer whose time has passed")),
  isOrphaned: optional(boolean("Whether the missed jobs still have no handler")),
  isAbandoned: optional(boolean("Whether the supervisor has given up on restarting the app")),
  oldestWaitingMs: optional(integer("How long the oldest row has been waiting in the outbox")),
  rule: optional(integer("The position of a failing `notify` rule")),
});

export const issueReport = schemaOf<IssueReport>()(
  object({
    ...identity,
    jobState: optional(string("The state of the jobs that the issue is about")),
    message: string("A human-readable description of the problem, or of the recovery"),
    nextStep: optional(string("What to do about it")),
  }),
);

export const health = schemaOf<Health>()(
  object({
    asOfMs: instant("When the checks ran"),
    status: oneOf(["ok", "unknown", ...severities], "`unknown` means no issues so far, but some checks are pending"),
    checks: array(
      object({
        name: oneOf(healthCheckNames),
        status: oneOf(["passed", "failed", "pending"]),
        value: optional(number("What was measured")),
      }),
    ),
    issues: array(issue, "The first 100, most urgent first"),
    issueCount: integer(),
    resolved: array(object({ ...identity, resolvedAtMs: instant() }), "The last 24 hours, newest first"),
    queueCount: integer(),
    unhealthyQueueCount: integer(),
    noProcessQueueCount: optional(integer("Queues with a waiting job that no process can run")),
    timerCount: integer(),
    unhealthyTimerCount: integer(),
  }),
);
