/** Key handling and the command palette. Destructive actions require confirmation. */

import { selectionActions, timerChanges } from "../../api/contract/operations.ts";
import type { TimerState } from "../../core/views/views.ts";
import type { Action, RunFacts, TimerAction, TimerFacts, TimerSort } from "../source.ts";
import {
  bodyRows,
  type Effect,
  errorShown,
  eventsKept,
  horizonsMs,
  type Model,
  opened,
  type Step,
  tabAfter,
  tabsOf,
  type ViewName,
  viewChanged,
} from "./model.ts";
import { filterStates, jumped, moved, reordered, timerSorts } from "./timers-pane.ts";

const filterLengthMax = 100;

/** Actions with a fixed confirmation prompt. Bulk actions get theirs from a dry run. */
type OneAction = Exclude<Action, { readonly input: object }>;

/** Handles a key press. */
export function pressed(model: Model, key: string): Step {
  if (key === "ctrl-c") return { model, effects: [{ kind: "quit" }] };
  if (key === "ctrl-z") return { model, effects: [{ kind: "suspend" }] };
  switch (model.overlay.kind) {
    case "help":
      return only({ ...model, overlay: { kind: "none" } });
    case "error":
      return only(readError(model, key));
    case "confirm":
      return answered(model, key);
    case "filter":
      return only(typedFilter(model, key));
    case "search":
      return only(typedSearch(model, model.overlay.text, key));
    case "palette":
      return typedCommand(model, key);
    default:
      return anywhere(model, key) ?? inView(model, key);
  }
}

function only(model: Model): Step {
  return { model, effects: [] };
}

/** Handles keys in the error overlay: movement keys scroll, Enter opens the timer, and anything else closes it. */
function readError(model: Model, key: string): Model {
  const { overlay } = model;
  if (overlay.kind !== "error") return model;
  const by = distance(model, key);
  const scroll = Math.max(0, Math.min(overlay.lines.length - 1, overlay.scroll + by));
  if (by !== 0) return { ...model, overlay: { ...overlay, scroll } };
  return key === "enter" && model.view !== "detail"
    ? opened(model, overlay.timerId)
    : { ...model, overlay: { kind: "none" } };
}

function answered(model: Model, key: string): Step {
  const { overlay } = model;
  if (overlay.kind !== "confirm") return only(model);
  if (key === "y" || key === "Y") return acting(model, overlay.action);
  // Any other key means no.
  return noticed({ ...model, overlay: { kind: "none" } }, "No changes made", false);
}

function typedFilter(model: Model, key: string): Model {
  const { filter } = model.timers;
  const before = model.overlay.kind === "filter" ? model.overlay.before : "";
  if (key === "enter" || key === "down") return { ...model, overlay: { kind: "none" } };
  if (key === "escape") return { ...filtered(model, before), overlay: { kind: "none" } };
  const text = typed(filter, key);
  return text === filter ? model : filtered(model, text);
}

function filtered(model: Model, filter: string): Model {
  return { ...model, timers: reordered(model.timers, { filter }) };
}

/** A search may scan the whole history, so it runs on Enter rather than on every keystroke. */
function typedSearch(model: Model, text: string, key: string): Model {
  if (key === "escape") return { ...model, overlay: { kind: "none" } };
  if (key !== "enter") return { ...model, overlay: { kind: "search", text: typed(text, key) } };
  const { view, search, detail } = model;
  // Esc should return to a view that has a tab.
  const from =
    [view, view === "detail" ? detail?.from : undefined, search.from].find(
      (one) => one !== undefined && one !== "search" && one !== "detail",
    ) ?? "overview";
  return {
    ...viewChanged(model, "search"),
    search: { words: text, serial: search.serial + 1, found: undefined, cursor: 0, from },
  };
}

function inSearch(model: Model, key: string, by: number): Model {
  const { search } = model;
  if (key === "escape" || key === "backspace") return viewChanged(model, search.from);
  if (key === "enter") return errorShown(model);
  const cursor = Math.max(0, Math.min((search.found?.items.length ?? 0) - 1, search.cursor + by));
  return cursor === search.cursor ? model : { ...model, search: { ...search, cursor } };
}

function typedCommand(model: Model, key: string): Step {
  const { overlay } = model;
  if (overlay.kind !== "palette") return only(model);
  const matches = paletteMatches(model, overlay.text);
  const closed: Model = { ...model, overlay: { kind: "none" } };
  if (key === "escape") return only(closed);
  if (key === "enter") {
    const entry = matches[overlay.chosen];
    return entry === undefined ? noticed(closed, `Unknown command: ${overlay.text}`, true) : entry.run(closed);
  }
  const by = key === "up" || key === "shift-tab" ? -1 : key === "down" || key === "tab" ? 1 : 0;
  if (by !== 0) {
    const chosen = Math.max(0, Math.min(matches.length - 1, overlay.chosen + by));
    return only({ ...model, overlay: { ...overlay, chosen } });
  }
  if (key === "backspace" && overlay.text === "") return only(closed);
  return only({ ...model, overlay: { kind: "palette", text: typed(overlay.text, key), chosen: 0 } });
}

/** Applies a key press to the text in an input. */
function typed(text: string, key: string): string {
  if (key === "backspace") return [...text].slice(0, -1).join("");
  if (key === "ctrl-u") return "";
  if ([...key].length !== 1 || text.length >= filterLengthMax) return text;
  return text + key;
}

function anywhere(model: Model, key: string): Step | undefined {
  const tab = /^[1-7]$/.test(key) ? tabsOf(model)[Number(key) - 1] : undefined;
  if (tab !== undefined) return only(viewChanged(model, tab[0]));
  switch (key) {
    case "q":
      return { model, effects: [{ kind: "quit" }] };
    case "?":
    case "f1":
      return only({ ...model, overlay: { kind: "help" } });
    case ":":
      return only({ ...model, overlay: { kind: "palette", text: "", chosen: 0 } });
    case "tab":
    case "right":
      return only(viewChanged(model, tabAfter(model, 1)));
    case "shift-tab":
    case "left":
      return only(viewChanged(model, tabAfter(model, -1)));
    case "/":
      return model.view === "timers"
        ? only({ ...model, overlay: { kind: "filter", before: model.timers.filter } })
        : askWords(model);
    case "C":
      return asked(model, { kind: "journal.compact" });
    case "L":
      return asked(model, { kind: "supervisor.reload" });
    default:
      return undefined;
  }
}

function askWords(model: Model): Step {
  return only({ ...model, overlay: { kind: "search", text: model.view === "search" ? model.search.words : "" } });
}

function inView(model: Model, key: string): Step {
  const by = distance(model, key);
  switch (model.view) {
    case "overview":
      return only(inOverview(model, key, by));
    case "timers":
      return inTimers(model, key, by);
    case "detail":
      return inDetail(model, key, by);
    case "timeline":
      return only(inTimeline(model, key, by));
    case "runs":
      return inRuns(model, key, by);
    case "search":
      return only(inSearch(model, key, by));
    case "events":
      return only(inEvents(model, key, by));
    default:
      return only(model);
  }
}

/** Returns how many rows a key moves the cursor, or ±Infinity for Home and End. */
function distance(model: Model, key: string): number {
  const page = Math.max(1, bodyRows(model) - 3);
  switch (key) {
    case "up":
    case "k":
      return -1;
    case "down":
    case "j":
      return 1;
    case "pageup":
    case "ctrl-b":
      return -page;
    case "pagedown":
    case "ctrl-f":
      return page;
    case "wheelup":
      return -3;
    case "wheeldown":
      return 3;
    case "home":
    case "g":
      return Number.NEGATIVE_INFINITY;
    case "end":
    case "G":
      return Number.POSITIVE_INFINITY;
    default:
      return 0;
  }
}

function inOverview(model: Model, key: string, by: number): Model {
  const { failures } = model;
  if (failures === undefined) return model;
  if (key === "enter") return errorShown(model);
  const cursor = Math.max(0, Math.min(failures.items.length - 1, failures.cursor + by));
  return cursor === failures.cursor ? model : { ...model, failures: { ...failures, cursor } };
}

function inTimers(model: Model, key: string, by: number): Step {
  const { timers } = model;
  if (by === Number.NEGATIVE_INFINITY) return only({ ...model, timers: jumped(model, "start") });
  if (by === Number.POSITIVE_INFINITY) return only({ ...model, timers: jumped(model, "end") });
  if (by !== 0) return only({ ...model, timers: moved(model, by) });
  switch (key) {
    case "enter": {
      const timer = selectedTimer(model);
      return only(timer === undefined ? model : opened(model, timer.id));
    }
    case "escape":
      return only({ ...model, timers: reordered(timers, { filter: "", state: undefined }) });
    case "s": {
      const sort = timerSorts[(timerSorts.indexOf(timers.sort) + 1) % timerSorts.length] ?? "id";
      // Last run and duration sort in descending order by default.
      return only({
        ...model,
        timers: reordered(timers, { sort, descending: sort === "last" || sort === "duration" }),
      });
    }
    case "S":
      return only({ ...model, timers: reordered(timers, { descending: !timers.descending }) });
    case "f": {
      const state = filterStates[(filterStates.indexOf(timers.state) + 1) % filterStates.length];
      return only({ ...model, timers: reordered(timers, { state }) });
    }
    default:
      return onTimer(model, key);
  }
}

function onTimer(model: Model, pressedKey: string): Step {
  const [, action] = timerKeys.find(([key]) => key === pressedKey) ?? [];
  return action === undefined ? only(model) : actOnTimer(model, action);
}

function inDetail(model: Model, key: string, by: number): Step {
  const { detail } = model;
  if (detail === undefined) return only(viewChanged(model, "timers"));
  if (key === "escape" || key === "backspace") return only(viewChanged(model, detail.from));
  if (key === "x") return cancelRun(model);
  if (key === "enter") return only(errorShown(model));
  if (by === 0) return onTimer(model, key);
  const rowsMax = detailRowsMax(model);
  return only({ ...model, detail: { ...detail, scroll: Math.max(0, Math.min(rowsMax, detail.scroll + by)) } });
}

/** Returns the number of history lines, which bounds the scroll position. */
function detailRowsMax({ detail }: Model): number {
  const entries = detail?.facts?.history ?? [];
  return entries.reduce((sum, { failures }) => sum + 1 + failures.length, 0);
}

function inTimeline(model: Model, key: string, by: number): Model {
  const step = key === "+" || key === "=" || by < 0 ? -1 : key === "-" || by > 0 ? 1 : 0;
  const horizon = Math.max(0, Math.min(horizonsMs.length - 1, model.horizon + step));
  return horizon === model.horizon ? model : { ...model, horizon, timeline: undefined };
}

function inRuns(model: Model, key: string, by: number): Step {
  const { runs } = model;
  if (by !== 0) {
    const cursor = Math.max(0, Math.min(runs.items.length - 1, runs.cursor + by));
    return only({ ...model, runs: { ...runs, cursor } });
  }
  const run = runs.items[runs.cursor];
  if (key === "enter" && run !== undefined) return only(opened(model, run.timerId));
  return key === "x" ? cancelRun(model) : only(model);
}

function inEvents(model: Model, key: string, by: number): Model {
  const { events } = model;
  if (key === " ") return { ...model, events: { ...events, isPaused: !events.isPaused, unseen: 0, back: 0 } };
  if (by === 0) return model;
  const back = Math.max(0, Math.min(eventsKept, events.items.length - 1, events.back - by));
  // Scrolling back pauses the feed, so the lines hold still.
  return { ...model, events: { ...events, back, isPaused: events.isPaused || back > 0 } };
}

/** A command in the palette. */
export interface PaletteEntry {
  readonly name: string;
  readonly what: string;
  readonly run: (model: Model) => Step;
}

const nothing: readonly Effect[] = [];

/** Returns the timer that actions apply to. */
function selectedTimer(model: Model): TimerFacts | undefined {
  if (model.view === "detail") return model.detail?.facts?.timer;
  if (model.view !== "timers") return undefined;
  const { rows, cursor, isLoaded } = model.timers;
  return isLoaded ? rows[cursor] : undefined;
}

/** Returns the run that actions apply to. */
function selectedRun(model: Model): RunFacts | undefined {
  if (model.view === "runs") return model.runs.items[model.runs.cursor];
  return model.view === "detail" ? model.detail?.facts?.runs[0] : undefined;
}

/** Shortcuts that act on the selected timer, with their footer hint and help text. */
export const timerKeys: readonly (readonly [key: string, kind: TimerAction, hint: string, help: string])[] = [
  ["t", "timer.trigger", "trigger", "trigger"],
  ["p", "timer.pause", "pause", "pause, resume"],
  ["R", "timer.retry", "retry", "retry last run"],
  ["X", "timer.cancel", "cancel", "cancel timer"],
];

/** Runs an action on the selected timer. Pause and resume are immediate, and the rest ask for confirmation. */
function actOnTimer(model: Model, kind: TimerAction): Step {
  const timer = selectedTimer(model);
  if (timer === undefined) return noticed(model, "Select a timer first (press 2 to list timers)", true);
  const { id: timerId, state } = timer;
  if (kind === "timer.pause" && state === "paused") return acting(model, { kind: "timer.resume", timerId });
  return (kind === "timer.pause" ? acting : asked)(model, { kind, timerId });
}

/** Asks for confirmation to cancel the selected run. */
export function cancelRun(model: Model): Step {
  const run = selectedRun(model);
  if (run === undefined) return noticed(model, "Select a run first (press 4 to list runs)", true);
  return asked(model, { kind: "run.cancel", timerId: run.timerId, runId: run.runId });
}

/** Opens a confirmation prompt for `action`. */
export function asked(model: Model, action: OneAction): Step {
  if (model.link.kind !== "live") return noticed(model, "Kron isn't running", true);
  return { model: { ...model, overlay: { kind: "confirm", question: questionOf(action), action } }, effects: nothing };
}

/** Closes any overlay and runs `action`. */
function acting(model: Model, action: Action): Step {
  if (model.link.kind !== "live") return noticed(model, "Kron isn't running", true);
  return { model: { ...model, overlay: { kind: "none" } }, effects: [{ kind: "act", action }] };
}

/** Shows a message in the status line for `noticeMs`. */
export function noticed(model: Model, text: string, isBad: boolean): Step {
  return { model: { ...model, notice: { text, isBad, untilMs: model.nowMs + noticeMs } }, effects: nothing };
}

const noticeMs = 6_000;

function questionOf(action: OneAction): string {
  switch (action.kind) {
    case "timer.trigger":
      return `Run ${action.timerId} now?`;
    case "timer.retry":
      return `Retry the last run of ${action.timerId}?`;
    case "run.cancel":
      return `Cancel ${action.runId}? Kron signals it to stop and won't retry it.`;
    case "journal.compact":
      return "Write a checkpoint and delete obsolete journal files?";
    case "supervisor.reload":
      return "Reload the app in a new process?";
    default: {
      const [first = "", ...rest] = action.kind.slice("timer.".length);
      return `${first.toUpperCase()}${rest.join("")} timer ${action.timerId}?`;
    }
  }
}

const goTo = (name: string, view: ViewName, what: string): PaletteEntry => ({
  name,
  what,
  run: (model) => ({ model: viewChanged(model, view), effects: nothing }),
});
const sortBy = (sort: TimerSort): PaletteEntry => ({
  name: `sort ${sort}`,
  what: `sort timers by ${sort}`,
  run: (model) => ({
    model: { ...viewChanged(model, "timers"), timers: reordered(model.timers, { sort }) },
    effects: nothing,
  }),
});

/** The palette's built-in commands. */
const palette: readonly PaletteEntry[] = [
  goTo("overview", "overview", "show stats and recent errors"),
  goTo("timers", "timers", "list timers"),
  goTo("timeline", "timeline", "show upcoming runs"),
  goTo("runs", "runs", "list unfinished runs"),
  goTo("apps", "apps", "list apps, tasks, and module hosts"),
  goTo("events", "events", "show live events"),
  goTo("cluster", "cluster", "list cluster nodes"),
  { name: "search", what: "search runs and jobs", run: askWords },
  { name: "trigger", what: "run the selected timer now", run: (model) => actOnTimer(model, "timer.trigger") },
  { name: "retry", what: "retry the last run", run: (model) => actOnTimer(model, "timer.retry") },
  ...timerChanges
    .filter(({ needsMore }) => !needsMore)
    .map(({ name, verb, does }) => ({
      name: `${verb} timer`,
      what: does.replace(/;.*/, ""),
      run: (model: Model) => actOnTimer(model, name),
    })),
  ...selectionActions.map((action) => ({
    name: `${action} many`,
    what: "by ID, prefix, tag, task, state, error",
    run: (model: Model) => {
      const state = model.view === "timers" && model.timers.state !== undefined ? `state:${model.timers.state} ` : "";
      return only({ ...model, overlay: { kind: "palette", text: `${action} many ${state}`, chosen: 0 } });
    },
  })),
  {
    name: "pause all",
    what: "pause everything; for: reason:",
    run: (model) => only({ ...model, overlay: { kind: "palette", text: "pause all ", chosen: 0 } }),
  },
  {
    name: "resume all",
    what: "undo pause all",
    run: (model) => acting(model, { kind: "all.resume", input: { dryRun: true } }),
  },
  { name: "cancel run", what: "cancel the selected run", run: cancelRun },
  {
    name: "compact",
    what: "delete obsolete journal files",
    run: (model) => asked(model, { kind: "journal.compact" }),
  },
  { name: "reload", what: "reload a supervised app", run: (model) => asked(model, { kind: "supervisor.reload" }) },
  ...timerSorts.map(sortBy),
  {
    name: "help",
    what: "show keyboard shortcuts",
    run: (model) => ({ model: { ...model, overlay: { kind: "help" } }, effects: nothing }),
  },
  { name: "quit", what: "exit", run: (model) => ({ model, effects: [{ kind: "quit" }] }) },
];

/** Parses a bulk command such as `retry many task:mail error:"no route"`. Returns undefined for any other text. */
function selectionEntry(text: string): PaletteEntry | undefined {
  const action = selectionActions.find((one) => text.startsWith(`${one} many `));
  if (action === undefined) return undefined;
  return entryWithWords(text, `${action} many`, "id: prefix: tag: task: state: error: all:", (valuesOf) => {
    const [prefix, task, error] = ["prefix", "task", "error"].map((key) => valuesOf(key)?.at(-1));
    // The scheduler validates the states, and rejects an empty selection.
    const state = valuesOf("state") as TimerState[] | undefined;
    const input = { action, ids: valuesOf("id"), prefix, tags: valuesOf("tag"), task, state, error, dryRun: true };
    return { kind: "selection.change", input: valuesOf("all")?.at(-1) === "true" ? { ...input, all: true } : input };
  });
}

/** Parses a command such as `pause all for:2h reason:move`. Returns undefined for any other text. */
function pauseEntry(text: string): PaletteEntry | undefined {
  if (!text.startsWith("pause all ")) return undefined;
  return entryWithWords(text, "pause all", "for: until: reason:", (valuesOf) => {
    const [length, until, reason] = ["for", "until", "reason"].map((key) => valuesOf(key)?.at(-1));
    return { kind: "all.pause", input: { for: length, until, reason, dryRun: true } };
  });
}

/**
 * Parses the `key:value` arguments that follow `name`. `keys` lists the allowed keys, and `dryRunOf` builds the action from their values.
 */
function entryWithWords(
  text: string,
  name: string,
  keys: string,
  dryRunOf: (valuesOf: (key: string) => string[] | undefined) => Action,
): PaletteEntry {
  const words = [...text.slice(name.length).matchAll(/(?:(\w+):)?(?:"([^"]*)"|(\S+))/g)];
  const wrong = words.find(([, key = "none"]) => !keys.split(" ").includes(`${key}:`));
  if (wrong !== undefined) {
    return {
      name,
      what: keys,
      run: (model) => noticed(model, `Expected one of ${keys.replaceAll(" ", ", ")}, got ${wrong[0]}`, true),
    };
  }
  const action = dryRunOf((key) => {
    const values = words.filter(([, own]) => own === key).map(([, , quoted, plain]) => quoted ?? plain ?? "");
    return values.length === 0 ? undefined : values;
  });
  return { name, what: words.length === 0 ? keys : "preview, then confirm", run: (model) => acting(model, action) };
}

/** Returns the commands that match `text`: prefix matches first, then substring matches, then up to five timers. */
export function paletteMatches(model: Model, text: string): readonly PaletteEntry[] {
  const selection = selectionEntry(text) ?? pauseEntry(text);
  if (selection !== undefined) return [selection];
  const word = text.trim().toLowerCase();
  const begin = palette.filter(({ name }) => name.startsWith(word));
  const contain = palette.filter(({ name }) => !name.startsWith(word) && name.includes(word));
  const timers = model.timers.rows.filter(({ id }) => word !== "" && id.toLowerCase().includes(word)).slice(0, 5);
  const found = timers.map(
    ({ id }): PaletteEntry => ({
      name: id,
      what: "open timer",
      run: (now) => ({ model: opened(now, id), effects: nothing }),
    }),
  );
  return [...begin, ...contain, ...found];
}
