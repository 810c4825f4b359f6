// This runs once, when the server starts, so listeners and timers go here. Restart `next dev` after you edit it.

import { kron } from "kron-scheduler";
import { buildReport } from "./tasks.ts";

kron.on("job:completed", ({ task, jobId, isPrimary }) => isPrimary && console.log(`Completed ${task} job ${jobId}`));

await kron.schedule("daily-report", {
  cron: "0 6 * * *",
  timezone: "UTC",
  task: buildReport,
  payload: { title: "Daily sales" },
});

// Let running jobs finish on SIGINT and SIGTERM.
await kron.start({ signals: true });
