/** Sample data for the terminal UI's tests and golden screens. */

import type { RuntimeStats, TaskView } from "../../src/contract/results/results.ts";
import type { RunOutcome } from "../../src/core/model/runs/outcome.ts";
import type { NodeView } from "../../src/core/views/cluster-view.ts";
import { systemZones } from "../../src/system/zone-source.ts";
import { initialModel, type Model, type TuiEvent } from "../../src/tui/model/model.ts";
import { timersQuery } from "../../src/tui/model/timers-pane.ts";
import { update } from "../../src/tui/model/update.ts";
import type {
  EventInfo,
  Forecast,
  RunInfo,
  TimerDetail,
  TimerInfo,
  TimerListRow,
  TimersWindow,
} from "../../src/tui/source.ts";

/** 2026-11-24 12:03:04 in Riga. */
export const nowMs = Date.UTC(2026, 10, 24, 10, 3, 4);

// Created once, because a zone's formatter is expensive to build.
const zone = systemZones().get("Europe/Riga");
const minute = 60_000;
const hour = 60 * minute;

/** Creates a model of the given size and applies `events`. */
export function modelOf(columns: number, rows: number, ...events: readonly TuiEvent[]): Model {
  return after(initialModel(zone, nowMs, columns, rows), ...events);
}

/** Applies `events` to `model` in order. */
export function after(model: Model, ...events: readonly TuiEvent[]): Model {
  return events.reduce((current, event) => update(current, event).model, model);
}

/** Converts key names to key events. */
export function keys(...names: readonly string[]): TuiEvent[] {
  return names.map((key) => ({ kind: "key", key }));
}

/** Presses the keys and returns the resulting effects. */
export function effectsOf(model: Model, ...names: readonly string[]): unknown[] {
  const effects: unknown[] = [];
  let current = model;
  for (const event of keys(...names)) {
    const step = update(current, event);
    current = step.model;
    effects.push(...step.effects);
  }
  return effects;
}

/** Returns the stats at `second`. */
export function statsAt(second: number): RuntimeStats {
  return {
    atMs: nowMs - (120 - second) * 1_000,
    monotonicMs: second * 1_000,
    isComplete: true,
    liveRuns: 7,
    status: {
      state: "running",
      mode: "supervised",
      dataDir: "/var/lib/shop/.kron",
      pid: 4711,
      version: "0.1.0",
      startedAtMs: nowMs - 51 * hour,
      timers: 1_284,
      running: 5,
      concurrency: 64,
      waiting: 2,
      due: 1,
      abandoned: 0,
      isWritable: true,
      drainMs: 10_000,
      rssBytes: 93 * 1024 * 1024,
      lastIndex: 1_482_117,
      clockDistrustedUntilMs: null,
      lastAtMs: nowMs - (120 - second) * 1_000,
      uuid: "5f0c",
      process: { name: "shop", host: "web-1", pid: 4711 },
      lost: [],
      apps: [
        {
          instance: 0,
          state: "ready",
          pid: 4720,
          restarts: 1,
          rssBytes: 118 * 1024 * 1024,
          callbacks: 38,
          running: 4,
          attachedAtMs: nowMs - 2 * hour,
        },
        {
          instance: 1,
          state: "ready",
          pid: 4733,
          restarts: 0,
          rssBytes: 97 * 1024 * 1024,
          callbacks: 38,
          running: 1,
          attachedAtMs: nowMs - 2 * hour,
        },
      ],
      pauses: [],
      hosts: [{ key: "host-1", pid: 4801, state: "ready", rssBytes: 71 * 1024 * 1024 }],
      cluster: null,
    },
    states: {
      scheduled: 1_241,
      blocked: 0,
      running: 5,
      retrying: 3,
      waiting: 2,
      paused: 12,
      orphaned: 0,
      completed: 17,
      dead: 4,
      missed: 0,
      dismissed: 0,
      cancelled: 0,
    },
    totals: { started: 4_882, succeeded: 4_817, failed: 60, dead: 4, cancelled: 1, missed: 6, skipped: 31 },
    lateness: { count: 2_417, p50Ms: 1, p99Ms: 19 },
    clock: { count: 1, lastAtMs: nowMs - 12 * minute, lastDeltaMs: -1_500 },
    sizes: { segments: 3, journalBytes: 143_655_321, snapshotBytes: 21_404_888 },
    freeBytes: 81_604_378_624,
  };
}

/** The events of a successful connection. */
export const connected: readonly TuiEvent[] = [{ kind: "connected" }, { kind: "stats", stats: statsAt(120) }];

const named: readonly (readonly [
  id: string,
  schedule: string,
  state: TimerInfo["state"],
  inMs: number,
  outcomes: string,
])[] = [
  ["backup-database", "0 2 * * * Europe/Riga", "scheduled", 13 * hour + 57 * minute, "SSSSSSSSSSSSSSSSSSSS"],
  ["charge-cards", "*/5 * * * *", "running", 116_000, "SSSSSSSDSSSSSSSSSSSS"],
  ["clean-uploads", "every 30m", "scheduled", 4 * minute, "SSSSSSSSMMSSSSSSSSSS"],
  ["mail-digest", "0 7 * * MON-FRI America/New_York", "scheduled", 57 * minute, "SSSSSSSSSSSSSSSSSSSS"],
  ["rates-ecb", "0 16 * * *", "retrying", 6 * hour, "SSSSSSSSSSSSSSSSSSSD"],
  ["reindex-search", "every 6h", "paused", 2 * hour, "SSSSOOSSSSS"],
  ["report-2026-11-24-größe", "at 2026-11-24T18:00:00.000Z", "scheduled", 8 * hour, ""],
  ["sync-crm", "every 1m", "scheduled", 56_000, "SSSSSSSSSSSSSSSDSSDD"],
];

function outcomesOf(letters: string): RunOutcome[] {
  const outcomes = { S: "SUCCEEDED", D: "DEAD", M: "MISSED", O: "SKIPPED_OVERLAP" } as const;
  return [...letters].map((letter) => outcomes[letter as keyof typeof outcomes]);
}

/** A few named timers, followed by enough filler to overflow any screen. */
export const timers: readonly TimerListRow[] = [
  ...named.map(([id, schedule, state, inMs, outcomes], at): TimerListRow => {
    const hasRun = outcomes !== "";
    return {
      id,
      schedule,
      state,
      condition: state,
      cursor: `0,${id}`,
      nextRunAtMs: nowMs + inMs,
      nextRetryAtMs: state === "retrying" ? nowMs + 42_000 : undefined,
      lastFinishedAtMs: hasRun ? nowMs - (at + 1) * 7 * minute : undefined,
      lastOutcome: hasRun ? (outcomes.endsWith("D") ? "DEAD" : "SUCCEEDED") : undefined,
      lastDurationMs: hasRun ? 3.2 * 9 ** (at % 5) : undefined,
    };
  }),
  ...Array.from({ length: 140 }, (_, at): TimerListRow => {
    const id = `tenant-${String(at).padStart(4, "0")}`;
    return {
      id,
      schedule: "every 10m",
      state: "scheduled",
      condition: "scheduled",
      cursor: `0,${id}`,
      nextRunAtMs: nowMs + (at % 10) * minute + 1_500,
      nextRetryAtMs: undefined,
      lastFinishedAtMs: nowMs - (at % 7) * minute,
      lastOutcome: "SUCCEEDED",
      lastDurationMs: 12 + at,
    };
  }),
];

/** Returns the first page of a list of `total` timers. */
export function windowOf(model: Model, total = 1_284): TimersWindow {
  const rows = timers.slice(0, timersQuery(model).limit);
  return { rows, offset: 0, total, scanMs: 1 };
}

/** Returns the response events for the timer list's queries. */
export function timerResponses(model: Model): TuiEvent[] {
  const window = windowOf(model);
  const ids = window.rows.map(({ id }) => id);
  const outcomes = new Map(ids.map((id) => [id, outcomesOf(named.find(([name]) => name === id)?.[4] ?? "SSSSS")]));
  return [
    { kind: "timers", query: timersQuery(model), response: window },
    { kind: "outcomes", query: ids, response: outcomes },
  ];
}

const run = (overrides: Partial<RunInfo> & Pick<RunInfo, "runId" | "timerId">): RunInfo => ({
  state: "running",
  jobId: `${overrides.timerId}@${overrides.runId}`,
  attempt: 1,
  maxAttempts: 3,
  dueAtMs: nowMs - 20_000,
  startedAtMs: nowMs - 19_000,
  retryAtMs: undefined,
  ...overrides,
});

/** Tasks and the processes that handle them. */
export const tasks: readonly TaskView[] = [
  ["encode", [4720, 4733], 12, 4, 0, 0, "concurrency limit of 2 per process (set in code)"] as const,
  ["remind", [4720, 4733], 0, 1, 2, 1, null] as const,
  ["webhooks", [4733], 1_204, 0, 0, 0, "rate limit of 10 per 1m (set in code)"] as const,
].map(([task, pids, waitingCount, runningCount, retryingCount, deadCount, delayedBy]) => {
  const processes = pids.map(() => null);
  return { task, pids, processes, workers: [], waitingCount, runningCount, retryingCount, deadCount, delayedBy };
});

/** Runs in flight. */
export const runs: readonly RunInfo[] = [
  run({ runId: "run_00000a1b2c", timerId: "charge-cards" }),
  run({ runId: "run_00000a1b3f", timerId: "import-inventory", startedAtMs: nowMs - 754_000 }),
  run({ runId: "run_00000a1b4k", timerId: "rates-ecb", state: "retrying", attempt: 2, retryAtMs: nowMs + 42_000 }),
  run({ runId: "run_00000a1b50", timerId: "mail-digest" }),
  run({ runId: "run_00000a1b51", timerId: "thumbnails", state: "waiting", attempt: 0, startedAtMs: undefined }),
];

const event = (type: string, timerId: string | undefined, text: string, agoMs: number, runId?: string): EventInfo => ({
  type,
  timerId,
  text,
  atMs: nowMs - agoMs,
  runId,
});

/** Recent events. */
export const events: readonly EventInfo[] = [
  event("RUN_DUE", "charge-cards", "", 20_000, "run_00000a1b2c"),
  event("RUN_STARTED", "charge-cards", "attempt 1", 20_000, "run_00000a1b2c"),
  event("RUN_FAILED", "rates-ecb", "attempt 2 in 10.0s: Error: 503 from the bank", 18_000, "run_00000a1b4k"),
  event("RUN_RETRYING", "rates-ecb", "attempt 3", 18_000, "run_00000a1b4k"),
  event("RUN_SKIPPED_OVERLAP", "sync-crm", "1 occurrence (the previous run hadn't finished)", 15_000),
  {
    type: "DROPPED",
    atMs: undefined,
    timerId: undefined,
    runId: undefined,
    text: "1,873 events arrived too fast to display",
  },
  event("LOG", "charge-cards", "attempt 1 charged 118 cards", 9_000, "run_00000a1b2c"),
  event("TIMER_PAUSED", "reindex-search", "", 6_000),
  event("RUN_SUCCEEDED", "clean-uploads", 'attempt 1 in 25.0ms {"removed":4}', 2_000, "run_00000a1b1x"),
];

/** Progress updates for two of the runs. */
export const progress: TuiEvent = {
  kind: "events",
  timerId: undefined,
  items: [
    { ...event("PROGRESS", "charge-cards", "42 %", 1_000, "run_00000a1b2c"), fraction: 0.42 },
    { ...event("PROGRESS", "import-inventory", "97%", 1_000, "run_00000a1b3f"), fraction: 0.97 },
  ],
};

/** Returns a forecast for the next hour: a steady baseline and two spikes. */
export function timelineOf(buckets: number): Forecast {
  const bucketMs = hour / buckets;
  const counts = Array.from({ length: buckets }, (_, at) => {
    const isHour = Math.floor((57 * minute - 4_000) / bucketMs) === at;
    const isHalf = Math.floor((27 * minute - 4_000) / bucketMs) === at;
    return 6 + Math.round(4 * Math.sin(at / 5)) + (isHour ? 84 : isHalf ? 31 : 0);
  });
  const peak = (inMs: number, count: number, ...ids: readonly string[]) => ({ atMs: nowMs + inMs, count, ids });
  return {
    fromMs: nowMs,
    bucketMs,
    counts,
    overdue: 2,
    scanMs: 3,
    peaks: [
      peak(2 * minute - 4_000, 3, "charge-cards", "sync-crm", "thumbnails"),
      peak(27 * minute - 4_000, 31, "clean-uploads", "tenant-0003", "tenant-0013"),
      peak(57 * minute - 4_000, 112, "mail-digest", "tenant-0000", "tenant-0010"),
    ],
  };
}

const boom = "Error: 503 from the bank";

function stackOf(error: string): string[] {
  return [
    error,
    "    at send (file:///srv/shop/node_modules/@shop/bank-client/dist/requests/authorized-request.js:118:13)",
    "    at async rates (file:///srv/shop/jobs.js:31:18)",
    "code: EBANK",
  ];
}

/** The detail view of a failing timer. */
export const detail: TimerDetail = {
  timer: timers[4] as TimerInfo,
  lines: [
    ["schedule", "0 16 * * *"],
    ["target", "module ./jobs.js (export rates)"],
    ["totals", "411 succeeded, 2 dead, 0 missed, 0 skipped, 5 retries in 7 days"],
    ["last error", boom],
    ["policy", "overlap delay"],
    ["", "misfire once within 1d"],
    ["", "3 attempts, exponential from 30s"],
    ["payload", '{"base":"EUR"}'],
  ],
  nextRunsMs: Array.from({ length: 10 }, (_, at) => nowMs + 6 * hour + at * 24 * hour),
  isFixedDelay: false,
  history: Array.from({ length: 30 }, (_, at) => {
    const isDead = at === 0;
    const hasFailed = isDead || at === 4;
    const failure = (attempt: number) => ({ attempt, outcome: "FAILED" as const, durationMs: 10_021, error: boom });
    return {
      outcome: isDead ? "DEAD" : "SUCCEEDED",
      isManual: at === 2,
      atMs: nowMs - (at + 1) * 24 * hour + 1_400,
      durationMs: 900 + 37 * at,
      attempts: isDead ? 3 : hasFailed ? 2 : 1,
      count: 1,
      note: isDead ? boom : '{"rates":31}',
      failures: isDead ? [1, 2, 3].map(failure) : hasFailed ? [failure(1)] : [],
    };
  }),
  runs: [runs[2] as RunInfo],
  output: { runId: "run_00000a1b4k", lines: ["fetching rates", "got 503, trying again"] },
  errorLines: stackOf(boom),
};

/**
 * Returns the stats as seen by `nodeId` in a four-node cluster. Node 1 is the leader, node 3 is unresponsive, and node
 * 4 is catching up.
 */
export function clusteredStats(nodeId = 1): RuntimeStats {
  const stats = statsAt(120);
  const nodeOf = (id: number, overrides: Partial<NodeView>): NodeView => ({
    id,
    address: `10.0.0.${id}:7380`,
    http: `10.0.0.${id}:7379`,
    role: "voter",
    health: "ok",
    term: 12,
    match: 1_482_117,
    lag: 0,
    clockOffsetMs: 0,
    isUp: overrides.health !== "unresponsive",
    ...overrides,
  });
  const nodes = [
    nodeOf(1, { role: "leader" }),
    nodeOf(2, { clockOffsetMs: -3 }),
    nodeOf(3, { health: "unresponsive", term: null, match: 1_470_004, lag: 12_113, clockOffsetMs: null }),
    nodeOf(4, { role: "learner", health: "behind", match: 310_592, lag: 1_171_525, clockOffsetMs: 4_210 }),
  ];
  const hidden = { match: null, lag: null, clockOffsetMs: null };
  const seen = nodes.map((node) =>
    nodeId === 1 ? node : { ...node, ...hidden, ...(node.id > 2 && { health: null, term: null }) },
  );
  const cluster = { nodeId, leaderId: 1, term: 12, commitIndex: 1_482_117, appliedIndex: 1_482_117, nodes: seen };
  return { ...stats, status: { ...stats.status, mode: "server", apps: [], hosts: [], cluster } };
}
