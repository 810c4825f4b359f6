import * as assert from "uvu/assert";
import type { ModuleTarget } from "../../../src/core/model/items/definition.ts";
import { ModuleFile } from "../../../src/runners/module/module-file.ts";
import { suite } from "../../support/suite.ts";
import { ModuleFiles } from "../module-rig.ts";

const test = suite("module load backoff");
const files = new ModuleFiles();
const error = new Error("broken");

test.after(() => files.remove());

function createFile(): ModuleFile {
  return new ModuleFile(files.spec(files.write("a.mjs", "")).target as ModuleTarget, files.directory);
}

test("backs off exponentially after load failures, from one second to five minutes", () => {
  const file = createFile();
  let nowMs = 1_000;
  const clock = { monotonicMs: () => nowMs };
  const waits = Array.from({ length: 11 }, () => {
    assert.is(file.cachedError(clock), undefined);
    const waitMs = file.recordFailure(error, file.version(nowMs), nowMs);
    nowMs += waitMs - 1;
    assert.is(file.cachedError(clock), error);
    nowMs += 1;
    return waitMs / 1_000;
  });
  assert.equal(waits, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300]);
});

test("the backoff resets when the file changes or loads successfully", () => {
  const file = createFile();
  const clock = { monotonicMs: () => 1_000 };
  for (let n = 0; n < 3; n++) file.recordFailure(error, file.version(0), 0);
  files.write("a.mjs", "changed");
  assert.is(file.cachedError(clock), undefined);
  assert.is(file.recordFailure(error, file.version(1_000), 1_000), 1_000);
  assert.is(file.cachedError(clock), error);
  file.markLoaded(file.version(1_000));
  assert.is(file.cachedError(clock), undefined);
  assert.is(file.recordFailure(error, file.version(1_000), 1_000), 1_000);
});

test.run();
