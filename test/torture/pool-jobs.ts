/**
 * Bursts of short jobs in threads and processes, and in a queue that runs one at a time. They're prefetched, so a fault
 * catches many between their start record and their handler. Some crash their threads.
 */

import assert from "node:assert/strict";
import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron } from "../../src/index.ts";
import { codeOf } from "../../src/primitives/errors.ts";
import { faultCodes } from "../support/payload-load.ts";
import type { Seeded } from "../support/seeded.ts";
import type { PoolPayload } from "./pool-job.ts";

/** Keeps these jobs out of other checkers' lists. */
const tenant = "pool";
const tasks = {
  "in-threads": { isolate: "thread", concurrency: 2 },
  "in-processes": { isolate: "process", concurrency: 2 },
  "in-one-thread": { isolate: "thread", concurrency: 1 },
} as const;
const burstSize = 60;
const pauseMs = 700;

/** One process's share of the workload. All of them append to the same ledger. */
export class PoolJobs {
  readonly #kron: Kron;
  readonly #ledger: string;

  constructor(kron: Kron, ledger: string) {
    this.#kron = kron;
    this.#ledger = ledger;

    const module = new URL("./pool-job.js", import.meta.url);
    const retry = { maxAttempts: 50, maxInterruptions: 1_000, base: 5, maxDelay: 50 };
    for (const [name, options] of Object.entries(tasks)) kron.task(name, { module, retry, ...options });
  }

  /** Enqueues bursts for as long as Kron is running. `name` is unique to this process. */
  async run(name: string, random: Seeded): Promise<void> {
    for (let burst = 0; this.#kron.state === "running"; burst++) {
      const task = random.pick(Object.keys(tasks));
      const jobs = Array.from({ length: burstSize }, (_, index) => {
        const payload: PoolPayload = { ledger: this.#ledger, crashes: random.chance(0.002) };
        return { task, id: `${name}-${burst}-${index}`, payload };
      });

      try {
        await this.#kron.tenant(tenant).enqueueMany(jobs);
        appendFileSync(this.#ledger, jobs.map(({ id }) => `acknowledged ${id}\n`).join(""));
      } catch (error) {
        if (!faultCodes.includes(codeOf(error))) throw error;
      }
      await sleep(pauseMs);
    }
  }

  /** Waits for the jobs, and checks them. A database that's rolled back may forget jobs and attempts. */
  async drain({ mayRollBack }: { readonly mayRollBack: boolean }): Promise<void> {
    const { jobs } = this.#kron.tenant(tenant);
    await until(async () => (await jobs.count("waiting running retrying")) === 0, "the pool's jobs have run");
    assert.equal(await jobs.count("dead"), 0);
    assert.ok((await jobs.count("completed")) > 0, "No job has run in a pool");
    if (mayRollBack) return;

    // If a handler were called before its start was durable, a crash would repeat its attempt's number.
    const lines = readFileSync(this.#ledger, "utf8").trimEnd().split("\n");
    assert.deepEqual(
      lines.sort().filter((line, index) => line === lines[index - 1]),
      [],
    );

    for (const [kind, id = ""] of lines.map((line) => line.split(" "))) {
      if (kind === "acknowledged") assert.equal((await jobs.get(id))?.result, id);
    }
  }
}
