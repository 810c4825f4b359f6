import { AsyncLocalStorage, executionAsyncId, executionAsyncResource } from "node:async_hooks";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import * as assert from "uvu/assert";
import { runInRootContext } from "../../src/system/async-context.ts";
import { createKron, removeDirectories } from "../support/runtimes.ts";
import { suite } from "../support/suite.ts";

const test = suite("async context");
test.after(removeDirectories);

test("handlers, listeners and loggers don't inherit async context from callers or from each other", async () => {
  const user = new AsyncLocalStorage<string>();
  const seen = new Set<string>();
  const enter = (label: string): void => {
    seen.add(`${label}: ${user.getStore() ?? "none"}`);
    user.enterWith(label);
  };
  const log = (): void => enter("logger");
  const kron = createKron({ ipc: false, logger: { debug: log, info: log, warn: log, error: log } });
  kron.on("run", () => {
    enter("event");
    throw new Error("This is logged");
  });
  await kron.start();
  kron.task("greet", ({ signal }) => {
    signal.addEventListener("abort", () => enter("abort"));
    enter("callback");
    return sleep(10_000, undefined, { signal });
  });
  const job = await user.run("alice", () => kron.enqueue("greet", 1, { timeout: 20, grace: 0, retry: false }));
  await job.finished();
  await user.run("bob", () => kron.jobs.retry(job.id));
  await job.finished();
  await user.run("mallory", () => kron.shutdown());
  assert.equal([...seen].sort(), ["abort: none", "callback: none", "event: none", "logger: none"]);
});

for (const flags of [[], ["--no-async-context-frame"]]) {
  test.slow(`the root context has no store, even if Kron is first imported during a request ${flags}`, () => {
    const module = new URL("../../src/system/async-context.js", import.meta.url).href;
    const app = `
      const user = new (require("node:async_hooks").AsyncLocalStorage)();
      const { runInRootContext } = user.run("alice", () => require(require("node:url").fileURLToPath("${module}")));
      user.run("bob", () => runInRootContext(() => setImmediate(() => console.log(user.getStore() ?? "nobody"))));`;

    assert.is(execFileSync(process.execPath, [...flags, "--eval", app], { encoding: "utf8" }), "nobody\n");
  });
}

test("each call gets its own async resource and ID, so hooks can't share context through them", () => {
  const [first, second] = [1, 2].map(() => runInRootContext(() => [executionAsyncId(), executionAsyncResource()]));
  assert.is.not(first?.[0], second?.[0]);
  assert.is.not(first?.[1], second?.[1]);
});

test.run();
