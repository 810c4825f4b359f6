/** A loop says where each of its rounds ends, with `nextRound`. */

import { deepEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { type Callback, NonRetriableError, SnoozeError } from "../../../src/index.ts";
import { suite } from "../../support/suite.ts";
import { startJob } from "./start-job.ts";

const test = suite("rounds");
const noop = (): void => undefined;

/** Returns a handler that pays for each of three months that's approved. */
function payouts(paid: [month: unknown, key: string][]): Callback {
  return async ({ cursor: month = 1, step, waitFor, nextRound }) => {
    const isApproved = await waitFor("approval", { timeout: "30d" });
    if (isApproved) await step("pay", ({ idempotencyKey }) => void paid.push([month, idempotencyKey]));
    return month === 3 ? "done" : nextRound(Number(month) + 1);
  };
}

test("each round needs its own signal, and gives its steps their own keys", async () => {
  const paid: [unknown, string][] = [];
  await using job = await startJob(payouts(paid), { maxAttempts: 1 });
  await job.kron.jobs.signal("job", "approval", true);
  await job.kron.clock.advance("31d");
  await job.kron.jobs.signal("job", "approval", true);

  deepEqual(await job.runDue(), ["completed", "done"]);
  deepEqual([paid.map(([month]) => month), new Set(paid.map(([, key]) => key)).size], [[1, 3], 2]);

  const { steps } = await job.kron.jobs.steps("job");
  deepEqual(
    steps.map(({ round, kind, outcome }) => `${round} ${kind} ${outcome}`),
    [
      ...["1 signal completed", "1 waitFor completed", "1 step completed", "2 waitFor timed-out"],
      ...["3 signal completed", "3 waitFor completed", "3 step completed"],
    ],
  );
});

test("a signal that no wait has received outlasts its round, and is recorded once", async () => {
  await using job = await startJob(async ({ cursor: round = 1, sleep, waitFor, nextRound }) => {
    if (round === 3) return waitFor("stop", { timeout: "1d" });
    await sleep("rest", "1h");
    return nextRound(Number(round) + 1);
  });
  await job.kron.jobs.signal("job", "stop", "now");

  deepEqual(await job.finish(), ["completed", "now"]);
  strictEqual((await job.kron.jobs.steps("job")).steps.filter(({ kind }) => kind === "signal").length, 1);
});

test("a round needs no cursor, gets fresh attempts, and lets a race's loser finish first", async () => {
  const calls: string[] = [];
  await using job = await startJob(
    async ({ cursor, attempt, step, nextRound, snoozeCount }) => {
      if (attempt === snoozeCount + 1) throw new Error("Once per round");

      const slow = step("slow", () => new Promise(setImmediate).then(() => void calls.push("slow")));
      await Promise.race([slow, step("fast", noop)]);
      return snoozeCount < 2 ? nextRound() : [cursor ?? "none"];
    },
    { maxAttempts: 2 },
  );
  deepEqual([await job.finish(), calls.length], [["completed", ["none"]], 3]);
});

test("a retry stays in its round, from applies to that round, and starting over forgets them all", async () => {
  const keys: string[] = [];
  await using job = await startJob(async ({ cursor: round = 1, step, nextRound }) => {
    await step(round === 1 ? "open" : "bill", ({ idempotencyKey }) => void keys.push(idempotencyKey));
    if (round === 3) throw new NonRetriableError("Stuck");
    return nextRound(Number(round) + 1);
  });
  const { jobs } = job.kron;
  const countAfter = async (options: object): Promise<number[]> => {
    await jobs.retry("job", options);
    await job.runDue();
    return [keys.length, new Set(keys).size];
  };
  await job.runDue();
  deepEqual((await jobs.get("job"))?.restartPoints, ["bill"]);
  await rejects(jobs.retry("job", { from: "open" }), /in this round/);

  deepEqual(await countAfter({}), [3, 3]);
  deepEqual(await countAfter({ from: "bill" }), [4, 4]);
  deepEqual(await countAfter({ startOver: true }), [7, 7]);
});

test("each round has its own children, and removing the job finds those of every round", async () => {
  await using job = await startJob(async ({ cursor = [], invoke, nextRound }) => {
    const results = cursor as number[];
    return results.length === 2 ? results : nextRound([...results, await invoke("page", "double", results.length + 1)]);
  });
  job.kron.task("double", ({ payload }) => 2 * Number(payload));
  deepEqual(await job.finish(), ["completed", [2, 4]]);

  await job.kron.jobs.remove("job");
  strictEqual(await job.kron.jobs.count({ task: "double" }), 0);
});

test("limits apply to a round, and the record keeps the latest ones", async () => {
  await using job = await startJob(async ({ cursor: round = 1, step, nextRound }) => {
    await step("big", () => Buffer.alloc(400_000));
    await Promise.all(Array.from({ length: 100 }, (_, at) => step(`${at}`.padEnd(100, "."), noop)));
    return round === 8 ? "done" : nextRound(Number(round) + 1);
  });
  deepEqual(await job.runDue(), ["completed", "done"]);

  const { steps, omittedCount } = await job.kron.jobs.steps("job");
  ok(omittedCount > 0);
  deepEqual([steps.length + omittedCount, steps.filter(({ round }) => round >= 7).length], [808, 202]);
});

test("a wait in a cursor's loop is an error that shows nextRound, and the job resumes once the code has it", async () => {
  const paid: [unknown, string][] = [];
  await using job = await startJob(async ({ cursor, saveCursor, waitFor }) => {
    if (cursor !== undefined) await waitFor("approval", { timeout: "1d" });
    await saveCursor(Number(cursor ?? 1) + 1);
    throw new SnoozeError(1);
  });
  await job.kron.jobs.signal("job", "approval", true);
  deepEqual(await job.finish(), ["dead", "KRON_OPTION_INVALID"]);
  match((await job.kron.jobs.get("job"))?.error?.message ?? "", /nextRound/);

  job.redeploy(payouts(paid));
  await job.kron.jobs.retry("job");
  deepEqual([await job.finish(), paid.map(([month]) => month)], [["completed", "done"], [2]]);
});

test("a round can page with saveCursor", async () => {
  await using job = await startJob(async ({ cursor = 0, saveCursor, sleep, nextRound }) => {
    if (cursor === "paged") return sleep("rest", "1h").then(() => "done");
    for (let page = Number(cursor); page < 3; page++) await saveCursor(page + 1);
    return nextRound("paged");
  });
  deepEqual(await job.finish(), ["completed", "done"]);
});

test.run();
