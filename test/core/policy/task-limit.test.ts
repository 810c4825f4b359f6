import { equal, is, throws } from "uvu/assert";
import { scopedId } from "../../../src/core/model/ids.ts";
import { formatRate, isTaskLimit, parseTaskLimit, rateLimitKey } from "../../../src/core/policy/task-limit.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task limit options");

test("parses a task's concurrency and rate options", () => {
  is(parseTaskLimit("mail", {}), undefined);
  equal(parseTaskLimit("mail", { concurrency: 2 }), ["mail", 2, 0, 0]);
  equal(parseTaskLimit("mail", { rate: " 10 / 1m 30s" }), ["mail", 0, 10, 90_000]);
  equal(parseTaskLimit("mail", { rate: "10/ h " }), ["mail", 0, 10, 3_600_000]);
  equal(parseTaskLimit("mail", { concurrency: 10_000, rate: "10000/1ms" }), ["mail", 10_000, 10_000, 1]);
});

test("rejects invalid limits", () => {
  for (const [options, message] of [
    [{ concurrency: 10_001 }, /concurrency to be an integer/],
    [{ rate: "10" }, /such as "10\/1m", got "10"/],
    [{ rate: "10/" }, /such as "10\/1m"/],
    [{ rate: "10001/1m" }, /the count in rate to be/],
    [{ rate: "10/0ms" }, /rate/],
  ] as const) {
    throws(() => parseTaskLimit("mail", options), message);
  }
});

test("formatRate() output parses back to the same rate", () => {
  is(formatRate(10, 90_000), "10/1m30s");
  equal(parseTaskLimit("mail", { rate: formatRate(3, 3_600_000) }), ["mail", 0, 3, 3_600_000]);
});

test("isTaskLimit() validates limits received from another process", () => {
  is(isTaskLimit(["mail", 2, 0, 0]), true);
  for (const value of [
    5,
    ["mail", 2, 0],
    [5, 2, 0, 0],
    ["mail", -1, 0, 0],
    ["mail", 2, 0.5, 0],
    ["mail", 2, 0, "1m"],
  ]) {
    is(isTaskLimit(value), false);
  }
});

test("counts each tenant's workers against a separate limit", () => {
  is(rateLimitKey("mail", undefined), "mail");
  is(rateLimitKey("mail", { id: "w" }), "mail");
  is(rateLimitKey("mail", { id: scopedId("acme", "w") }), scopedId("acme", "mail"));
});

test.run();
