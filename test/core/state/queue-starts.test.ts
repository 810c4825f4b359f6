import { equal } from "uvu/assert";
import { GroupStarts } from "../../../src/core/state/queues/group-starts.ts";
import { QueueStarts } from "../../../src/core/state/queues/queue-starts.ts";
import { suite } from "../../support/suite.ts";

const test = suite("queue starts");

test("retains starts within the rate window, up to 10,000 per queue in format 3", () => {
  const starts = new QueueStarts();
  equal(starts.of("mail"), []);
  for (const atMs of [100, 150, 199]) starts.add("mail", atMs, 100);
  equal(starts.of("mail"), [100, 150, 199]);
  starts.add("mail", 200, 100);
  equal(starts.of("mail"), [150, 199, 200]);
  for (let n = 0; n < 10_001; n++) starts.add("mail", 201, 100, 1, 3);
  equal(starts.of("mail"), Array(10_000).fill(201));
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

test("a full window merges starts without losing their costs, except in format 3", () => {
  const totals = [3, 4].map((format) => {
    const starts = new QueueStarts();
    for (let n = 0; n < 10_005; n++) starts.add("mail", 1, 100, 1, format);
    starts.add("print", 2, 100, 1, format);
    starts.copy([["print", "mail"]], format);
    return starts.withCosts("mail").reduce((sum, [, cost]) => sum + cost, 0);
  });
  equal(totals, [10_000, 10_006]);
});

test("a copy tells simultaneous starts apart by their costs", () => {
  const starts = new QueueStarts();
  starts.add("mail", 1, 100, 5);
  starts.add("print", 1, 100, 70);
  for (let n = 0; n < 2; n++) starts.copy([["print", "mail"]], 4);
  equal(
    starts.withCosts("mail").map(([, cost]) => cost),
    [5, 70],
  );
});

test("in format 3, all of a queue's groups share a window", () => {
  const starts = new GroupStarts();
  starts.add("mail", "a", 1, 900, 1, 3);
  starts.add("print", "a", 1, 500, 1, 3);
  starts.add("mail", "b", 2, 100, 1, 3);
  equal(starts.lists()[0], ["mail", 100, [1, 2], ["a", "b"]]);

  starts.copy([["print", "mail"]], 3);
  equal(starts.lists().slice(1), [["mail", 500, [1, 2], ["a", "b"]]]);
});

test.run();
