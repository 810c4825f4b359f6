/** Jobs with steps, waits, rounds, renames, holds, releases, restarts, and children, for the campaigns' apps. `workflow-checker.ts` checks what they report. */

import { once } from "node:events";
import { setTimeout as delay } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron, RunContext, TenantKron } from "../../src/index.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { faultCodes } from "../support/payload-load.ts";
import { Seeded } from "../support/seeded.ts";
import { reportFact } from "./report-fact.ts";
import type { TreeEvent } from "./tree-checker.ts";
import { Trees } from "./trees.ts";
import { forgottenPoints, type RestartPoint, type WorkflowEvent, type WorkflowFact } from "./workflow-checker.ts";

const task = "workflow";
const maxUnfinished = 6;
const restartPoints = Object.keys(forgottenPoints) as RestartPoint[];
/** A job may finish before its signal arrives, or be lost in a rollback. */
const expectedCodes = [...faultCodes, "KRON_JOB_STATE", "KRON_JOB_NOT_FOUND"];

interface WorkflowOptions {
  readonly report?: (fact: WorkflowFact) => void;
  /** Whether `history.size` is so small that history is pruned all the time. */
  readonly isPruned?: boolean;
}

/** Whether a job belongs to this workload. */
export function isWorkflow(id: string | undefined): boolean {
  return id?.startsWith(`${task}-`) === true;
}

export class Workflows {
  /** A tenant keeps these jobs out of other checkers' lists. */
  readonly #tenant: TenantKron;
  readonly #random: Seeded;
  readonly #seed: number;
  readonly #report: (id: string, event: WorkflowEvent | TreeEvent) => void;
  readonly #trees: Trees;
  /** Defines the task, which counts as new code, and so wakes its held jobs. */
  readonly #deploy: () => void;
  /** Only the process that enqueued a job restarts it, so that none is restarted twice. */
  readonly #restartable = new Set<string>();

  /** Registers the tasks. No two processes may have the same seed. */
  constructor(kron: Kron, seed: number, { report = reportFact, isPruned = false }: WorkflowOptions = {}) {
    this.#tenant = kron.tenant("workflows");
    this.#random = new Seeded(seed);
    this.#seed = seed;
    this.#report = (id, event) => report({ kind: "workflow", id, ...event });
    this.#trees = new Trees(kron, this.#random, this.#report, isPruned);

    const retry = { maxAttempts: 50, maxInterruptions: 1_000, base: 5, maxDelay: 50 };
    this.#deploy = () => void kron.task<RestartPoint | null>(task, { retry }, (context) => this.#handle(context));
    this.#deploy();
  }

  /** Keeps starting jobs, and signaling those of any process, wherever they've got to. */
  async run(maxPauseMs: number, isRunning: () => boolean): Promise<void> {
    for (let turn = 0; isRunning(); turn++) {
      await this.#takeTurn(`${this.#seed}-${turn}`).catch(ignoreExpected);
      await this.#trees.takeTurn(`${this.#seed}-${turn}`).catch(ignoreExpected);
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

    let remaining: string[] | undefined;
    await until(
      async () => {
        remaining = await this.#trees.drain().catch(ignoreExpected);
        return remaining?.length === 0;
      },
      () => `every tree has finished, including ${remaining?.join(", ")}`,
    );
  }

  async #takeTurn(mark: string): Promise<void> {
    const ids = await this.#listUnfinished();
    if (ids.length < maxUnfinished) {
      const { id } = await this.#tenant.enqueue(task, null, {
        id: `${task}-${mark}`,
        after: this.#random.pick([0, 30]),
      });
      this.#report(id, { type: "enqueued" });
      ids.push(id);
      if (this.#random.chance(0.5)) this.#restartable.add(id);
    }

    const own = ids.filter((id) => this.#restartable.has(id));
    if (own.length > 0) await this.#restart(this.#random.pick(own), this.#random.pick(restartPoints));
    if (this.#random.chance(0.5)) await this.#signal(this.#random.pick(ids), mark);
  }

  async #listUnfinished(): Promise<string[]> {
    const { items } = await this.#tenant.jobs.list({ state: ["scheduled", "waiting", "running", "retrying"] });
    const held = items.find(({ hold }) => hold !== undefined);
    if (held !== undefined && this.#random.chance(0.5)) await this.#release(held.id).catch(ignoreExpected);
    else if (held !== undefined) this.#deploy();
    return items.map(({ id }) => id);
  }

  async #release(id: string): Promise<void> {
    this.#report(id, { type: "releasing" });
    await this.#tenant.jobs.retry(id, { keepProgress: true });
  }

  async #signal(id: string, value: string): Promise<void> {
    if ((await this.#tenant.jobs.signal(id, "approval", value)).changed) this.#report(id, { type: "signaled", value });
  }

  async #restart(id: string, point: RestartPoint): Promise<void> {
    // A restart before the first step would have nothing to forget.
    const job = await this.#tenant.jobs.get(id);
    if (job?.runId === undefined || job.state === "running") return;

    this.#restartable.delete(id);
    this.#report(id, { type: "restarting" });
    try {
      await this.#tenant.jobs.update(id, { payload: point }, point === "start" ? { startOver: true } : { from: point });
      this.#report(id, { type: "restarted" });
    } catch (error) {
      if (codeOf(error) !== "KRON_JOB_STATE") throw error;
      this.#report(id, { type: "refused" });
      this.#restartable.add(id);
    }
  }

  async #handle(context: RunContext<RestartPoint | null>): Promise<void> {
    const { jobId, payload, fencingToken: token, cursor: lap = 1, step, sleep, waitFor, isPast, nextRound } = context;
    const attempt = { token, restart: payload ?? undefined };
    const pass = (point: string, value: unknown) =>
      this.#report(jobId, { type: "passed", point, ...attempt, value: `${value}` });
    const work = async (point: string, options: { readonly timeout?: number } = {}): Promise<string> => {
      // Each attempt acts like a release that may have renamed the laps' step.
      const laps = this.#random.chance(0.5) ? ["lap", "circuit"] : ["circuit", "lap"];
      const [name = point, formerly] = point.startsWith("lap") ? laps : [];
      const result = await step(
        name,
        async ({ idempotencyKey: key, signal }) => {
          this.#report(jobId, { type: "ran", point, ...attempt, key });
          const hangs = options.timeout !== undefined && this.#random.chance(0.25);
          await (hangs ? once(signal, "abort") : delay(this.#random.int(0, 10)));

          if (codeOf(signal.reason) === "KRON_STEP_TIMEOUT")
            this.#report(jobId, { type: "timedOut", point, ...attempt });
          if (this.#random.chance(0.1)) throw new Error("boom");
          return token;
        },
        { ...options, formerly },
      );
      pass(point, result);
      return point;
    };

    // This attempt acts like a bad release.
    if (this.#random.chance(0.1) && isPast(`intruder-${token}`)) {
      this.#report(jobId, { type: "intruding" });
      await sleep(`intruder-${token}`, 0);
      this.#report(jobId, { type: "intruded" });
    }

    if (Number(lap) <= 2) {
      await work(`lap-${lap}`);
      await sleep("breather", 1);
      return nextRound(Number(lap) + 1);
    }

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

function ignoreExpected(error: unknown): undefined {
  if (!expectedCodes.includes(codeOf(error))) throw error;
}
