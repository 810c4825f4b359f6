/** Runs a sequence against both the model and a deployment, and compares them after every step. */

import { inspect, isDeepStrictEqual } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import { defaultStateLimits } from "../../src/core/state/state.ts";
import type { Deployment } from "./deployments.ts";
import { Driver } from "./driver.ts";
import { Ledger } from "./ledger.ts";
import { Model } from "./model.ts";
import { type Call, ids, type Sequence, type Step } from "./sequence.ts";
import type { Observation, Result } from "./timer-model.ts";

/** Throws if the deployment disagrees with the model, or if `kron doctor` finds a problem afterward. */
export async function checkSequence(sequence: Sequence, deployment: Deployment): Promise<void> {
  const checker = new Checker(deployment, sequence.hangs && deployment.canHang, sequence.evicts);
  try {
    const problems = await withEviction(sequence.evicts, () =>
      checker.run(sequence.steps).then(() => deployment.doctor()),
    );
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    const { seed, hangs, evicts } = sequence;
    const lines = [`KRON_SEED=${seed} ${format({ hangs, evicts })}`, ...checker.trace, (error as Error).message];
    throw new Error(lines.join("\n"), { cause: error });
  }
}

/** If `evicts` is set, finished jobs leave memory as soon as they can while `run` is pending. */
export async function withEviction<Result>(evicts: boolean, run: () => Promise<Result>): Promise<Result> {
  const { maxEvictable } = defaultStateLimits;
  // There's no option for this limit, and reaching it would take 10,000 jobs for each finished state.
  if (evicts) Object.assign(defaultStateLimits, { maxEvictable: 0 });
  try {
    return await run();
  } finally {
    Object.assign(defaultStateLimits, { maxEvictable });
  }
}

/**
 * Shrinks a failing sequence by dropping steps, and returns the shortest one's error. `check` must be deterministic.
 */
export async function shrink(
  sequence: Sequence,
  error: unknown,
  check: (sequence: Sequence) => Promise<void>,
): Promise<unknown> {
  let smallest = { steps: sequence.steps, error };
  for (const size of [32, 16, 8, 4, 2, 1, 1]) {
    for (let end = smallest.steps.length; end > 0; end -= size) {
      const steps = smallest.steps.filter((_, index) => index < end - size || index >= end);
      await check({ ...sequence, steps }).catch((error: unknown) => {
        smallest = { steps, error };
      });
    }
  }
  return smallest.error;
}

class Checker {
  /** The steps so far, with their results. */
  readonly trace: string[] = [];
  readonly #deployment: Deployment;
  readonly #ledger: Ledger;
  readonly #driver: Driver;
  readonly #evicts: boolean;
  /** Every model that agrees with what the deployment has done so far. */
  #models: readonly Model[];

  constructor(deployment: Deployment, hangs: boolean, evicts: boolean) {
    this.#evicts = evicts;
    this.#deployment = deployment;
    this.#ledger = new Ledger(deployment.zeroMs, hangs);
    this.#driver = new Driver(() => deployment.api, this.#ledger, deployment.zeroMs);
    this.#models = [new Model(hangs)];
  }

  async run(steps: readonly Step[]): Promise<void> {
    try {
      await this.#deployment.start(this.#ledger);
      for (const step of steps) {
        this.trace.push(step.op === "calls" ? step.calls.map(format).join(" | ") : format(step));
        await this.#execute(step);
        await this.#compare();
      }
    } finally {
      this.#driver.stopWaiting();
      await this.#deployment.stop();
    }
  }

  async #execute(step: Step): Promise<void> {
    const update = (change: (model: Model) => void): void => {
      for (const model of this.#models) change(model);
      for (const model of this.#models) model.settle();
    };
    switch (step.op) {
      case "calls":
        return this.#race(step.calls);
      case "finished":
        this.#driver.wait(step.id);
        return update((model) => model.timer(step.id).wait());
      case "saveCursors":
        await this.#ledger.saveCursors(step.cursor);
        return update(({ timers }) => {
          for (const timer of Object.values(timers)) timer.saveCursor(step.cursor);
        });
      case "takeSteps":
        await this.#ledger.takeSteps();
        return update(({ timers }) => {
          for (const timer of Object.values(timers)) timer.takeStep();
        });
      case "runWorkflows":
        this.#ledger.runWorkflows(step.mishap);
        return update(({ timers }) => {
          for (const timer of Object.values(timers)) timer.runWorkflow(step.mishap);
        });
      case "advance":
        this.#driver.now += 1;
        await this.#deployment.advance();
        return update(({ world }) => Object.assign(world, { now: this.#driver.now }));
      case "pauseAll":
      case "resumeAll":
        await this.#deployment.api[step.op]();
        return update(({ world }) => Object.assign(world, { isPaused: step.op === "pauseAll" }));
      default: {
        this.#driver.stopWaiting();
        const fault = this.#models.every(({ canCrash }) => canCrash) ? step.op : "restart";
        const interruption = await this.#deployment[fault]();
        return update(({ timers }) => {
          for (const timer of Object.values(timers)) {
            timer.finished = undefined;
            if (interruption !== undefined) timer.end(interruption);
          }
        });
      }
    }
  }

  async #race(unbound: readonly Call[]): Promise<void> {
    const calls = unbound.map((call) => ({ ...call, latestAttempt: this.#ledger.latestAttempt(call.id) }));
    const results = await Promise.all(calls.map((call) => this.#driver.call(call)));
    this.trace.push(`  → ${results.join(" | ")}`);
    const outcomes = this.#models.flatMap((model) => model.race(calls));
    const agreeing = outcomes.filter(([, expected]) =>
      results.every((result, index) => allows(expected[index], result)),
    );
    if (agreeing.length === 0)
      throw new Error(`Expected ${[...new Set(outcomes.map(([, expected]) => expected.join(" | ")))].join(", or ")}`);
    this.#models = distinct(agreeing.map(([model]) => model));
  }

  /**
   * Keeps the models that match the deployment. Without `settle`, polls until one does, twice in a row if several
   * models remain.
   */
  async #compare(): Promise<void> {
    let actual: Record<string, Observation> = {};
    const agreeing = (): Model[] => this.#models.filter((model) => isDeepStrictEqual(model.observe(), actual));
    const describe = (): string =>
      [...new Set(this.#models.map((model) => describeDifference(model.observe(), actual)))].join("\nor\n");
    if (this.#deployment.settle === undefined) {
      await until(
        async () => {
          const previous = actual;
          actual = await this.#driver.observe();
          return agreeing().length > 0 && (this.#models.length === 1 || isDeepStrictEqual(previous, actual));
        },
        describe,
        20_000,
      );
    } else {
      await this.#deployment.settle();
      actual = await this.#driver.observe();
      if (agreeing().length === 0) throw new Error(describe());
    }
    if (this.#ledger.violations.length > 0) throw new Error(this.#ledger.violations.join("\n"));
    this.#models = distinct(agreeing().flatMap((model) => (this.#evicts ? model.withEvictions() : model)));
  }
}

function distinct(models: readonly Model[]): Model[] {
  return [...new Map(models.map((model) => [JSON.stringify(model), model])).values()];
}

function allows(expected: Result | undefined, actual: Result): boolean {
  const results = [expected, actual];
  const isExecuted = (result: Result | undefined): boolean => result !== "replaced" && !result?.startsWith("KRON_");
  return expected === actual || (results.includes("accepted") && results.every(isExecuted));
}

function describeDifference(expected: Record<string, Observation>, actual: Record<string, Observation>): string {
  const differences = ids.flatMap((id) =>
    Object.entries(expected[id] ?? {}).flatMap(([name, value]) => {
      const got = actual[id]?.[name as keyof Observation];
      return isDeepStrictEqual(value, got)
        ? []
        : [`${id} ${name}:\n  expected ${format(value)}\n       got ${format(got)}`];
    }),
  );
  return differences.join("\n");
}

function format(value: unknown): string {
  return inspect(value, { depth: 4, compact: true, breakLength: Number.POSITIVE_INFINITY });
}
