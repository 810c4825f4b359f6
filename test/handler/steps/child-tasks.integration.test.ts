/** A child gets the same group and cost, whichever kind of handler invokes it. */

import { deepEqual } from "node:assert/strict";
import type { TaskOptions } from "../../../src/index.ts";
import { createKron, noop } from "../../support/runtimes.ts";
import { suite } from "../../support/suite.ts";
import { handler, type Question } from "./asking-handler.ts";

const test = suite("a child's task");
const module = new URL("./asking-handler.js", import.meta.url);

const cases: readonly (readonly [name: string, options: TaskOptions, payload: Question, expected: unknown])[] = [
  ["the registered task wins", { group: () => "task", cost: () => 500 }, { account: "Ada" }, ["task", 500]],
  ["the definition fills in the rest", { cost: () => 500 }, { account: "Ada" }, ["ada", 500]],
  ["an overridden function's error doesn't count", { group: () => "task", cost: () => 2 }, {}, ["task", 2]],
  ["the error of a function that's needed does", {}, {}, "KRON_PAYLOAD_INVALID"],
];

for (const [name, options, payload, expected] of cases) {
  test(`inline and in a module, ${name}`, async () => {
    await using kron = createKron();
    const ask = kron.task("ask", { rate: "10000/1s", ...options }, noop);
    const parents = [kron.task("inline", handler), kron.task("isolated", { module, export: "handler" })];
    await kron.start();

    for (const { name: task } of parents) {
      const parent = await kron.enqueue(task, payload);
      const { error } = await parent.finished();
      const child = (await ask.jobs.list({})).items.find(({ parentId }) => parentId === parent.id);
      deepEqual(error?.code ?? [child?.group, child?.cost], expected, task);
    }
  });
}

test.run();
