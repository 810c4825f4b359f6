import { equal, is } from "uvu/assert";
import type { QueueView } from "../../src/contract/schemas/queue-schemas.ts";
import { describeStatuses, drainsIn, queueStatus } from "../../src/contract/text/queue-text.ts";
import type { Health } from "../../src/core/health/health.ts";
import { suite } from "../support/suite.ts";

const test = suite("queue text");

const queue: QueueView = {
  ...{ name: "media", tenant: null, tasks: ["thumbnail"], limits: {}, declared: {}, isPaused: false, processCount: 2 },
  ...{ waiting: 100, scheduled: 0, blocked: 0, running: 6, retrying: 0, dead: 0, oldestWaitingMs: 120_000 },
};

const unserved = { processCount: 0, delays: [{ kind: "noProcess", task: "thumbnail" }] } as const;

const health: Health = {
  ...{ asOfMs: 0, status: "ok", checks: [{ name: "runtime", status: "passed" }], issues: [], resolved: [] },
  ...{ issueCount: 0, queueCount: 1, unhealthyQueueCount: 0, timerCount: 0, unhealthyTimerCount: 0 },
};

test("a queue is only healthy if every check has run and every issue is listed", () => {
  const pending: Health = { ...health, checks: [{ name: "runtime", status: "pending" }] };
  equal(
    [health, undefined, pending, { ...health, issueCount: 101 }].map((each) => queueStatus(queue, each).label),
    ["Healthy", "Unknown", "Unknown", "Unknown"],
  );
});

test("a stopped queue has no drain time, whatever its recent rate", () => {
  const recent = { drainsInMs: 600_000, isGrowing: false };
  equal(
    [{}, { waiting: 0 }, { isPaused: true }, unserved].map(
      (overrides) => drainsIn({ ...queue, ...overrides }, recent).label,
    ),
    ["~10 min", "", "Paused", ""],
  );
});

test("a queue that has no process or is held by pauseAll isn't healthy, and the summary counts the same statuses", () => {
  const queues = [queue, { ...queue, ...unserved }, { ...queue, pauseAll: { tenant: null, sinceMs: 0 } }];
  const statuses = queues.map((each) => queueStatus(each, health));
  equal(
    statuses.map(({ label }) => label),
    ["Healthy", "No process", "Paused"],
  );
  is(describeStatuses(statuses), "1 of 3 queues needs attention. 1 queue is paused.");
  is(describeStatuses(statuses.slice(0, 1)), "1 queue, healthy.");
  is(describeStatuses([queueStatus(queue, undefined)]), "");
});

test.run();
