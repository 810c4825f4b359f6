/** The `job.removal` response. */

import type { JobState } from "./job-views.ts";

/** What a removal would do. IDs are qualified by their tenant, unless the request names one. */
export interface RemovalPreview {
  /** Pass this to `job.change` as `asOf`, so that it leaves alone whatever has changed since. */
  readonly asOfMs: number;
  /** How many jobs would be removed, including descendants. */
  readonly count: number;
  /** How many of those go because their parent does. */
  readonly descendantCount: number;
  /** How many other jobs would die because they depend on these. */
  readonly dependentCount: number;
  readonly skippedCount: number;
  /** Up to 200 of the jobs that would be removed, sorted by ID. */
  readonly jobs: readonly PreviewedJob[];
  /** Up to 200 of the matches that would stay. */
  readonly skipped: readonly { readonly id: string; readonly reason: string }[];
}

export interface PreviewedJob {
  readonly id: string;
  readonly state: JobState;
  readonly task?: string | undefined;
  /** The recurring timer that created it, if any. */
  readonly timerId?: string | undefined;
  readonly isDescendant: boolean;
  /** The part of its payload, tags, or error that has the text that was searched for, or else the start of its payload. */
  readonly excerpt: string;
}
