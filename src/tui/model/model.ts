/** The terminal UI's state: a single immutable value that `update` replaces on each event and `layout` renders. */

import type { Activity, ActivityRange } from "../../contract/results/activity-view.ts";
import type { Absence } from "../../contract/results/dashboard-views.ts";
import type { JobPage, JobState, QueueDetails } from "../../contract/results/job-views.ts";
import type { RuntimeStats, TaskView } from "../../contract/results/results.ts";
import type { QueueView } from "../../contract/schemas/queue-schemas.ts";
import type { Health } from "../../core/health/health.ts";
import type { Zone } from "../../core/time/zone.ts";
import type { TimerCondition } from "../../core/views/views.ts";
import type {
  Action,
  Confirmation,
  EventInfo,
  Forecast,
  JobInfo,
  Query,
  QueryName,
  QueryResult,
  Question,
  SearchResults,
  TimerDetail,
  TimerInfo,
  TimerListRow,
  TimerSort,
} from "../source.ts";

/** `queue`, `job`, and `detail` (for a timer) open from a list, and `search` with `/`. The other views are tabs. */
export type ViewName =
  | "overview"
  | "queues"
  | "timers"
  | "timeline"
  | "events"
  | "processes"
  | "cluster"
  | "queue"
  | "job"
  | "detail"
  | "search";

/** The Jobs tab is the `queue` view, for all queues at once. */
export type TabName = ViewName | "jobs";

export type ConnectionState =
  | { readonly kind: "connecting" }
  | { readonly kind: "live" }
  /**
   * Reading from disk. `holder` is the PID that holds the data directory's lock, if any, or `unchecked` with
   * `--offline`.
   */
  | FilesConnection
  | { readonly kind: "lost"; readonly sinceMs: number; readonly reason: string };

interface FilesConnection {
  readonly kind: "files";
  readonly holder: number | "unchecked" | undefined;
  readonly absence?: Absence | undefined;
}

/** Stats arrive every second. After this long without any, the scheduler is suspended or hung. */
export const unresponsiveAfterMs = 5_000;

/** Whether the data on screen comes from a leader that's still answering. */
export function isLive({ connection, stats, statsAtMs, nowMs }: Model): boolean {
  if (connection.kind !== "live") return connection.kind === "connecting";
  return nowMs - statsAtMs < unresponsiveAfterMs && stats?.status.cluster?.leaderId !== null;
}

/** Returns a state's name. Saved data only shows what was running. */
export function stateLabel(model: Model, state: string): string {
  return state === "running" && !isLive(model) ? "was running" : state;
}

/** The timer list. Only a window of rows is loaded, and only part of that window is visible. */
export interface TimersPane {
  readonly sort: TimerSort;
  readonly descending: boolean;
  readonly filter: string;
  readonly condition: TimerCondition | undefined;
  /** The pagination cursor that the window is anchored to, `"end"`, or undefined at the start of the list. */
  readonly anchor: string | undefined;
  readonly rows: readonly TimerListRow[];
  /** The number of timers before the first loaded row. */
  readonly offset: number;
  readonly total: number;
  /** Index of the first visible row. `cursor` is the index of the selected row. */
  readonly top: number;
  readonly cursor: number;
  readonly selectedId: string | undefined;
  readonly isLoaded: boolean;
  readonly outcomes: QueryResult<"outcomes">;
}

/** Returns a key that identifies a run, from either the run or one of its events. */
export function runKey(run: Pick<EventInfo, "timerId" | "runId"> | undefined): string {
  return `${run?.runId} ${run?.timerId}`;
}

/** The event feed, oldest first. */
export interface EventsPane {
  readonly items: readonly EventInfo[];
  readonly isPaused: boolean;
  /** Events received while paused. */
  readonly unseen: number;
  /** How many lines the view is scrolled back. */
  readonly scrollback: number;
}

export interface DetailPane {
  readonly id: string;
  readonly data: TimerDetail | undefined;
  /** Why the timer couldn't be loaded. */
  readonly error: string | undefined;
  readonly log: readonly EventInfo[];
  readonly scroll: number;
  readonly from: ViewName;
}

export interface QueuePane {
  /** Undefined lists the jobs of every queue. */
  readonly name: string | undefined;
  /** The filter for its jobs. See `JobsQuery`. */
  readonly state: JobState;
  readonly query: string;
  readonly tenant: string | undefined;
  /** Where each page after the first starts, up to the current one. */
  readonly pages: readonly { readonly cursor: string; readonly offset: number }[];
  /** Undefined while loading. */
  readonly page: JobPage | undefined;
  /** Outlives `page`, so that the tabs keep their counts while another state or page loads. */
  readonly totals: Pick<JobPage, "totals" | "partialStates" | "heldCount"> | undefined;
  /** Why the filter is invalid. */
  readonly error: string | undefined;
  readonly cursor: number;
  readonly details: QueueDetails | undefined;
  readonly showsDetails: boolean;
  readonly from: "overview" | "queues";
  /** For a list of a job's children, the panes that Esc restores. */
  readonly opener?: Pick<Model, "job" | "queue">;
}

export interface JobPane {
  readonly id: string;
  readonly data: JobInfo | undefined;
  /** Why the job couldn't be loaded. */
  readonly error: string | undefined;
  readonly scroll: number;
  readonly from: ViewName;
}

/** The most recent search. */
export interface SearchPane {
  readonly words: string;
  /** Increments with each search. 0 before the first. */
  readonly serial: number;
  /** Undefined while loading. */
  readonly results: SearchResults | undefined;
  readonly cursor: number;
  readonly from: ViewName;
}

/** The overlay or text prompt that currently receives key presses. */
export type Overlay =
  | { readonly kind: "none" }
  | { readonly kind: "help" }
  | { readonly kind: "error"; readonly timerId: string; readonly lines: readonly string[]; readonly scroll: number }
  | { readonly kind: "filter"; readonly before: string }
  | { readonly kind: "search" | "jobFilter"; readonly text: string }
  | { readonly kind: "palette"; readonly text: string; readonly selected: number }
  | ({ readonly kind: "choose" } & Question)
  | ({ readonly kind: "confirm"; readonly text: string } & Confirmation);

/** The complete UI state. */
export interface Model {
  readonly columns: number;
  readonly rows: number;
  readonly zone: Zone;
  readonly nowMs: number;
  readonly connection: ConnectionState;
  readonly stats: RuntimeStats | undefined;
  /** When the latest stats arrived, or when the connection was established. */
  readonly statsAtMs: number;
  readonly view: ViewName;
  /** The latest result, however old. See `currentHealth`. */
  readonly health: { readonly data: Health; readonly receivedAtMs: number } | undefined;
  readonly range: ActivityRange;
  readonly activity: Activity | undefined;
  readonly upcoming: readonly TimerInfo[];
  /** Undefined until loaded. */
  readonly queues: readonly QueueView[] | undefined;
  /** Narrows the Queues view. See `filterQueues`. */
  readonly queueFilter: string;
  /** The selected issue or queue in the Overview and Queues views. See `Item`. */
  readonly selectedKey: string | undefined;
  /** The instance that the user chose in the Processes view. */
  readonly instance?: number;
  readonly queue: QueuePane | undefined;
  readonly job: JobPane | undefined;
  readonly timers: TimersPane;
  readonly horizon: number;
  readonly timeline: Forecast | undefined;
  /** Each run's reported progress, keyed by `runKey`. */
  readonly progress: ReadonlyMap<string, number>;
  readonly tasks: readonly TaskView[];
  readonly events: EventsPane;
  readonly detail: DetailPane | undefined;
  readonly search: SearchPane;
  readonly overlay: Overlay;
  readonly notice: { readonly text: string; readonly isError: boolean; readonly untilMs: number } | undefined;
}

/** A side effect for the main loop to perform. */
export type Effect =
  { readonly kind: "quit" } | { readonly kind: "suspend" } | { readonly kind: "execute"; readonly action: Action };

export interface UpdateResult {
  readonly model: Model;
  readonly effects: readonly Effect[];
}

/** The timeline's zoom levels. */
export const horizonsMs: readonly number[] = [10 * 60_000, 3_600_000, 6 * 3_600_000, 24 * 3_600_000, 7 * 86_400_000];

/** How many events to retain. */
export const maxEvents = 500;
/** Lines used by the header, tabs, status line, and footer. */
export const frameRows = 4;

/** Returns the model before any data has arrived. */
export function initialModel(zone: Zone, nowMs: number, columns: number, rows: number): Model {
  return {
    columns,
    rows,
    zone,
    nowMs,
    connection: { kind: "connecting" },
    stats: undefined,
    statsAtMs: nowMs,
    view: "overview",
    health: undefined,
    range: "1h",
    activity: undefined,
    upcoming: [],
    queues: undefined,
    queueFilter: "",
    selectedKey: undefined,
    queue: undefined,
    job: undefined,
    timers: {
      sort: "id",
      descending: false,
      filter: "",
      condition: undefined,
      anchor: undefined,
      rows: [],
      offset: 0,
      total: 0,
      top: 0,
      cursor: 0,
      selectedId: undefined,
      isLoaded: false,
      outcomes: new Map(),
    },
    horizon: 1,
    timeline: undefined,
    progress: new Map(),
    tasks: [],
    events: { items: [], isPaused: false, unseen: 0, scrollback: 0 },
    detail: undefined,
    search: { words: "", serial: 0, results: undefined, cursor: 0, from: "overview" },
    overlay: { kind: "none" },
    notice: undefined,
  };
}

/** Returns the number of lines available to the current view. */
export function bodyRows({ rows }: Pick<Model, "rows">): number {
  return Math.max(1, rows - frameRows);
}

/** Returns the number of timers that fit on screen. */
export function timerRows(model: Pick<Model, "rows">): number {
  return Math.max(1, bodyRows(model) - 2);
}

export type ClickTarget =
  | { readonly kind: "view"; readonly view: TabName }
  | { readonly kind: "state"; readonly state: JobState }
  | { readonly kind: "row"; readonly index: number }
  | { readonly kind: "key"; readonly key: string };

/**
 * An input to `update`. A key is either the character typed or a name such as `up`, `pagedown`, `enter`, `escape`, or
 * `ctrl-c`.
 */
export type TuiEvent =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "hit"; readonly hit: ClickTarget }
  | { readonly kind: "resize"; readonly columns: number; readonly rows: number }
  | { readonly kind: "tick"; readonly nowMs: number }
  | { readonly kind: "connected" }
  | FilesConnection
  | { readonly kind: "lost"; readonly reason: string }
  | { readonly kind: "stats"; readonly stats: RuntimeStats }
  | ResponseEvent
  /** A timer or job couldn't be loaded. */
  | { readonly kind: "noDetail"; readonly id: string; readonly reason: string }
  | { readonly kind: "events"; readonly timerId: string | undefined; readonly items: readonly EventInfo[] }
  | { readonly kind: "done"; readonly text: string }
  | ({ readonly kind: "confirm" } & Confirmation)
  | ({ readonly kind: "choose" } & Question)
  | { readonly kind: "failed"; readonly text: string };

export type ResponseEvent = {
  [Name in QueryName]: { readonly kind: Name; readonly query: Query<Name>; readonly response: QueryResult<Name> };
}[QueryName];

interface Tab {
  readonly view: TabName;
  readonly title: string;
}

/** A tab that the web dashboard also has gets the same name and number. */
const baseTabs: readonly Tab[] = [
  { view: "overview", title: "Overview" },
  { view: "queues", title: "Queues" },
  { view: "jobs", title: "Jobs" },
  { view: "timers", title: "Timers" },
  { view: "timeline", title: "Timeline" },
  { view: "events", title: "Events" },
  { view: "processes", title: "Processes" },
];
const clusterTabs: readonly Tab[] = [...baseTabs, { view: "cluster", title: "Cluster" }];

/** Returns the tab to highlight. */
export function currentTab({ view, queue }: Model): TabName {
  if (view === "queue") return queue?.name === undefined ? "jobs" : "queues";
  return view === "job" ? "jobs" : view;
}

/** Returns the tabs in order. The Cluster tab appears only on cluster nodes. */
export function visibleTabs({ stats }: Pick<Model, "stats">): readonly Tab[] {
  return (stats?.status.cluster ?? null) === null ? baseTabs : clusterTabs;
}

/** Returns the text that filters the Queues or Timers view, whichever is open. */
export function listFilter({ view, queueFilter, timers }: Model): string {
  return view === "queues" ? queueFilter : timers.filter;
}

/** Switches views and closes any overlay. */
export function switchView(model: Model, view: ViewName): Model {
  return { ...model, view, overlay: { kind: "none" } };
}

/** Opens a timer's detail view. */
export function openTimer(model: Model, id: string): Model {
  const from = model.view === "detail" ? (model.detail?.from ?? "timers") : model.view;
  const detail = { id, data: undefined, error: undefined, log: [], scroll: 0, from };
  return { ...switchView(model, "detail"), detail };
}

/** Returns the tab `by` positions away, wrapping around. */
export function tabAfter(model: Model, by: number): TabName {
  const current = model.view === "detail" ? "timers" : currentTab(model);
  const tabs = visibleTabs(model);
  const at = Math.max(
    0,
    tabs.findIndex(({ view }) => view === current),
  );
  return tabs[(at + by + tabs.length) % tabs.length]?.view ?? "overview";
}

/**
 * Opens an overlay with the full error for the current timer, or the details of the selected search result. Does
 * nothing if there's nothing to show.
 */
export function showError(model: Model): Model {
  const { view, detail } = model;
  const results = view === "search" ? model.search.results?.items[model.search.cursor] : undefined;
  const timerId = results?.timerId ?? detail?.id ?? "";
  const lines = results?.lines ?? (view === "detail" ? detail?.data?.errorLines : undefined) ?? [];
  return lines.length === 0 ? model : { ...model, overlay: { kind: "error", timerId, lines, scroll: 0 } };
}
