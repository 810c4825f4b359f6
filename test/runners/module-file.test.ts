import * as assert from "uvu/assert";
import type { ModuleTarget } from "../../src/core/definition.ts";
import { ModuleFile } from "../../src/runners/module-file.ts";
import { suite } from "../support/suite.ts";
import { ModuleFiles } from "./module-rig.ts";

const test = suite("runners/module-file");
const files = new ModuleFiles();
const error = new Error("broken");

test.after(() => files.remove());

function makeFile(options: Partial<ModuleTarget> = {}): ModuleFile {
  return new ModuleFile(files.order(files.write("a.mjs", ""), options).target as ModuleTarget, files.directory);
}

/** The size of a batch after `count` attempts of `eachMs`. */
function sizeAfter(file: ModuleFile, count: number, eachMs: number): number {
  for (let n = 0; n < count; n++) file.noteDuration(eachMs);
  return file.batchSize;
}

test("a new module is sent one attempt at a time, a quick one ever more, up to a limit", () => {
  const file = makeFile();
  assert.equal(
    [0, 5, 1, 1_000].map((count) => sizeAfter(file, count, 0.001)),
    [1, 1, 2, 1_024],
  );
  assert.is(sizeAfter(makeFile({ maxRunsPerThread: 20 }), 1_000, 0.001), 20);
  assert.is(sizeAfter(makeFile({ isolate: "thread-per-run" }), 1_000, 0.001), 1);
});

test("a batch is to take ten milliseconds at most, and shrinks after one long attempt", () => {
  const file = makeFile();
  assert.is(sizeAfter(file, 1_000, 0.49), 20);
  assert.is(sizeAfter(file, 1, 100), 1);
  assert.is(sizeAfter(file, 100, 60_000), 1);
});

test("a module that failed waits a second, twice as long with each failure, and five minutes at most", () => {
  const file = makeFile();
  let nowMs = 1_000;
  const clock = { monotonicMs: () => nowMs };
  const waits = Array.from({ length: 11 }, () => {
    assert.is(file.refusal(clock), undefined);
    const waitMs = file.noteFailure(error, file.version(nowMs), nowMs);
    nowMs += waitMs - 1;
    assert.is(file.refusal(clock), error);
    nowMs += 1;
    return waitMs / 1_000;
  });
  assert.equal(waits, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
});

test("the wait ends when the file changes or is loaded, and begins again at a second", () => {
  const file = makeFile();
  const clock = { monotonicMs: () => 1_000 };
  for (let n = 0; n < 3; n++) file.noteFailure(error, file.version(0), 0);
  files.write("a.mjs", "changed");
  assert.is(file.refusal(clock), undefined);
  assert.is(file.noteFailure(error, file.version(1_000), 1_000), 1_000);
  assert.is(file.refusal(clock), error);
  file.noteLoaded(file.version(1_000));
  assert.is(file.refusal(clock), undefined);
});

test.run();
