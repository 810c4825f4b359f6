import { format7FieldCounts } from "./format-7-records.ts";

/** The kinds of record in format 8, and how many fields each has. This table never changes. */
export const format8FieldCounts: typeof format7FieldCounts = {
  ...format7FieldCounts,
  TIMER_PAUSED: 2,
  TIMER_RESUMED: 2,
  RUN_DISCARDED: 2,
  JOB_REMOVED: 2,
  IDS_DROPPED: 10,
  JOB_PRUNED: 3,
  IDS_IMPORTED: 3,
  PROCESS_LOST: 3,
  CLAIM_RECORDED: 1,
  TASKS_DECLARED: 3,
  TASK_PAUSED: 5,
  TASK_RESUMED: 3,
  STATE_IMPORTED: 3,
  TIMER_STATE_IMPORTED: 2,
};
