/**
 * Implements `jobs.watch`. It polls `get`, and `finished` tells it about the end at once. Both already work in every mode
 * and through a failover, so the leader keeps nothing for a watcher, and a slow one builds up no queue.
 */

import type { JobView } from "../contract/results/job-views.ts";
import { isEqualData } from "../core/values/plain-data.ts";
import { isFinishedState } from "../core/views/item-status.ts";
import { quote } from "../primitives/describe.ts";
import { KronError } from "../primitives/errors.ts";
import { linkSignals } from "../system/link-signals.ts";
import { systemClock } from "../system/system.ts";
import { sleep } from "../system/waiting.ts";
import type { FinishedOptions } from "./finished.ts";

interface WatchCalls {
  get(id: string): Promise<JobView | undefined>;
  finished(id: string, options: FinishedOptions): Promise<unknown>;
}

/** The wait between reads doubles while nothing changes. It's real time, even under a virtual clock. */
const minPollMs = 100;
const maxPollMs = 1_000;

export async function* watchJob(jobs: WatchCalls, id: string, options: FinishedOptions): AsyncGenerator<JobView, void> {
  const stop = new AbortController();
  const { signal, unlink } = linkSignals([options.signal, stop.signal]);

  const read = async (fallback?: JobView): Promise<JobView> => {
    signal.throwIfAborted();
    const job = await untilAborted(fallback ? jobs.get(id).catch(() => fallback) : jobs.get(id), signal);
    if (job === undefined) throw new KronError("KRON_JOB_NOT_FOUND", `No job has the ID ${quote(id)}`);
    return job;
  };

  /** Returns a signal that's aborted once `finished` settles. A rejection, as in a shutdown, also stops the watch. */
  const listenForEnd = (): AbortSignal => {
    const end = new AbortController();
    void jobs
      .finished(id, { signal })
      .catch((error: unknown) => stop.abort(error))
      .then(() => end.abort());
    return end.signal;
  };

  let end: AbortSignal | undefined;
  const nextChange = async (last: JobView): Promise<JobView> => {
    const news = newsOf(last);
    for (let pollMs = minPollMs; ; pollMs = Math.min(maxPollMs, 2 * pollMs)) {
      // A job can be retried or requested again as soon as it has finished.
      if (end === undefined || end.aborted) end = listenForEnd();
      await sleep(systemClock(), pollMs, end);

      // While `finished` is still waiting, a failed read only means that there's no leader for now.
      const job = await read(end.aborted ? undefined : last);
      if (!isEqualData(newsOf(job), news)) return job;
    }
  };

  try {
    let job = await read();
    while (!isFinishedState(job.state)) {
      yield job;
      job = await nextChange(job);
    }
    yield job;
  } finally {
    stop.abort();
    unlink();
  }
}

/** What's worth telling a watcher about. */
function newsOf({ state, attempts, progress, steps, waitingFor, runId }: JobView): unknown {
  return [state, attempts, progress ?? null, steps?.length ?? 0, waitingFor ?? null, runId ?? null];
}

function untilAborted<Result>(promise: Promise<Result>, signal: AbortSignal): Promise<Result> {
  return new Promise((resolve, reject) => {
    const abort = (): void => reject(signal.reason);
    signal.addEventListener("abort", abort);
    void promise.then(resolve, reject).then(() => signal.removeEventListener("abort", abort));
  });
}
