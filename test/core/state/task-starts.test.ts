import { equal } from "uvu/assert";
import { TaskStarts } from "../../../src/core/state/state.ts";
import { suite } from "../../support/suite.ts";

const test = suite("task-starts");

test("starts are kept for as long as they count, and of each task the latest 10,000", () => {
  const starts = new TaskStarts();
  equal(starts.of("mail"), []);
  for (const atMs of [100, 150, 199]) starts.note("mail", atMs, 100);
  equal(starts.of("mail"), [100, 150, 199]);
  starts.note("mail", 200, 100);
  equal(starts.of("mail"), [150, 199, 200]);
  for (let n = 0; n < 10_001; n++) starts.note("mail", 201, 100);
  equal(starts.of("mail"), Array(10_000).fill(201));
});

test("a task is forgotten when all of its starts are too old", () => {
  const starts = new TaskStarts();
  starts.note("mail", 100, 100);
  starts.note("print", 150, 500);
  equal(
    Array.from(starts.entries(), ([task]) => task),
    ["mail", "print"],
  );
  starts.note("encode", 200, 100);
  equal(
    Array.from(starts.entries(), ([task]) => task),
    ["print", "encode"],
  );
  starts.note("encode", 900, 0);
  equal([...starts.entries()], []);
});

test("starts of a clock that was ahead count from when it was set right", () => {
  const starts = new TaskStarts();
  for (const atMs of [90, 9_000, 9_001, 100]) starts.note("mail", atMs, 100);
  equal(starts.of("mail"), [100, 100, 100]);
});

test.run();
