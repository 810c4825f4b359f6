/** Handlers for `steps-beside-release.ts`. This file imports no code, so that every build gives it the same fingerprint. */

import type { RunContext } from "../../src/index.ts";

/** The app's database and the services that it calls, for one job. */
export interface Order {
  readonly effects: string[];
  /** Until this is set, the job can't get past where it's to be left. */
  isOpen: boolean;
  /** Whether its author has followed the advice of a hold or an error. */
  isFixed: boolean;
}

/** By job ID. */
export const orders = new Map<string, Order>();

type Flow = (context: RunContext, order: Order) => Promise<unknown>;

function send({ step }: RunContext, order: Order, name: string, needsOpen = false): Promise<void> {
  return step(name, () => {
    if (needsOpen && !order.isOpen) throw new Error("503");
    order.effects.push(name);
  });
}

export const flows = {
  async sleeping(context, order) {
    await send(context, order, "a");
    await context.sleep("rest", "1d");
    await send(context, order, "b");
  },
  async signalled(context, order) {
    await send(context, order, "a");
    await context.waitFor("go", { timeout: "1d" });
    await send(context, order, "b");
  },
  async retrying(context, order) {
    await send(context, order, "a");
    await send(context, order, "b", true);
  },
  async sweeping(context, order) {
    // Only unchanged code may go on to "b" without getting back to "a".
    if (!order.effects.includes("a")) await send(context, order, "a");
    if (!order.isOpen) throw new Error("503");
    await send(context, order, "b");
  },
  async added(context, order) {
    await send(context, order, "a");
    if (context.snoozeCount > 0) await send(context, order, "b");
    await context.sleep("rest", 1);
  },
  async guarded(context, order) {
    if (order.effects.includes("a") && !order.isFixed) return;
    await send(context, order, "a");
    await send(context, order, "b", true);
  },
  async indebted(context, order) {
    await send(context, order, "a");
    if (!order.isOpen) await context.step(`try-${context.attempt}`, () => undefined);
    await send(context, order, "b", true);
  },
} satisfies Record<string, Flow>;

export function runFlow(context: RunContext): Promise<unknown> {
  return flows[context.task as keyof typeof flows](context, orders.get(context.jobId) as Order);
}
