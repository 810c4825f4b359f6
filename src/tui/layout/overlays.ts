/** Key hints for the footer, and the overlays: help, command palette, confirmation, and error details. */

import { type JobAction, jobActions } from "../../contract/text/job-text.ts";
import { displayWidth, wrapText } from "../../text/width.ts";
import { dialogColumns } from "../model/actions.ts";
import { paletteMatches, timerKeys } from "../model/commands.ts";
import { selectedInstance } from "../model/instances.ts";
import type { Model, Overlay } from "../model/model.ts";
import {
  awaitedSignal,
  bulkJobActions,
  canCopyJob,
  canEditPayload,
  pauseToggleOf,
  selectedJobActions,
} from "../model/queue-commands.ts";
import { openJobsCall, selectedItem, selectedJob, selectedLeftoverTimerId, selectedQueue } from "../model/queues.ts";
import type { Question } from "../source.ts";
import { cell, fitRow, type Row, row, rowText, type Span } from "./row.ts";

type KeyHint = readonly [key: string, label: string];

/** Labels by key, in display order. */
type KeyHints = Readonly<Record<string, string>>;

const globalHints: KeyHints = { ":": "more", "?": "help", q: "quit" };

/** Returns the footer's key hints, most useful first. */
export function keyHints(model: Model): KeyHints {
  const { view, overlay } = model;
  switch (overlay.kind) {
    case "confirm":
      if (overlay.textToType !== undefined) return { "↵": "confirm", Esc: "close" };
      return { y: "yes", n: "no" };
    case "choose":
      return { "↑↓": "choose", ...(overlay.selected >= 0 && { y: "yes" }), n: "no" };
    case "filter":
    case "jobFilter":
      return { "↵": "apply", Esc: "cancel" };
    case "search":
      return { "↵": "search", Esc: "close" };
    case "palette":
      return { "↵": "run", Esc: "close" };
    case "help":
      return { Esc: "close" };
    case "error":
      return { ...(view === "search" && { "↵": "open" }), Esc: "close" };
    default:
      return { ...viewKeys(model), ...globalHints };
  }
}

function jobHints(model: Model): KeyHints {
  if (canCopyJob(model)) return { c: "enqueue a copy" };
  const hints = Object.entries(selectedJobActions(model)).flatMap(([key, action]) =>
    action === undefined ? [] : [[key, jobActions[action].label.toLowerCase()] as const],
  );
  return Object.fromEntries(hints);
}

function queueHints(model: Model): KeyHints {
  const queue = selectedQueue(model);
  if (queue === undefined) return {};
  return { p: pauseToggleOf(model, queue).isPaused ? "resume" : "pause", e: "limits" };
}

function viewKeys(model: Model): KeyHints {
  const open: KeyHints = selectedItem(model) === undefined ? {} : { "↵": "open" };
  switch (model.view) {
    case "overview":
      return {
        ...open,
        ...(selectedLeftoverTimerId(model) !== undefined && { X: "cancel timer" }),
        ...queueHints(model),
        "-": "zoom out",
        "/": "search",
      };
    case "queues":
      return { ...open, ...queueHints(model), "/": "filter" };
    case "queue": {
      const hints = jobHints(model);
      const actions = model.queue && selectedJob(model) ? bulkJobActions(model.queue) : {};
      const bulk = Object.entries<JobAction | undefined>(actions).flatMap(([key, action]): KeyHint[] =>
        action === undefined ? [] : [[key, `${jobActions[action].label.toLowerCase().split(" ")[0]} all`]],
      );
      return {
        "←→": "state",
        ...hints,
        "/": "filter",
        ...Object.fromEntries(bulk),
        ...queueHints(model),
        ...(model.queue?.name !== undefined && { i: "details" }),
        "↵": "open",
        Esc: "back",
        ...(selectedJob(model) && { d: "remove", D: "remove all" }),
      };
    }
    case "job":
      return {
        Esc: "back",
        ...(openJobsCall(model) !== undefined && { "↵": "children" }),
        ...(selectedJob(model)?.parentId !== undefined && { u: "parent" }),
        ...(awaitedSignal(model) !== undefined && { s: "send signal" }),
        ...jobHints(model),
        ...(canEditPayload(model) && { e: "edit payload" }),
        ...(selectedJob(model) && { d: "remove" }),
      };
    case "timers":
      return { "↵": "open", "/": "filter", s: "sort", f: "state", a: "jobs", ...timerHints(2) };
    case "detail":
      return { Esc: "back", "↵": "error", a: "jobs", ...timerHints(3), x: "cancel" };
    case "timeline":
      return { "+": "zoom in", "-": "zoom out" };
    case "search":
      return { "↵": "details", "/": "edit", Esc: "back", d: "remove", D: "remove all" };
    case "processes":
      return { ...(selectedInstance(model) && { "↑↓": "instance", "↵": "output" }), L: "reload app" };
    case "events":
      return { Space: model.events.isPaused ? "resume" : "pause" };
    default:
      return { "/": "search" };
  }
}

function timerHints(count: number): KeyHints {
  return Object.fromEntries(timerKeys.slice(0, count).map(([key, , hint]) => [key, hint]));
}

/** The help overlay's contents, by section. */
const helpSections: readonly (readonly [section: string, keys: readonly KeyHint[]])[] = [
  [
    "Global",
    [
      ["1-8  Tab  ← →", "views"],
      ["↑ ↓  j k", "move"],
      ["PgUp PgDn", "page up, down"],
      ["g G  Home End", "first, last"],
      ["↵  Esc", "open, go back"],
      ["/", "search runs and jobs"],
      ["+ -", "zoom a chart"],
      [":", "commands"],
      ["C", "compact journal"],
      ["L", "reload app"],
      ["q  Ctrl-C", "quit"],
    ],
  ],
  [
    "Queues and jobs",
    [
      ["p  e", "pause, edit limits"],
      ["← →  /", "state, filter"],
      ["r  R", "run or retry one, all"],
      ["x  X", "cancel or dismiss one, all"],
      ["d  D", "remove one, all"],
      ["c s i", "copy, signal, queue details"],
    ],
  ],
  [
    "Timers",
    [
      ["s S", "sort, reverse sort"],
      ["/  f", "filter by ID, state"],
      ["Esc", "clear filters"],
      ...timerKeys.map(([key, , , help]) => [key, help] as const),
      ["a  x", "list jobs, cancel job"],
    ],
  ],
];

/** Draws the current overlay, if any, on top of `body`. */
export function overlayRows(model: Model, body: readonly Row[], columns: number): Row[] {
  switch (model.overlay.kind) {
    case "help":
      return drawBox(body, helpRows(columns), columns, "Keys");
    case "error":
      return drawBox(body, errorRows(model, body.length - 2, columns - 4), columns, model.overlay.timerId);
    case "palette":
      return drawBox(body, paletteRows(model, body.length), columns, "Commands");
    case "confirm":
      return drawBox(body, confirmRows(model.overlay, dialogColumns(columns)), columns, "Confirm");
    case "choose":
      return drawBox(body, questionRows(model.overlay, body.length - 2, dialogColumns(columns)), columns, "Confirm");
    default:
      return [...body];
  }
}

function confirmRows(overlay: Extract<Overlay, { readonly kind: "confirm" }>, width: number): Row[] {
  const { prompt, details = [], textToType, text } = overlay;
  return [
    ...wrapText(prompt, width, { breaksWords: true }).map((line) => row([line, "strong"])),
    ...details.flatMap((paragraph) => wrapText(paragraph, width, { breaksWords: true })).map((line) => row(line)),
    row(),
    textToType === undefined
      ? row(["y", "accent"], " yes   ", ["n", "accent"], " no")
      : row("Type ", [textToType, "accent"], " to confirm: ", [`${text}▏`, "strong"]),
  ];
}

/** The list scrolls, so that there's always room to say what the selected choice does. */
function questionRows({ prompt, details, choices, selected }: Question, maxRows: number, width: number): Row[] {
  const wrap = (text: string) => wrapText(text, width, { breaksWords: true });
  const above = [
    ...wrap(prompt).map((line) => row([line, "strong"])),
    ...details.flatMap(wrap).map((line) => row(line)),
  ];
  const descriptions = choices.map(({ description }) => wrap(description));
  // The box keeps its height as the selection moves.
  const descriptionHeight = Math.max(...descriptions.map(({ length }) => length));
  const description = descriptions[selected] ?? ["Choose with ↑ and ↓."];

  const height = Math.max(1, maxRows - above.length - descriptionHeight - 2);
  const top = Math.max(0, Math.min(selected - Math.floor(height / 2), choices.length - height));
  const list = choices.slice(top, top + height).map(({ label }, at) => {
    const isSelected = top + at === selected;
    return row([isSelected ? "› " : "  ", "accent"], [cell(label, width - 2), isSelected ? "strong" : "plain"]);
  });

  const below = Array.from({ length: descriptionHeight }, (_, at) => row(description[at] ?? ""));
  return [...above, row(), ...list, row(), ...below];
}

/** Returns the lines of an error that fit, starting at the scroll position. */
function errorRows({ overlay, view }: Model, maxRows: number, width: number): Row[] {
  if (overlay.kind !== "error") return [];
  const lines = overlay.lines.slice(overlay.scroll).flatMap((line, at) => {
    const isFirst = overlay.scroll + at === 0 && view === "detail";
    return wrapText(line, width, { breaksWords: true }).map((part) => row([part, isFirst ? "bad" : "plain"]));
  });
  return lines.slice(0, Math.max(1, maxRows));
}

function helpRows(columns: number): Row[] {
  const columnWidth = Math.max(20, Math.min(38, Math.floor((columns - 6) / 2)));
  const [left = [], ...others] = helpSections.map(([section, keys], at) => [
    row([section, "title"]),
    ...keys.map(([key, label]) => row([cell(key, at === 0 ? 15 : 9), "accent"], [label, "plain"])),
  ]);
  const right = others.flatMap((section, at) => (at === 0 ? section : [row(), ...section]));
  return Array.from({ length: Math.max(left.length, right.length) }, (_, at) => ({
    spans: [...fitRow(left[at] ?? row(), columnWidth).spans, ...fitRow(right[at] ?? row(), columnWidth).spans],
  }));
}

function paletteRows(model: Model, height: number): Row[] {
  const { overlay } = model;
  if (overlay.kind !== "palette") return [];

  const matches = paletteMatches(model, overlay.text);
  const maxRows = Math.max(1, height - 4);
  const top = Math.max(0, Math.min(overlay.selected - Math.floor(maxRows / 2), matches.length - maxRows));
  const lines = matches.slice(top, top + maxRows).map(({ name, description }, at): Row => {
    const isSelected = top + at === overlay.selected;
    const line = row([isSelected ? "› " : "  ", "accent"], cell(name, 22), [cell(description, 38), "dim"]);
    return isSelected ? { ...line, style: "selected" } : line;
  });

  if (matches.length === 0) lines.push(row([cell("  No matching commands", 62), "dim"]));
  const input = wrapText(`${overlay.text}▏`, 61, { breaksWords: true }).slice(-maxRows);
  return [...input.map((line, at) => row([at === 0 ? ":" : " ", "accent"], [cell(line, 61), "strong"])), ...lines];
}

/** Draws `content` in a box centered over `body`. */
function drawBox(body: readonly Row[], content: readonly Row[], columns: number, title: string): Row[] {
  const inner = Math.min(
    Math.max(0, columns - 4),
    Math.max(displayWidth(title) + 4, ...content.map((line) => displayWidth(rowText(line)))),
  );

  const top: Span = [`┌ ${title} ${"─".repeat(Math.max(0, inner - displayWidth(title)))}┐`, "accent"];
  const framed: Row[] = [
    row(top),
    ...content.map((line): Row => {
      const spans: Span[] = [["│ ", "accent"], ...fitRow(line, inner).spans, [" │", "accent"]];
      return line.style === undefined ? { spans } : { spans, style: line.style };
    }),
    row([`└${"─".repeat(inner + 2)}┘`, "accent"]),
  ].slice(0, body.length);

  const left = Math.max(0, Math.floor((columns - inner - 4) / 2));
  const first = Math.max(0, Math.floor((body.length - framed.length) / 2));
  return body.map((line, at) => {
    const boxRow = framed[at - first];
    if (boxRow === undefined) return { spans: line.spans };
    return {
      spans: [...fitRow({ spans: line.spans }, left, { isCovered: true }).spans, ...boxRow.spans],
      ...(boxRow.style !== undefined && { style: boxRow.style }),
    };
  });
}
