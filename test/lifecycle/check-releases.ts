/** Deploys random releases of an app, between outages and faults, and compares its timers' jobs with `ReleaseModel`. */

import { inspect, isDeepStrictEqual } from "node:util";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext } from "../../src/index.ts";
import { noop } from "../support/runtimes.ts";
import { Seeded } from "../support/seeded.ts";
import type { Deployment } from "./deployments.ts";
import { type Handlers, tickMs } from "./ledger.ts";
import { type Declaration, ReleaseModel, sleepTicks, slowTicks, times } from "./release-model.ts";
import { choose } from "./sequence.ts";

const tasks = ["mail", "purge"];
const zones: Readonly<Record<number, string>> = { [-1]: "Etc/GMT+1", 0: "UTC", 1: "Etc/GMT-1" };

/** Throws if a timer repeats or loses a job, fires without its code, or gives a task another's steps. */
export async function checkReleases(seed: number, length: number, deployment: Deployment): Promise<void> {
  const checker = new ReleaseChecker(seed, deployment);
  try {
    await checker.run(length);
    const problems = await deployment.doctor();
    if (problems.length > 0) throw new Error(problems.join("\n"));
  } catch (error) {
    throw new Error([`KRON_SEED=${seed}`, ...checker.trace, (error as Error).message].join("\n"), { cause: error });
  }
}

class ReleaseChecker implements Handlers {
  readonly trace: string[] = [];
  readonly #random: Seeded;
  readonly #deployment: Deployment;
  readonly #model: ReleaseModel;
  #release: Record<string, Declaration> = {};

  constructor(seed: number, deployment: Deployment) {
    this.#random = new Seeded(seed);
    this.#deployment = deployment;
    this.#model = new ReleaseModel(deployment.zeroMs / tickMs);
  }

  readonly handler = handlerOf("work");

  readonly reportProgress = noop;

  whileStopping(stop: () => Promise<void>): Promise<void> {
    return stop();
  }

  async declare(kron: Kron, nowMs: number): Promise<void> {
    for (const name of tasks) kron.task(name, handlerOf(name));
    for (const [id, declaration] of Object.entries(this.#release)) await schedule(kron, id, declaration, nowMs);
  }

  async run(length: number): Promise<void> {
    try {
      await this.#deployment.start(this);
      for (let count = 0; count < length; count++) {
        await this.#step();
        this.#model.settle();
        await this.#compare();
      }
    } finally {
      await this.#deployment.stop();
    }
  }

  #step(): Promise<void> {
    return choose(this.#random, [
      [55, () => this.#advance(1)],
      [25, () => this.#deploy()],
      [8, () => this.#moveCustomer()],
      [6, () => this.#outage()],
      [6, () => this.#injectFault()],
    ]);
  }

  async #advance(ticks: number): Promise<void> {
    this.#model.now += ticks;
    this.trace.push(`advance to ${this.#model.now}`);
    for (let tick = 0; tick < ticks; tick++) await this.#deployment.advance();
  }

  async #deploy(): Promise<void> {
    const random = this.#random;
    const [task, offset] = [random.pick(tasks), random.int(-1, 1)];
    this.#release = {
      [random.chance(0.75) ? "report" : "renamed"]: { task, offset },
      ...(random.chance(0.8) && { slow: { task } }),
    };

    this.trace.push(`deploy ${JSON.stringify(this.#release)}`);
    this.#model.deploy(this.#release);
    await this.#deployment.restart();
  }

  async #moveCustomer(): Promise<void> {
    const declaration = { task: "mail", offset: this.#random.int(-1, 1) };
    this.trace.push(`customer ${declaration.offset}`);
    this.#model.schedule("customer", declaration);
    await schedule(this.#deployment.api as Kron, "customer", declaration, 0);
  }

  /** The longest ones leave the slow timer over a day late. */
  async #outage(): Promise<void> {
    this.trace.push("outage");
    await this.#deployment.api.pauseAll();
    await this.#advance(this.#random.pick([4, 14, 56, 110]));
    await this.#deployment.api.resumeAll();
  }

  async #injectFault(): Promise<void> {
    const fault = this.#random.pick(["crash", "failover"] as const);
    this.trace.push(fault);
    await this.#deployment[fault]();
  }

  async #compare(): Promise<void> {
    const expected = this.#model.observe();
    let actual: unknown;
    const agrees = async (): Promise<boolean> => {
      await this.#deployment.settle?.();
      actual = Object.fromEntries(await Promise.all(Object.keys(expected).map((id) => this.#observe(id))));
      return isDeepStrictEqual(actual, expected);
    };
    const describe = (): string => inspect({ expected, actual }, { depth: 4, breakLength: 200 });

    if (this.#deployment.settle === undefined) await until(agrees, describe, 20_000);
    else if (!(await agrees())) throw new Error(describe());
  }

  async #observe(timer: string): Promise<readonly [string, unknown]> {
    const { api, zeroMs } = this.#deployment;
    const tickOf = (atMs: number): number => Math.floor((atMs - zeroMs) / tickMs);
    const [{ items }, next] = await Promise.all([api.jobs.list({ timer }), api.timers.nextRuns(timer, 1)]);

    const jobs = items.map(({ id, state, result }) => {
      const dueMs = Date.parse(id.replace(/.*@(....)(..)(..T..)(..)/, "$1-$2-$3:$4:"));
      return `${tickOf(dueMs)} ${result ?? state}`;
    });
    return [timer, { jobs: jobs.sort(), next: next.map((atMs) => tickOf(Number(atMs))) }];
  }
}

function handlerOf(task: string) {
  return async ({ step, sleep }: RunContext): Promise<string[]> => {
    const owner = await step("owner", () => task);
    await sleep("wait", (sleepTicks - 0.5) * tickMs);
    return [task, owner];
  };
}

function schedule(kron: Kron, id: string, { task, offset }: Declaration, nowMs: number): Promise<unknown> {
  const when =
    offset === undefined
      ? { every: slowTicks * tickMs, starts: nowMs, times: times.slow }
      : { cron: "0 0,3,6,9,12,15,18,21 * * *", timezone: zones[offset], times: times.expression };
  return kron.schedule(id, { ...when, task, overlap: "allow" });
}
