/** Renders the model as rows of styled text. Pure: the output depends only on the model and the terminal size. */

import { pauseText } from "../../core/state/pauses.ts";
import { unreachable } from "../../primitives/assert.ts";
import { displayWidth } from "../../text/format.ts";
import { frameRows, type Hit, type Model, tabsOf } from "../model/model.ts";
import { detailRows, eventsRows } from "./detail.ts";
import { runsRows, searchRows, timersRows } from "./lists.ts";
import { keysOf, overlayRows } from "./overlays.ts";
import { overviewRows } from "./overview.ts";
import { appsRows, clusterRows } from "./processes.ts";
import { clockTime, filled, type Row, row, type Span, span, textOf } from "./row.ts";
import { timelineRows } from "./timeline.ts";

/** Renders a frame of exactly `rows` by `columns` cells. */
export function layout(model: Model, columns: number, rows: number): Row[] {
  const height = Math.max(1, rows - frameRows);
  const body = bodyOf(model, columns, height).slice(0, height);
  while (body.length < height) body.push(row());
  const screen = [
    header(model, columns),
    tabRow(model),
    ...overlayRows(model, body, columns),
    messageRow(model),
    footer(model, columns),
  ];
  return screen.slice(0, rows).map((line) => filled(line, columns));
}

function bodyOf(model: Model, columns: number, height: number): Row[] {
  switch (model.view) {
    case "overview":
      return overviewRows(model, columns, height);
    case "timers":
      return timersRows(model, columns, height);
    case "timeline":
      return timelineRows(model, columns, height);
    case "runs":
      return runsRows(model, columns, height);
    case "apps":
      return appsRows(model, columns);
    case "events":
      return eventsRows(model, columns, height);
    case "cluster":
      return clusterRows(model, columns);
    case "search":
      return searchRows(model, columns, height);
    case "detail":
      return detailRows(model, columns, height);
    default:
      return unreachable(model.view);
  }
}

function header(model: Model, columns: number): Row {
  const { stats, nowMs, zone, link } = model;
  const status = stats?.status;
  const right: Span[] = [[` ${clockTime(nowMs, zone)} `, "plain"], linkSpan(model), [" ", "plain"]];
  const width = Math.max(0, columns - displayWidth(textOf({ spans: right })));
  const left: Span[] = [[" kron ", "strong"]];
  if (status !== undefined) {
    const facts =
      link.kind === "files"
        ? []
        : [`  pid ${status.pid}`, `  up ${span(nowMs - status.startedAtMs)}`, `  ${status.mode}`];
    const room = width - 6;
    // Drop whole details that don't fit, and keep the end of a long path, since that's the most useful part.
    while (facts.length > 0 && displayWidth(status.dataDir + facts.join("")) > room) facts.pop();
    left.push([ending(status.dataDir, room), "plain"], [facts.join(""), "dim"]);
  }
  return { spans: [...filled({ spans: left }, width).spans, ...right], look: "bar" };
}

/** Truncates `text` from the left to fit `width`. */
function ending(text: string, width: number): string {
  const letters = [...text];
  while (letters.length > 1 && displayWidth(letters.join("")) > width)
    letters.splice(0, letters[0] === "…" ? 2 : 1, "…");
  return letters.join("");
}

/** Stats arrive every second. After this long without any, the scheduler is suspended or hung. */
const silentMsMin = 5_000;

function linkSpan({ link, stats, statsMs, nowMs }: Model): Span {
  if (link.kind === "connecting") return ["◌ connecting", "info"];
  if (link.kind === "files" && link.holder !== undefined) return ["✗ unresponsive", "bad"];
  if (link.kind === "lost" || link.kind === "files") return ["✗ not running", "bad"];
  const silentMs = nowMs - statsMs;
  if (silentMs >= silentMsMin) return [`✗ no response for ${span(silentMs)}`, "bad"];
  if (stats?.status.isWritable === false) return ["✗ disk full", "bad"];
  if (stats?.status.pauses.some(({ tenant }) => tenant === null)) return ["● paused", "warn"];
  const state = stats?.status.state ?? "running";
  return state === "running" ? ["● live", "good"] : [`● ${state}`, "warn"];
}

function tabRow(model: Model): Row {
  const spans: Span[] = [];
  const hits: (readonly [number, number, Hit])[] = [];
  let at = 0;
  const add = (text: string, tone: Span[1], hit?: Hit): void => {
    if (hit !== undefined) hits.push([at, at + displayWidth(text), hit]);
    spans.push([text, tone]);
    at += displayWidth(text);
  };
  for (const [number, [view, title]] of tabsOf(model).entries()) {
    const isHere = model.view === view;
    add(isHere ? `[${number + 1} ${title}]` : ` ${number + 1} ${title} `, isHere ? "title" : "dim", {
      kind: "view",
      view,
    });
  }
  if (model.view === "detail") add(`[${model.detail?.id ?? ""}]`, "title");
  if (model.view === "search") add("[Search]", "title");
  return { spans, hits };
}

/** The status line: a text prompt, a connection problem, an action's result, or the selected timer. */
function messageRow(model: Model): Row {
  const { overlay, link, notice, zone, nowMs, timers } = model;
  if (overlay.kind === "filter") return row(["/", "accent"], [`${timers.filter}▏`, "strong"]);
  if (overlay.kind === "search") {
    const example = overlay.text === "" ? " e.g. dead mail since:yesterday" : "";
    return row(["/", "accent"], [`${overlay.text}▏`, "strong"], [example, "dim"]);
  }
  if (link.kind === "lost") {
    const since = `since ${clockTime(link.sinceMs, zone)} (${span(nowMs - link.sinceMs)})`;
    const shown = model.stats === undefined ? "" : "Showing last known state. ";
    return row([` Disconnected ${since}. ${shown}Retrying. ${link.why}`, "bad"]);
  }
  if (link.kind === "files" && notice === undefined) {
    const why = link.holder === undefined ? "Kron isn't running" : `Process ${link.holder} isn't responding`;
    return row([` ${why}. Showing saved data.`, "warn"]);
  }
  if (notice !== undefined) return row([` ${notice.text}`, notice.isBad ? "bad" : "good"]);
  if (link.kind === "connecting") return row([" Connecting…", "info"]);
  const [pause] = model.stats?.status.pauses ?? [];
  if (pause !== undefined)
    return row([` ${pauseText(pause, (ms) => `${clockTime(ms, zone)} (in ${span(ms - nowMs)})`)}`, "warn"]);
  const timer = model.view === "timers" ? timers.rows[timers.cursor] : undefined;
  // The list may truncate these, so show them in full.
  if (timer !== undefined) return row([` ${timer.id}  ${timer.schedule}`, "dim"]);
  return row();
}

/** Renders the key hints. If they don't all fit, view-specific hints are dropped, last first. */
function footer(model: Model, columns: number): Row {
  const spans: Span[] = [[" ", "plain"]];
  const hits: (readonly [number, number, Hit])[] = [];
  let at = 1;
  const keys = [...keysOf(model)];
  const widthOf = (): number => keys.reduce((sum, [key, what]) => sum + displayWidth(key + what) + 3, 1) - 2;
  while (keys.length > 3 && widthOf() > columns) keys.splice(-4, 1);
  for (const [key, what] of keys) {
    const width = displayWidth(key) + 1 + displayWidth(what);
    hits.push([at, at + width, { kind: "key", key: keyNames.get(key) ?? key }]);
    spans.push([key, "accent"], [` ${what}  `, "dim"]);
    at += width + 2;
  }
  return { spans, hits };
}

const keyNames: ReadonlyMap<string, string> = new Map([
  ["↵", "enter"],
  ["Esc", "escape"],
  ["Space", " "],
]);
