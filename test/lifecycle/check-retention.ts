/** Runs random operations on a few jobs while others keep filling a small history, and compares them with `RetentionModel`. */

import { randomBytes } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import { defaultRetention } from "../../src/core/model/runs/history.ts";
import { defaultLimits } from "../../src/core/policy/retention-limits.ts";
import { isKronError, NonRetriableError, type RunContext } from "../../src/index.ts";
import { allowNeededResults } from "../support/erasure-leftovers.ts";
import { Seeded } from "../support/seeded.ts";
import { withEviction } from "./check.ts";
import type { Deployment } from "./deployments.ts";
import { task } from "./driver.ts";
import type { Handlers } from "./ledger.ts";
import { type Kind, partsOf, RetentionModel } from "./retention-model.ts";
import { choose } from "./sequence.ts";

interface Work {
  readonly kind: Kind | "filler";
  readonly value: number;
}

const ids = ["a", "b", "c", "d", "e", "f"];
const historyBytes = 256 * 1024;

/** Throws if work is done twice, if a job completes with the wrong total, or if a job that's still there can't be retried. */
export async function checkRetention(seed: number, length: number, deployment: Deployment): Promise<void> {
  const checker = new RetentionChecker(seed, deployment);
  const { bytes } = defaultRetention;
  // This reaches every node of every deployment.
  const setSize = (size: number): void => {
    Object.assign(defaultRetention, { bytes: size });
    defaultLimits.historyBytes = size;
  };

  setSize(historyBytes);
  try {
    const problems = await withEviction(seed % 2 === 0, () => checker.run(length).then(() => deployment.doctor()));
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    throw new Error([`KRON_SEED=${seed}`, ...checker.trace, (error as Error).message].join("\n"), { cause: error });
  } finally {
    setSize(bytes);
  }
}

class RetentionChecker implements Handlers {
  readonly trace: string[] = [];
  readonly #random: Seeded;
  readonly #deployment: Deployment;
  readonly #model = new RetentionModel();
  readonly #workCounts = new Map<number, number>();
  /** The values of the jobs that die until they're retried, by ID. */
  readonly #broken = new Map<string, number>();
  #lastValue = 0;

  constructor(seed: number, deployment: Deployment) {
    this.#random = new Seeded(seed);
    this.#deployment = deployment;
  }

  readonly handler = async ({ jobId, payload, dependencies, invokeMany }: RunContext): Promise<unknown> => {
    const { kind, value } = payload as Work;
    if (kind === "filler") return randomBytes(historyBytes / 4);

    const parts = kind === "parent" ? await invokeMany("parts", task, toParts(value)) : await dependencies();
    if (this.#broken.get(jobId) === value) throw new NonRetriableError("Broken");

    const total = parts.reduce((sum: number, { result = 0 }) => sum + (result as number), kind === "plain" ? value : 0);
    this.#workCounts.set(value, (this.#workCounts.get(value) ?? 0) + 1);
    return total;
  };

  reportProgress(): void {
    // No handler runs for long enough to need a heartbeat.
  }

  whileStopping(stop: () => Promise<void>): Promise<void> {
    return stop();
  }

  async run(length: number): Promise<void> {
    try {
      await this.#deployment.start(this);
      for (let count = 0; count < length; count++) {
        await this.#step(this.#random.pick(ids));
        await this.#compare();
      }
    } finally {
      await this.#deployment.stop();
    }
  }

  #step(id: string): Promise<void> {
    if (!this.#model.has(id)) return this.#enqueue(id);

    return choose(this.#random, [
      [25, () => this.#enqueue(id)],
      [30, () => (this.#model.isDead(id) ? this.#retry(id) : this.#enqueue(id))],
      [15, () => this.#remove(id)],
      [25, () => this.#fillHistory()],
      [5, () => this.#injectFault()],
    ]);
  }

  async #enqueue(id: string): Promise<void> {
    const { api } = this.#deployment;
    const kind = this.#model.has(id) ? "plain" : this.#random.pick(["plain", "dependent", "parent"] as const);
    const dies = !this.#model.has(id) && this.#random.chance(0.6);
    this.#lastValue += 10;
    const value = this.#lastValue;
    if (dies) this.#broken.set(id, value);
    this.trace.push(`enqueue ${id} ${kind} ${value}${dies ? " to die" : ""}`);

    const parts = (kind === "dependent" ? toParts(value) : []).map((job, at) => ({
      ...job,
      task,
      id: `${value}:${at}`,
    }));
    const dependsOn = parts.length === 0 ? undefined : parts.map((part) => part.id);
    const jobs = await api.enqueueMany([...parts, { task, id, payload: { kind, value }, dependsOn }]);

    const isDuplicate = this.#model.enqueue(id, kind, value, dies, jobs.at(-1)?.isDuplicate === false);
    if (jobs.at(-1)?.isDuplicate !== isDuplicate) throw new Error(`Expected isDuplicate to be ${isDuplicate}`);
  }

  async #retry(id: string): Promise<void> {
    this.trace.push(`retry ${id}`);
    this.#broken.delete(id);
    const isForgotten = await this.#deployment.api.jobs.retry(id).then(
      () => false,
      (error: unknown) => isKronError(error, "KRON_JOB_NOT_FOUND") || Promise.reject(error),
    );
    this.#model.retry(id, isForgotten);
  }

  async #remove(id: string): Promise<void> {
    this.trace.push(`remove ${id}`);
    const { jobs } = this.#deployment.api;
    await (this.#random.chance(0.5) ? jobs.remove(id) : jobs.removeMany({ ids: [id] }));
    this.#model.remove(id);
  }

  async #fillHistory(): Promise<void> {
    this.trace.push("fill the history");
    this.#model.fillHistory();

    const { api } = this.#deployment;
    for (let round = 0; round < 3; round++) {
      await api.enqueueMany(Array.from({ length: 3 }, () => ({ task, payload: { kind: "filler", value: 0 } })));
      await this.#untilIdle();
      if ("checkpoint" in api) await api.checkpoint().catch(allowNeededResults);
    }
  }

  async #injectFault(): Promise<void> {
    const fault = this.#random.pick(["restart", "crash", "failover"] as const);
    this.trace.push(fault);
    await this.#deployment[fault]();
  }

  async #untilIdle(): Promise<void> {
    const state = ["blocked", "scheduled", "waiting", "running", "retrying"] as const;
    const isIdle = async (): Promise<boolean> => {
      await this.#deployment.settle?.();
      return (await this.#deployment.api.jobs.count({ state })) === 0;
    };
    await until(isIdle, "every job has finished", 20_000);
  }

  async #compare(): Promise<void> {
    await this.#untilIdle();
    for (const id of ids) {
      const job = await this.#deployment.api.jobs.get(id);
      const isExpectedDeath = job?.state === "dead" && job.error?.message === "Broken";
      const view =
        job === undefined ? "none" : isExpectedDeath ? "dead" : `${job.state} with ${job.error?.code ?? job.result}`;
      const allowed = this.#model.viewsOf(id);
      if (!allowed.includes(view)) throw new Error(`Expected ${id} to be ${allowed.join(", or ")}, got ${view}`);
    }

    if (!isDeepStrictEqual(this.#workCounts, this.#model.workCounts))
      throw new Error(
        `Expected the work ${[...this.#model.workCounts].join(" ")}, got ${[...this.#workCounts].join(" ")}`,
      );
  }
}

function toParts(value: number): { readonly payload: Work }[] {
  return partsOf(value).map((part) => ({ payload: { kind: "plain", value: part } }));
}
