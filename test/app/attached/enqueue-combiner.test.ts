import * as assert from "uvu/assert";
import { maxCombinedJobs } from "../../../src/core/options/batch-size.ts";
import { EnqueueCombiner } from "../../../src/handles/enqueue-combiner.ts";
import { KronError } from "../../../src/primitives/errors.ts";
import { suite } from "../../support/suite.ts";

const test = suite("combining enqueues");

/** A job is just its ID. `errorFor` returns the leader's error for a call, if it has one. */
function setUp(errorFor: (ids: readonly string[]) => KronError | undefined = () => undefined) {
  const calls: (readonly string[])[] = [];
  const combiner = new EnqueueCombiner<string, string>({
    async send(ids) {
      calls.push(ids);
      const error = errorFor(ids);
      if (error !== undefined) throw error;
      return ids;
    },
    canCombine: (id) => id !== "large",
    canShare: (a, b) => a !== "other" && b !== "other",
  });

  /** Resolves to each job's result, or its error's code. */
  const enqueueAll = (ids: readonly string[]): Promise<string[]> =>
    Promise.all(ids.map((id) => combiner.enqueue(id).then(String, (error: KronError) => error.code)));
  return { calls, combiner, enqueueAll };
}

test("an iteration's jobs share a call", async () => {
  const { calls, enqueueAll } = setUp();
  assert.equal(await enqueueAll(["a", "b", "c"]), ["a", "b", "c"]);
  assert.equal(await enqueueAll(["d"]), ["d"]);
  assert.equal(calls, [["a", "b", "c"], ["d"]]);
});

test("jobs keep their order around one that can't join them", async () => {
  for (const id of ["large", "other"]) {
    const { calls, enqueueAll } = setUp();
    await enqueueAll(["a", "b", id, "c"]);
    assert.equal(calls, [["a", "b"], [id], ["c"]]);
  }
});

test("one job's rejection doesn't fail the others", async () => {
  const { enqueueAll } = setUp((ids) => (ids.includes("c") ? new KronError("KRON_BACKLOG_FULL", "Full") : undefined));
  assert.equal(await enqueueAll(["a", "b", "c", "d"]), ["a", "b", "KRON_BACKLOG_FULL", "d"]);
});

test("a batch that may have taken effect, or found no leader, isn't sent again", async () => {
  for (const code of ["KRON_OUTCOME_UNKNOWN", "KRON_UNREACHABLE"] as const) {
    const { calls, enqueueAll } = setUp(() => new KronError(code, "No response"));
    assert.equal(await enqueueAll(["a", "b", "c"]), [code, code, code]);
    assert.equal(calls, [["a", "b", "c"]]);
  }
});

test("batches grow to a size limit, and their jobs count as unanswered until they settle", async () => {
  for (const error of [undefined, new KronError("KRON_UNREACHABLE", "No leader")]) {
    const { calls, combiner, enqueueAll } = setUp(() => error);
    const results = enqueueAll(Array.from({ length: 4 * maxCombinedJobs + 3 }, (_, n) => `job-${n}`));
    assert.is(combiner.unansweredCount, 4 * maxCombinedJobs + 3);

    await results;
    assert.is(combiner.unansweredCount, 0);
    assert.equal(
      calls.map(({ length }) => length),
      [...Array(4).fill(maxCombinedJobs / 2), maxCombinedJobs, maxCombinedJobs, 3],
    );
  }
});

test.run();
