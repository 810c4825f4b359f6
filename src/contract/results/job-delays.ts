import type { Delay } from "../../core/views/delay.ts";

declare module "./job-views.ts" {
  interface JobDetails {
    /** What's holding it up or, if it isn't due, the pauses and missing handlers that it would meet. */
    readonly delays?: readonly Delay[] | undefined;
    /** If it's waiting in a queue, how many jobs in its group start before it. */
    readonly aheadCount?: number | undefined;
  }
}
