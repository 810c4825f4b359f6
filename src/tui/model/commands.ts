/** Key handling and the command palette. Destructive actions require confirmation. */

import { timerActionNames } from "../../contract/operations/fields.ts";
import { timerChanges } from "../../contract/operations.ts";
import { confirmJobAction } from "../../contract/text/job-text.ts";
import { defaultJobState } from "../../contract/text/queue-text.ts";
import { splitScopedId } from "../../core/model/ids.ts";
import type { TimerCondition, TimerState } from "../../core/views/views.ts";
import { capitalize } from "../../text/prose.ts";
import type { Action, Question, TimerAction, TimerInfo, TimerSort } from "../source.ts";
import {
  askToConfirm,
  maxInputLength,
  openPalette,
  runAction,
  showNotice,
  withoutEffects,
  zoomStep,
} from "./actions.ts";
import { handleInstancesKey } from "./instances.ts";
import {
  bodyRows,
  type Effect,
  horizonsMs,
  listFilter,
  type Model,
  maxEvents,
  openTimer,
  showError,
  switchView,
  type TabName,
  tabAfter,
  type UpdateResult,
  visibleTabs,
} from "./model.ts";
import {
  askForPart,
  confirmLimits,
  confirmPause,
  confirmResume,
  editLimits,
  handleItemsKey,
  handleJobKey,
  handleQueueKey,
  handleQueueOverrideKey,
  retryWithPayload,
  signalJob,
  togglePause,
  withQueue,
} from "./queue-commands.ts";
import { filterJobs, openQueue, openSearchResult, openTab, selectedLeftoverTimerId } from "./queues.ts";
import { removeJobs } from "./remove-jobs.ts";
import { filterConditions, jumpTo, moveCursor, resetList, timerSorts } from "./timers-pane.ts";

/** Actions with a fixed confirmation prompt. Bulk actions get theirs from a dry run. */
type SingleAction = Extract<Action, { readonly kind: TimerAction | "journal.compact" | "supervisor.reload" }>;

export function handleKey(model: Model, key: string): UpdateResult {
  if (key === "ctrl-c") return { model, effects: [{ kind: "quit" }] };
  if (key === "ctrl-z") return { model, effects: [{ kind: "suspend" }] };
  switch (model.overlay.kind) {
    case "help":
      return withoutEffects({ ...model, overlay: { kind: "none" } });
    case "error":
      return withoutEffects(handleErrorKey(model, key));
    case "confirm":
      return handleConfirmKey(model, key);
    case "choose":
      return handleChoiceKey(model, model.overlay, key);
    case "filter":
      return withoutEffects(handleFilterKey(model, key));
    case "search":
      return withoutEffects(handleSearchInputKey(model, model.overlay.text, key));
    case "jobFilter":
      return withoutEffects(handleJobFilterKey(model, model.overlay.text, key));
    case "palette":
      return handlePaletteKey(model, key);
    default:
      return handleQueueOverrideKey(model, key) ?? handleGlobalKey(model, key) ?? handleViewKey(model, key);
  }
}

/** Handles keys in the error overlay: movement keys scroll, Enter opens the timer, and anything else closes it. */
function handleErrorKey(model: Model, key: string): Model {
  const { overlay } = model;
  if (overlay.kind !== "error") return model;

  const delta = scrollDelta(model, key);
  const scroll = Math.max(0, Math.min(overlay.lines.length - 1, overlay.scroll + delta));
  if (delta !== 0) return { ...model, overlay: { ...overlay, scroll } };
  return key === "enter" && model.view === "search"
    ? openTimer(model, overlay.timerId)
    : { ...model, overlay: { kind: "none" } };
}

function handleConfirmKey(model: Model, key: string): UpdateResult {
  const { overlay } = model;
  if (overlay.kind !== "confirm") return withoutEffects(model);

  const { textToType, text, action } = overlay;
  const isConfirmed = textToType === undefined ? key === "y" || key === "Y" : key === "enter" && text === textToType;
  if (isConfirmed) return runAction(model, action);
  if (textToType !== undefined && key !== "escape")
    return withoutEffects({ ...model, overlay: { ...overlay, text: editText(text, key) } });
  // Any other key means no.
  return showNotice({ ...model, overlay: { kind: "none" } }, "No changes made", { isError: false });
}

function handleChoiceKey(model: Model, question: Question, key: string): UpdateResult {
  const { choices, selected } = question;
  const delta = scrollDelta(model, key);
  if (delta !== 0) {
    const moved = Math.max(0, Math.min(choices.length - 1, selected + delta));
    return withoutEffects({ ...model, overlay: { ...question, kind: "choose", selected: moved } });
  }

  if (key !== "y" && key !== "Y")
    return showNotice({ ...model, overlay: { kind: "none" } }, "No changes made", { isError: false });
  const choice = choices[selected];
  return choice === undefined ? withoutEffects(model) : runAction(model, choice.action);
}

function handleFilterKey(model: Model, key: string): Model {
  const filter = listFilter(model);
  const before = model.overlay.kind === "filter" ? model.overlay.before : "";

  if (key === "enter" || key === "down") return { ...model, overlay: { kind: "none" } };
  if (key === "escape") return { ...withFilter(model, before), overlay: { kind: "none" } };
  const text = editText(filter, key);
  return text === filter ? model : withFilter(model, text);
}

function withFilter(model: Model, filter: string): Model {
  if (model.view === "queues") return { ...model, queueFilter: filter };
  return { ...model, timers: resetList(model.timers, { filter }) };
}

/** A search may scan the whole history, so it runs on Enter rather than on every keystroke. */
function handleSearchInputKey(model: Model, text: string, key: string): Model {
  if (key === "escape") return { ...model, overlay: { kind: "none" } };
  if (key !== "enter") return { ...model, overlay: { kind: "search", text: editText(text, key) } };

  const { view, search, detail, job } = model;
  // Esc must not return to the search, job, or timer detail view, whose own Esc may lead back here.
  const from =
    [view, view === "detail" ? detail?.from : undefined, view === "job" ? job?.from : undefined, search.from].find(
      (candidate) => candidate !== undefined && !["search", "job", "detail"].includes(candidate),
    ) ?? "overview";
  return {
    ...switchView(model, "search"),
    search: { words: text, serial: search.serial + 1, results: undefined, cursor: 0, from },
  };
}

function handleJobFilterKey(model: Model, text: string, key: string): Model {
  const closed: Model = { ...model, overlay: { kind: "none" } };
  if (key === "escape") return closed;
  if (key === "enter") return filterJobs(closed, { query: text.trim(), tenant: undefined });
  return { ...model, overlay: { kind: "jobFilter", text: editText(text, key) } };
}

function handleSearchKey(model: Model, key: string, delta: number): Model {
  const { search } = model;
  if (key === "escape" || key === "backspace") return switchView(model, search.from);
  if (key === "enter") return openSearchResult(model);
  const cursor = Math.max(0, Math.min((search.results?.items.length ?? 0) - 1, search.cursor + delta));
  return cursor === search.cursor ? model : { ...model, search: { ...search, cursor } };
}

function handlePaletteKey(model: Model, key: string): UpdateResult {
  const { overlay } = model;
  if (overlay.kind !== "palette") return withoutEffects(model);

  const matches = paletteMatches(model, overlay.text);
  const closed: Model = { ...model, overlay: { kind: "none" } };
  if (key === "escape") return withoutEffects(closed);
  if (key === "enter") {
    const entry = matches[overlay.selected];
    return entry === undefined
      ? showNotice(closed, `Unknown command: ${overlay.text}`, { isError: true })
      : entry.run(closed);
  }
  const delta = { up: -1, "shift-tab": -1, down: 1, tab: 1 }[key] ?? 0;
  if (delta !== 0) {
    const selected = Math.max(0, Math.min(matches.length - 1, overlay.selected + delta));
    return withoutEffects({ ...model, overlay: { ...overlay, selected } });
  }

  if (key === "backspace" && overlay.text === "") return withoutEffects(closed);
  return withoutEffects({ ...model, overlay: { kind: "palette", text: editText(overlay.text, key), selected: 0 } });
}

/** Applies a key press to the text in an input. */
function editText(text: string, key: string): string {
  if (key === "backspace") return [...text].slice(0, -1).join("");
  if (key === "ctrl-u") return "";
  if ([...key].length !== 1 || text.length >= maxInputLength) return text;
  return text + key;
}

function handleGlobalKey(model: Model, key: string): UpdateResult | undefined {
  const tab = /^[1-8]$/.test(key) ? visibleTabs(model)[Number(key) - 1] : undefined;
  if (tab !== undefined) return withoutEffects(openTab(model, tab.view));

  switch (key) {
    case "q":
      return { model, effects: [{ kind: "quit" }] };
    case "?":
    case "f1":
      return withoutEffects({ ...model, overlay: { kind: "help" } });
    case ":":
      return openPalette(model, "");
    case "tab":
    case "right":
      return withoutEffects(openTab(model, tabAfter(model, 1)));
    case "shift-tab":
    case "left":
      return withoutEffects(openTab(model, tabAfter(model, -1)));
    case "/":
      return model.view === "timers" || model.view === "queues"
        ? withoutEffects({ ...model, overlay: { kind: "filter", before: listFilter(model) } })
        : openSearch(model);
    case "C":
      return confirmAction(model, { kind: "journal.compact" });
    case "L":
      return confirmAction(model, { kind: "supervisor.reload" });
    default:
      return undefined;
  }
}

function openSearch(model: Model): UpdateResult {
  return withoutEffects({
    ...model,
    overlay: { kind: "search", text: model.view === "search" ? model.search.words : "" },
  });
}

function handleViewKey(model: Model, key: string): UpdateResult {
  const delta = scrollDelta(model, key);
  const removal = key === "d" || key === "D" ? removeJobs(model, key) : undefined;
  if (removal !== undefined) return removal;

  const leftoverId = key === "X" ? selectedLeftoverTimerId(model) : undefined;
  if (leftoverId !== undefined) return confirmAction(model, { kind: "timer.cancel", timerId: leftoverId });

  switch (model.view) {
    case "overview":
    case "queues":
      return handleItemsKey(model, key, delta);
    case "queue":
      return handleQueueKey(model, key, delta);
    case "job":
      return handleJobKey(model, key, delta);
    case "timers":
      return handleTimersKey(model, key, delta);
    case "detail":
      return handleDetailKey(model, key, delta);
    case "timeline":
      return withoutEffects(handleTimelineKey(model, key, delta));
    case "search":
      return withoutEffects(handleSearchKey(model, key, delta));
    case "processes":
      return withoutEffects(handleInstancesKey(model, key, delta));
    case "events":
      return withoutEffects(handleEventsKey(model, key, delta));
    default:
      return withoutEffects(model);
  }
}

/** Returns how many rows a key moves the cursor, or ±Infinity for Home and End. */
function scrollDelta(model: Model, key: string): number {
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

function handleTimersKey(model: Model, key: string, delta: number): UpdateResult {
  const { timers } = model;
  if (delta === Number.NEGATIVE_INFINITY) return withoutEffects({ ...model, timers: jumpTo(model, "start") });
  if (delta === Number.POSITIVE_INFINITY) return withoutEffects({ ...model, timers: jumpTo(model, "end") });
  if (delta !== 0) return withoutEffects({ ...model, timers: moveCursor(model, delta) });

  switch (key) {
    case "enter": {
      const timer = selectedTimer(model);
      return withoutEffects(timer === undefined ? model : openTimer(model, timer.id));
    }
    case "escape":
      return withoutEffects({ ...model, timers: resetList(timers, { filter: "", condition: undefined }) });
    case "s": {
      const sort = timerSorts[(timerSorts.indexOf(timers.sort) + 1) % timerSorts.length] ?? "id";
      // Last run and duration sort in descending order by default.
      return withoutEffects({
        ...model,
        timers: resetList(timers, { sort, descending: sort === "last" || sort === "duration" }),
      });
    }
    case "S":
      return withoutEffects({ ...model, timers: resetList(timers, { descending: !timers.descending }) });
    case "f": {
      const condition = filterConditions[(filterConditions.indexOf(timers.condition) + 1) % filterConditions.length];
      return withoutEffects({ ...model, timers: resetList(timers, { condition }) });
    }
    default:
      return handleTimerActionKey(model, key);
  }
}

function handleTimerActionKey(model: Model, pressedKey: string): UpdateResult {
  if (pressedKey === "a") return openTimerJobs(model);

  const [, action] = timerKeys.find(([key]) => key === pressedKey) ?? [];
  const timer = selectedTimer(model);
  if (action === "timer.pause" && timer?.state === "paused")
    return runAction(model, { kind: "timer.resume", timerId: timer.id });
  return action === undefined ? withoutEffects(model) : actOnTimer(model, action);
}

function handleDetailKey(model: Model, key: string, delta: number): UpdateResult {
  const { detail } = model;
  if (detail === undefined) return withoutEffects(switchView(model, "timers"));
  if (key === "escape" || key === "backspace") return withoutEffects(switchView(model, detail.from));
  if (key === "x") return cancelJob(model);
  if (key === "enter") return withoutEffects(showError(model));
  if (delta === 0) return handleTimerActionKey(model, key);

  const maxScroll = historyLineCount(model);
  return withoutEffects({
    ...model,
    detail: { ...detail, scroll: Math.max(0, Math.min(maxScroll, detail.scroll + delta)) },
  });
}

/** Returns the number of history lines, which bounds the scroll position. */
function historyLineCount({ detail }: Model): number {
  const entries = detail?.data?.history ?? [];
  return entries.reduce((sum, { failures }) => sum + 1 + failures.length, 0);
}

function handleTimelineKey(model: Model, key: string, delta: number): Model {
  const step = zoomStep(key) || Math.sign(delta);
  const horizon = Math.max(0, Math.min(horizonsMs.length - 1, model.horizon + step));
  return horizon === model.horizon ? model : { ...model, horizon, timeline: undefined };
}

function handleEventsKey(model: Model, key: string, delta: number): Model {
  const { events } = model;
  if (key === " ") return { ...model, events: { ...events, isPaused: !events.isPaused, unseen: 0, scrollback: 0 } };
  if (delta === 0) return model;

  const scrollback = Math.max(0, Math.min(maxEvents, events.items.length - 1, events.scrollback - delta));
  // Scrolling back pauses the feed, so new events don't shift the lines.
  return { ...model, events: { ...events, scrollback, isPaused: events.isPaused || scrollback > 0 } };
}

export interface PaletteEntry {
  readonly name: string;
  readonly description: string;
  readonly run: (model: Model) => UpdateResult;
}

const noEffects: readonly Effect[] = [];

/** Returns the timer that actions apply to. */
function selectedTimer(model: Model): TimerInfo | undefined {
  if (model.view === "detail") return model.detail?.data?.timer;
  if (model.view !== "timers") return undefined;
  const { rows, cursor, isLoaded } = model.timers;
  return isLoaded ? rows[cursor] : undefined;
}

/** Shortcuts that act on the selected timer, with their footer hint and help text. */
export const timerKeys: readonly (readonly [key: string, kind: TimerAction, hint: string, help: string])[] = [
  ["t", "timer.trigger", "trigger", "trigger"],
  ["p", "timer.pause", "pause", "pause, resume"],
  ["d", "timer.dismiss", "dismiss", "dismiss failure"],
  ["X", "timer.cancel", "cancel", "cancel timer"],
];

/** Runs an action on the selected timer. `timer.pause` runs immediately, and the rest ask for confirmation. */
function actOnTimer(model: Model, kind: TimerAction): UpdateResult {
  const timer = selectedTimer(model);
  if (timer === undefined) return showNotice(model, "Select a timer first (press 4 to list timers)", { isError: true });

  const action = { kind, timerId: timer.id };
  if (kind !== "timer.trigger" || !timer.isOneTime)
    return (kind === "timer.pause" ? runAction : confirmAction)(model, action);

  const confirmation = { prompt: confirmationPrompt(action), action };
  return runAction(model, { kind: "job.preview", id: timer.id, confirmation });
}

/** Asks for confirmation to cancel the open timer's oldest unfinished job. */
function cancelJob(model: Model): UpdateResult {
  const run = model.detail?.data?.runs[0];
  if (run === undefined) return showNotice(model, "This timer has no unfinished job", { isError: true });

  const { title, description } = confirmJobAction("cancel", run.state, run.jobId);
  const action = { kind: "job.change", action: "cancel", state: run.state, id: run.jobId } as const;
  return askToConfirm(model, { prompt: title, details: [description], action });
}

/** Lists the selected timer's jobs, in the state of its latest one. */
function openTimerJobs(model: Model): UpdateResult {
  const timer = selectedTimer(model);
  if (timer === undefined) return withoutEffects(model);

  const { tenant, name } = splitScopedId(timer.id);
  const finishedState = timer.lastOutcome === "DEAD" ? "dead" : "completed";
  const state = (["waiting", "running", "retrying"] as const).find((each) => each === timer.state) ?? finishedState;
  const query = /\s/.test(name) ? `id:"${name}"` : `id:${name}`;
  return withoutEffects(openQueue(model, { name: undefined, state, query, tenant: tenant ?? "" }));
}

function confirmAction(model: Model, action: SingleAction): UpdateResult {
  return askToConfirm(model, { prompt: confirmationPrompt(action), action });
}

function confirmationPrompt(action: SingleAction): string {
  switch (action.kind) {
    case "timer.trigger":
      return `Run ${action.timerId} now?`;
    case "timer.dismiss":
      return `Dismiss the last failure of ${action.timerId}?`;
    case "journal.compact":
      return "Write a checkpoint and delete obsolete journal files?";
    case "supervisor.reload":
      return "Reload the app in a new process?";
    default:
      return `${capitalize(action.kind.slice("timer.".length))} timer ${action.timerId}?`;
  }
}

const goTo = (name: TabName, description: string): PaletteEntry => ({
  name,
  description,
  run: (model) => ({ model: openTab(model, name), effects: noEffects }),
});
const sortBy = (sort: TimerSort): PaletteEntry => ({
  name: `sort ${sort}`,
  description: `sort timers by ${sort === "next" || sort === "last" ? `${sort} run` : sort}`,
  run: (model) => ({
    model: { ...switchView(model, "timers"), timers: resetList(model.timers, { sort }) },
    effects: noEffects,
  }),
});

/** The palette's built-in commands. */
const palette: readonly PaletteEntry[] = [
  goTo("overview", "show health, queues, and activity"),
  goTo("queues", "list queues"),
  goTo("jobs", "list the jobs of all queues"),
  goTo("timers", "list timers"),
  goTo("timeline", "show upcoming runs"),
  goTo("events", "show live events"),
  goTo("processes", "list apps, tasks, and module hosts"),
  goTo("cluster", "list cluster nodes"),
  { name: "search", description: "search runs and jobs", run: openSearch },
  { name: "trigger", description: "run the selected timer now", run: (model) => actOnTimer(model, "timer.trigger") },
  ...timerChanges
    .filter(({ requiresArguments }) => !requiresArguments)
    .map(({ name, verb, description }) => ({
      name: `${verb} timer`,
      description: description.replace(/;.*/, ""),
      run: (model: Model) => actOnTimer(model, name),
    })),
  ...timerActionNames.map((action) => ({
    name: `${action} many`,
    description: "timers by ID, prefix, tag, task, state",
    run: (model: Model) => {
      const condition = model.view === "timers" ? model.timers.condition : undefined;
      return openPalette(model, `${action} many ${condition === undefined ? "" : `condition:${condition} `}`);
    },
  })),
  {
    name: "pause all",
    description: "pause everything; for: reason:",
    run: (model) => openPalette(model, "pause all "),
  },
  {
    name: "resume all",
    description: "undo pause all",
    run: (model) => runAction(model, { kind: "all.resume", input: { dryRun: true } }),
  },
  {
    name: "pause queue",
    description: "pause or resume the selected queue",
    run: (model) => withQueue(model, (queue) => togglePause(model, queue)),
  },
  ...["group", "task"].flatMap((part) =>
    ["pause", "resume"].map((verb) => ({
      name: `${verb} ${part}`,
      description: `${verb} one ${part} of the selected queue`,
      run: (model: Model) => askForPart(model, `${verb} queue ${part}:`),
    })),
  ),
  {
    name: "limit queue",
    description: "edit the selected queue's limits",
    run: (model) => withQueue(model, (queue) => editLimits(model, queue)),
  },
  {
    name: "compact",
    description: "delete obsolete journal files",
    run: (model) => confirmAction(model, { kind: "journal.compact" }),
  },
  {
    name: "reload",
    description: "reload a supervised app",
    run: (model) => confirmAction(model, { kind: "supervisor.reload" }),
  },
  ...timerSorts.map(sortBy),
  {
    name: "help",
    description: "show keyboard shortcuts",
    run: (model) => ({ model: { ...model, overlay: { kind: "help" } }, effects: noEffects }),
  },
  { name: "quit", description: "exit", run: (model) => ({ model, effects: [{ kind: "quit" }] }) },
];

/** Parses a bulk command such as `pause many task:mail error:"no route"`. Returns undefined for any other text. */
function selectionEntry(text: string): PaletteEntry | undefined {
  const action = timerActionNames.find((candidate) => text.startsWith(`${candidate} many `));
  if (action === undefined) return undefined;
  return entryWithArgs(
    text,
    `${action} many`,
    "id: prefix: tag: task: state: condition: error: all:",
    (model, valuesOf) => {
      const [prefix, task, error] = ["prefix", "task", "error"].map((key) => valuesOf(key)?.at(-1));
      // The scheduler validates the states, and rejects an empty selection.
      const state = valuesOf("state") as TimerState[] | undefined;
      const condition = valuesOf("condition") as TimerCondition[] | undefined;
      const filter = { ids: valuesOf("id"), prefix, tags: valuesOf("tag"), task, state, error };
      const input = { action, ...filter, ...(condition && { condition }), dryRun: true };
      return runAction(model, {
        kind: "timer.change",
        input: valuesOf("all")?.at(-1) === "true" ? { ...input, all: true } : input,
      });
    },
  );
}

/** Parses a command such as `pause all for:2h reason:move`. Returns undefined for any other text. */
function pauseEntry(text: string): PaletteEntry | undefined {
  if (!text.startsWith("pause all ")) return undefined;
  return entryWithArgs(text, "pause all", "for: until: reason:", (model, valuesOf) => {
    const [length, until, reason] = ["for", "until", "reason"].map((key) => valuesOf(key)?.at(-1));
    return runAction(model, { kind: "all.pause", input: { for: length, until, reason, dryRun: true } });
  });
}

/**
 * Parses a command such as `pause queue for:1h` or `limit queue concurrency:8`. Returns undefined for any other text.
 */
function queueEntry(text: string): PaletteEntry | undefined {
  const commands = [
    ["pause queue", "for: until: reason: group: task:", confirmPause],
    ["resume queue", "group: task:", confirmResume],
    ["limit queue", "concurrency: global: group: rate: grouprate:", confirmLimits],
  ] as const;
  const [name, keys, confirm] = commands.find(([candidate]) => text.startsWith(`${candidate} `)) ?? [];
  if (name === undefined) return undefined;

  const entry = entryWithArgs(text, name, keys, (model, valuesOf) =>
    withQueue(model, (queue) =>
      askToConfirm(
        model,
        confirm(queue, (key) => valuesOf(key)?.at(-1) || undefined),
      ),
    ),
  );
  return { ...entry, description: keys };
}

/** Parses a command such as `signal {"by":"ada"}`. Returns undefined for any other text. */
function signalEntry(text: string): PaletteEntry | undefined {
  if (!text.startsWith("signal ")) return undefined;

  const json = text.slice("signal ".length).trim() || "true";
  return { name: "signal", description: "a JSON value (default: true)", run: (model) => signalJob(model, json) };
}

/** Parses a command such as `payload {"order":43}`. Returns undefined for any other text. */
function payloadEntry(text: string): PaletteEntry | undefined {
  if (!text.startsWith("payload ")) return undefined;

  const json = text.slice("payload ".length).trim();
  return { name: "payload", description: "retry with this JSON", run: (model) => retryWithPayload(model, json) };
}

/**
 * Parses the `key:value` arguments that follow `name`. `keys` lists the allowed keys, and `run` receives their values.
 * A key without a value gets an empty string.
 */
function entryWithArgs(
  text: string,
  name: string,
  keys: string,
  run: (model: Model, valuesOf: (key: string) => string[] | undefined) => UpdateResult,
): PaletteEntry {
  const args = [...text.slice(name.length).matchAll(/(?=\S)(?:(\w+):)?(?:"([^"]*)"|(\S*))/g)];
  const invalid = args.find(([, key = "none"]) => !keys.split(" ").includes(`${key}:`));
  if (invalid !== undefined) {
    return {
      name,
      description: keys,
      run: (model) =>
        showNotice(model, `Expected one of ${keys.replaceAll(" ", ", ")}, got ${invalid[0]}`, { isError: true }),
    };
  }

  const valuesOf = (key: string): string[] | undefined => {
    const values = args.filter(([, argKey]) => argKey === key).map(([, , quoted, plain]) => quoted ?? plain ?? "");
    return values.length === 0 ? undefined : values;
  };
  return {
    name,
    description: args.length === 0 ? keys : "preview, then confirm",
    run: (model) => run(model, valuesOf),
  };
}

/**
 * Returns the commands that match `text`: prefix matches first, then substring matches, then up to five queues and
 * timers each.
 */
export function paletteMatches(model: Model, text: string): readonly PaletteEntry[] {
  const selection =
    selectionEntry(text) ?? pauseEntry(text) ?? queueEntry(text) ?? signalEntry(text) ?? payloadEntry(text);
  if (selection !== undefined) return [selection];

  const word = text.trim().toLowerCase();
  const prefixMatches = palette.filter(({ name }) => name.startsWith(word));
  // The closest match goes first, so that `:q` quits.
  if (word !== "") prefixMatches.sort((a, b) => a.name.length - b.name.length);
  const substringMatches = palette.filter(({ name }) => !name.startsWith(word) && name.includes(word));

  const timers = model.timers.rows.filter(({ id }) => word !== "" && id.toLowerCase().includes(word)).slice(0, 5);
  const timerEntries = timers.map(
    ({ id }): PaletteEntry => ({
      name: id,
      description: "open timer",
      run: (current) => ({ model: openTimer(current, id), effects: noEffects }),
    }),
  );

  const queues = (model.queues ?? [])
    .filter(({ name }) => word !== "" && name.toLowerCase().includes(word))
    .slice(0, 5);
  const queueEntries = queues.map(
    (queue): PaletteEntry => ({
      name: queue.name,
      description: "open queue",
      run: (current) =>
        withoutEffects(openQueue(current, { name: queue.name, state: defaultJobState(queue, undefined) })),
    }),
  );

  return [...prefixMatches, ...substringMatches, ...queueEntries, ...timerEntries];
}
