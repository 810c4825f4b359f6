import * as assert from "uvu/assert";
import { parseMoment, parseUtcMoment } from "../../../src/core/time/moment.ts";
import { mergeFilters, parseSearchQuery } from "../../../src/core/views/search-syntax.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("search syntax");
/** 00:30 in Berlin, the day after DST ended. */
const timeContext = { nowMs: Date.parse("2026-10-25T23:30:00Z"), zone: systemZones().get("Europe/Berlin") };
const parse = (words: string) => parseSearchQuery(words, timeContext);

test("parses outcomes, states, names, times, and free text", () => {
  assert.equal(parse(" "), {});
  assert.equal(parse("dead mail since:yesterday"), {
    outcome: ["DEAD"],
    text: ["mail"],
    since: Date.parse("2026-10-24T22:00:00Z"),
  });
  assert.equal(parse("is:Dead DEAD missed is:waiting running"), {
    outcome: ["DEAD", "MISSED"],
    state: ["waiting", "running"],
  });
  assert.equal(parse("task:mail tag:customer:4711 Tag:b id:mail:1 run_0000000001 until:2h"), {
    task: "mail",
    tags: ["customer:4711", "b"],
    id: "mail:1",
    runId: "run_0000000001",
    until: timeContext.nowMs - 7_200_000 + 1,
  });
  assert.equal(
    [parse("late"), parse("late:5m"), parse("id:mail:* run:r")],
    [{ late: 1_000 }, { late: 300_000 }, { prefix: "mail:", runId: "r" }],
  );
});

test("accepts the filter names used by selections and the API", () => {
  assert.equal(parse("state:waiting outcome:DEAD prefix:mail: state:ohio"), {
    state: ["waiting"],
    outcome: ["DEAD"],
    prefix: "mail:",
    text: ["state:ohio"],
  });
});

test("treats quoted words and unknown prefixes as free text", () => {
  assert.equal(parse('"dead" "task:x" customer:4711 error:"no such user" "" "not closed'), {
    text: ["dead", "task:x", "customer:4711", "not closed"],
    error: "no such user",
  });
});

test("explains what's wrong with an invalid term", () => {
  assert.throws(() => parse("since: yesterday"), /Missing value after "since:"/);
  assert.throws(() => parse("since:tuesday"), /Expected since: to be an instant .* got "tuesday"/);
  assert.throws(
    () => parse("is:daed"),
    (error: { hint: string }) => error.hint.includes("dead"),
  );
  assert.throws(() => parse("task:a task:b"), /only one task filter/);
  assert.throws(() => parse("tag:a,b"), /with no spaces, commas/);
  assert.is(parse("a ".repeat(20)).text?.length, 1);
  assert.throws(() => parse("a ".repeat(21)), /at most 20 search terms/);
});

test("mergeFilters() omits undefined properties and allows a repeated value", () => {
  assert.equal(mergeFilters({ task: "a" }, { task: "a", id: undefined } as object), { task: "a" });
});

test("parseMoment() resolves days in the given zone, including a 25-hour day", () => {
  const moments = [
    parseMoment("today", "since", timeContext),
    parseMoment("Yesterday", "until", timeContext, true),
    parseMoment("2026-10-25", "since", timeContext),
    parseMoment("2026-10-25T01:00:00Z", "since", timeContext),
  ];
  const expected = ["2026-10-25T23:00Z", "2026-10-25T23:00Z", "2026-10-24T22:00Z", "2026-10-25T01:00Z"];
  assert.equal(moments, expected.map(Date.parse));
  assert.throws(() => parseMoment("15", "since", timeContext), /Expected since to be an instant/);
});

test("parseUtcMoment() resolves days in UTC and treats a number as a timestamp", () => {
  const moments = ["yesterday", 15].map((time) => parseUtcMoment(time, "since", timeContext.nowMs));
  assert.equal(moments, [Date.parse("2026-10-24T00:00Z"), 15]);
  assert.is(parseUtcMoment(15, "until", timeContext.nowMs, true), 16);
});

test.run();
