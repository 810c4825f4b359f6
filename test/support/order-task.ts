/** A task that dies in its last step, for testing how each interface repairs a job. */

import { type Kron, NonRetriableError } from "../../src/index.ts";

interface Order {
  readonly zip: string;
  /** Whether the handler catches the failure before it rethrows, which stores it. */
  readonly reports?: boolean;
}

/** Its steps are `charge`, `label`, and `ship`, which fails until `courier.isUp` is set. A job returns its label. */
export function defineOrder(kron: Kron) {
  const courier = { isUp: false };
  const calls: string[] = [];
  const task = kron.task("order", async ({ payload, step }) => {
    const { zip, reports } = payload as Order;
    await step("charge", () => void calls.push("charge"));
    const label = await step("label", () => (calls.push("label") ? zip : ""));
    try {
      await step("ship", () => {
        calls.push("ship");
        if (!courier.isUp) throw new NonRetriableError("No courier");
      });
    } catch (error) {
      if (reports) await step("report", () => null);
      throw error;
    }
    return label;
  });

  /** Resolves once the job is dead, with the courier back up and no calls recorded. */
  async function fail(id: string, order: Order): Promise<void> {
    courier.isUp = false;
    await (await task.enqueue(order, { id })).finished();
    courier.isUp = true;
    calls.length = 0;
  }
  return { courier, calls, fail };
}
