/** The answers of the operations for screens over HTTP. `insight/answers.ts` has their types, and says what the members mean. */

import type { ClusterView, NodeView } from "../cluster/cluster-control.ts";
import { timerStates } from "../core/views.ts";
import type * as Answer from "./insight/answers.ts";
import { operations } from "./operations.ts";
import { run } from "./run-forms.ts";
import {
  anything,
  choice,
  count,
  flag,
  instant,
  list,
  number,
  object,
  optional,
  type Schema,
  text,
  without,
} from "./schema.ts";
import { occurrence, outcomes, timer } from "./timer-forms.ts";

type MemberOf<Value> = Value extends unknown ? keyof Value : never;

/** The schema for a type. The compiler checks that it has the same members; for a union, those of all its types. */
function shape<Value>(members: Readonly<Record<MemberOf<Value> & string, Schema<unknown>>>): Schema<Value> {
  return { json: object(members).json };
}

/** Unlike with `nullable`, a client gets null, too. */
function orNull({ json }: Schema<number | string>): Schema<unknown> {
  return { json: { oneOf: [json, { type: "null" }] } };
}

const isWhole = flag("False if `wait` ran out, so that counts are missing. Ask again: the counting continues");
const counted = { atMs: instant("When it was counted"), isWhole };
const usualMs = optional(number("The median length of the last runs that succeeded"));
const nextAtMs = optional(instant());
const subject = { kind: choice(["timer", "task", "prefix", "others"]), id: text() };
const start = shape<Answer.Start>({
  kind: choice(["runtime", "application"]),
  atMs: instant(),
  name: optional(text()),
});
const offTime = shape<Answer.OffTime>({ fromMs: instant(), toMs: instant(), isExact: flag("False after a crash") });

const schedule = shape<Answer.CronTimer["schedule"]>({
  kind: choice(["cron", "every", "after", "at"]),
  expression: optional(text()),
  timezone: optional(text()),
  dst: optional(text()),
  dayMatch: optional(text()),
  everyMs: optional(number()),
  afterMs: optional(number()),
});

const deadRun = shape<Answer.DeadRun>({
  timerId: text(),
  runId: text(),
  atMs: instant(),
  attempts: count(),
  message: text(),
});

const dead = {
  count: count(),
  firstAtMs: instant(),
  last: deadRun,
  openCount: count("Those that have not succeeded since, and were not cancelled"),
};
const deadSince = { lastOpen: optional(deadRun), succeedsSinceMs: optional(instant()) };

const failureGroup = shape<Answer.FailureGroup>({
  key: text("The same on every day and node"),
  parts: list(text(), "The latest message. Parts with an odd index differ between the runs"),
  errorName: text(),
  count: count(),
  firstAtMs: instant(),
  lastAtMs: instant(),
  counts: list(count(), "In 28 equal parts of the time"),
  subjects: list(shape<Answer.DeadSubject>({ ...subject, ...dead, ...deadSince })),
  subjectCount: count(),
  openCount: dead.openCount,
  openIds: list(text(), "The first 1,000 of them"),
  isUsual: flag("As on other days"),
  needsSomebody: flag(),
  afterStart: optional(start),
});

const processRow = shape<Answer.ProcessRow>({
  kind: choice(["runtime", "application", "host", "worker"]),
  name: text(),
  state: text("`ready`, `silent`, `starting`, `draining` and others"),
  pid: optional(count()),
  tasks: list(text()),
  runningCount: count(),
  startedAtMs: optional(instant()),
  silentSinceMs: optional(instant()),
});

const deadOnly = Object.fromEntries(Object.entries(dead).map(([name, member]) => [name, optional<unknown>(member)]));

const need = shape<Answer.Need>({
  kind: choice(["dead", "missed", "waiting", "notification", "disk-full"]),
  rule: optional(count()),
  subject: optional(object({ ...subject, ...deadOnly, ...deadSince })),
  group: optional(failureGroup),
  count: optional(count()),
  atMs: optional(instant()),
  sinceMs: optional(instant()),
  delayedBy: optional(text()),
  isOrphaned: optional(flag()),
  silent: optional(list(processRow)),
});

const runningSubject = shape<Answer.RunningSubject>({
  ...subject,
  count: count(),
  timerId: text(),
  runId: text(),
  startedAtMs: instant(),
  fraction: optional(number()),
  usualMs,
});

const overview = shape<Answer.Overview>({
  ...counted,
  timerCount: count("Timers that have not ended, without jobs"),
  troubledCount: count("Those of them that need somebody"),
  jobCount: count(),
  isEmpty: flag(),
  needs: list(need),
  needCount: count(),
  failureKeys: list(text()),
  running: list(runningSubject),
  runningCount: count(),
  concurrency: count(),
  processes: list(processRow),
  processCount: count(),
  lastHour: object({ count: count(), p50Ms: orNull(number()), p99Ms: orNull(number()) }),
  crowd: optional(object({ atMs: instant(), count: count(), prefix: optional(text()) })),
  zones: list(object({ timezone: text(), timers: list(object({ id: text(), schedule })) })),
});

const byStep = optional(list(count(), "By step; missing if all are 0"));
const stepCounts = shape<Answer.StepCounts>({
  succeeded: byStep,
  dead: byStep,
  usual: byStep,
  missed: byStep,
  due: byStep,
});

const mark = shape<Answer.Mark>({
  outcome: choice([...outcomes, "RUNNING"]),
  timerId: text(),
  runId: optional(text()),
  dueAtMs: instant(),
  fromMs: instant(),
  toMs: instant(),
  count: count(),
  isUsual: optional(flag()),
});

const timelineRow = shape<Answer.TimelineRow>({
  ...subject,
  timerCount: count(),
  runCount: count(),
  needsSomebody: flag(),
  tag: optional(text()),
  counts: stepCounts,
  marks: list(mark),
  hasAllMarks: flag(),
  dueTimes: optional(list(instant())),
  nextAtMs,
  schedule: optional(schedule),
  usualMs,
  pausedCount: count(),
  waitingCount: count(),
  waitingSinceMs: optional(instant()),
});

const timeline = shape<Answer.TimelineView>({
  ...counted,
  fromMs: instant("The beginning of the first step"),
  stepMs: count(),
  steps: count(),
  all: stepCounts,
  rows: list(timelineRow),
  starts: list(start),
  off: list(offTime),
});

const tableCounts = shape<Answer.TableCounts>({ all: count(), dead: count(), running: count(), paused: count() });

const tableTimer = shape<Answer.TableTimer>({
  id: text(),
  state: choice(timerStates),
  schedule,
  nextAtMs,
  runningCount: count(),
  isDead: flag(),
  lastRuns: list(shape<Answer.LastRun>({ outcome: choice(outcomes), durationMs: optional(number()) })),
  usualMs,
});

const timerTable = shape<Answer.TimerTable>({
  ...counted,
  counts: tableCounts,
  jobCount: count(),
  groups: list(shape<Answer.TableGroup>({ ...subject, counts: tableCounts, nextAtMs, schedule: optional(schedule) })),
  rows: list(tableTimer),
  total: count("The rows of all pages"),
  next: optional(text("The `cursor` of the next page")),
});

const failureList = shape<Answer.FailureList>({
  ...counted,
  fromMs: instant(),
  count: count(),
  groupCount: count(),
  groups: list(failureGroup),
});

const runExplained = shape<Answer.RunExplained>({
  isWhole,
  timerId: text(),
  entry: optional(occurrence),
  run: optional(run),
  timer: optional(timer),
  subject: object(subject),
  payload: optional(anything()),
  usualMs,
  output: list(text(), "The last 200 lines"),
  group: optional(failureGroup),
  succeededBefore: count("In a row; at most 100"),
  latest: optional(occurrence),
  off: optional(offTime),
});

const node = shape<NodeView>({
  id: count(),
  address: text(),
  http: text(),
  role: choice(["leader", "voter", "learner"]),
  isUp: flag(),
  health: orNull(choice(["ok", "behind", "silent"])),
  term: orNull(count()),
  match: orNull(count()),
  lag: orNull(count()),
  clockOffsetMs: orNull(number("", Number.MIN_SAFE_INTEGER)),
});

const cluster = shape<ClusterView>({
  nodeId: count(),
  leaderId: orNull(count()),
  term: count(),
  commitIndex: count(),
  appliedIndex: count(),
  nodes: list(node),
});

const processList = shape<Answer.ProcessList>({
  processes: list(processRow),
  processCount: count(),
  cluster: optional(cluster),
  starts: list(start),
});

/** They are part of `forms`. */
export const screenForms = {
  overview: { id: "overview", query: without(operations.overview.input, "tenant"), answer: overview },
  timeline: { id: "timeline", query: without(operations.timeline.input, "tenant"), answer: timeline },
  "timer.table": { id: "timerTable", query: without(operations["timer.table"].input, "tenant"), answer: timerTable },
  "failure.list": {
    id: "listFailures",
    query: without(operations["failure.list"].input, "tenant"),
    answer: failureList,
  },
  "run.explain": { query: without(operations["run.explain"].input, "id"), answer: runExplained },
  "process.list": { id: "listProcesses", answer: processList },
  "tenant.list": { id: "listTenants", answer: list(text()) },
} as const;
