/** The icon for each of a job's states. */

import type { JobState } from "../../src/contract/results/job-views.ts";
import type { IconName } from "../components.tsx";

export const stateIcons: Readonly<Record<JobState, IconName>> = {
  waiting: "waiting",
  running: "running",
  retrying: "retrying",
  scheduled: "scheduled",
  blocked: "scheduled",
  paused: "paused",
  dead: "failed",
  dismissed: "dismissed",
  completed: "succeeded",
  cancelled: "cancelled",
  missed: "missed",
};
