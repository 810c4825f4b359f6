import * as assert from "uvu/assert";
import { loadTasks, tasksOf } from "../../bin/commands/process/worker-start.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import { suite } from "../support/suite.ts";

const test = suite("task module");
const task = (): undefined => undefined;

test("tasks are members of the default export, and functions that are exported by name", () => {
  const names = (exports: object): string[] => [...tasksOf(exports, "tasks.js").keys()];
  assert.equal(names({ default: { "send-mail": task }, resize: task, limit: 5 }), ["send-mail", "resize"]);
  // What `import` gives for a module of the older kind.
  assert.equal(names({ default: { a: task }, a: task, "module.exports": { a: task } }), ["a"]);
});

test("a module without tasks, or with something else among them, is refused", async () => {
  const wrong = [{}, { limit: 5 }, { default: task }, { default: { a: 5 } }, { default: {} }];
  for (const exports of wrong) {
    assert.throws(
      () => tasksOf(exports, "tasks.js"),
      (error: unknown) => isKronError(error, "KRON_MODULE_UNUSABLE"),
    );
  }
  const missing: unknown = await loadTasks("no-such-file.js").catch((error: unknown) => error);
  assert.ok(isKronError(missing, "KRON_MODULE_UNUSABLE"));
});

test.run();
