import type { Kron } from "../../src/index.ts";

/**
 * Starts a job named `held`, with no retries, and blocks it. Call the returned function to let the job run `work` and
 * finish.
 */
export async function startHeldJob(kron: Kron, work: () => Promise<unknown>): Promise<() => void> {
  const started = new Promise<() => void>((resolve) => {
    kron.task("held", { retry: false }, async () => {
      await new Promise<void>(resolve);
      await work();
    });
  });
  await kron.enqueue("held", null, { id: "held" });
  return started;
}
