import * as assert from "uvu/assert";
import { collectTasks, loadTasks } from "../../bin/commands/process/worker-start.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("task module");
const task = (): undefined => undefined;

test("finds tasks in the default export's properties and in named function exports", () => {
  const names = (exports: object): string[] => [...collectTasks(exports, "tasks.js").keys()];
  assert.equal(names({ default: { "send-mail": task }, resize: task, limit: 5 }), ["send-mail", "resize"]);
  // This is what `import` returns for a CommonJS module.
  assert.equal(names({ default: { a: task }, a: task, "module.exports": { a: task } }), ["a"]);
});

test("rejects a module that's missing, has no tasks, or has a task that isn't a function", async () => {
  const invalid = [{}, { limit: 5 }, { default: task }, { default: { a: 5 } }, { default: {} }];
  for (const exports of invalid) {
    assert.throws(
      () => collectTasks(exports, "tasks.js"),
      (error: unknown) => isKronError(error, "KRON_MODULE_UNUSABLE"),
    );
  }
  const missing: unknown = await loadTasks("no-such-file.js").catch((error: unknown) => error);
  assert.ok(isKronError(missing, "KRON_MODULE_UNUSABLE"));
});

test.run();
