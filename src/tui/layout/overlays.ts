/** Key hints for the footer, and the overlays: help, command palette, confirmation, and error details. */

import { displayWidth, wrapText } from "../../text/format.ts";
import { paletteMatches, timerKeys } from "../model/commands.ts";
import type { Model } from "../model/model.ts";
import { cell, fitRow, type Row, row, rowText, type Span } from "./row.ts";

type KeyHint = readonly [key: string, label: string];

const timerHints = timerKeys.map(([key, , hint]) => [key, hint] as const);
const globalHints: readonly KeyHint[] = [
  [":", "more"],
  ["?", "help"],
  ["q", "quit"],
];

/** Returns the footer's key hints, most useful first. */
export function keyHints({ view, overlay, events }: Model): readonly KeyHint[] {
  switch (overlay.kind) {
    case "confirm":
      return [
        ["y", "yes"],
        ["n", "no"],
      ];
    case "filter":
      return [
        ["↵", "apply"],
        ["Esc", "cancel"],
      ];
    case "search":
      return [
        ["↵", "search"],
        ["Esc", "close"],
      ];
    case "palette":
      return [
        ["↵", "run"],
        ["Esc", "close"],
      ];
    case "help":
      return [["Esc", "close"]];
    case "error":
      return [...(view === "detail" ? [] : [["↵", "timer"] as const]), ["Esc", "close"]];
    default:
      return [...viewKeys(view, events.isPaused), ...globalHints];
  }
}

function viewKeys(view: Model["view"], isPaused: boolean): readonly KeyHint[] {
  switch (view) {
    case "timers":
      return [
        ["↵", "open"] as const,
        ["/", "filter"] as const,
        ["s", "sort"] as const,
        ["f", "state"] as const,
        ...timerHints.slice(0, 2),
      ];
    case "detail":
      return [["Esc", "back"] as const, ["↵", "error"] as const, ...timerHints.slice(0, 3), ["x", "cancel"]];
    case "timeline":
      return [
        ["+", "zoom in"],
        ["-", "zoom out"],
      ];
    case "runs":
      return [
        ["↵", "timer"],
        ["x", "cancel run"],
      ];
    case "search":
      return [
        ["↵", "details"],
        ["/", "edit"],
        ["Esc", "back"],
      ];
    case "apps":
      return [["L", "reload app"]];
    case "events":
      return [["Space", isPaused ? "resume" : "pause"]];
    case "overview":
      return [
        ["↵", "full error"],
        ["2", "timers"],
        ["/", "search"],
      ];
    default:
      return [
        ["2", "timers"],
        ["/", "search"],
      ];
  }
}

/** The help overlay's contents, by section. */
const helpSections: readonly (readonly [section: string, keys: readonly KeyHint[]])[] = [
  [
    "Global",
    [
      ["1-7  Tab  ← →", "views"],
      ["↑ ↓  j k", "move"],
      ["PgUp PgDn", "page up, down"],
      ["g G  Home End", "first, last"],
      ["/", "search runs and jobs"],
      [":", "commands"],
      ["C", "compact journal"],
      ["L", "reload app"],
      ["q  Ctrl-C", "quit"],
    ],
  ],
  [
    "Timers",
    [
      ["↵", "open"],
      ["s S", "sort, reverse sort"],
      ["/  f", "filter by ID, state"],
      ["Esc", "clear filters"],
      ...timerKeys.map(([key, , , help]) => [key, help] as const),
      ["x", "cancel run"],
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
      return drawBox(
        body,
        [row([model.overlay.prompt, "strong"]), row(), row(["y", "accent"], " yes   ", ["n", "accent"], " no")],
        columns,
        "Confirm",
      );
    default:
      return [...body];
  }
}

/** Returns the lines of an error that fit, starting at the scroll position. */
function errorRows({ overlay, view }: Model, maxRows: number, width: number): Row[] {
  if (overlay.kind !== "error") return [];
  const lines = overlay.lines.slice(overlay.scroll).flatMap((line, at) => {
    const isFirst = overlay.scroll + at === 0 && view !== "search";
    return wrapText(line, width, true).map((part) => row([part, isFirst ? "bad" : "plain"]));
  });
  return lines.slice(0, Math.max(1, maxRows));
}

function helpRows(columns: number): Row[] {
  const columnWidth = Math.max(20, Math.min(38, Math.floor((columns - 6) / 2)));
  const [left = [], right = []] = helpSections.map(([section, keys]) => [
    row([section, "title"]),
    ...keys.map(([key, label]) => row([cell(key, 15), "accent"], [label, "plain"])),
  ]);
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
  return [row([":", "accent"], [cell(`${overlay.text}▏`, 61), "strong"]), ...lines];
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
      spans: [...fitRow({ spans: line.spans }, left, true).spans, ...boxRow.spans],
      ...(boxRow.style !== undefined && { style: boxRow.style }),
    };
  });
}
