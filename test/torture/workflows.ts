/** Jobs with steps, sleeps, signals, and restarts, for the torture and soak apps. `workflow-checker.ts` checks what they report. */

import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext, TenantKron } from "../../src/index.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { faultCodes } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { reportFact } from "./report-fact.ts";
import { forgottenPoints, type RestartPoint, type WorkflowEvent } from "./workflow-checker.ts";

const task = "workflow";
const maxUnfinished = 6;
const restartPoints = Object.keys(forgottenPoints) as RestartPoint[];
/** A job may finish before its signal arrives, or be lost in a rollback. */
const expectedCodes = [...faultCodes, "KRON_JOB_STATE", "KRON_JOB_NOT_FOUND"];

/** Whether a job belongs to this workload. */
export function isWorkflow(id: string | undefined): boolean {
  return id?.startsWith(`${task}-`) === true;
}

export class Workflows {
  /** A tenant keeps these jobs out of other checkers' lists. */
  readonly #tenant: TenantKron;
  readonly #random: Seeded;
  readonly #seed: number;
  /** Only the process that enqueued a job restarts it, so that none is restarted twice. */
  readonly #restartable = new Set<string>();

  /** Registers the task. No two processes may have the same seed. */
  constructor(kron: Kron, seed: number) {
    this.#tenant = kron.tenant("workflows");
    this.#random = new Seeded(seed);
    this.#seed = seed;

    const retry = { maxAttempts: 50, maxInterruptions: 1_000, base: 5, maxDelay: 50 };
    kron.task<RestartPoint | null>(task, { retry }, (context) => this.#handle(context));
  }

  /** Keeps starting jobs, and signaling those of any process, wherever they've got to. */
  async run(maxPauseMs: number, isRunning: () => boolean): Promise<void> {
    for (let turn = 0; isRunning(); turn++) {
      await this.#takeTurn(`${this.#seed}-${turn}`).catch(ignoreExpected);
      await delay(this.#random.int(0, maxPauseMs));
    }
  }

  /** Signals the remaining jobs, and waits for them. A repeat changes nothing, so it can't make up for a lost wakeup. */
  async drain(): Promise<void> {
    await until(async () => {
      const ids = await this.#listUnfinished();
      for (const id of ids) await this.#signal(id, "drain").catch(ignoreExpected);
      return ids.length === 0;
    }, "every workflow has finished");
  }

  async #takeTurn(mark: string): Promise<void> {
    const ids = await this.#listUnfinished();
    if (ids.length < maxUnfinished) {
      const { id } = await this.#tenant.enqueue(task, null, {
        id: `${task}-${mark}`,
        after: this.#random.pick([0, 30]),
      });
      report(id, { type: "enqueued" });
      ids.push(id);
      if (this.#random.chance(0.5)) this.#restartable.add(id);
    }

    const own = ids.filter((id) => this.#restartable.has(id));
    if (own.length > 0) await this.#restart(this.#random.pick(own), this.#random.pick(restartPoints));
    if (this.#random.chance(0.5)) await this.#signal(this.#random.pick(ids), mark);
  }

  async #listUnfinished(): Promise<string[]> {
    const { items } = await this.#tenant.jobs.list({ state: ["scheduled", "waiting", "running", "retrying"] });
    return items.map(({ id }) => id);
  }

  async #signal(id: string, value: string): Promise<void> {
    if ((await this.#tenant.jobs.signal(id, "approval", value)).changed) report(id, { type: "signaled", value });
  }

  async #restart(id: string, point: RestartPoint): Promise<void> {
    // A restart before the first step would have nothing to forget.
    const job = await this.#tenant.jobs.get(id);
    if (job?.runId === undefined || job.state === "running") return;

    this.#restartable.delete(id);
    report(id, { type: "restarting" });
    try {
      await this.#tenant.jobs.update(id, { payload: point }, point === "start" ? { startOver: true } : { from: point });
      report(id, { type: "restarted" });
    } catch (error) {
      if (codeOf(error) !== "KRON_JOB_STATE") throw error;
      report(id, { type: "refused" });
      this.#restartable.add(id);
    }
  }

  async #handle(context: RunContext<RestartPoint | null>): Promise<void> {
    const { jobId, payload, fencingToken: token, step, sleep, waitFor } = context;
    const attempt = { token, restart: payload ?? undefined };
    const pass = (point: string, value: unknown) =>
      report(jobId, { type: "passed", point, ...attempt, value: `${value}` });
    const work = async (point: string, options: { readonly timeout?: number } = {}): Promise<string> => {
      const result = await step(
        point,
        async ({ idempotencyKey: key, signal }) => {
          report(jobId, { type: "ran", point, ...attempt, key });
          const hangs = options.timeout !== undefined && this.#random.chance(0.25);
          await (hangs ? once(signal, "abort") : delay(this.#random.int(0, 10)));

          if (codeOf(signal.reason) === "KRON_STEP_TIMEOUT") report(jobId, { type: "timedOut", point, ...attempt });
          if (this.#random.chance(0.1)) throw new Error("boom");
          return token;
        },
        options,
      );
      pass(point, result);
      return point;
    };

    await work("reserve");
    const quotes = [work("air"), work("sea")];
    await Promise.all([...quotes, Promise.race(quotes).then((winner) => pass("race", winner))]);

    const prompt = await waitFor("approval", { timeout: 20 });
    pass("prompt", prompt);
    pass("approval", prompt ?? (await waitFor("approval", { timeout: "30d" })));

    await sleep("cool-off", 10);
    await work("pay", { timeout: 20 });
    if (this.#random.chance(0.2)) throw new Error("boom");
    pass("end", true);
  }
}

function report(id: string, event: WorkflowEvent): void {
  reportFact({ kind: "workflow", id, ...event });
}

function ignoreExpected(error: unknown): void {
  if (!expectedCodes.includes(codeOf(error))) throw error;
}
