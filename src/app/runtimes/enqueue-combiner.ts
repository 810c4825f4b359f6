/**
 * Sends the jobs that separate callers enqueue in one event loop iteration as one batch. Most of what a job costs the
 * leader is its call: a frame, a request ID, and a receipt in the log.
 *
 * The first job of an iteration goes alone, so an occasional call never waits. A batch is atomic, so if the leader
 * rejects one, its jobs are sent again one by one, and each caller gets its own answer.
 */

import type { ScheduleResult } from "../../contract/results/change-results.ts";
import { tenantOf } from "../../core/model/ids.ts";
import type { Registration } from "../../engine/commands/registration.ts";
import { isMissingResponse, isNotReceived } from "../../primitives/errors.ts";
import { atEndOfTurn } from "../../system/system.ts";

type Results = readonly ScheduleResult[];

interface Waiting {
  readonly job: Registration;
  readonly resolve: (results: Results | Promise<Results>) => void;
  readonly reject: (error: unknown) => void;
}

/** Larger batches save little more, and keep the leader idle while they fill. */
export const maxCombinedJobs = 32;
export const maxCombinedPayloadBytes = 16 * 1024;
/** Past this, jobs go alone, so that the connection's limit on calls in flight still holds back a burst. */
export const maxUnansweredJobs = 1_024;

export class EnqueueCombiner {
  readonly #send: (jobs: readonly Registration[]) => Promise<Results>;
  #waiting: Waiting[] = [];
  #unansweredCount = 0;
  #isCollecting = false;

  /** `send` creates the jobs atomically, and must not throw. */
  constructor(send: (jobs: readonly Registration[]) => Promise<Results>) {
    this.#send = send;
  }

  /** See `Runtime.enqueueIndependent`. */
  enqueue(job: Registration): Promise<Results> {
    const isLarge = (job.payload?.length ?? 0) > maxCombinedPayloadBytes;
    if (!this.#isCollecting || isLarge || this.#unansweredCount >= maxUnansweredJobs) {
      this.#collectUntilEndOfTurn();
      this.flush();
      return this.#send([job]);
    }

    const first = this.#waiting[0];
    if (first !== undefined && !isInSameLane(first.job, job)) this.flush();

    return new Promise((resolve, reject) => {
      this.#unansweredCount += 1;
      if (this.#waiting.push({ job, resolve, reject }) === maxCombinedJobs) this.flush();
    });
  }

  /** Sends the jobs that are waiting. Call it before any other change, which would otherwise overtake them. */
  flush(): void {
    if (this.#waiting.length === 0) return;

    const batch = this.#waiting;
    this.#waiting = [];
    this.#send(batch.map(({ job }) => job)).then(
      (results) => {
        this.#unansweredCount -= batch.length;
        for (const [at, { resolve }] of batch.entries()) resolve(results.slice(at, at + 1));
      },
      (error: unknown) => {
        this.#unansweredCount -= batch.length;
        const isEveryonesError = batch.length === 1 || isMissingResponse(error) || isNotReceived(error);
        for (const { job, resolve, reject } of batch) {
          if (isEveryonesError) reject(error);
          else resolve(this.#send([job]));
        }
      },
    );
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

/** The leader only starts a batch's jobs in the entry that creates them if they're all in one lane. */
function isInSameLane(a: Registration, b: Registration): boolean {
  return a.definition === b.definition && a.group === b.group && tenantOf(a.id) === tenantOf(b.id);
}
