/**
 * Sends the jobs that separate callers enqueue in one event loop iteration as one batch. Most of what a job costs the
 * leader is its call: a frame or an HTTP request, a request ID, and a receipt in the log.
 *
 * A batch is atomic, so if it's refused, its jobs are sent again one by one, and each caller gets its own answer.
 */

import { maxCombinedJobs } from "../core/options/batch-size.ts";
import { isKronError, isMissingResponse, isNotReceived } from "../primitives/errors.ts";
import { atEndOfTurn } from "../system/system.ts";

export interface CombinerDeps<Job, Result> {
  /** Creates the jobs atomically, and must not throw. A batch that has been withdrawn has no results. */
  readonly send: (jobs: readonly Job[]) => Promise<readonly Result[]>;
  /** Whether the job may be in a batch at all. */
  readonly canCombine: (job: Job) => boolean;
  readonly canShare: (a: Job, b: Job) => boolean;
}

interface Waiting<Job, Result> {
  readonly job: Job;
  readonly resolve: (results: readonly Result[] | Promise<readonly Result[]>) => void;
  readonly reject: (error: unknown) => void;
}

export class EnqueueCombiner<Job, Result> {
  readonly #deps: CombinerDeps<Job, Result>;
  #waiting: Waiting<Job, Result>[] = [];
  #unansweredCount = 0;
  #isCollecting = false;

  constructor(deps: CombinerDeps<Job, Result>) {
    this.#deps = deps;
  }

  /** How many jobs are waiting for a batch, or for its answer. */
  get unansweredCount(): number {
    return this.#unansweredCount;
  }

  /** Resolves to the one result of a job that doesn't depend on any other call in flight. */
  enqueue(job: Job): Promise<readonly Result[]> {
    const { send, canCombine, canShare } = this.#deps;
    if (!canCombine(job)) {
      this.flush();
      return send([job]);
    }

    const first = this.#waiting[0];
    if (first !== undefined && !canShare(first.job, job)) this.flush();
    this.#collectUntilEndOfTurn();

    return new Promise((resolve, reject) => {
      this.#unansweredCount += 1;
      if (this.#waiting.push({ job, resolve, reject }) >= this.#batchSize) this.flush();
    });
  }

  /** Sends the jobs that are waiting. Call it before any other change, which would otherwise overtake them. */
  flush(): void {
    if (this.#waiting.length === 0) return;

    const { send } = this.#deps;
    const batch = this.#waiting;
    this.#waiting = [];

    send(batch.map(({ job }) => job)).then(
      (results) => {
        this.#unansweredCount -= batch.length;
        const isWithdrawn = results.length === 0 && batch.length > 1;
        for (const [at, { job, resolve }] of batch.entries())
          resolve(isWithdrawn ? send([job]) : results.slice(at, at + 1));
      },
      (error: unknown) => {
        this.#unansweredCount -= batch.length;
        const isEveryonesError = batch.length === 1 || !mayBeAboutOneJob(error);
        for (const { job, resolve, reject } of batch) {
          if (isEveryonesError) reject(error);
          else resolve(send([job]));
        }
      },
    );
  }

  /**
   * Batches are half as large until the callers can fill more than two whole ones. With only two in flight, the callers
   * and the leader would mostly take turns waiting for each other.
   */
  get #batchSize(): number {
    return this.#unansweredCount > 2 * maxCombinedJobs ? maxCombinedJobs : maxCombinedJobs / 2;
  }

  #collectUntilEndOfTurn(): void {
    if (this.#isCollecting) return;

    this.#isCollecting = true;
    atEndOfTurn(() => {
      this.#isCollecting = false;
      this.flush();
    });
  }
}

/** Only a refusal will do. After any other error, the batch may have taken effect, or each job would get the same one. */
function mayBeAboutOneJob(error: unknown): boolean {
  if (isKronError(error, "KRON_HTTP_FAILED")) return Math.trunc(Number(error.details?.status) / 100) === 4;
  return !isMissingResponse(error) && !isNotReceived(error) && !isKronError(error, "KRON_UNAUTHORIZED");
}
