/** ModuleRunner against a fake pool. */

import * as assert from "uvu/assert";
import { toLoggedError } from "../../../src/core/model/runs/logged-error.ts";
import { decodeValue } from "../../../src/core/values/encoded-value.ts";
import type { Execution, ExecutionResult, PoolRequest } from "../../../src/runners/module/module-protocol.ts";
import { ModuleRunner } from "../../../src/runners/module/module-runner.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { suite } from "../../support/suite.ts";
import { ModuleFiles } from "../module-rig.ts";

const test = suite("module runner");
const files = new ModuleFiles();
const path = files.write("a.mjs", "");
const lost: ExecutionResult = { kind: "lost", error: toLoggedError(new Error("gone")) };
const succeeded: ExecutionResult = { kind: "succeeded", result: undefined };

test.after(() => files.remove());

/** Starts three attempts, with payloads 0, 1 and 2, on a runner with one thread. */
async function startThree() {
  const clock = new VirtualClock();
  const requests: PoolRequest[] = [];
  const pool = { isReady: true, send: (request: PoolRequest) => requests.push(request), close: async () => undefined };
  const runner = new ModuleRunner(files.deps({ clock }), pool);
  const executions = (): Execution[] => requests.filter((request) => request.kind === "task");
  const lastId = (): number => executions().at(-1)?.id ?? 0;
  const start = (): void => runner.receive({ kind: "started", id: lastId(), atMs: clock.monotonicMs() });
  const finish = async (result: ExecutionResult): Promise<void> =>
    runner.receive({ kind: "result", id: lastId(), result });
  const outcomes = ["pending", "pending", "pending"];
  const handles = outcomes.map((_, payload) =>
    runner.start(files.spec(path, { payload }), (result) => {
      outcomes[payload] = result.kind;
    }),
  );
  await Promise.resolve();
  const sent = (): unknown[] => executions().map(({ spec }) => decodeValue(spec.payload));
  return { clock, requests, outcomes, handles, start, finish, sent };
}

test("a thread that dies interrupts only the running attempt", async () => {
  const { outcomes, start, finish, sent } = await startThree();
  start();
  await finish(lost);
  assert.equal(outcomes, ["lost", "pending", "pending"]);
  assert.equal(sent(), [0, 1]);
});

test("time spent waiting for a thread doesn't count toward the timeout", async () => {
  const { clock, handles, start, finish } = await startThree();
  start();
  await clock.advance(5_000);
  await finish(succeeded);
  start();
  await clock.advance(7);
  assert.equal([handles[1]?.executingMs?.(), handles[2]?.executingMs?.()], [7, undefined]);
});

test("terminating a waiting attempt leaves the thread alone", async () => {
  const { outcomes, handles, requests, start, finish, sent } = await startThree();
  start();
  handles[1]?.terminate?.();
  await finish(succeeded);
  assert.equal(outcomes, ["succeeded", "failed", "pending"]);
  assert.equal([sent(), requests.length], [[0, 2], 2]);
});

test("a declined attempt keeps its place in the queue", async () => {
  const { outcomes, finish, sent } = await startThree();
  await finish({ kind: "declined" });
  assert.equal(outcomes, ["pending", "pending", "pending"]);
  assert.equal(sent(), [0, 0]);
});

test("resends an attempt whose thread died before starting it, but not forever", async () => {
  const { outcomes, finish, sent } = await startThree();
  await finish(lost);
  assert.equal(outcomes, ["pending", "pending", "pending"]);
  await finish(lost);
  assert.equal(outcomes, ["lost", "pending", "pending"]);
  assert.equal(sent(), [0, 0, 1]);
});

test.run();
