/** A seeded mix of everything that jobs can be in the middle of, on a virtual clock. */

import type { RunContext } from "../../src/handler/run-context.ts";
import { Kron, SnoozeError } from "../../src/index.ts";
import { isKronError } from "../../src/primitives/errors.ts";
import type { VirtualClock } from "../../src/testing.ts";
import { Seeded } from "../support/seeded.ts";

const tasks = ["flaky", "snoozing", "sleeping", "waiting", "counting", "parent", "summing"] as const;
const ids = Array.from({ length: 14 }, (_, number) => `job-${number}`);
const timerIds = ["tick", "tock"];
const retry = { maxAttempts: 3, base: "2m", jitter: false } as const;

/** The part of an ID or a key that comes from a random source or a record's number. */
const arbitrary = /(?<=\.)[0-9a-z]{6,16}(?=:\d)|run_[0-9a-z]{10}/g;

/** What the handlers saw, and what each call returned. It outlives the Kron that it's running on. */
export class Workload {
  readonly calls: string[] = [];
  readonly attempts: string[] = [];
  readonly #random: Seeded;
  readonly #clock: VirtualClock;
  readonly #counts = new Map<string, number>();
  readonly #keys = new Map<string, string[]>();

  constructor(seed: number, clock: VirtualClock) {
    this.#random = new Seeded(seed);
    this.#clock = clock;
  }

  /** Returns an instance that has the tasks, and hasn't started. */
  create(dataDir: string): Kron {
    const kron = new Kron({ dataDir, clock: this.#clock, logger: false, snapshot: "file", ipc: false });
    const define = (name: string, handler: (context: RunContext) => unknown): void =>
      void kron.task(name, { retry }, (context) => {
        const { jobId, attempt, payload, idempotencyKey, cursor } = context;
        const id = stable(jobId);
        this.#note([name, id, attempt, payload, cursor, this.#numberOf(id, idempotencyKey)]);
        return handler(context);
      });

    define("flaky", ({ jobId, payload }) => this.#failFirst(jobId, Number(payload)));
    define("snoozing", ({ snoozeCount }) => (snoozeCount === 2 ? "awake" : Promise.reject(new SnoozeError("4m"))));
    define("sleeping", async ({ jobId, payload, step, sleep }) => {
      const first = await step("first", () => this.#count(`${jobId} first`));
      await sleep("nap", "7m");
      return [first, await step("second", () => this.#failFirst(jobId, Number(payload)))];
    });
    define("waiting", async ({ waitFor }) => [
      await waitFor("go", { timeout: "20m" }).catch(() => "timed out"),
      await waitFor("stop", { timeout: "5m" }).catch(() => "timed out"),
    ]);
    define("counting", async ({ jobId, cursor, payload, saveCursor }) => {
      if (cursor === undefined) await saveCursor({ at: new Date(0), big: 2n ** 60n });
      return this.#failFirst(jobId, Number(payload));
    });
    define("parent", async ({ payload, invoke, invokeMany }) => {
      const batch = await invokeMany("batch", "flaky", [{ payload: 0 }, { payload }]);
      const last = await invoke(
        "last",
        Number(payload) === 2 ? "parent" : "sleeping",
        Number(payload) === 2 ? 1 : payload,
      );
      return [batch.map(({ state, result }) => result ?? state), last];
    });
    define("summing", async ({ jobId, payload, dependencies }) => {
      const inputs = (await dependencies()).map(({ id, state, result, error }) => [id, state, result, error?.message]);
      return [inputs, this.#failFirst(jobId, Number(payload))];
    });
    return kron;
  }

  /** Makes one call, and lets some time pass. */
  async step(kron: Kron): Promise<void> {
    const random = this.#random;
    const [id, other, timerId] = [random.pick(ids), random.pick(ids), random.pick(timerIds)];
    const [task, payload, on] = [random.pick(tasks), random.int(0, 4), random.pick(["completed", "finished"] as const)];
    const after = random.pick([0, 0, 300_000]);
    const { jobs, timers } = kron;

    const enqueue = () => kron.enqueue(task, payload, { id, after }).then(({ id }) => id);
    const depend = () =>
      kron.enqueue("summing", payload, { id, dependsOn: { jobs: [other], on } }).then(({ id }) => id);
    const calls: Record<string, () => Promise<unknown>> = {
      ...{ enqueue, "enqueue again": enqueue, "enqueue once more": enqueue, depend, "depend again": depend },
      follow: () => kron.enqueue(task, payload, { id, unique: "waiting" }).then(({ id }) => id),
      signal: () => jobs.signal(id, payload % 2 === 0 ? "go" : "stop", payload),
      retry: () => jobs.retry(id),
      "retry the dead": () => jobs.retryMany({ state: "dead", task }).then(({ changedCount }) => changedCount),
      "start over": () => jobs.retry(id, { startOver: true }),
      update: () => jobs.update(id, { payload }).then(({ state }) => state),
      cancel: () => jobs.cancel(id),
      remove: () => jobs.remove(id),
      dismiss: () => jobs.dismiss(id),
      pause: () => (payload < 2 ? jobs.pause(id) : jobs.resume(id)),
      "pause a queue": () =>
        (payload < 2 ? kron.queue(task).pause({ for: "9m" }) : kron.queue(task).resume()).then(Boolean),
      "pause all": () => (payload === 0 ? kron.pauseAll({ for: "3m" }) : kron.resumeAll()).then(Boolean),
      schedule: () =>
        kron.schedule(timerId, { ...(after ? { every: "11m" } : { cron: "*/13 * * * *" }), task, payload }),
      trigger: () => timers.trigger(timerId).then(Boolean),
      "stop a timer": () =>
        (payload === 0 ? timers.cancel(timerId) : payload === 1 ? timers.pause(timerId) : timers.resume(timerId)).then(
          Boolean,
        ),
    };

    const name = random.pick(Object.keys(calls));
    const result = await calls[name]?.().catch((error: unknown) =>
      isKronError(error) ? error.code : Promise.reject(error),
    );
    this.calls.push(format([name, id, task, payload, result]));
    await this.#clock.advance(random.pick([1, 1_000, 61_000]));
  }

  /** Describes every job and timer, and each job's runs. */
  async describe(kron: Kron): Promise<string[]> {
    const lines: string[] = [];
    for (const job of (await kron.jobs.list({ limit: 1_000 })).items) {
      const { id, task, state, payload, result, attempts, waitingFor } = job;
      const runs = (await kron.jobs.history(id)).map(({ outcome, attempts, failures }) => [
        outcome,
        attempts,
        failures.length,
      ]);
      lines.push(format([id, task, state, payload, result, attempts, waitingFor, runs]));
    }
    for (const { id, state, nextRunAtMs } of (await kron.timers.list()).items)
      lines.push(format([id, state, nextRunAtMs]));
    return lines.sort();
  }

  #note(fields: readonly unknown[]): void {
    this.attempts.push(format([this.#clock.nowMs(), ...fields]));
  }

  /** Numbers a job's idempotency keys, so that a key that changes or is used again shows up in either log. */
  #numberOf(id: string, key: string): number {
    const keys = this.#keys.get(id) ?? [];
    this.#keys.set(id, keys.includes(key) ? keys : [...keys, key]);
    return keys.includes(key) ? keys.indexOf(key) : keys.length;
  }

  #count(name: string): number {
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
    return this.#counts.get(name) as number;
  }

  #failFirst(jobId: string, failureCount: number): string {
    const count = this.#count(jobId);
    if (count <= failureCount) throw new Error(`Failure ${count}`);
    return `done at call ${count}`;
  }
}

function stable(text: string): string {
  return text.replace(arbitrary, "…");
}

function format(fields: readonly unknown[]): string {
  return stable(JSON.stringify(fields, (_, value) => (typeof value === "bigint" ? `${value}n` : value)));
}
