import { equal } from "uvu/assert";
import { GroupStarts } from "../../../src/core/state/queues/group-starts.ts";
import { QueueStarts } from "../../../src/core/state/queues/queue-starts.ts";
import { suite } from "../../support/suite.ts";

const test = suite("queue starts");

test("retains starts within the rate window", () => {
  const starts = new QueueStarts();
  equal(starts.of("mail"), []);
  for (const atMs of [100, 150, 199]) starts.add("mail", atMs, 100);
  equal(starts.of("mail"), [100, 150, 199]);
  starts.add("mail", 200, 100);
  equal(starts.of("mail"), [150, 199, 200]);
});

test("evicts a queue once all its starts have expired", () => {
  const starts = new QueueStarts();
  starts.add("mail", 100, 100);
  starts.add("print", 150, 500);
  equal(
    Array.from(starts.entries(), ([queueKey]) => queueKey),
    ["mail", "print"],
  );
  starts.add("encode", 200, 100);
  equal(
    Array.from(starts.entries(), ([queueKey]) => queueKey),
    ["print", "encode"],
  );
  starts.add("encode", 900, 0);
  equal([...starts.entries()], []);
});

test("clamps future start times when the clock steps back", () => {
  const starts = new QueueStarts();
  for (const atMs of [90, 9_000, 9_001, 100]) starts.add("mail", atMs, 100);
  equal(starts.of("mail"), [100, 100, 100]);
});

test("a full window merges starts without losing their costs", () => {
  const starts = new QueueStarts();
  for (let n = 0; n < 10_005; n++) starts.add("mail", 1, 100);
  starts.add("print", 2, 100);
  starts.copy([["print", "mail"]]);
  const total = starts.withCosts("mail").reduce((sum, [, cost]) => sum + cost, 0);
  equal(total, 10_006);
});

test("a copy tells simultaneous starts apart by their costs", () => {
  const starts = new QueueStarts();
  starts.add("mail", 1, 100, 5);
  starts.add("print", 1, 100, 70);
  for (let n = 0; n < 2; n++) starts.copy([["print", "mail"]]);
  equal(
    starts.withCosts("mail").map(([, cost]) => cost),
    [5, 70],
  );
});

test("clamps a group's future start times too", () => {
  const starts = new GroupStarts();
  for (const atMs of [90, 9_000, 100]) starts.add("mail", "acme", atMs, 100);
  equal(
    starts.of("mail").map(([atMs]) => atMs),
    [90, 100, 100],
  );
});

test.run();
