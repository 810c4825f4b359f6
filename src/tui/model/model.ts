/** The data behind the screen: one value, which `update` replaces after each event and `layout` shows. */

import type { RuntimeStats } from "../../api/contract/results.ts";
import type { Zone } from "../../core/time/zone.ts";
import type { TimerState } from "../../core/views/views.ts";
import type {
  Action,
  Answer,
  DataName,
  DetailFacts,
  EventFacts,
  FailureFacts,
  Forecast,
  FoundList,
  Query,
  Question,
  RunFacts,
  TaskFacts,
  TimerListRow,
  TimerSort,
} from "../source.ts";

/** The views, in the order of their tabs; `detail` is reached from a timer, and `search` by `/`. */
export type ViewName =
  | "overview"
  | "timers"
  | "timeline"
  | "runs"
  | "apps"
  | "events"
  | "cluster"
  | "detail"
  | "search";

/** The state of the connection to the runtime. */
export type Link =
  | { readonly kind: "connecting" }
  | { readonly kind: "live" }
  /** No runtime answers, and the data comes from its files. `holder` is the process that uses them, if there is one. */
  | { readonly kind: "files"; readonly holder: number | undefined }
  | { readonly kind: "lost"; readonly sinceMs: number; readonly why: string };

/** The list of timers: a loaded part of it, of which some rows are on the screen. */
export interface TimersPane {
  readonly sort: TimerSort;
  readonly descending: boolean;
  readonly filter: string;
  readonly state: TimerState | undefined;
  /** The cursor that the loaded rows are centered on, `"end"`, or undefined at the start of the list. */
  readonly anchor: string | undefined;
  readonly rows: readonly TimerListRow[];
  /** The number of timers before the first row, and in total. */
  readonly offset: number;
  readonly total: number;
  /** The first visible row, and the selected one. */
  readonly top: number;
  readonly cursor: number;
  readonly selectedId: string | undefined;
  readonly isLoaded: boolean;
  readonly outcomes: Answer<"outcomes">;
}

/** A list that is loaded completely. */
export interface ListPane<Item> {
  readonly items: readonly Item[];
  readonly cursor: number;
}

/** The runs that have not ended. */
export interface RunsPane extends ListPane<RunFacts> {
  readonly isPart: boolean;
  readonly isLoaded: boolean;
  /** The reported progress of runs, by `runKey`. */
  readonly progress: ReadonlyMap<string, number>;
}

/** Names a run. In a store, runs of different tenants may have the same id. */
export function runKey(run: Pick<EventFacts, "timerId" | "runId"> | undefined): string {
  return `${run?.runId} ${run?.timerId}`;
}

/** Events, the newest last. */
export interface EventsPane {
  readonly items: readonly EventFacts[];
  readonly isPaused: boolean;
  /** While paused: the number of new events. */
  readonly unseen: number;
  /** How many lines the view is scrolled up. */
  readonly back: number;
}

/** One timer. */
export interface DetailPane {
  readonly id: string;
  readonly facts: DetailFacts | undefined;
  /** Why there is no data. */
  readonly trouble: string | undefined;
  readonly log: readonly EventFacts[];
  readonly scroll: number;
  readonly from: ViewName;
}

/** The latest search. */
export interface SearchPane {
  readonly words: string;
  /** Counts the searches; 0 before the first. */
  readonly serial: number;
  /** Undefined until the answer has come. */
  readonly found: FoundList | undefined;
  readonly cursor: number;
  readonly from: ViewName;
}

/** The overlay over the view. */
export type Overlay =
  | { readonly kind: "none" }
  | { readonly kind: "help" }
  | { readonly kind: "error"; readonly timerId: string; readonly lines: readonly string[]; readonly scroll: number }
  | { readonly kind: "filter"; readonly before: string }
  | { readonly kind: "search"; readonly text: string }
  | { readonly kind: "palette"; readonly text: string; readonly chosen: number }
  | ({ readonly kind: "confirm" } & Question);

/** The model. */
export interface Model {
  readonly columns: number;
  readonly rows: number;
  readonly zone: Zone;
  readonly nowMs: number;
  readonly link: Link;
  readonly stats: RuntimeStats | undefined;
  /** When these figures came, or the connection. */
  readonly statsMs: number;
  /** Started runs and failed attempts in each second, the newest last. */
  readonly runsPerSecond: readonly number[];
  readonly failuresPerSecond: readonly number[];
  readonly view: ViewName;
  /** Timers that failed last; undefined before the first answer. */
  readonly failures: ListPane<FailureFacts> | undefined;
  readonly timers: TimersPane;
  readonly horizon: number;
  readonly timeline: Forecast | undefined;
  readonly runs: RunsPane;
  readonly tasks: readonly TaskFacts[];
  readonly events: EventsPane;
  readonly detail: DetailPane | undefined;
  readonly search: SearchPane;
  readonly overlay: Overlay;
  readonly notice: { readonly text: string; readonly isBad: boolean; readonly untilMs: number } | undefined;
}

/** An action that follows from an event. */
export type Effect =
  | { readonly kind: "quit" }
  | { readonly kind: "suspend" }
  | { readonly kind: "act"; readonly action: Action };

/** A new model, and the actions that follow. */
export interface Step {
  readonly model: Model;
  readonly effects: readonly Effect[];
}

/** The lengths of the timeline. */
export const horizonsMs: readonly number[] = [10 * 60_000, 3_600_000, 6 * 3_600_000, 24 * 3_600_000, 7 * 86_400_000];

/** Seconds of figures in memory. */
export const secondsKept = 600;
/** Events in memory. */
export const eventsKept = 500;
/** Lines above and below the view. */
export const frameRows = 4;

/** The model before any data has arrived. */
export function initialModel(zone: Zone, nowMs: number, columns: number, rows: number): Model {
  return {
    columns,
    rows,
    zone,
    nowMs,
    link: { kind: "connecting" },
    stats: undefined,
    statsMs: nowMs,
    runsPerSecond: [],
    failuresPerSecond: [],
    view: "overview",
    failures: undefined,
    timers: {
      sort: "id",
      descending: false,
      filter: "",
      state: undefined,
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
    runs: { items: [], cursor: 0, isPart: false, isLoaded: false, progress: new Map() },
    tasks: [],
    events: { items: [], isPaused: false, unseen: 0, back: 0 },
    detail: undefined,
    search: { words: "", serial: 0, found: undefined, cursor: 0, from: "overview" },
    overlay: { kind: "none" },
    notice: undefined,
  };
}

/** The number of lines of a view. */
export function bodyRows({ rows }: Pick<Model, "rows">): number {
  return Math.max(1, rows - frameRows);
}

/** The number of timers that fit on the screen. */
export function timerRows(model: Pick<Model, "rows">): number {
  return Math.max(1, bodyRows(model) - 2);
}

/** The meaning of a click on a place of the screen. */
export type Hit =
  | { readonly kind: "view"; readonly view: ViewName }
  | { readonly kind: "row"; readonly index: number }
  | { readonly kind: "key"; readonly key: string };

/** An event. Keys are the character they type, or a name such as `up`, `pagedown`, `enter`, `escape`, `ctrl-c`. */
export type TuiEvent =
  | { readonly kind: "key"; readonly key: string }
  | { readonly kind: "hit"; readonly hit: Hit }
  | { readonly kind: "resize"; readonly columns: number; readonly rows: number }
  | { readonly kind: "tick"; readonly nowMs: number }
  | { readonly kind: "connected" }
  | { readonly kind: "files"; readonly holder: number | undefined }
  | { readonly kind: "lost"; readonly why: string }
  | { readonly kind: "stats"; readonly stats: RuntimeStats }
  | Answered
  | { readonly kind: "noDetail"; readonly id: string; readonly why: string }
  | { readonly kind: "events"; readonly timerId: string | undefined; readonly items: readonly EventFacts[] }
  | { readonly kind: "done"; readonly text: string }
  | ({ readonly kind: "question" } & Question)
  | { readonly kind: "failed"; readonly text: string };

/** Requested data that has arrived. */
export type Answered = {
  [Name in DataName]: { readonly kind: Name; readonly query: Query<Name>; readonly answer: Answer<Name> };
}[DataName];

type Tab = readonly [view: ViewName, title: string];

const everywhere: readonly Tab[] = [
  ["overview", "Overview"],
  ["timers", "Timers"],
  ["timeline", "Timeline"],
  ["runs", "Runs"],
  ["apps", "Apps"],
  ["events", "Events"],
];
const inClusters: readonly Tab[] = [...everywhere, ["cluster", "Cluster"]];

/** The views with a tab, in order. The cluster has one if the runtime is a node. */
export function tabsOf({ stats }: Pick<Model, "stats">): readonly Tab[] {
  return (stats?.status.cluster ?? null) === null ? everywhere : inClusters;
}

/** The model with another view. */
export function viewChanged(model: Model, view: ViewName): Model {
  return { ...model, view, overlay: { kind: "none" } };
}

/** The model with the detail of a timer. */
export function opened(model: Model, id: string): Model {
  const from = model.view === "detail" ? (model.detail?.from ?? "timers") : model.view;
  const detail = { id, facts: undefined, trouble: undefined, log: [], scroll: 0, from };
  return { ...viewChanged(model, "detail"), detail };
}

/** The tab `by` steps further, around the end. */
export function tabAfter(model: Model, by: number): ViewName {
  const { view } = model;
  const tabs = tabsOf(model);
  const at = Math.max(
    0,
    tabs.findIndex(([name]) => name === (view === "detail" ? "timers" : view)),
  );
  return tabs[(at + by + tabs.length) % tabs.length]?.[0] ?? "overview";
}

/** The model with the whole error of the selected or open timer, or with all about the selected run of a search; unchanged without one. */
export function errorShown(model: Model): Model {
  const { view, failures, detail } = model;
  const failure = view === "overview" ? failures?.items[failures.cursor] : undefined;
  const found = view === "search" ? model.search.found?.items[model.search.cursor] : undefined;
  const timerId = failure?.timer.id ?? found?.timerId ?? detail?.id ?? "";
  const lines = (failure ?? found)?.lines ?? (view === "detail" ? detail?.facts?.errorLines : undefined) ?? [];
  return lines.length === 0 ? model : { ...model, overlay: { kind: "error", timerId, lines, scroll: 0 } };
}
