/** What a handler learns about its job's dependencies. */

import type { ErrorInfo } from "../../views/views.ts";

/** How one of the jobs in `dependsOn` ended. */
export interface DependencyResult<Result = unknown> {
  readonly id: string;
  /**
   * Only `completed` releases a job, unless it has `on: "finished"`. A dependency that was removed before it ran is
   * `cancelled`. One can only be `unfinished` if you forced the job to run with `trigger`.
   */
  readonly state: "completed" | "dead" | "cancelled" | "missed" | "unfinished";
  /**
   * Its handler's return value, if it completed.
   *
   * @throws `KRON_RESULT_OMITTED` if you read it while `resultOmittedReason` is set. Unless you catch that, your job is dead.
   */
  readonly result?: Result;
  /** Why there's no result, if it couldn't be stored or has been lost. */
  readonly resultOmittedReason?: string;
  /** Its last error, if it's dead. */
  readonly error?: ErrorInfo;
}

/** Some of a job's dependencies, in no particular order. `index` is each one's position in `dependsOn`. */
export interface DependencyPage {
  readonly items: readonly (DependencyResult & { readonly index: number })[];
  /** The `offset` of the next page. Absent on the last one. */
  readonly next?: number | undefined;
}
