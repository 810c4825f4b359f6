/** The actions of the user, by key or palette. Destructive ones need a confirmation. */

import { timerChanges } from "../../api/operations.ts";
import type { Action, TimerAction, TimerFacts, TimerSort } from "../source.ts";
import { type Effect, type Model, opened, type Step, type ViewName, viewChanged } from "./model.ts";
import { reordered, timerSorts } from "./timers-pane.ts";

/** An entry of the command palette. */
export interface PaletteEntry {
  readonly name: string;
  readonly what: string;
  readonly run: (model: Model) => Step;
}

const nothing: readonly Effect[] = [];

/** The timer for an action. */
export function selectedTimer(model: Model): TimerFacts | undefined {
  if (model.view === "detail") return model.detail?.facts?.timer;
  if (model.view !== "timers") return undefined;
  const { rows, cursor, isLoaded } = model.timers;
  return isLoaded ? rows[cursor] : undefined;
}

/** The run for an action. */
function selectedRunId(model: Model): string | undefined {
  if (model.view === "runs") return model.runs.items[model.runs.cursor]?.runId;
  return model.view === "detail" ? model.detail?.facts?.runs[0]?.runId : undefined;
}

/** Keys for the selected timer, each with its operation, its text in the last line, and its text in the help. */
export const timerKeys: readonly (readonly [key: string, kind: TimerAction, hint: string, help: string])[] = [
  ["t", "timer.trigger", "trigger", "trigger"],
  ["p", "timer.pause", "pause", "pause, resume"],
  ["R", "timer.retry", "retry", "retry the last run"],
  ["X", "timer.cancel", "cancel", "cancel the timer"],
];

/** Runs an action on the selected timer: at once if it can be undone, otherwise after a question. */
export function actOnTimer(model: Model, kind: TimerAction): Step {
  const timer = selectedTimer(model);
  if (timer === undefined) return noticed(model, "Select a timer first: the key 2 lists them", true);
  const { id: timerId, state } = timer;
  if (kind === "timer.pause" && state === "paused") return acting(model, { kind: "timer.resume", timerId });
  return (kind === "timer.pause" ? acting : asked)(model, { kind, timerId });
}

/** Cancels the selected run. */
export function cancelRun(model: Model): Step {
  const runId = selectedRunId(model);
  if (runId === undefined) return noticed(model, "Select a run first: the key 4 lists them", true);
  return asked(model, { kind: "run.cancel", runId });
}

/** Asks for a confirmation. */
export function asked(model: Model, action: Action): Step {
  if (model.link.kind !== "live") return noticed(model, "No runtime is running", true);
  return { model: { ...model, overlay: { kind: "confirm", question: questionOf(action), action } }, effects: nothing };
}

/** Starts the action. */
export function acting(model: Model, action: Action): Step {
  if (model.link.kind !== "live") return noticed(model, "No runtime is running", true);
  return { model: { ...model, overlay: { kind: "none" } }, effects: [{ kind: "act", action }] };
}

/** The model with a line for the user, for some seconds. */
export function noticed(model: Model, text: string, isBad: boolean): Step {
  return { model: { ...model, notice: { text, isBad, untilMs: model.nowMs + noticeMs } }, effects: nothing };
}

const noticeMs = 6_000;

function questionOf(action: Action): string {
  switch (action.kind) {
    case "timer.trigger":
      return `Run ${action.timerId} now?`;
    case "timer.retry":
      return `Retry the last run of ${action.timerId}?`;
    case "run.cancel":
      return `Cancel ${action.runId}? Its attempt is asked to stop.`;
    case "journal.compact":
      return "Write a checkpoint, and delete journal files that are no longer needed?";
    case "supervisor.reload":
      return "Replace the app by a new process?";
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
  what: `timers by ${sort}`,
  run: (model) => ({
    model: { ...viewChanged(model, "timers"), timers: reordered(model.timers, { sort }) },
    effects: nothing,
  }),
});

/** All entries of the command palette. */
const palette: readonly PaletteEntry[] = [
  goTo("overview", "overview", "the state of the runtime"),
  goTo("timers", "timers", "all timers"),
  goTo("timeline", "timeline", "what is due when"),
  goTo("runs", "runs", "unfinished runs"),
  goTo("apps", "apps", "applications and hosts"),
  goTo("events", "events", "what happens"),
  goTo("cluster", "cluster", "its nodes"),
  { name: "trigger", what: "run the selected timer now", run: (model) => actOnTimer(model, "timer.trigger") },
  { name: "retry", what: "retry the last run", run: (model) => actOnTimer(model, "timer.retry") },
  ...timerChanges
    .filter(({ needsMore }) => !needsMore)
    .map(({ name, verb, does }) => ({
      name: `${verb} timer`,
      what: does.replace(/;.*/, ""),
      run: (model: Model) => actOnTimer(model, name),
    })),
  { name: "cancel run", what: "end the selected run", run: cancelRun },
  {
    name: "compact",
    what: "delete unneeded journal files",
    run: (model) => asked(model, { kind: "journal.compact" }),
  },
  { name: "reload", what: "replace a supervised app", run: (model) => asked(model, { kind: "supervisor.reload" }) },
  ...timerSorts.map(sortBy),
  {
    name: "help",
    what: "keys",
    run: (model) => ({ model: { ...model, overlay: { kind: "help" } }, effects: nothing }),
  },
  { name: "quit", what: "leave", run: (model) => ({ model, effects: [{ kind: "quit" }] }) },
];

/** The entries that match typed text: first names that begin with it, then names that contain it, then timers. */
export function paletteMatches(model: Model, text: string): readonly PaletteEntry[] {
  const word = text.trim().toLowerCase();
  const begin = palette.filter(({ name }) => name.startsWith(word));
  const contain = palette.filter(({ name }) => !name.startsWith(word) && name.includes(word));
  const timers = model.timers.rows.filter(({ id }) => word !== "" && id.toLowerCase().includes(word)).slice(0, 5);
  const found = timers.map(
    ({ id }): PaletteEntry => ({
      name: id,
      what: "this timer",
      run: (now) => ({ model: opened(now, id), effects: nothing }),
    }),
  );
  return [...begin, ...contain, ...found];
}
