import * as assert from "uvu/assert";
import type { AttemptHandle, AttemptResult, AttemptSpec, TargetRunner } from "../../src/ports.ts";
import { KronError } from "../../src/primitives/errors.ts";
import { LazyRunner } from "../../src/runners/target-runners.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { formatResult, timeout } from "./module-rig.ts";
import { specOf } from "./target-rig.ts";

const test = suite("lazy runner");

const spec: AttemptSpec = specOf({ module: "./x.js" });

/** Creates a lazy runner whose load the test settles. `handle` adds properties to each attempt's handle. */
function createRig(handle: Partial<AttemptHandle> = {}) {
  const clock = new VirtualClock();
  const started: ((result: AttemptResult) => void)[] = [];
  const results: AttemptResult[] = [];
  const runner: TargetRunner = {
    start: (_, done) => {
      started.push(done);
      return { abort: () => undefined, ...handle };
    },
    close: () => Promise.resolve(),
  };
  let loaded = (): void => undefined;
  let failed = (_: Error): void => undefined;
  const load = (): Promise<TargetRunner> =>
    new Promise((resolve, reject) => {
      loaded = () => resolve(runner);
      failed = reject;
    });
  const lazy = new LazyRunner(load, clock);
  const start = (): AttemptHandle => lazy.start(spec, (result) => results.push(result));
  return {
    clock,
    started,
    results,
    start,
    loaded: () => loaded(),
    failed: (error: Error) => failed(error),
  };
}

test("time spent loading the runner doesn't count as execution time", async () => {
  const { clock, started, start, loaded } = createRig();
  const handle = start();
  await clock.advance("1m");
  assert.is(handle.executingMs?.(), undefined);
  loaded();
  await clock.settle();
  assert.is(started.length, 1);
  await clock.advance("3s");
  assert.is(handle.executingMs?.(), 3_000);
  assert.is(start().executingMs, undefined, "later attempts go straight to the runner");
});

test("once loaded, the runner reports how long an attempt has been executing", async () => {
  let executingMs: number | undefined;
  const { clock, start, loaded } = createRig({ executingMs: () => executingMs });
  const handle = start();
  loaded();
  await clock.advance("3s");
  assert.is(handle.executingMs?.(), undefined);
  executingMs = 5;
  assert.is(handle.executingMs?.(), 5);
});

test("abort() fails a waiting attempt immediately, and it never starts", async () => {
  const { clock, started, results, start, loaded } = createRig();
  start().abort(timeout);
  assert.equal(results.map(formatResult), ["failed KRON_RUN_TIMEOUT: Took too long"]);
  loaded();
  await clock.settle();
  assert.is(started.length, 0);
});

test("an attempt is interrupted by a transient load error, and fails on a permanent one", async () => {
  const { clock, results, start, failed } = createRig();
  start();
  // This can happen while the app's packages are being reinstalled.
  failed(new Error("Cannot find module"));
  await clock.settle();
  start();
  failed(new KronError("KRON_MODULE_UNUSABLE", "Modules cannot be executed"));
  await clock.settle();
  assert.equal(results.map(formatResult), [
    "lost Error: Cannot find module",
    "failed KRON_MODULE_UNUSABLE: Modules cannot be executed",
  ]);
});

test.run();
