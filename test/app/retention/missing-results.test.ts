import assert from "node:assert/strict";
import { createKron } from "../../support/runtimes.ts";
import type { RunContext } from "../../support/shipped.ts";
import { suite } from "../../support/suite.ts";

const test = suite("missing results");

type Outcomes = Awaited<ReturnType<RunContext["dependencies"]>>;

const parts = [{ payload: 10 }, { payload: 300_000 }];

/** Runs a job that passes `read` two outcomes, of which the second has a result that was too large to store. */
async function finish(source: "dependencies" | "children", read: (outcomes: Outcomes) => unknown) {
  await using kron = createKron();
  const part = kron.task("part", ({ payload }: RunContext<number>) => "x".repeat(payload));
  const total = kron.task("total", async ({ dependencies, invokeMany }) =>
    read(await (source === "children" ? invokeMany("parts", part, parts) : dependencies())),
  );
  await kron.start();

  const job = await total.enqueue(null, source === "children" ? {} : { dependsOn: await part.enqueueMany(parts) });
  await job.finished();
  return await job.get();
}

for (const source of ["dependencies", "children"] as const) {
  test(`a job dies at once if it reads an omitted result of its ${source}`, async () => {
    const job = await finish(source, (outcomes) => outcomes.map(({ result }) => result).join("").length);
    assert.deepEqual([job?.state, job?.error?.code, job?.attempts], ["dead", "KRON_RESULT_OMITTED", 1]);
  });

  test(`copying the outcomes of its ${source} doesn't turn an omitted result into undefined`, async () => {
    const job = await finish(source, (outcomes) => outcomes.map((outcome) => ({ ...outcome })).length);
    assert.deepEqual([job?.state, job?.error?.code], ["dead", "KRON_RESULT_OMITTED"]);
  });

  test(`a job that doesn't read an omitted result of its ${source} completes`, async () => {
    const job = await finish(source, (outcomes) =>
      outcomes.map((outcome) => (outcome.resultOmittedReason === undefined ? outcome.result : outcome.state)),
    );
    assert.deepEqual(job?.result, ["x".repeat(10), "completed"]);
  });
}

test.run();
