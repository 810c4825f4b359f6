/**
 * A workload of short jobs that arrive in bursts, so that their enqueues share requests and their worker prefetches them.
 * An acknowledged job must be created once and complete once, with the result of its latest attempt.
 */

import assert from "node:assert/strict";
import { quiet } from "../../scripts/harness/quiet.ts";
import { parseConnectionOptions } from "../../src/client/connection-options.ts";
import { ServerCalls } from "../../src/client/server-calls.ts";
import { TaskWorker } from "../../src/client/task-worker.ts";
import { HttpWorkerTransport } from "../../src/client/worker-transport.ts";
import { Client, type EnqueuedJob, isKronError, type JobOptions } from "../../src/client.ts";
import { encodeResult } from "../../src/core/model/payload.ts";
import { decodeValue } from "../../src/core/values/encoded-value.ts";
import { systemClock, systemRandom } from "../../src/system/system.ts";
import { waitMs } from "./server-cluster.ts";

const task = "burst";
const jobsPerBurst = 60;
const pauseMs = 1_000;
const checkerCount = 16;

export interface BurstCounts {
  readonly "batched jobs": number;
  readonly "prefetched jobs": number;
}

export class BurstLoad {
  readonly #client: Client;
  readonly #worker: TaskWorker;
  readonly #acknowledged = new Map<number, EnqueuedJob>();
  /** The fencing tokens of each job's executions, by its payload. */
  readonly #executions = new Map<unknown, number[]>();
  readonly #enqueuing: Promise<void>;
  #prefetchedCount = 0;
  #isStopped = false;

  constructor(urls: readonly string[], token: string, options: JobOptions) {
    const clock = systemClock();
    this.#client = new Client(urls, { token, deadline: "60s" });
    this.#worker = new TaskWorker({
      id: "burster",
      tasks: [task],
      concurrency: 4,
      leaseMs: 5_000,
      transport: new HttpWorkerTransport(new ServerCalls(parseConnectionOptions(urls, { token }), clock)),
      clock,
      random: systemRandom(),
      logger: quiet,
      execute: ({ claim, payload, fencingToken }, done) => {
        const number = decodeValue(payload);
        this.#executions.set(number, [...(this.#executions.get(number) ?? []), fencingToken]);
        if (claim.isPrefetched) this.#prefetchedCount += 1;
        setImmediate(done, { kind: "succeeded", ...encodeResult(fencingToken) });
        return { abort: () => undefined };
      },
    });

    this.#enqueuing = this.#enqueueBursts(options);
    // `verify` rethrows any error.
    this.#enqueuing.catch(() => undefined);
  }

  /** Stops enqueuing, waits for the jobs, and checks them. */
  async verify(): Promise<BurstCounts> {
    this.#isStopped = true;
    await this.#enqueuing;

    const unchecked = this.#acknowledged.entries();
    const checkEach = async (): Promise<void> => {
      for (const [number, job] of unchecked) await this.#check(number, job);
    };
    await Promise.all(Array.from({ length: checkerCount }, checkEach));

    return { "batched jobs": this.#acknowledged.size, "prefetched jobs": this.#prefetchedCount };
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    await Promise.allSettled([this.#enqueuing]);
    this.#client.close();
    await this.#worker.stop(10_000);
  }

  async #check(number: number, job: EnqueuedJob): Promise<void> {
    const result = await job.result({ signal: AbortSignal.timeout(60_000) });
    const tokens = this.#executions.get(number) ?? [];
    assert.equal(job.isDuplicate, false, `a resend found ${job.id} already there`);
    assert.equal(new Set(tokens).size, tokens.length, `an attempt of ${job.id} was executed twice`);
    assert.equal(result, Math.max(...tokens), `${job.id} has the result of its latest attempt`);
  }

  async #enqueueBursts(options: JobOptions): Promise<void> {
    await this.#worker.register();
    this.#worker.work();

    for (let first = 0; !this.#isStopped; first += jobsPerBurst) {
      await Promise.all(Array.from({ length: jobsPerBurst }, (_, index) => this.#enqueue(first + index, options)));
      await waitMs(pauseMs);
    }
  }

  async #enqueue(number: number, options: JobOptions): Promise<void> {
    try {
      this.#acknowledged.set(number, await this.#client.enqueue(task, number, options));
    } catch (error) {
      const codes = [
        "KRON_UNREACHABLE",
        "KRON_OUTCOME_UNKNOWN",
        "KRON_REQUEST_TIMEOUT",
        "KRON_DISK_FULL",
        "KRON_STOPPED",
      ];
      if (!isKronError(error) || !codes.includes(error.code)) throw error;
    }
  }
}
