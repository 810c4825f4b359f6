import { equal } from "uvu/assert";
import { Kind } from "../../../src/core/model/record.ts";
import { queueKey } from "../../../src/core/policy/queue.ts";
import { noLimitFields } from "../../../src/core/policy/queue-limits.ts";
import { StateLab } from "../../support/state-lab.ts";
import { suite } from "../../support/suite.ts";

const test = suite("moving tasks between queues");

class QueueLab extends StateLab {
  declare(tasksByQueue: Record<string, string[]>, tenant = ""): void {
    const queues = Object.entries(tasksByQueue).map(([name, tasks]) => [name, tasks, ...noLimitFields] as const);
    this.do([Kind.QUEUES_DECLARED, tenant, queues]);
  }

  /** The reason is the key, which shows where a pause came from. */
  pause(key: string, untilMs = 0): void {
    this.do([Kind.QUEUE_PAUSED, key, untilMs, key, ""]);
  }

  get pauses(): object {
    return Object.fromEntries(Array.from(this.state.queues.pauses, ([key, { reason }]) => [key, reason]));
  }
}

test("a pause only moves once the task has left its queue", () => {
  const lab = new QueueLab();
  lab.pause("charge");
  lab.declare({ charge: ["charge"], billing: ["charge"] });
  equal(lab.pauses, { charge: "charge" });
  lab.declare({ billing: ["charge"] });
  equal(lab.pauses, { billing: "charge" });
  lab.declare({});
  equal(lab.pauses, { charge: "charge" });
});

test("a pause doesn't spread to a task that leaves as the paused one arrives", () => {
  const lab = new QueueLab();
  lab.declare({ first: ["a"], second: ["b"] });
  lab.pause("first");
  lab.declare({ second: ["a"], third: ["b"] });
  equal(lab.pauses, { second: "first" });
});

test("a split pauses both halves, even if one needs no declaration", () => {
  const lab = new QueueLab();
  lab.declare({ mail: ["mail", "digest"] });
  lab.pause("mail");
  lab.declare({});
  equal(lab.pauses, { mail: "mail", digest: "mail" });
});

test("a merge keeps the longest pause and the lowest overrides", () => {
  const lab = new QueueLab();
  lab.pause("a", 2e12);
  lab.pause("b");
  lab.pause("c", 3e12);
  lab.do([Kind.QUEUE_UPDATED, "a", "", 2, 5, 0, 0, 0]);
  lab.do([Kind.QUEUE_UPDATED, "b", "", 4, 3, 0, 1, 1_000]);

  lab.declare({ all: ["a", "b", "c"] });
  equal(lab.pauses, { all: "b" });
  equal(lab.state.queues.overrideOf("all")?.limits, {
    concurrency: 2,
    globalConcurrency: 3,
    rate: { count: 1, withinMs: 1_000 },
  });
});

test("a tenant's rename carries a shared pause for that tenant only", () => {
  const lab = new QueueLab();
  lab.declare({ media: ["encode"] }, "acme");
  lab.pause("media");
  lab.declare({ video: ["encode"] }, "acme");
  equal(lab.pauses, { media: "media", [queueKey("acme", "video")]: "media" });
});

test.run();
