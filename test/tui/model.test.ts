import { equal, is, match, ok } from "uvu/assert";
import { layout } from "../../src/tui/layout/layout.ts";
import { rowText } from "../../src/tui/layout/row.ts";
import type { Model } from "../../src/tui/model/model.ts";
import { filterConditions, timersQuery } from "../../src/tui/model/timers-pane.ts";
import { subscriptionsFor } from "../../src/tui/model/update.ts";
import type { TimersWindow } from "../../src/tui/source.ts";
import { suite } from "../support/suite.ts";
import {
  after,
  clusteredStats,
  connected,
  detail,
  effectsOf,
  events,
  keys,
  modelOf,
  nowMs,
  statsAt,
  timerResponses,
  timers,
} from "./example.ts";

const test = suite("terminal UI model");

/** Returns a connected model that's showing a loaded timer list. */
function timerListModel(columns = 80, rows = 24): Model {
  const model = after(modelOf(columns, rows, ...connected), ...keys("4"));
  return after(model, ...timerResponses(model));
}

/** Responds to the list's current query as if there were `total` timers. */
function withTimersResponse(model: Model, total: number): Model {
  const query = timersQuery(model);
  const { cursor, before, limit } = query;
  const cursorAt = cursor === undefined ? 0 : cursor === "end" ? total : Number(cursor);
  const offset = Math.max(0, cursorAt - before);
  const ids = Array.from({ length: Math.min(limit, total - offset) }, (_, at) => String(offset + at).padStart(6, "0"));
  const window: TimersWindow = {
    offset,
    total,
    scanMs: 0,
    rows: ids.map((id) => ({ ...(timers[0] as (typeof timers)[0]), id, cursor: id })),
  };
  return after(model, { kind: "timers", query, response: window });
}

test("requests only the data that's visible", () => {
  const model = modelOf(80, 24, ...connected);
  equal(subscriptionsFor(model), { health: true, queues: true, activity: "1h", upcoming: 5 });
  equal(Object.keys(subscriptionsFor(after(model, ...keys("4")))), ["timers"]);
  equal(subscriptionsFor(timerListModel()).outcomes?.length, 18);
  equal(Object.keys(subscriptionsFor(after(model, ...keys("5")))), ["timeline"]);
  equal(Object.keys(subscriptionsFor(after(model, ...keys("6")))), ["events"]);
  is(subscriptionsFor(after(timerListModel(), ...keys("enter"))).detail, "backup-database");
});

test("Enter in the detail view shows the full last error", () => {
  const model = after(timerListModel(), ...keys("enter"), {
    kind: "detail",
    query: "backup-database",
    response: detail,
  });
  const error = after(model, ...keys("enter")).overlay;
  equal(error.kind === "error" && error.lines, detail.errorLines);
  const noError = after(model, { kind: "detail", query: "backup-database", response: { ...detail, errorLines: [] } });
  is(after(noError, ...keys("enter")).overlay.kind, "none");
});

test("marks the sort column with an arrow", () => {
  const header = (model: Model): string => layout(model, 80, 24).map(rowText)[3] ?? "";
  ok(/TIMER ▲/.test(header(timerListModel())));
  ok(/TIMER ▼/.test(header(after(timerListModel(), ...keys("S")))));
  ok(/NEXT ▲/.test(header(after(timerListModel(), ...keys("s")))));
});

test("scrolls through 100,000 timers while holding at most three screens of rows", () => {
  let model = withTimersResponse(after(modelOf(80, 24, ...connected), ...keys("4")), 100_000);
  const seen: string[] = [];
  for (let at = 0; at < 300; at++) {
    const { rows, cursor } = model.timers;
    seen.push(rows[cursor]?.id ?? "none");
    ok(rows.length <= 54, `${rows.length} rows`);
    model = withTimersResponse(after(model, ...keys("down")), 100_000);
  }
  equal(
    seen.map(Number),
    Array.from({ length: 300 }, (_, at) => at),
  );
  for (let at = 300; at > 0; at--) model = withTimersResponse(after(model, ...keys("up")), 100_000);
  equal([model.timers.selectedId, model.timers.offset, model.timers.top], ["000000", 0, 0]);
});

test("G and g jump to the end and start of the list", () => {
  const start = withTimersResponse(after(modelOf(80, 24, ...connected), ...keys("4")), 100_000);
  const end = withTimersResponse(after(start, ...keys("G")), 100_000);
  is(end.timers.selectedId, "099999");
  is(end.timers.top + 18, end.timers.rows.length);
  is(withTimersResponse(after(end, ...keys("g")), 100_000).timers.selectedId, "000000");
});

test.slow("a tall terminal can reach the end of the list by jumping or scrolling", () => {
  for (const rows of [80, 150, 250]) {
    let model = withTimersResponse(after(modelOf(80, rows, ...connected), ...keys("4")), 1_000);
    is(withTimersResponse(after(model, ...keys("G")), 1_000).timers.selectedId, "000999", `${rows} rows`);
    for (let row = 1; row < 1_000; row++) model = withTimersResponse(after(model, ...keys("down")), 1_000);
    is(model.timers.selectedId, "000999", `${rows} rows`);
  }
});

test("the selection follows its item when the list changes", () => {
  const model = after(timerListModel(), ...keys("down", "down"));
  is(model.timers.selectedId, "clean-uploads");
  const query = timersQuery(model);
  const rows = [timers[5], timers[2], timers[0]].flatMap((timer) => timer ?? []);
  const moved = after(model, { kind: "timers", query, response: { rows, offset: 0, total: 3, scanMs: 0 } });
  equal([moved.timers.selectedId, moved.timers.cursor], ["clean-uploads", 1]);
});

test("ignores a response to an outdated query", () => {
  const model = timerListModel();
  const query = timersQuery(model);
  const resorted = after(model, ...keys("s"));
  is(resorted.timers.isLoaded, false);
  const window = { rows: timers.slice(0, 3), offset: 0, total: 3, scanMs: 0 };
  is(after(resorted, { kind: "timers", query, response: window }), resorted);
});

test("search runs on Enter, ignores stale responses, and opens an item's details", () => {
  const typing = after(timerListModel(), ...keys("7", "/", ..."dead"));
  is(typing.view, "processes");
  const submitted = after(typing, ...keys("enter"));
  const item = { timerId: "a", state: "DEAD", atMs: 0, detail: "", payload: "", lines: ["all about a"] };
  const response = { items: [item, { ...item, lines: ["all about b"] }], isPartial: false };
  const withResponse = (serial: number) =>
    after(submitted, { kind: "search", query: { words: "dead", serial }, response });
  is(withResponse(0).search.results, undefined);
  is(JSON.stringify(after(withResponse(1), ...keys("j", "j", "enter")).overlay).includes("all about b"), true);
  is(after(withResponse(1), ...keys("/", "enter", "escape")).view, "processes");
});

test("a filter can be typed, applied and cleared", () => {
  const model = after(timerListModel(), ...keys("/", "a", "q", "backspace", "b"));
  equal([model.timers.filter, timersQuery(model).match], ["ab", "ab"]);
  is(after(model, ...keys("enter")).timers.filter, "ab");
  is(after(model, ...keys("escape")).timers.filter, "");
  is(after(model, ...keys("enter", "escape")).timers.filter, "");
});

test("cycles through sort orders and state filters", () => {
  const model = after(timerListModel(), ...keys("s", "s"));
  equal([model.timers.sort, model.timers.descending], ["last", true]);
  is(after(model, ...keys("S")).timers.descending, false);
  is(after(timerListModel(), ...keys("f")).timers.condition, "dead");
  is(after(timerListModel(), ...keys(...filterConditions.map(() => "f"))).timers.condition, undefined);
});

test("risky actions need confirmation, and only y confirms", () => {
  const trigger = { kind: "execute", action: { kind: "timer.trigger", timerId: "backup-database" } };
  equal(effectsOf(timerListModel(), "t"), []);
  equal(effectsOf(timerListModel(), "t", "y"), [trigger]);
  equal(effectsOf(timerListModel(), "t", "enter"), []);
  equal(effectsOf(timerListModel(), "t", "n", "y"), []);
  equal(effectsOf(timerListModel(), "X", "y"), [
    { kind: "execute", action: { kind: "timer.cancel", timerId: "backup-database" } },
  ]);
  equal(effectsOf(timerListModel(), "C", "y"), [{ kind: "execute", action: { kind: "journal.compact" } }]);
  equal(effectsOf(timerListModel(), "L", "y"), [{ kind: "execute", action: { kind: "supervisor.reload" } }]);
});

test("p toggles a timer's pause without confirmation", () => {
  equal(effectsOf(timerListModel(), "p"), [
    { kind: "execute", action: { kind: "timer.pause", timerId: "backup-database" } },
  ]);
  const paused = after(timerListModel(), ...keys("down", "down", "down", "down", "down"));
  equal(effectsOf(paused, "p"), [{ kind: "execute", action: { kind: "timer.resume", timerId: "reindex-search" } }]);
});

test("the pause timer command doesn't resume a timer that's already paused", () => {
  const paused = after(timerListModel(), ...keys("down", "down", "down", "down", "down"));
  equal(effectsOf(paused, ...":pause timer", "enter"), [
    { kind: "execute", action: { kind: "timer.pause", timerId: "reindex-search" } },
  ]);
});

test("sends no actions while disconnected", () => {
  const model = after(timerListModel(), { kind: "lost", reason: "gone" });
  equal(effectsOf(model, "t", "y", "p", "C", "y"), []);
});

test("the palette matches commands and timers by partial name", () => {
  equal(effectsOf(timerListModel(), ":", "q", "u", "enter"), [{ kind: "quit" }]);
  is(after(timerListModel(), ...keys(":", ..."timel", "enter")).view, "timeline");
  is(after(timerListModel(), ...keys(":", ..."mail-d", "enter")).detail?.id, "mail-digest");
  is(after(timerListModel(), ...keys(":", ..."sort", "down", "enter")).timers.sort, "next");
  is(after(timerListModel(), ...keys(":", ..."xyz", "enter")).notice?.isError, true);
});

test("the palette pauses and resumes everything, starting with a dry run", () => {
  const typed = [":", ..."pause a", "enter", ...'for:2h reason:"db migration"', "enter", ":", ..."resume a", "enter"];
  equal(JSON.parse(JSON.stringify(effectsOf(timerListModel(), ...typed))), [
    { kind: "execute", action: { kind: "all.pause", input: { for: "2h", reason: "db migration", dryRun: true } } },
    { kind: "execute", action: { kind: "all.resume", input: { dryRun: true } } },
  ]);
});

test("the palette changes a selection after a dry run and a confirmation", () => {
  const typed = [":", ..."dismiss m", "enter", ...'task:mail state:dead error:"no route"', "enter"];
  const input = { action: "dismiss", task: "mail", state: ["dead"], error: "no route", dryRun: true };
  equal(JSON.parse(JSON.stringify(effectsOf(timerListModel(), ...typed))), [
    { kind: "execute", action: { kind: "timer.change", input } },
  ]);
  match(after(timerListModel(), ...keys(":", ..."pause many tsak:mail", "enter")).notice?.text ?? "", "got tsak:mail");
  const action = { kind: "timer.change", input: { action: "pause", ids: ["a"] } } as const;
  const prompt = { kind: "confirm", prompt: "Pause 1 timer (a)?", action } as const;
  equal(effectsOf(after(timerListModel(), prompt), "y"), [{ kind: "execute", action }]);
  equal(effectsOf(after(timerListModel(), ...keys("/"), prompt), "y"), []);
});

test("keeps the original disconnect time, and reconnects when stats arrive", () => {
  const lost = after(timerListModel(), { kind: "lost", reason: "gone" }, { kind: "tick", nowMs: nowMs + 5_000 });
  equal(after(lost, { kind: "lost", reason: "still gone" }).connection, {
    kind: "lost",
    sinceMs: nowMs,
    reason: "still gone",
  });
  equal(after(lost, { kind: "stats", stats: statsAt(121) }).connection, { kind: "live" });
});

test("distinguishes an unresponsive scheduler from a live or stopped one", () => {
  const text = (model: Model): string => layout(model, 80, 24).map(rowText).join("\n");
  const unresponsive = after(timerListModel(), { kind: "tick", nowMs: nowMs + 12_000 });
  match(text(unresponsive), "✗ no response for 12s");
  match(text(after(unresponsive, { kind: "stats", stats: statsAt(121) })), "● live");
  match(text(after(unresponsive, { kind: "connected" })), "● live");
  const files = after(timerListModel(), { kind: "files", holder: 4711 });
  match(text(files), /✗ unresponsive[\s\S]*Process 4711 isn't responding\. Showing saved data/);
  match(
    text(after(files, { kind: "files", holder: undefined })),
    /✗ not running[\s\S]*Kron isn't running\. Showing saved data/,
  );
});

test("a lost connection is only an alarm once it has outlasted a reload", () => {
  const text = (model: Model): string => layout(model, 80, 24).map(rowText).join("\n");
  const lost = after(timerListModel(), { kind: "lost", reason: "gone" });
  match(text(lost), /◌ reconnecting[\s\S]*Reconnecting…/);
  match(text(after(lost, { kind: "tick", nowMs: nowMs + 5_000 })), /✗ disconnected[\s\S]*Disconnected since/);
});

test("doesn't report an unresponsive scheduler as stopped", () => {
  const reason = "Process 4711 isn't responding";
  for (const event of [
    { kind: "files", holder: 4711 },
    { kind: "lost", reason },
  ] as const) {
    for (const key of ["t", "p", "C"]) {
      const screen = layout(after(timerListModel(), event, ...keys(key)), 80, 24)
        .map(rowText)
        .join("\n");
      ok(!/(not|isn't) running/.test(screen), screen);
    }
  }
});

test("pausing the event feed freezes it and counts new events", () => {
  const shown = after(timerListModel(), ...keys("6"), { kind: "events", timerId: undefined, items: events });
  const paused = after(shown, ...keys(" "), { kind: "events", timerId: undefined, items: events.slice(0, 2) });
  equal([paused.events.items.length, paused.events.unseen], [events.length, 2]);
  equal(subscriptionsFor(paused), subscriptionsFor(shown), "events keep arriving");
  const many = Array.from({ length: 1_000 }, () => events[0] as (typeof events)[0]);
  is(after(shown, { kind: "events", timerId: undefined, items: many }).events.items.length, 500);
});

test("the detail view ignores responses for other timers", () => {
  const opened = after(timerListModel(), ...keys("enter"));
  is(after(opened, { kind: "detail", query: "other", response: detail }).detail?.data, undefined);
  is(after(opened, { kind: "noDetail", id: "backup-database", reason: "gone" }).detail?.error, "gone");
  is(after(opened, ...keys("escape")).view, "timers");
});

test("one click selects a row and a second opens it", () => {
  const clicked = after(timerListModel(), { kind: "hit", hit: { kind: "row", index: 3 } });
  is(clicked.timers.selectedId, "mail-digest");
  is(after(clicked, { kind: "hit", hit: { kind: "row", index: 3 } }).detail?.id, "mail-digest");
  is(after(clicked, { kind: "hit", hit: { kind: "view", view: "processes" } }).view, "processes");
});

test("the cluster view shows nodes by name", () => {
  const stats = clusteredStats();
  const { cluster } = stats.status;
  ok(cluster);
  const nodes = cluster.nodes.map((node) => ({ ...node, name: `board-${5 - node.id}` }));
  const status = { ...stats.status, cluster: { ...cluster, nodes } };
  const model = after(modelOf(80, 24, ...connected), { kind: "stats", stats: { ...stats, status } }, ...keys("8"));
  const text = layout(model, 80, 24).map(rowText).join("\n");
  for (const pattern of [/node board-4/, /board-4 \(here\) leader/, /board-1 +learner/]) ok(pattern.test(text), text);
});

test("shows the cluster tab only for a cluster", () => {
  const standalone = modelOf(80, 24, ...connected);
  is(after(standalone, ...keys("8")).view, "overview");
  is(after(standalone, ...keys("left")).view, "processes");
  const submitted = after(standalone, ...keys(":", ..."cluster", "enter"));
  ok(layout(submitted, 80, 24).some((line) => rowText(line).includes("Not part of a cluster")));
  const clustered = after(standalone, { kind: "stats", stats: clusteredStats() });
  is(after(clustered, ...keys("8")).view, "cluster");
  is(after(clustered, ...keys("left")).view, "cluster");
});

test("shrinking the screen keeps the selection visible", () => {
  const model = after(timerListModel(160, 50), ...keys(...Array.from({ length: 40 }, () => "down")));
  const { timers: pane } = after(model, { kind: "resize", columns: 80, rows: 12 });
  ok(pane.cursor >= pane.top && pane.cursor < pane.top + 6, `cursor ${pane.cursor}, top ${pane.top}`);
  is(pane.selectedId, model.timers.selectedId);
});

test.run();
