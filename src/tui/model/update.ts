/**
 * `update` applies an event to the model, and `subscriptionsFor` returns the data that the current view needs. Both are
 * pure, so the UI's behavior can be tested without a terminal.
 */

import type { RuntimeStats } from "../../contract/results/results.ts";
import { unreachable } from "../../primitives/assert.ts";
import type { EventInfo, EventsQuery, Query, QueryName, TimersQuery, TimersWindow } from "../source.ts";
import { askToConfirm, showNotice, withoutEffects } from "./actions.ts";
import { handleKey } from "./commands.ts";
import {
  type ClickTarget,
  horizonsMs,
  type Model,
  maxEvents,
  openTimer,
  runKey,
  type TuiEvent,
  type UpdateResult,
} from "./model.ts";
import {
  filterJobs,
  jobsQuery,
  listedItems,
  openJob,
  openSearchResult,
  openSelectedItem,
  openSelectedJob,
  openTab,
  selectedIndex,
  withJobs,
} from "./queues.ts";
import { isSameQuery, timersQuery, visibleTimers, withWindow } from "./timers-pane.ts";

const maxLogLines = 200;
const maxProgressEntries = 1_000;

/** Applies an event to the model. */
export function update(model: Model, event: TuiEvent): UpdateResult {
  switch (event.kind) {
    case "key":
      return handleKey(model, event.key);
    case "hit":
      return handleClick(model, event.hit);
    case "done":
      return showNotice(model, event.text, { isError: false });
    case "confirm":
    case "choose":
      // Don't let a key press meant for another overlay confirm the action.
      if (model.overlay.kind !== "none") return showNotice(model, "No changes made", { isError: false });
      return event.kind === "confirm"
        ? askToConfirm(model, event)
        : withoutEffects({ ...model, overlay: event, notice: undefined });
    case "failed":
      return showNotice(model, event.text, { isError: true });
    default:
      return { model: applyDataEvent(model, event), effects: [] };
  }
}

type DataEvent = Exclude<TuiEvent, { readonly kind: "key" | "hit" | "done" | "confirm" | "choose" | "failed" }>;

function applyDataEvent(model: Model, event: DataEvent): Model {
  switch (event.kind) {
    case "resize":
      return handleResize(model, event.columns, event.rows);
    case "tick":
      return handleTick(model, event.nowMs);
    case "connected":
      return { ...model, connection: { kind: "live" }, statsAtMs: model.nowMs };
    case "files":
      return { ...model, connection: event };
    case "lost":
      return handleDisconnect(model, event.reason);
    case "stats":
      return withStats(model, event.stats);
    case "timers":
      return withTimers(model, event.query, event.response);
    case "health":
      return { ...model, health: { data: event.response, receivedAtMs: model.nowMs } };
    case "activity":
      return event.query === model.range ? { ...model, activity: event.response } : model;
    case "upcoming":
      return { ...model, upcoming: event.response.timers };
    case "queues":
      return { ...model, queues: event.response.queues };
    case "queueDetails": {
      const { queue } = model;
      return queue?.name === event.query ? { ...model, queue: { ...queue, details: event.response.details } } : model;
    }
    case "jobs":
      return withJobs(model, event.query, event.response);
    case "job": {
      const { job } = model;
      return job?.id === event.query ? { ...model, job: { ...job, data: event.response, error: undefined } } : model;
    }
    case "outcomes":
      return { ...model, timers: { ...model.timers, outcomes: event.response } };
    case "timeline":
      return { ...model, timeline: event.response };
    case "tasks":
      return { ...model, tasks: event.response.tasks };
    case "detail": {
      const { detail } = model;
      if (detail?.id !== event.query) return model;
      if (event.response.isJob && model.view === "detail") return openJob(model, detail.id, detail.from);
      return { ...model, detail: { ...detail, data: event.response, error: undefined } };
    }
    case "search": {
      const { search } = model;
      const cursor = Math.max(0, Math.min(search.cursor, event.response.items.length - 1));
      return search.serial === event.query.serial
        ? { ...model, search: { ...search, results: event.response, cursor } }
        : model;
    }
    case "noDetail": {
      const { view, job, detail } = model;
      if (view === "job" && job?.id === event.id)
        return { ...model, job: { ...job, data: undefined, error: event.reason } };
      return detail?.id === event.id ? { ...model, detail: { ...detail, error: event.reason } } : model;
    }
    case "events":
      return withEvents(model, event.timerId, event.items);
    default:
      return unreachable(event);
  }
}

function handleClick(model: Model, target: ClickTarget): UpdateResult {
  switch (target.kind) {
    case "view":
      return { model: openTab(model, target.view), effects: [] };
    case "state":
      return { model: filterJobs(model, { state: target.state }), effects: [] };
    case "key":
      return handleKey(model, target.key);
    default:
      return { model: handleRowClick(model, target.index), effects: [] };
  }
}

/** Clicking a row selects it, and clicking it again opens it. */
function handleRowClick(model: Model, index: number): Model {
  if (model.view === "search") {
    const { search } = model;
    return search.cursor === index ? openSearchResult(model) : { ...model, search: { ...search, cursor: index } };
  }

  if (model.view === "overview" || model.view === "queues") {
    const items = listedItems(model);
    if (selectedIndex(model, items) === index) return openSelectedItem(model);
    return { ...model, selectedKey: items[index]?.key };
  }

  if (model.view === "queue" && model.queue !== undefined) {
    const { queue } = model;
    return queue.cursor === index ? openSelectedJob(model) : { ...model, queue: { ...queue, cursor: index } };
  }

  const { timers } = model;
  const timer = timers.rows[index];
  if (model.view !== "timers" || timer === undefined) return model;
  if (timers.cursor === index) return openTimer(model, timer.id);
  return { ...model, timers: { ...timers, cursor: index, selectedId: timer.id } };
}

function handleResize(model: Model, columns: number, rows: number): Model {
  const { timers } = model;
  const resized = { ...model, columns, rows };
  return {
    ...resized,
    timers: timers.isLoaded ? withWindow(resized, timers) : timers,
  };
}

function handleTick(model: Model, nowMs: number): Model {
  const { notice } = model;
  const isExpired = notice !== undefined && nowMs >= notice.untilMs;
  return { ...model, nowMs, ...(isExpired && { notice: undefined }) };
}

function handleDisconnect(model: Model, reason: string): Model {
  // Keep the original `sinceMs` across failed reconnection attempts.
  if (model.connection.kind === "lost") return { ...model, connection: { ...model.connection, reason } };
  return { ...model, connection: { kind: "lost", sinceMs: model.nowMs, reason } };
}

function withStats(model: Model, stats: RuntimeStats): Model {
  const connection = model.connection.kind === "files" ? model.connection : ({ kind: "live" } as const);
  return { ...model, stats, statsAtMs: model.nowMs, connection };
}

function withTimers(model: Model, query: TimersQuery, window: TimersWindow): Model {
  // Ignore the response to a superseded query.
  if (!isSameQuery(query, timersQuery(model))) return model;
  return { ...model, timers: withWindow(model, window) };
}

function withEvents(model: Model, timerId: string | undefined, items: readonly EventInfo[]): Model {
  const next = { ...model, progress: withProgress(model.progress, items) };
  if (timerId !== undefined) {
    const { detail } = model;
    if (detail?.id !== timerId) return next;
    const log = [...detail.log, ...items.filter(({ type }) => type !== "PROGRESS")].slice(-maxLogLines);
    return { ...next, detail: { ...detail, log } };
  }

  if (model.view !== "events") return next;
  const { events } = model;
  if (events.isPaused) return { ...next, events: { ...events, unseen: events.unseen + items.length } };
  return { ...next, events: { ...events, items: [...events.items, ...items].slice(-maxEvents) } };
}

function withProgress(before: Model["progress"], items: readonly EventInfo[]): Model["progress"] {
  const reported = items.filter(({ fraction, runId }) => fraction !== undefined && runId !== undefined);
  if (reported.length === 0) return before;

  const progress = new Map(before);
  for (const item of reported) progress.set(runKey(item), item.fraction ?? 0);
  return new Map([...progress].slice(-maxProgressEntries));
}

/** The queries to poll. Omitted keys aren't requested. Stats are always streamed. */
export type Subscriptions = { readonly [Name in QueryName]?: Query<Name> } & { readonly events?: EventsQuery };

const upcomingCount = 5;
const logTypes = [
  "LOG",
  "PROGRESS",
  "RUN_DUE",
  "RUN_STARTED",
  "RUN_SUCCEEDED",
  "RUN_FAILED",
  "RUN_TIMED_OUT",
  "RUN_LOST",
  "RUN_RETRYING",
  "RUN_DEAD",
  "RUN_CANCELLED",
  "RUN_MISSED",
  "RUN_SKIPPED_OVERLAP",
];

/** Returns the queries that the current view needs. */
export function subscriptionsFor(model: Model): Subscriptions {
  switch (model.view) {
    case "timers": {
      const ids = visibleTimers(model).map(({ id }) => id);
      return { timers: timersQuery(model), ...(ids.length > 0 && { outcomes: ids }) };
    }
    case "overview":
      return { ...queueSubscriptions(model), upcoming: upcomingCount };
    case "queues":
      return queueSubscriptions(model);
    case "queue": {
      const { queue } = model;
      if (queue === undefined) return {};
      return {
        ...queueSubscriptions(model),
        jobs: jobsQuery(queue),
        ...(queue.showsDetails && queue.name !== undefined && { queueDetails: queue.name }),
      };
    }
    case "job":
      return model.job === undefined ? {} : { ...queueSubscriptions(model), job: model.job.id };
    case "timeline":
      return {
        timeline: { horizonMs: horizonsMs[model.horizon] ?? 3_600_000, buckets: timelineBuckets(model.columns) },
      };
    case "search":
      return { search: { words: model.search.words, serial: model.search.serial } };
    case "processes":
      return { tasks: true };
    case "detail": {
      const { detail } = model;
      return detail === undefined ? {} : { detail: detail.id, events: { timerId: detail.id, types: logTypes } };
    }
    case "events":
      return { events: { timerId: undefined, types: undefined } };
    default:
      return {};
  }
}

function queueSubscriptions({ range }: Model): Subscriptions {
  return { health: true, queues: true, activity: range };
}

/** Returns the number of columns in the timeline chart. */
export function timelineBuckets(columns: number): number {
  return Math.max(10, Math.min(400, columns - 10));
}
