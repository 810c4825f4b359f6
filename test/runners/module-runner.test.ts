/** Batches and their ends, with a pool that the test plays. */

import * as assert from "uvu/assert";
import { toLoggedError } from "../../src/core/logged-error.ts";
import type { Answer, Batch, PoolRequest } from "../../src/runners/module-protocol.ts";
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
async function batchOfFour() {
  const clock = new VirtualClock();
  const requests: PoolRequest[] = [];
  const pool = { isReady: true, send: (request: PoolRequest) => requests.push(request), close: async () => undefined };
  const runner = new ModuleRunner(files.parts({ clock }), pool);
  const last = (): Batch => requests.findLast(({ kind }) => kind === "batch") as Batch;
  const step = (): void => runner.receive([last().id, clock.monotonicMs()]);
  const cut = (): void => runner.receive({ kind: "cut", id: last().id });
  const answer = async (more: Partial<Answer> = {}): Promise<void> =>
    runner.receive({ kind: "answer", id: last().id, atMs: clock.monotonicMs(), ...more });
  for (let n = 0; n < 50; n++) {
    runner.start(files.order(path), () => undefined);
    await Promise.resolve();
    step();
    await answer();
  }
  const ends = ["open", "open", "open", "open"];
  const handles = ends.map((_, n) =>
    runner.start(files.order(path, { payload: n }), (end) => {
      ends[n] = "ending" in end ? `${end.ending}` : end.kind;
    }),
  );
  await Promise.resolve();
  const payloads = (): unknown[] => last().orders.map((order) => order.at(-1));
  assert.equal(payloads(), [0, 1, 2, 3]);
  const terminations = (): number => requests.filter(({ kind }) => kind === "terminate").length;
  return { clock, ends, handles, step, cut, answer, payloads, terminations };
}

test("a thread that dies interrupts only the attempt under way", async () => {
  const { ends, step, answer, payloads } = await batchOfFour();
  step();
  step();
  await answer({ lost });
  assert.equal(
    [ends, payloads()],
    [
      ["succeeded", "lost", "open", "open"],
      [2, 3],
    ],
  );
});

test("the timeout of an attempt does not include those before it in its batch", async () => {
  const { clock, handles, step } = await batchOfFour();
  step();
  await clock.advance(5_000);
  step();
  await clock.advance(7);
  assert.equal([handles[1]?.executingMs?.(), handles[2]?.executingMs?.()], [7, undefined]);
});

test("terminate() spares the thread while its attempt waits behind another, but not if it has begun after all", async () => {
  const { ends, handles, step, terminations } = await batchOfFour();
  step();
  handles[1]?.terminate?.();
  assert.equal([ends[1], terminations()], ["failed", 0]);
  step();
  assert.is(terminations(), 1);
});

test("attempts behind a long one leave its batch, and an aborted one ends", async () => {
  const { ends, handles, step, cut, answer, payloads } = await batchOfFour();
  step();
  handles[2]?.abort(timeout);
  step();
  cut();
  assert.equal(ends, ["succeeded", "open", "failed", "open"]);
  await answer();
  assert.equal([ends[1], payloads()], ["succeeded", [3]]);
});

test("attempts whose thread died before it began are sent again, once", async () => {
  const { ends, answer } = await batchOfFour();
  await answer({ lost });
  assert.equal(ends, ["open", "open", "open", "open"]);
  await answer({ lost });
  assert.equal(ends, ["lost", "lost", "lost", "lost"]);
});

test.run();
