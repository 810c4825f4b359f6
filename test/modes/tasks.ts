/** The tasks that scripts use. Only `stuck` waits for time to pass, so on a virtual clock, its script has to `tick`. */

import { once } from "node:events";
import { batch, NonRetriableError } from "../../src/index.ts";
import type { Kron, RunContext } from "../support/shipped.ts";

export interface Order {
  readonly number: number;
  readonly isDeclined: boolean;
}

/** The numbers of the orders that each tenant's jobs have started on, oldest first. */
export const startsByTenant = new Map<string | null, number[]>();

const keysByTenant = new Map<string | null, string[]>();

/** Returns a payload of about 2 KB. */
export function createOrder(number: number, isDeclined = false) {
  return { number, isDeclined, placedAt: new Date(number), note: "Più caffè. ".repeat(150) };
}

export function defineTasks(kron: Kron): void {
  kron.task("serial", { globalConcurrency: 1, retry: false }, fulfill);
  kron.task("ordered", { ordered: true, retry: false }, fulfill);

  kron.task("mirror", ({ payload }) => payload);
  kron.task("gather", ({ dependencies }) => dependencies());
  kron.task(
    "triple",
    batch({ size: 3, wait: "1h" }, (jobs) => jobs.map(() => jobs.length)),
  );
  kron.task(
    "pair",
    { groupRate: "2/1d" },
    batch({ size: 2, wait: "1h" }, (jobs) => jobs.map(() => jobs.map(({ payload }) => payload).sort())),
  );
  kron.task(
    "flaky-pair",
    { groupRate: "2/1d", retry: { maxAttempts: 2, backoff: "fixed", base: "1h" } },
    batch({ size: 2, wait: "1h" }, (jobs) => {
      if (jobs.some(({ attempt }) => attempt === 1)) throw new Error("Service unavailable");
      return jobs.map(() => jobs.length);
    }),
  );
  kron.task("metered", { groupRate: "10/1d" }, fulfill);

  const defaults = { maxAttempts: 7, priority: 4, tags: ["default"], expireAfter: Temporal.Duration.from("PT1H") };
  kron.task("context", defaults, ({ task, jobId, attempt, maxAttempts, group, isManual }) => {
    return { task, jobId, attempt, maxAttempts, group, isManual };
  });

  kron.task("start-over", { retry: { maxAttempts: 2, backoff: "fixed", base: "1h" } }, async ({ saveCursor }) => {
    for (const step of ["downloading", "parsing"]) await saveCursor(step);
    throw new Error("Malformed");
  });

  kron.task<Order>("refund", { retry: { backoff: "fixed", base: "1h" } }, async (context) => {
    const { tenant, payload, attempt, step, sleep, waitFor } = context;
    const asked = await step("ask", () => {
      startsByTenant.get(tenant)?.push(payload.number);
      return { since: new Date(5), id: 7n };
    });
    const approval = await waitFor("approval", { timeout: "3d" });
    if (approval === undefined) return "expired";

    await sleep("cool-off", "1h");
    await step("pay", () => {
      if (attempt === 1) throw new Error("Bad gateway");
    });
    return { asked, approval, number: payload.number };
  });

  kron.task("compensate", async ({ tenant, step, waitFor }) => {
    const failure = await step("charge", () => {
      startsByTenant.get(tenant)?.push(0);
      throw Object.assign(new NonRetriableError("Declined"), { code: "E_CARD" });
    }).catch(({ name, message, code }) => ({ name, message, code }));
    return [failure, await waitFor("approval", { timeout: "3d" })];
  });

  kron.task<Order>("deliver", { retry: { backoff: "fixed", base: "1h" } }, async (context) => {
    const { tenant, payload, step, waitFor } = context;
    const keys = keysByTenant.get(tenant) ?? [];
    keysByTenant.set(tenant, keys);

    // Each step notes its payload, and numbers its key in order of appearance.
    const work = (name: string, error?: Error) =>
      step(name, ({ idempotencyKey }) => {
        if (!keys.includes(idempotencyKey)) keys.push(idempotencyKey);
        if (error !== undefined) throw error;
        return `order ${payload.number}, key ${keys.indexOf(idempotencyKey)}`;
      });

    const reserved = await work("reserve");
    const approval = await waitFor("approval", { timeout: "3d" });
    const charged = await work("charge", approval === "flaky" ? new Error("Bad gateway") : undefined);
    const shipped = await work("ship", payload.isDeclined ? new NonRetriableError("No such address") : undefined).catch(
      async (error: unknown) => {
        await work("refund");
        throw error;
      },
    );
    return { reserved, approval, charged, shipped };
  });

  kron.task<Order>("pack", { retry: false }, ({ payload, invoke }) => invoke("item", "fulfill", payload));
  kron.task("fulfill", { retry: false }, fulfill);
  kron.task("relay", ({ payload, invoke }) => invoke("echo", "mirror", payload, { priority: 3, tags: ["relayed"] }));
  kron.task("escalate", ({ payload, invoke }) => invoke("refund", "refund", payload));

  kron.task<Order[]>("dispatch", async ({ payload: orders, invokeMany, waitFor }) => {
    const outcomes = await invokeMany(
      "orders",
      "pack",
      orders.map((payload) => ({ payload })),
    );
    await waitFor("approval", { timeout: "3d" });
    return outcomes;
  });

  kron.task("stuck", { retry: false }, async ({ payload, step }) => {
    const call = step("quote", ({ signal }) => once(signal, "abort").then(() => "too late"), { timeout: 10 });
    return payload === "catch" ? call.catch(({ code }) => code) : call;
  });

  kron.task("resume", { retry: { backoff: "fixed", base: "1h" } }, async ({ cursor, saveCursor }) => {
    if (cursor !== undefined) return cursor;
    await saveCursor({ since: new Date(5), id: 7n });
    throw Object.assign(new TypeError("Bad gateway"), { code: "E_GATEWAY" });
  });
}

function fulfill({ tenant, payload }: RunContext<Order>): number {
  startsByTenant.get(tenant)?.push(payload.number);
  if (payload.isDeclined) throw new Error("Declined");
  return payload.number;
}
