/**
 * A workload for apps on PostgreSQL, which makes one call after another, each by a random route. No call may overtake
 * an earlier one that's still in the outbox. `check-sequences.ts` verifies what it records.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import { isKronError, type Kron } from "../../src/index.ts";
import type { Database } from "../../src/postgres/database.ts";
import type { Seeded } from "../support/seeded.ts";
import { type Ledger, monotonicMs, type Route } from "./ledger.ts";

/** A tenant keeps these jobs apart from the campaign's others. */
const tenant = "sequences";
const task = "step";
const routes: readonly Route[] = ["direct", "producer", "transaction"];
const stepCount = 6;
const maxPauseMs = 400;

interface SequencerDeps {
  readonly worker: Kron;
  /** Shares nothing with `worker` but the database, like a web process. */
  readonly producer: Kron;
  readonly database: Database;
  readonly ledger: Ledger;
  readonly random: Seeded;
}

type Jobs = Parameters<Kron["enqueueMany"]>[0];

/** Enqueues numbered steps in ordered groups, and cancels jobs that were only just committed. */
export class Sequencer {
  readonly #deps: SequencerDeps;

  /** Defines the task. */
  constructor(deps: SequencerDeps) {
    this.#deps = deps;

    const options = { ordered: true, retry: { maxInterruptions: 1_000 } };
    deps.worker.task<{ step: number }>(task, options, ({ group = "", payload: { step } }) =>
      deps.ledger.record({ kind: "step-started", group, step }),
    );
  }

  /** Makes calls until the worker shuts down. */
  async run(): Promise<void> {
    const { worker, random } = this.#deps;
    for (let count = 0; worker.state === "running"; count += 1) {
      const name = `${process.pid}-${count}`;
      // A call that failed may still take effect at any time, so it ends its sequence.
      await (random.chance(0.7) ? this.#enqueueSteps(name) : this.#withdraw(name)).catch(() => undefined);
      await sleep(random.int(0, maxPauseMs));
    }
  }

  /** Resolves once every step has run. */
  async drain(): Promise<void> {
    const { jobs } = this.#deps.worker.tenant(tenant);
    await until(async () => (await jobs.count("waiting running retrying")) === 0, "every step has run");
  }

  async #enqueueSteps(group: string): Promise<void> {
    const { ledger, random } = this.#deps;
    for (let next = 0; next < stepCount;) {
      const route = random.pick(routes);
      const steps = Array.from({ length: random.pick([1, 1, 1, 2]) }, () => next++);
      const jobs = steps.map((step) => ({
        task,
        group,
        payload: { step, at: new Date(), note: "x".repeat(2_048) },
        ...(random.chance(0.5) && { id: `${group}-${step}` }),
      }));

      const calledAtMs = monotonicMs();
      await this.#enqueue(route, jobs);
      for (const step of steps) ledger.record({ kind: "step-enqueued", group, step, route, calledAtMs });
    }
  }

  async #withdraw(id: string): Promise<void> {
    const { worker, ledger, random } = this.#deps;
    const route = random.pick(["producer", "transaction"] as const);
    const calledAtMs = monotonicMs();
    await this.#enqueue(route, [{ task, id, group: id, after: "7d" }]);

    try {
      await worker.tenant(tenant).jobs.cancel(id);
    } catch (error) {
      if (!isKronError(error, "KRON_JOB_NOT_FOUND")) throw error;
      ledger.record({ kind: "cancel-missed", id, route, calledAtMs });
    }
  }

  #enqueue(route: Route, jobs: Jobs): Promise<unknown> {
    const { worker, producer, database, random } = this.#deps;
    if (route !== "transaction") return (route === "direct" ? worker : producer).tenant(tenant).enqueueMany(jobs);

    const scoped = random.pick([worker, producer]).tenant(tenant);
    return database.transaction((query) => scoped.within((statement) => query(statement)).enqueueMany(jobs));
  }
}
