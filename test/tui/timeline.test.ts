import { match } from "uvu/assert";
import { rowText } from "../../src/tui/layout/row.ts";
import { timelineRows } from "../../src/tui/layout/timeline.ts";
import { suite } from "../support/suite.ts";
import { modelOf, timelineOf } from "./example.ts";

const test = suite("tui timeline");

test("shows the busiest second when smaller, earlier ones would fill the list", () => {
  const model = modelOf(80, 24);
  const pairs = Array.from({ length: 19 }, (_, at) => ({ atMs: model.nowMs + at * 1_000, count: 2, ids: ["a", "b"] }));
  const peaks = [...pairs, { atMs: model.nowMs + 60_000, count: 500, ids: ["herd"] }];
  const rows = timelineRows({ ...model, timeline: { ...timelineOf(70), peaks } }, 80, 20);
  match(rows.map(rowText).at(-1) ?? "", "herd");
});

test.run();
