/**
 * Runs random operations on a queue with priorities, groups, and limits, and checks every start against `QueueModel`.
 */

import { isDeepStrictEqual } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import { Seeded } from "../support/seeded.ts";
import type { Deployment } from "./deployments.ts";
import { task } from "./driver.ts";
import { Ledger, tickMs } from "./ledger.ts";
import { QueueModel } from "./queue-model.ts";
import { choose } from "./sequence.ts";

const countedStates = ["scheduled", "retrying", "waiting", "running", "dead"] as const;
const retry = { maxAttempts: 1_000, maxInterruptions: 1_000, base: tickMs, maxDelay: tickMs };

/**
 * Throws if a job starts out of turn or above a limit, if a job that could start doesn't, or if `counts()` is wrong.
 */
export async function checkQueue(seed: number, length: number, deployment: Deployment): Promise<void> {
  const checker = new QueueChecker(seed, deployment);
  try {
    await checker.run(length);
    const problems = await deployment.doctor();
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    throw new Error([`KRON_SEED=${seed}`, ...checker.trace, (error as Error).message].join("\n"), { cause: error });
  }
}

class QueueChecker {
  /** The steps so far, and the starts that they led to. */
  readonly trace: string[] = [];
  readonly #random: Seeded;
  readonly #deployment: Deployment;
  readonly #ledger: Ledger;
  readonly #model: QueueModel;
  #jobCount = 0;

  constructor(seed: number, deployment: Deployment) {
    this.#random = new Seeded(seed);
    this.#deployment = deployment;
    this.#model = new QueueModel(deployment.canPrefetch === true);
    this.#ledger = new Ledger(deployment.zeroMs, false);
  }

  async run(length: number): Promise<void> {
    try {
      await this.#deployment.start(this.#ledger);
      // A queue doesn't exist until a process has declared it, which a worker does in the background.
      await until(async () => (await this.#deployment.api.queues()).length > 0, "the queue exists");
      await this.#updateLimits();
      for (let count = 0; count < length; count++) {
        await choose(this.#random, [
          [20, () => this.#enqueue()],
          [45, () => this.#end()],
          [24, () => this.#changeJob()],
          [4, () => this.#updateLimits()],
          [4, () => this.#pauseOrResume()],
          [5, () => this.#pauseOrResumeGroup()],
          [3, () => this.#injectFault()],
        ]);
        await this.#compare();
      }
    } finally {
      await this.#deployment.stop();
    }
  }

  async #enqueue(): Promise<void> {
    const random = this.#random;
    const jobs = Array.from({ length: random.int(1, 4) }, () => ({
      id: `job-${++this.#jobCount}`,
      priority: random.pick([0, 0, 0, 0, 1, -1]),
      group: random.pick([undefined, "a", "a", "b", "c"]),
      after: random.chance(0.15) ? tickMs : 0,
    }));
    this.trace.push(`enqueue ${JSON.stringify(jobs)}`);
    this.#model.enqueue(jobs);
    await this.#deployment.api.enqueueMany(jobs.map((job) => ({ ...job, task, retry })));
  }

  async #end(): Promise<void> {
    const running = this.#model.jobs.filter(({ state }) => state === "running");
    if (running.length === 0 && this.#model.isRateUsedUp) return this.#updateLimits();
    if (running.length === 0) return this.#model.isPaused ? this.#pauseOrResume() : this.#enqueue();
    const job = this.#random.pick(running);
    const ending = this.#random.pick(["succeed", "succeed", "succeed", "fail", "die", "snooze"] as const);
    this.trace.push(`${ending} ${job.id}`);
    this.#model.end(job, ending);
    this.#ledger.end(job.id, this.#ledger.latestAttempt(job.id), ending);
  }

  async #changeJob(): Promise<void> {
    const { api } = this.#deployment;
    const pending = this.#model.jobs.filter(({ state }) => state !== "running");
    if (pending.length === 0) return;
    const job = this.#random.pick(pending);
    const op = this.#random.pick(["promote", "promote", "promote", "update", "cancel"] as const);
    if (op === "update") job.priority = this.#random.int(-1, 1);
    else this.#model[op](job);
    this.trace.push(`${op} ${job.id} (priority ${job.priority})`);
    // The group may have lost its only candidate, or gained a better one.
    if (op !== "promote") this.#model.forgetTurns();
    await (op === "update" ? api.jobs.update(job.id, { priority: job.priority }) : api.jobs[op](job.id));
  }

  async #updateLimits(): Promise<void> {
    const total = this.#random.int(1, 4);
    const isGlobal = this.#random.chance(0.5);
    const groupStartCount = Math.max(0, ...this.#model.groupStartCounts.values());
    this.#model.limits = {
      concurrency: isGlobal ? null : total,
      globalConcurrency: isGlobal ? total : null,
      groupConcurrency: this.#random.pick([null, 1, 2]),
      rateCount: this.#random.chance(0.4) ? this.#model.ratedStartCount + this.#random.int(1, 8) : null,
      groupRateCount: this.#random.chance(0.4) ? groupStartCount + this.#random.int(1, 2) : null,
    };
    this.trace.push(`update ${JSON.stringify(this.#model.limits)}`);
    const { rateCount, groupRateCount, ...limits } = this.#model.limits;
    const rateOf = (count: number | null) => (count === null ? null : `${count}/30m`);
    await this.#deployment.api
      .queue(task)
      .update({ ...limits, rate: rateOf(rateCount), groupRate: rateOf(groupRateCount) });
  }

  async #pauseOrResume(): Promise<void> {
    const op = this.#model.isPaused ? "resume" : "pause";
    this.trace.push(op);
    this.#model.isPaused = op === "pause";
    await this.#deployment.api.queue(task)[op]();
  }

  async #pauseOrResumeGroup(): Promise<void> {
    const group = this.#random.pick(["a", "b"]);
    const op = this.#model.pausedGroups.delete(group) ? "resume" : "pause";
    if (op === "pause") this.#model.pausedGroups.add(group);
    this.trace.push(`${op} group ${group}`);
    await this.#deployment.api.queue(task)[op]({ group });
  }

  async #injectFault(): Promise<void> {
    const fault = this.#random.pick(["restart", "crash", "failover"] as const);
    this.trace.push(fault);
    const interruption = await this.#deployment[fault]();
    if (interruption !== undefined) this.#model.interrupt(interruption);
    this.#model.forgetTurns();
  }

  /** Returns the queue's counts if its list of jobs agrees with them, and otherwise both, which no model matches. */
  async #agreedCounts(): Promise<object> {
    const { api } = this.#deployment;
    const counts = await api.queue(task).counts();
    const { items } = await api.jobs.list({ queue: task, state: countedStates, limit: 1_000 });

    const counted = Object.fromEntries(countedStates.map((state) => [state, counts[state]]));
    const listed = Object.fromEntries(
      countedStates.map((state) => [state, items.filter((job) => job.state === state).length]),
    );
    return isDeepStrictEqual(counted, listed) ? counted : { counted, listed };
  }

  /** Checks the starts that the last step caused, until no more are possible. */
  async #compare(): Promise<void> {
    const model = this.#model;
    const steppedAtMs = Date.now();
    let actual = {};
    const isSettled = async (): Promise<boolean> => {
      actual = await this.#agreedCounts();
      for (const id of this.#ledger.takeStarts()) {
        this.trace.push(`  → ${id}`);
        model.start(id);
      }
      return model.canRest && isDeepStrictEqual(actual, model.counts);
    };
    const describe = (): string =>
      `Expected ${JSON.stringify(model.counts)}, got ${JSON.stringify(actual)}. Not started: [${model.candidates.map(({ id }) => id).join(", ")}]`;
    if (this.#deployment.settle === undefined) {
      // Wait for the clock to advance, so jobs from different steps never have the same due time.
      await until(async () => (await isSettled()) && Date.now() > steppedAtMs + 1, describe, 20_000);
    } else {
      await this.#deployment.settle();
      if (!(await isSettled())) throw new Error(describe());
    }
  }
}
