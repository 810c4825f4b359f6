/** A handler that can never succeed runs out of attempts, whatever it calls, and however it fails. */

import { ok } from "node:assert/strict";
import { once } from "node:events";
import { defaultMaxInterruptions } from "../../../src/core/model/items/retry.ts";
import { type Kron, NonRetriableError, type RunContext } from "../../../src/index.ts";
import { VirtualClock } from "../../../src/testing.ts";
import { copyDirectory } from "../../support/copy-directory.ts";
import { fc } from "../../support/fast-check.ts";
import { createKron, freshDirectory, noop, removeDirectories } from "../../support/runtimes.ts";
import { roundsOf } from "../../support/seeded.ts";
import { suite } from "../../support/suite.ts";

const test = suite("bounded attempts", 600_000);
test.after(removeDirectories);

const maxAttempts = 2;

/** `work` is a step's function, which may be where the attempt fails. */
const calls = {
  step: ({ step }, name, work) => step(name, work),
  renamed: ({ step }, name, work) => step(name, work, { formerly: `old-${name}` }),
  guarded: ({ step, isPast }, name, work) => isPast(name) || step(name, work),
  asked: ({ isPast }, name) => isPast(name),
  late: ({ step, allowChange }, name, work) => {
    allowChange(name);
    return step(name, work);
  },
  parallel: ({ step }, name, work) => Promise.all([step(name, work), step(`beside-${name}`, noop)]),
  caught: ({ step }, name) => step(name, () => Promise.reject(new NonRetriableError("Declined"))).catch(noop),
  sleep: ({ sleep }, name) => sleep(name, "1m"),
} satisfies Record<string, (context: RunContext, name: string, work: () => unknown) => unknown>;

type Fault = "error" | "timeout" | "crash";

interface Plan {
  /** A call's name changes after every `namePeriod` runs of the handler. */
  readonly calls: readonly { readonly kind: keyof typeof calls; readonly namePeriod: number }[];
  /** The runs take these in turn. One that gets past the call `at` has its fault at the end instead. */
  readonly faults: readonly { readonly fault: Fault; readonly at: number; readonly isInStep: boolean }[];
}

function plans(faults: readonly Fault[], maxLength: number): fc.Arbitrary<Plan> {
  const kind = fc.constantFrom(...(Object.keys(calls) as (keyof typeof calls)[]));
  const namePeriod = fc.constantFrom(1, 1, 2, Number.POSITIVE_INFINITY);
  const fault = fc.record({ fault: fc.constantFrom(...faults), at: fc.nat(maxLength), isInStep: fc.boolean() });
  return fc.record({
    calls: fc.array(fc.record({ kind, namePeriod }), { minLength: 1, maxLength }),
    faults: fc.array(fault, { minLength: 1, maxLength: 3 }),
  });
}

/** Runs a plan's job until it's dead or held, and fails as soon as it has had more faults than it could have earned. */
async function checkPlan(plan: Plan): Promise<void> {
  const clock = new VirtualClock(undefined, { workTimeout: 10 });
  const counts = { runs: 0, error: 0, timeout: 0, crash: 0 };
  let dataDir = freshDirectory();
  let remains: string | undefined;

  const cause = async (fault: Fault, { signal }: RunContext): Promise<never> => {
    // The process is dead, although it has yet to be stopped.
    if (remains === undefined) counts[fault] += 1;
    if (fault === "crash" && remains === undefined) {
      remains = freshDirectory();
      copyDirectory(dataDir, remains);
    }
    if (fault !== "error" && !signal.aborted) await once(signal, "abort");
    throw new Error("Down");
  };

  const handler = async (context: RunContext): Promise<never> => {
    const run = counts.runs++;
    const { fault, at, isInStep } = plan.faults[run % plan.faults.length] as Plan["faults"][number];
    for (const [index, { kind, namePeriod }] of plan.calls.entries()) {
      if (index === at && !isInStep) await cause(fault, context);
      const work = index === at ? () => cause(fault, context) : noop;
      await calls[kind](context, `${index}-${Math.floor(run / namePeriod)}`, work);
    }
    return cause(fault, context);
  };

  const start = async (): Promise<Kron> => {
    const kron = createKron({ dataDir, clock, segmentSize: "64KiB" });
    kron.task("flow", { timeout: "1m", retry: { maxAttempts, maxDelay: "1m" } }, handler);
    await kron.start();
    return kron;
  };

  // The job can only get past each of its steps and waits once.
  const budgetCount = 1 + plan.calls.length + plan.calls.filter(({ kind }) => kind === "parallel").length;
  let kron = await start();
  try {
    await kron.enqueue("flow", null, { id: "job" });
    for (let minutes = 0; ; minutes++) {
      await clock.advance("1m");
      if (remains !== undefined) {
        await kron.shutdown({ drain: 0 }).catch(noop);
        [dataDir, remains] = [remains, undefined];
        kron = await start();
      }

      const { state, hold } = (await kron.jobs.get("job")) ?? {};
      const summary = `The job is ${state} after ${JSON.stringify(counts)}`;
      ok(counts.error + counts.timeout <= budgetCount * (maxAttempts + 1), summary);
      ok(counts.crash <= budgetCount * (defaultMaxInterruptions + 2) && minutes < 1_000, summary);
      if (state === "dead" || hold !== undefined) return;
    }
  } finally {
    await kron.shutdown({ drain: 0 }).catch(noop);
  }
}

test.slow("through errors and timeouts", async () => {
  await fc.assert(fc.asyncProperty(plans(["error", "error", "timeout"], 4), checkPlan), { numRuns: roundsOf(50) });
});

test.slow("through crashes too", async () => {
  await fc.assert(fc.asyncProperty(plans(["crash", "crash", "error", "timeout"], 2), checkPlan), {
    numRuns: roundsOf(5),
  });
});

for (const kind of ["renamed", "asked"] as const) {
  test(`a call that's ${kind} with a new name in each attempt doesn't excuse an error`, () =>
    checkPlan({ calls: [{ kind, namePeriod: 1 }], faults: [{ fault: "error", at: 0, isInStep: true }] }));
}

test.slow("a step with a new name in each attempt doesn't excuse a crash", () =>
  checkPlan({ calls: [{ kind: "step", namePeriod: 1 }], faults: [{ fault: "crash", at: 1, isInStep: false }] }),
);

test.run();
