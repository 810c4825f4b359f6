/** What a `Worker` calls. These are HTTP-only, and their types are in `../work-api.ts`. */

import { type Operations, read, work } from "./operation.ts";

export const workerOperations = {
  "worker.register": { ...work, summary: "Register a worker", http: "POST /v1/workers/register" },
  "worker.heartbeat": {
    ...work,
    audit: "rejections",
    summary: "Renew a worker's leases. The response lists the attempts that it must stop",
    http: "POST /v1/workers/heartbeat",
  },
  "worker.poll": {
    ...work,
    audit: "work",
    summary: "Long-poll for runs. Responds as soon as one is due",
    http: "POST /v1/workers/poll",
  },
  "worker.prefetch": {
    ...work,
    audit: "rejections",
    summary:
      "Hold a prefetch session open. Once it ends, the worker must give back the prefetched runs that it hasn't started",
    http: "POST /v1/workers/prefetch",
  },
  "worker.list": {
    ...read,
    outboxWait: "none",
    summary: "List workers, including recently lost ones",
    http: "GET /v1/workers",
  },
  "run.complete": {
    ...work,
    summary: "Report the results of several attempts",
    http: "POST /v1/runs/complete",
  },
  "run.succeed": { ...work, summary: "Report that an attempt succeeded", http: "POST /v1/runs/:run_id/succeed" },
  "run.fail": {
    ...work,
    summary: "Report that an attempt failed. The retry policy determines whether it's retried",
    http: "POST /v1/runs/:run_id/fail",
  },
  "run.snooze": {
    ...work,
    summary: "Postpone a run without failing it or using up an attempt",
    http: "POST /v1/runs/:run_id/snooze",
  },
  "run.cursor": {
    ...work,
    audit: "rejections",
    summary: "Save the position that a run's next attempt should resume from",
    http: "POST /v1/runs/:run_id/cursor",
  },
  "run.progress": {
    ...work,
    audit: "rejections",
    summary: "Report a run's progress and renew its worker's leases",
    http: "POST /v1/runs/:run_id/progress",
  },
} as const satisfies Operations;
