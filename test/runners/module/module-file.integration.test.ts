import * as assert from "uvu/assert";
import type { ModuleTarget } from "../../../src/core/model/definition.ts";
import { ModuleFile } from "../../../src/runners/module/module-file.ts";
import { suite } from "../../support/suite.ts";
import { ModuleFiles } from "../module-rig.ts";

const test = suite("module load backoff");
const files = new ModuleFiles();
const error = new Error("broken");

test.after(() => files.remove());

function makeFile(): ModuleFile {
  return new ModuleFile(files.order(files.write("a.mjs", "")).target as ModuleTarget, files.directory);
}

test("backs off exponentially after load failures, from one second to five minutes", () => {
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

test("the backoff resets when the file changes or loads successfully", () => {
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
