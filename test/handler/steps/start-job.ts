import type { Callback, Middleware, TaskOptions } from "../../../src/index.ts";
import { createTestKron, type VirtualClock } from "../../../src/testing.ts";

/** Enqueues one job, with the ID "job", on a virtual clock. */
export async function startJob(
  handler: Callback,
  options: TaskOptions = {},
  middleware: Middleware[] = [],
  clock?: VirtualClock,
) {
  const kron = await createTestKron({ logger: false, middleware, clock });
  /** Each line's level and message. */
  const lines: string[] = [];
  let progressCount = 0;
  kron.on("log", ({ level, message }) => void lines.push(`${level} ${message}`));
  kron.on("job:progress", () => void progressCount++);
  await kron.task("flow", options, handler).enqueue(null, { id: "job" });

  /** Resolves to the job's state, and its result or else its error's code or message. */
  const run = async (delayed: boolean): Promise<unknown[]> => {
    await kron.runJobs({ delayed });
    const job = await kron.jobs.get("job");
    return [job?.state, job?.result ?? job?.error?.code ?? job?.error?.message];
  };
  return {
    kron,
    lines,
    progressCount: () => progressCount,
    /** Defines the task again, as a new release would. */
    redeploy: (next: Callback) => void kron.task("flow", options, next),
    runDue: () => run(false),
    finish: () => run(true),
    [Symbol.asyncDispose]: () => kron.shutdown(),
  };
}
