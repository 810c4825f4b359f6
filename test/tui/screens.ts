/** Defines the golden screens. */

import { repositoryPath } from "../../scripts/harness/repository-path.ts";
import { layout } from "../../src/tui/layout/layout.ts";
import { type Row, rowText } from "../../src/tui/layout/row.ts";
import type { Model, TuiEvent } from "../../src/tui/model/model.ts";
import { timelineBuckets } from "../../src/tui/model/update.ts";
import {
  after,
  clusteredStats,
  connected,
  detail,
  events,
  keys,
  modelOf,
  nowMs,
  tasks,
  timelineOf,
  timerResponses,
} from "./example.ts";
import {
  healthy,
  jobAt,
  jobResponse,
  jobsResponse,
  mediaDetails,
  overviewResponses,
  queues,
} from "./example-queues.ts";

/** Each screen has a golden file at each of these sizes. */
export const sizes: readonly (readonly [columns: number, rows: number])[] = [
  [80, 24],
  [160, 50],
];

type ModelFactory = (columns: number, rows: number) => Model;

const live: ModelFactory = (columns, rows) => modelOf(columns, rows, ...connected, ...overviewResponses);
const withEvents =
  (...more: readonly TuiEvent[]): ModelFactory =>
  (columns, rows) =>
    after(live(columns, rows), ...more);
const timersLive: ModelFactory = (columns, rows) => {
  const model = after(live(columns, rows), ...keys("4"));
  return after(model, ...timerResponses(model));
};
const waitingJobs: ModelFactory = (columns, rows) => {
  const model = after(live(columns, rows), ...keys("down", "enter"));
  return after(model, jobsResponse(model, 4_578), {
    kind: "queueDetails",
    query: "media",
    response: { details: mediaDetails, scanMs: 0 },
  });
};
const deadJobs: ModelFactory = (columns, rows) => {
  const model = after(live(columns, rows), ...keys("enter"));
  return after(model, jobsResponse(model, 23));
};
const detailLive: ModelFactory = (columns, rows) =>
  after(
    timersLive(columns, rows),
    ...keys("down", "down", "down", "down", "enter"),
    { kind: "detail", query: "rates-ecb", response: detail },
    { kind: "events", timerId: "rates-ecb", items: events.filter(({ timerId }) => timerId === "rates-ecb") },
  );

/** The model for each screen, by name. */
export const screens: Readonly<Record<string, ModelFactory>> = {
  overview: live,
  "overview-healthy": withEvents(
    { kind: "health", query: true, response: healthy },
    { kind: "queues", query: true, response: { queues: queues.filter(({ name }) => name === "mail") } },
  ),
  "overview-empty": withEvents({ kind: "health", query: true, response: { ...healthy, queueCount: 0, timerCount: 0 } }),
  "overview-connecting": (columns, rows) => modelOf(columns, rows),
  "overview-lost": withEvents(
    { kind: "lost", reason: "The connection was closed" },
    { kind: "tick", nowMs: nowMs + 65_000 },
  ),
  queues: withEvents(...keys("2")),
  jobs: (columns, rows) => {
    const model = after(live(columns, rows), ...keys("2", "tab"));
    return after(model, jobsResponse(model, 23));
  },
  queue: waitingJobs,
  "queue-dead": deadJobs,
  "queue-limits": (columns, rows) => after(waitingJobs(columns, rows), ...keys("e", "8", "enter")),
  "job-waiting": (columns, rows) =>
    after(waitingJobs(columns, rows), ...keys("down", "enter"), jobResponse(jobAt(1, "waiting"))),
  "job-blocked": (columns, rows) => {
    const progress = { on: "completed", total: 40, done: 37 } as const;
    const delayedBy = "dependencies: 37 of 40 completed";
    const states = ["running", "running", "retrying"] as const;
    const jobs = Array.from({ length: 6 }, (_, at) => ({
      id: `upload:${40 - at}`,
      state: states[at] ?? ("completed" as const),
    }));
    const stages = [
      [...jobs, { state: "completed", count: 34 }],
      [{ id: jobAt(1, "waiting").id, state: "blocked" }],
      [{ id: "publish:7", state: "blocked" }],
    ] as const;
    const response = jobResponse(
      { ...jobAt(1, "waiting"), state: "blocked", delayedBy, dependencies: progress },
      { pipeline: { stages, isPartial: false } },
    );
    return after(waitingJobs(columns, rows), ...keys("down", "enter"), response);
  },
  "job-dead": (columns, rows) => after(deadJobs(columns, rows), ...keys("enter"), jobResponse(jobAt(0, "dead"))),
  timers: timersLive,
  "timers-filter": (columns, rows) => {
    const model = after(live(columns, rows), ...keys("4", "/", ..."tenant-00"));
    const responses = timerResponses(model);
    return after(model, ...responses);
  },
  search: (columns, rows) => {
    const job = { timerId: "invoice:4711", atMs: nowMs - 3_600_000, payload: '{"to":"bob@example.org"}', lines: [] };
    const items = [
      { ...job, state: "retrying", detail: "Error: 451 try again later" },
      { ...job, state: "DEAD", detail: "Error: 550 no such mailbox" },
    ];
    const query = { words: "4711", serial: 1 };
    const searching = after(live(columns, rows), ...keys("/", ..."4711", "enter"));
    return after(searching, { kind: "search", query, response: { items, isPartial: false } });
  },
  "timers-confirm": (columns, rows) => after(timersLive(columns, rows), ...keys("t")),
  timeline: (columns, rows) => {
    const buckets = timelineBuckets(columns);
    const query = { horizonMs: 3_600_000, buckets };
    return after(live(columns, rows), ...keys("5"), { kind: "timeline", query, response: timelineOf(buckets) });
  },
  processes: withEvents(...keys("7"), { kind: "tasks", query: true, response: { tasks, scanMs: 0 } }),
  events: withEvents(...keys("6"), { kind: "events", timerId: undefined, items: events }),
  cluster: withEvents({ kind: "stats", stats: clusteredStats() }, ...keys("8")),
  "cluster-follower": withEvents({ kind: "stats", stats: clusteredStats(2) }, ...keys("8")),
  detail: detailLive,
  "detail-error": (columns, rows) => after(detailLive(columns, rows), ...keys("enter")),
  help: withEvents(...keys("?")),
  palette: withEvents(...keys(":", "c", "a")),
};

/** Returns the path of a screen's golden file. */
export function goldenPath(name: string, columns: number, rows: number): string {
  return repositoryPath(`test/golden/tui/${name}-${columns}x${rows}.txt`);
}

/** Lays out a screen as styled rows. */
export function screenRows(name: string, columns: number, rows: number): readonly Row[] {
  const create = screens[name];
  if (create === undefined) throw new Error(`Unknown screen: ${name}`);
  return layout(create(columns, rows), columns, rows);
}

/** Renders a screen as plain text, without trailing spaces. */
export function screenText(name: string, columns: number, rows: number): string {
  const lines = screenRows(name, columns, rows).map((row) => rowText(row).trimEnd());
  return `${lines.join("\n")}\n`;
}
