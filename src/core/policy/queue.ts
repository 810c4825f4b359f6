/** A queue is a set of tasks that share limits. Every task is in exactly one, which has the task's name. */

/** A queue, as it applies to one tenant's jobs. */
export interface Queue {
  readonly name: string;
  /** Identifies the queue for counting running attempts and starts. It includes the tenant if the queue belongs to one. */
  readonly key: string;
  /** The most attempts across all processes, or 0 for no limit. The limit per process depends on the process. */
  readonly globalConcurrency: number;
  /** The most attempts per group across all processes, or 0 for no limit. */
  readonly groupConcurrency: number;
  readonly rate: { readonly count: number; readonly withinMs: number } | undefined;
  readonly pause: { readonly untilMs?: number | undefined; readonly reason?: string | undefined } | undefined;
}
