/** A task with held jobs among sleeping ones, for testing how they're told apart. */

import type { Kron, RunContext } from "../../src/index.ts";

/** A job whose payload is "changed" wakes at once to a new step, and is held. Any other sleeps for a month. */
export function defineDrip(kron: Pick<Kron, "task">) {
  return kron.task("drip", async ({ payload, step, sleep, snoozeCount }: RunContext) => {
    if (snoozeCount > 0) await step("added", () => null);
    await sleep("rest", payload === "changed" ? 1 : "30d");
  });
}

export const heldIds = ["held:1", "held:2"];
export const sleepingIds = ["asleep:1", "asleep:2", "asleep:3"];

export const dripJobs = [
  ...heldIds.map((id) => ({ task: "drip", id, payload: "changed" })),
  ...sleepingIds.map((id) => ({ task: "drip", id })),
];
