import { equal } from "uvu/assert";
import { QueueStarts } from "../../../src/core/state/state.ts";
import { suite } from "../../support/suite.ts";

const test = suite("queue starts");

test("retains starts within the rate window, up to 10,000 per queue", () => {
  const starts = new QueueStarts();
  equal(starts.of("mail"), []);
  for (const atMs of [100, 150, 199]) starts.add("mail", atMs, 100);
  equal(starts.of("mail"), [100, 150, 199]);
  starts.add("mail", 200, 100);
  equal(starts.of("mail"), [150, 199, 200]);
  for (let n = 0; n < 10_001; n++) starts.add("mail", 201, 100);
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

test.run();
