/** A task that waits for an approval, for testing how waits are shown. */

import { until } from "../../scripts/harness/deadline.ts";
import type { Jobs, Kron } from "../../src/index.ts";

/** Its jobs finish the step `ask`, and return the value of the signal `approval`, or "expired". */
export function defineRefund(kron: Kron) {
  return kron.task("refund", async ({ step, waitFor }) => {
    await step("ask", () => "a private result");
    return (await waitFor("approval", { timeout: "3d" })) ?? "expired";
  });
}

export async function untilWaiting(jobs: Jobs, id: string): Promise<void> {
  await until(async () => (await jobs.get(id))?.waitingFor !== undefined, `${id} is waiting`);
}
