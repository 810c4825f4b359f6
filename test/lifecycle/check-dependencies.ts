/**
 * Runs random operations on a few jobs that depend on each other, and compares their states and starts with
 * `DependencyModel`.
 */

import { isDeepStrictEqual } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import { isKronError } from "../../src/index.ts";
import { Seeded } from "../support/seeded.ts";
import { changes, DependencyModel } from "./dependency-model.ts";
import type { Deployment } from "./deployments.ts";
import { task } from "./driver.ts";
import { Ledger } from "./ledger.ts";
import { choose } from "./sequence.ts";

const ids = ["a", "b", "c", "d", "e", "f"];

/** Throws if a job starts early, twice, or not at all, or if it ends up in the wrong state. */
export async function checkDependencies(seed: number, length: number, deployment: Deployment): Promise<void> {
  const checker = new DependencyChecker(seed, deployment);
  try {
    await checker.run(length);
    const problems = await deployment.doctor();
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    throw new Error([`KRON_SEED=${seed}`, ...checker.trace, (error as Error).message].join("\n"), { cause: error });
  }
}

class DependencyChecker {
  readonly trace: string[] = [];
  readonly #random: Seeded;
  readonly #deployment: Deployment;
  readonly #ledger: Ledger;
  readonly #model = new DependencyModel();
  /** A job that's interrupted repeatedly has to wait, which the queue's model covers. */
  readonly #interrupted = new Set<string>();

  constructor(seed: number, deployment: Deployment) {
    this.#random = new Seeded(seed);
    this.#deployment = deployment;
    this.#ledger = new Ledger(deployment.zeroMs, false);
  }

  async run(length: number): Promise<void> {
    try {
      await this.#deployment.start(this.#ledger);
      for (let count = 0; count < length; count++) {
        await this.#step(this.#random.pick(ids));
        this.#model.settle();
        await this.#compare();
      }
    } finally {
      await this.#deployment.stop();
    }
  }

  async #step(id: string): Promise<void> {
    const state = this.#model.stateOf(id);
    if (state === undefined) return this.#enqueue(id);
    if (state === "running") return this.#end(id);

    return choose(this.#random, [
      [40, () => this.#enqueue(id)],
      [20, () => this.#change("retry", id)],
      [35, () => this.#change(this.#random.pick(changes), id)],
      [5, () => this.#injectFault()],
    ]);
  }

  #enqueue(id: string): Promise<void> {
    const random = this.#random;
    const jobs = ids.filter((other) => random.chance(other < id ? 0.4 : 0.05));
    const on = random.pick(["completed", "completed", "finished"] as const);
    const dependsOn = random.chance(0.9) ? { jobs, on } : undefined;

    this.trace.push(`enqueue ${id} ${JSON.stringify(dependsOn)}`);
    const call = this.#deployment.api.enqueue(task, null, { id, unique: "waiting", dependsOn });
    return expectResult(call, this.#model.enqueue(id, dependsOn));
  }

  #change(op: (typeof changes)[number], id: string): Promise<void> {
    this.trace.push(`${op} ${id}`);
    const { jobs } = this.#deployment.api;
    return expectResult(jobs[op](id), this.#model.change(op, id));
  }

  #end(id: string): void {
    const ending = this.#random.pick(["succeed", "die"] as const);
    this.trace.push(`${ending} ${id}`);
    this.#interrupted.delete(id);
    this.#model.end(id, ending);
    this.#ledger.end(id, this.#ledger.latestAttempt(id), ending);
  }

  async #injectFault(): Promise<void> {
    if (this.#interrupted.size > 0) return;

    const fault = this.#random.pick(["restart", "crash", "failover"] as const);
    this.trace.push(fault);
    if ((await this.#deployment[fault]()) === undefined) return;

    for (const id of ids.filter((each) => this.#model.stateOf(each) === "running")) {
      this.#interrupted.add(id);
      this.#model.start(id);
    }
  }

  async #compare(): Promise<void> {
    const expected = ids.map((id) => `${id} ${this.#model.stateOf(id)} ${this.#model.startCounts.get(id) ?? 0}`);
    let actual: string[] = [];
    const observe = async (id: string): Promise<string> =>
      `${id} ${(await this.#deployment.api.jobs.get(id))?.state} ${this.#ledger.latestAttempt(id) + 1}`;
    const isSettled = async (): Promise<boolean> => {
      actual = await Promise.all(ids.map(observe));
      return isDeepStrictEqual(actual, expected);
    };
    const describe = (): string => `Expected ${expected.join(", ")}\n     got ${actual.join(", ")}`;

    if (this.#deployment.settle === undefined) await until(isSettled, describe, 20_000);
    else {
      await this.#deployment.settle();
      if (!(await isSettled())) throw new Error(describe());
    }
  }
}

/** `expected` is an error's code, or `ok`. */
export async function expectResult(call: Promise<unknown>, expected: string): Promise<void> {
  const actual = await call.then(
    () => "ok",
    (error: unknown) => (isKronError(error) ? error.code : String(error)),
  );
  if (actual !== expected) throw new Error(`Expected ${expected}, got ${actual}`);
}
