import { equal, is, match, ok } from "uvu/assert";
import { layout } from "../../src/tui/layout/layout.ts";
import { textOf } from "../../src/tui/layout/row.ts";
import type { Model } from "../../src/tui/model/model.ts";
import { timersQuery } from "../../src/tui/model/timers-pane.ts";
import { update, wantsOf } from "../../src/tui/model/update.ts";
import type { FailureFacts, TimersWindow } from "../../src/tui/source.ts";
import { suite } from "../support/suite.ts";
import {
  after,
  clusteredStats,
  detail,
  events,
  failures,
  keys,
  modelOf,
  nowMs,
  runs,
  statsAt,
  timers,
  timersTold,
  twoMinutes,
} from "./example.ts";

const test = suite("tui model");

/** The list of timers, live and filled. */
function listed(columns = 80, rows = 24): Model {
  const model = after(modelOf(columns, rows, ...twoMinutes), ...keys("2"));
  return after(model, ...timersTold(model));
}

/** What pressing these keys asks to be done. */
function effectsOf(model: Model, ...names: readonly string[]): unknown[] {
  const effects: unknown[] = [];
  let held = model;
  for (const event of keys(...names)) {
    const step = update(held, event);
    held = step.model;
    effects.push(...step.effects);
  }
  return effects;
}

/** A made-up runtime with so many timers, which answers what the list asks. */
function answered(model: Model, total: number): Model {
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
  return after(model, { kind: "timers", query, answer: window });
}

test("only visible data is requested", () => {
  const model = modelOf(80, 24, ...twoMinutes);
  equal(wantsOf(model), { failures: 10 });
  equal(Object.keys(wantsOf(after(model, ...keys("2")))), ["timers"]);
  equal(wantsOf(listed()).outcomes?.length, 18);
  equal(Object.keys(wantsOf(after(model, ...keys("3")))), ["timeline"]);
  equal(wantsOf(after(model, ...keys("4"))), { runs: true, events: { timerId: undefined, types: ["PROGRESS"] } });
  equal(Object.keys(wantsOf(after(model, ...keys("6")))), ["events"]);
  equal(wantsOf(after(model, ...keys("6", " "))), {});
  is(wantsOf(after(listed(), ...keys("enter"))).detail, "backup-database");
});

test("the first screen shows failed timers with the reason, and Enter shows the whole error", () => {
  const model = after(modelOf(80, 24, ...twoMinutes), failures);
  const textsOf = (shown: Model): string => layout(shown, 80, 24).map(textOf).join("\n");
  ok(/› rates-ecb +18s ago {2}Error: 503 from the bank/.test(textsOf(model)));
  const error = after(model, ...keys("down", "enter"));
  ok(/┌ sync-crm ─[\s\S]*TypeError: .*[\s\S]*jobs\.js:31:18/.test(textsOf(error)));
  // Long lines continue in the next one.
  equal(
    textsOf(error)
      .replace(/[\s│]/g, "")
      .match(/authorised-request\.js:\d+:\d+/)?.[0],
    "authorised-request.js:118:13",
  );
  is(after(error, ...keys("escape")).overlay.kind, "none");
  is(after(error, ...keys("enter")).detail?.id, "sync-crm");
  // The one that is selected stays so when another fails.
  const [newest, ...others] = failures.answer.failures;
  const later = after(error, { ...failures, answer: { failures: [...others, newest as FailureFacts], scanMs: 0 } });
  is(later.failures?.cursor, 0);
});

test("an open timer shows all of its last error on Enter", () => {
  const model = after(listed(), ...keys("enter"), { kind: "detail", query: "backup-database", answer: detail });
  const error = after(model, ...keys("enter")).overlay;
  equal(error.kind === "error" && error.lines, detail.errorLines);
  const fine = after(model, { kind: "detail", query: "backup-database", answer: { ...detail, errorLines: [] } });
  is(after(fine, ...keys("enter")).overlay.kind, "none");
});

test("the sorted column has an arrow", () => {
  const heads = (model: Model): string => layout(model, 80, 24).map(textOf)[3] ?? "";
  ok(/TIMER ▲/.test(heads(listed())));
  ok(/TIMER ▼/.test(heads(after(listed(), ...keys("S")))));
  ok(/NEXT ▲/.test(heads(after(listed(), ...keys("s")))));
});

test("a hundred thousand timers are walked through with windows of three screens", () => {
  let model = answered(after(modelOf(80, 24, ...twoMinutes), ...keys("2")), 100_000);
  const seen: string[] = [];
  for (let at = 0; at < 300; at++) {
    const { rows, cursor } = model.timers;
    seen.push(rows[cursor]?.id ?? "none");
    ok(rows.length <= 54, `${rows.length} rows`);
    model = answered(after(model, ...keys("down")), 100_000);
  }
  equal(
    seen.map(Number),
    Array.from({ length: 300 }, (_, at) => at),
  );
  for (let at = 300; at > 0; at--) model = answered(after(model, ...keys("up")), 100_000);
  equal([model.timers.selectedId, model.timers.offset, model.timers.top], ["000000", 0, 0]);
});

test("the end of the list is a key away, and so is its start", () => {
  const start = answered(after(modelOf(80, 24, ...twoMinutes), ...keys("2")), 100_000);
  const end = answered(after(start, ...keys("G")), 100_000);
  is(end.timers.selectedId, "099999");
  is(end.timers.top + 18, end.timers.rows.length);
  is(answered(after(end, ...keys("g")), 100_000).timers.selectedId, "000000");
});

test("a tall terminal reaches the end of the list too, by a key and row by row", () => {
  for (const rows of [80, 150, 250]) {
    let model = answered(after(modelOf(80, rows, ...twoMinutes), ...keys("2")), 1_000);
    is(answered(after(model, ...keys("G")), 1_000).timers.selectedId, "000999", `${rows} rows`);
    for (let row = 1; row < 1_000; row++) model = answered(after(model, ...keys("down")), 1_000);
    is(model.timers.selectedId, "000999", `${rows} rows`);
  }
});

test("the selection stays on its item when the list changes", () => {
  const model = after(listed(), ...keys("down", "down"));
  is(model.timers.selectedId, "clean-uploads");
  const query = timersQuery(model);
  const rows = [timers[5], timers[2], timers[0]].flatMap((timer) => timer ?? []);
  const moved = after(model, { kind: "timers", query, answer: { rows, offset: 0, total: 3, scanMs: 0 } });
  equal([moved.timers.selectedId, moved.timers.cursor], ["clean-uploads", 1]);
});

test("an answer that is no longer needed is dropped", () => {
  const model = listed();
  const query = timersQuery(model);
  const other = after(model, ...keys("s"));
  is(other.timers.isLoaded, false);
  const window = { rows: timers.slice(0, 3), offset: 0, total: 3, scanMs: 0 };
  is(after(other, { kind: "timers", query, answer: window }), other);
});

test("a search begins with Enter, drops the answers of earlier ones, and shows an item in full", () => {
  const typing = after(listed(), ...keys("4", "/", ..."dead"));
  is(typing.view, "runs");
  const asked = after(typing, ...keys("enter"));
  const item = { timerId: "a", state: "DEAD", atMs: 0, detail: "", payload: "", lines: ["all about a"] };
  const answer = { items: [item, { ...item, lines: ["all about b"] }], isPart: false };
  const told = (serial: number) => after(asked, { kind: "search", query: { words: "dead", serial }, answer });
  is(told(0).search.found, undefined);
  is(JSON.stringify(after(told(1), ...keys("j", "j", "enter")).overlay).includes("all about b"), true);
  is(after(told(1), ...keys("/", "enter", "escape")).view, "runs");
});

test("a filter is typed, kept, and taken back", () => {
  const model = after(listed(), ...keys("/", "a", "q", "backspace", "b"));
  equal([model.timers.filter, timersQuery(model).match], ["ab", "ab"]);
  is(after(model, ...keys("enter")).timers.filter, "ab");
  is(after(model, ...keys("escape")).timers.filter, "");
  is(after(model, ...keys("enter", "escape")).timers.filter, "");
});

test("sorting and states go round", () => {
  const model = after(listed(), ...keys("s", "s"));
  equal([model.timers.sort, model.timers.descending], ["last", true]);
  is(after(model, ...keys("S")).timers.descending, false);
  is(after(listed(), ...keys("f")).timers.state, "running");
  is(after(listed(), ...keys(..."fffffffffff")).timers.state, undefined);
});

test("what hurts is asked about, and only y is a yes", () => {
  const trigger = { kind: "act", action: { kind: "timer.trigger", timerId: "backup-database" } };
  equal(effectsOf(listed(), "t"), []);
  equal(effectsOf(listed(), "t", "y"), [trigger]);
  equal(effectsOf(listed(), "t", "enter"), []);
  equal(effectsOf(listed(), "t", "n", "y"), []);
  equal(effectsOf(listed(), "X", "y"), [{ kind: "act", action: { kind: "timer.cancel", timerId: "backup-database" } }]);
  equal(effectsOf(listed(), "R", "y"), [{ kind: "act", action: { kind: "timer.retry", timerId: "backup-database" } }]);
  equal(effectsOf(listed(), "C", "y"), [{ kind: "act", action: { kind: "journal.compact" } }]);
  equal(effectsOf(listed(), "L", "y"), [{ kind: "act", action: { kind: "supervisor.reload" } }]);
});

test("pausing needs no confirmation, and a paused timer is resumed", () => {
  equal(effectsOf(listed(), "p"), [{ kind: "act", action: { kind: "timer.pause", timerId: "backup-database" } }]);
  const paused = after(listed(), ...keys("down", "down", "down", "down", "down"));
  equal(effectsOf(paused, "p"), [{ kind: "act", action: { kind: "timer.resume", timerId: "reindex-search" } }]);
});

test("cancelling applies to the selected run, even when it moves", () => {
  let model = after(
    listed(),
    ...keys("4"),
    { kind: "runs", query: true, answer: { runs, isPart: false } },
    ...keys("down"),
  );
  model = after(model, { kind: "runs", query: true, answer: { runs: runs.slice(1), isPart: false } });
  equal(effectsOf(model, "x", "y"), [
    { kind: "act", action: { kind: "run.cancel", timerId: "import-catalogue", runId: "run_00000a1b3f" } },
  ]);
});

test("a missing runtime gets no requests", () => {
  const model = after(listed(), { kind: "lost", why: "gone" });
  equal(effectsOf(model, "t", "y", "p", "C", "y"), []);
});

test("the palette finds commands and timers by their letters", () => {
  equal(effectsOf(listed(), ":", "q", "u", "enter"), [{ kind: "quit" }]);
  is(after(listed(), ...keys(":", ..."timel", "enter")).view, "timeline");
  is(after(listed(), ...keys(":", ..."mail-d", "enter")).detail?.id, "mail-digest");
  is(after(listed(), ...keys(":", ..."sort", "down", "enter")).timers.sort, "next");
  is(after(listed(), ...keys(":", ..."xyz", "enter")).notice?.isBad, true);
});

test("the palette pauses and resumes everything, beginning with a dry run", () => {
  const typed = [":", ..."pause a", "enter", ...'for:2h reason:"a move"', "enter", ":", ..."resume a", "enter"];
  equal(JSON.parse(JSON.stringify(effectsOf(listed(), ...typed))), [
    { kind: "act", action: { kind: "all.pause", input: { for: "2h", reason: "a move", dryRun: true } } },
    { kind: "act", action: { kind: "all.resume", input: { dryRun: true } } },
  ]);
});

test("the palette changes a selection after a dry run and a question", () => {
  const typed = [":", ..."retry m", "enter", ...'task:mail state:dead error:"no route"', "enter"];
  const input = { action: "retry", task: "mail", state: ["dead"], error: "no route", dryRun: true };
  equal(JSON.parse(JSON.stringify(effectsOf(listed(), ...typed))), [
    { kind: "act", action: { kind: "selection.change", input } },
  ]);
  match(after(listed(), ...keys(":", ..."pause many tsak:mail", "enter")).notice?.text ?? "", "got tsak:mail");
  const action = { kind: "selection.change", input: { action: "retry", ids: ["a"] } } as const;
  const question = { kind: "question", question: "Retry 1 timer (a)?", action } as const;
  equal(effectsOf(after(listed(), question), "y"), [{ kind: "act", action }]);
  equal(effectsOf(after(listed(), ...keys("/"), question), "y"), []);
});

test("rates are computed from totals, even if some figures are missing", () => {
  const model = modelOf(80, 24, { kind: "stats", stats: statsAt(1) }, { kind: "stats", stats: statsAt(3) });
  const [runsPerSecond] = model.runsPerSecond;
  is(runsPerSecond, (statsAt(3).totals.started - statsAt(1).totals.started) / 2);
});

test("a new runtime, and a long silence, make no rate", () => {
  const first = statsAt(10);
  const next = statsAt(11);
  const restarted = { ...next, status: { ...next.status, pid: 1 } };
  is(modelOf(80, 24, { kind: "stats", stats: first }, { kind: "stats", stats: restarted }).runsPerSecond.length, 0);
  is(modelOf(80, 24, { kind: "stats", stats: first }, { kind: "stats", stats: statsAt(20) }).runsPerSecond.length, 0);
});

test("a runtime is lost once, and found again by its figures", () => {
  const lost = after(listed(), { kind: "lost", why: "gone" }, { kind: "tick", nowMs: nowMs + 5_000 });
  equal(after(lost, { kind: "lost", why: "still gone" }).link, { kind: "lost", sinceMs: nowMs, why: "still gone" });
  equal(after(lost, { kind: "stats", stats: statsAt(121) }).link, { kind: "live" });
});

test("a runtime that does not answer is neither live nor missing", () => {
  const text = (model: Model): string => layout(model, 80, 24).map(textOf).join("\n");
  const frozen = after(listed(), { kind: "tick", nowMs: nowMs + 12_000 });
  match(text(frozen), "✗ no response for 12s");
  match(text(after(frozen, { kind: "stats", stats: statsAt(121) })), "● live");
  match(text(after(frozen, { kind: "connected" })), "● live");
  const files = after(listed(), { kind: "files", holder: 4711 });
  match(text(files), /✗ unresponsive[\s\S]*Process 4711 isn't responding\. Showing saved data/);
  match(
    text(after(files, { kind: "files", holder: undefined })),
    /✗ not running[\s\S]*Kron isn't running\. Showing saved data/,
  );
});

test("events that are paused stay where they are, and those that come are counted", () => {
  const shown = after(listed(), ...keys("6"), { kind: "events", timerId: undefined, items: events });
  const paused = after(shown, ...keys(" "), { kind: "events", timerId: undefined, items: events.slice(0, 2) });
  equal([paused.events.items.length, paused.events.unseen], [events.length, 2]);
  const many = Array.from({ length: 1_000 }, () => events[0] as (typeof events)[0]);
  is(after(shown, { kind: "events", timerId: undefined, items: many }).events.items.length, 500);
});

test("a detail shows its own timer only", () => {
  const opened = after(listed(), ...keys("enter"));
  is(after(opened, { kind: "detail", query: "other", answer: detail }).detail?.facts, undefined);
  is(after(opened, { kind: "noDetail", id: "backup-database", why: "gone" }).detail?.trouble, "gone");
  is(after(opened, ...keys("escape")).view, "timers");
});

test("a click selects, and a second one opens", () => {
  const clicked = after(listed(), { kind: "hit", hit: { kind: "row", index: 3 } });
  is(clicked.timers.selectedId, "mail-digest");
  is(after(clicked, { kind: "hit", hit: { kind: "row", index: 3 } }).detail?.id, "mail-digest");
  is(after(clicked, { kind: "hit", hit: { kind: "view", view: "apps" } }).view, "apps");
});

test("a cluster has its own tab, and a runtime without one says so", () => {
  const alone = modelOf(80, 24, ...twoMinutes);
  is(after(alone, ...keys("7")).view, "overview");
  is(after(alone, ...keys("left")).view, "events");
  const asked = after(alone, ...keys(":", ..."cluster", "enter"));
  ok(layout(asked, 80, 24).some((line) => textOf(line).includes("Not part of a cluster")));
  const clustered = after(alone, { kind: "stats", stats: clusteredStats() });
  is(after(clustered, ...keys("7")).view, "cluster");
  is(after(clustered, ...keys("left")).view, "cluster");
});

test("a smaller screen keeps the selection visible", () => {
  const model = after(listed(160, 50), ...keys(...Array.from({ length: 40 }, () => "down")));
  const { timers: pane } = after(model, { kind: "resize", columns: 80, rows: 12 });
  ok(pane.cursor >= pane.top && pane.cursor < pane.top + 6, `${pane.cursor} of ${pane.top}`);
  is(pane.selectedId, model.timers.selectedId);
});

test.run();
