/** The interface that each queue implements for `bench/peers.ts`. */

export interface Peer {
  /** Enqueues one job, and resolves once it's durable. No job starts until `work` is called. */
  add(number: number): Promise<void>;
  /** Enqueues `count` jobs that are due at `dueMs`, in batches. */
  addDueAt(dueMs: number, count: number): Promise<void>;
  /**
   * Starts processing up to `concurrency` jobs concurrently. Calls `onStarted` when a job starts, and `onCompleted` once its completion is recorded.
   */
  work(onStarted: () => void, onCompleted: () => void): Promise<void>;
  close(): Promise<void>;
}

/** The workload size and service addresses for one measurement. */
export interface Settings {
  readonly jobs: number;
  /** Both the number of concurrent producers and the limit on running jobs. */
  readonly concurrency: number;
  /** A scratch directory for this process. */
  readonly directory: string;
  /** The directory whose `node_modules` contains the other queues. */
  readonly packages: string;
  readonly redisPort: number;
  readonly postgresUrl: string;
}

/** Splits `count` jobs into batches of up to `size`, and calls `add` for each batch in sequence. */
export async function inBatches(count: number, size: number, add: (size: number) => Promise<unknown>): Promise<void> {
  for (let done = 0; done < count; done += size) await add(Math.min(size, count - done));
}
