/** Batches and their ends, with a pool that the test plays. */

import * as assert from "uvu/assert";
import { toLoggedError } from "../../src/core/logged-error.ts";
import type { AttemptOrder } from "../../src/ports.ts";
import type { Answer, Batch, BatchEnd, PoolRequest } from "../../src/runners/module-protocol.ts";
import { ModuleRunner } from "../../src/runners/module-runner.ts";
import { VirtualClock } from "../../src/testing.ts";
import { suite } from "../support/suite.ts";
import { ModuleFiles, timeout } from "./module-rig.ts";

const test = suite("runners/module-runner");
const files = new ModuleFiles();
const path = files.write("a.mjs", "");
const lost = toLoggedError(new Error("gone"));

test.after(() => files.remove());

/** A runner with one thread, whose module has proved quick, and which has sent four attempts as one batch. */
async function batchOfFour(change: Partial<AttemptOrder> = {}) {
  const clock = new VirtualClock();
  const requests: PoolRequest[] = [];
  const pool = { isReady: true, send: (request: PoolRequest) => requests.push(request), close: async () => undefined };
  const runner = new ModuleRunner(files.parts({ clock }), pool);
  const last = (): Batch => requests.findLast(({ kind }) => kind === "batch") as Batch;
  const endsOf = (count: number): BatchEnd[] => Array(count).fill(undefined);
  const step = (count: number, isLast = false): void =>
    runner.receive({ kind: "step", id: last().id, ends: endsOf(count), atMs: clock.monotonicMs(), isLast });
  const answer = async (count: number, more: Partial<Answer> = {}): Promise<void> =>
    runner.receive({ kind: "answer", id: last().id, ends: endsOf(count), ...more });
  for (const count of [1, 2]) {
    for (let n = 0; n < count; n++) runner.start(files.order(path), () => undefined);
    await Promise.resolve();
    await answer(count, { eachMs: 0.01 });
  }
  const ends = ["open", "open", "open", "open"];
  const handles = ends.map((_, n) =>
    runner.start({ ...files.order(path, { payload: n }), ...(n === 3 && change) }, (end) => {
      ends[n] = "ending" in end ? `${end.ending}` : end.kind;
    }),
  );
  await Promise.resolve();
  const payloads = (): unknown[] => last().orders.map((order) => order.at(-1));
  assert.equal(payloads(), [0, 1, 2, 3]);
  const terminations = (): number => requests.filter(({ kind }) => kind === "terminate").length;
  return { clock, ends, handles, last, step, answer, payloads, terminations };
}

test("a thread that dies interrupts its whole batch", async () => {
  const { ends, handles, step, answer, terminations } = await batchOfFour();
  step(0);
  handles[1]?.terminate?.();
  assert.equal([terminations(), ends], [1, ["open", "open", "open", "open"]]);
  await answer(0, { lost });
  assert.equal(ends, ["lost", "thread-terminated", "lost", "lost"]);
});

test("beside an attempt with a timeout, without repetition, or repeated, only the one under way is interrupted", async () => {
  for (const change of [{ timeoutMs: 1_000 }, { isRepeatable: false }, { attempt: 2 }]) {
    const { ends, last, step, answer, payloads } = await batchOfFour(change);
    assert.ok(last().isStepwise);
    step(0);
    step(1);
    await answer(0, { lost });
    assert.equal([ends, payloads()], [["succeeded", "lost", "open", "open"], [2]]);
  }
});

test("the timeout of an attempt does not include those before it in its batch", async () => {
  const { clock, handles, step } = await batchOfFour({ timeoutMs: 1_000 });
  step(0);
  await clock.advance(5_000);
  step(2);
  await clock.advance(7);
  assert.equal([handles[2]?.executingMs?.(), handles[3]?.executingMs?.()], [7, undefined]);
});

test("terminate() spares the thread while its attempt waits behind another, but not if it has begun after all", async () => {
  const { ends, handles, step, terminations } = await batchOfFour({ timeoutMs: 1_000 });
  step(0);
  handles[1]?.terminate?.();
  assert.equal([ends[1], terminations()], ["failed", 0]);
  step(1);
  assert.is(terminations(), 1);
});

test("attempts behind a long one leave its batch, and an aborted one ends", async () => {
  const { ends, handles, step, answer, payloads } = await batchOfFour();
  step(0);
  handles[2]?.abort(timeout);
  step(1, true);
  assert.equal(ends, ["succeeded", "open", "failed", "open"]);
  await answer(1);
  assert.equal([ends[1], payloads()], ["succeeded", [3]]);
});

test("attempts whose thread died before it began are sent again, once", async () => {
  const { ends, answer, payloads } = await batchOfFour();
  await answer(0, { lost });
  assert.equal([ends, payloads()], [["open", "open", "open", "open"], [0]]);
  await answer(0, { lost });
  assert.equal([ends, payloads()], [["lost", "open", "open", "open"], [1]]);
});

test.run();
