import * as assert from "uvu/assert";
import {
  EnqueueCombiner,
  maxCombinedJobs,
  maxCombinedPayloadBytes,
  maxUnansweredJobs,
} from "../../../src/app/runtimes/enqueue-combiner.ts";
import type { ScheduleResult } from "../../../src/contract/results/change-results.ts";
import { parseJobRegistration } from "../../../src/engine/commands/enqueue/parse-job.ts";
import { Recurrences } from "../../../src/engine/scheduling/recurrences.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { yieldToEventLoop } from "../../../src/system/system.ts";
import { systemZones } from "../../../src/system/zone-source.ts";
import { suite } from "../../support/suite.ts";

const test = suite("combining enqueues");
const recurrences = new Recurrences(systemZones());

/** `errorFor` returns the leader's error for a call, if it has one. */
function setUp(errorFor: (ids: readonly string[]) => KronError | undefined = () => undefined) {
  const calls: string[][] = [];
  const combiner = new EnqueueCombiner(async (jobs) => {
    const ids = jobs.map(({ id }) => id);
    calls.push(ids);
    const error = errorFor(ids);
    if (error !== undefined) throw error;
    return ids.map((id): ScheduleResult => ({ id, action: "created" }));
  });

  /** Resolves to the ID in the job's result, or its error's code. */
  const enqueue = (id: string, options: object = {}): Promise<string> =>
    combiner.enqueue(parseJobRegistration(id, { task: "mail", ...options }, recurrences, 1)).then(
      (results) => results.map((result) => result.id).join(),
      (error: KronError) => error.code,
    );
  return { calls, combiner, enqueue };
}

test("an iteration's first job is sent at once, and the rest share a call", async () => {
  const { calls, enqueue } = setUp();
  const results = ["a", "b", "c"].map((id) => enqueue(id));
  assert.equal(calls, [["a"]]);
  assert.equal(await Promise.all(results), ["a", "b", "c"]);

  await yieldToEventLoop();
  void enqueue("d");
  assert.equal(calls, [["a"], ["b", "c"], ["d"]]);
});

test("jobs keep their order around one that can't join them", async () => {
  for (const options of [{ task: "print" }, { group: "g" }, { payload: "x".repeat(maxCombinedPayloadBytes) }]) {
    const { calls, enqueue } = setUp();
    await Promise.all([enqueue("a"), enqueue("b"), enqueue("c"), enqueue("other", options), enqueue("d")]);
    assert.equal(calls, [["a"], ["b", "c"], ["other"], ["d"]]);
  }
});

test("one job's rejection doesn't fail the others", async () => {
  const { enqueue } = setUp((ids) => (ids.includes("c") ? new KronError("KRON_BACKLOG_FULL", "Full") : undefined));
  const results = await Promise.all(["a", "b", "c", "d"].map((id) => enqueue(id)));
  assert.equal(results, ["a", "b", "KRON_BACKLOG_FULL", "d"]);
});

test("a batch that may have taken effect, or found no leader, isn't sent again", async () => {
  for (const code of ["KRON_OUTCOME_UNKNOWN", "KRON_UNREACHABLE"] as const) {
    const { calls, enqueue } = setUp(() => new KronError(code, "No response"));
    assert.equal(await Promise.all(["a", "b", "c"].map((id) => enqueue(id))), [code, code, code]);
    assert.equal(calls, [["a"], ["b", "c"]]);
  }
});

test("batches have a size limit, and stop forming while too many are unanswered", async () => {
  const { calls, enqueue } = setUp();
  const burst = () => Promise.all(Array.from({ length: maxUnansweredJobs + 3 }, (_, n) => enqueue(`job-${n}`)));
  const sizes = [1, ...new Array(maxUnansweredJobs / maxCombinedJobs).fill(maxCombinedJobs), 1, 1];

  await burst();
  await yieldToEventLoop();
  await burst();
  assert.equal(
    calls.map(({ length }) => length),
    [...sizes, ...sizes],
  );
});

test.run();
