/** Sample timers and tasks for a small online shop, to populate the demo's dashboard. The handlers only sleep, and some of them fail. */

import { Kron } from "../src/index.ts";
import { VirtualClock } from "../src/testing.ts";

const [minuteMs, hourMs, dayMs] = [60_000, 3_600_000, 86_400_000];
const timezone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** The simulated environment that the shop's handlers run in. */
export interface Shop {
  /** Simulates `ms` of work. */
  work(ms: number, signal: AbortSignal): Promise<unknown>;
  isSupplierDown(): boolean;
}

const timers = [
  ["stock-import", "stock", "0 2 * * *", 3_000],
  ["price-sync", "stock", "*/20 * * * *", 2_000],
  ["supplier-orders", "stock", "0 6 * * *", 6 * minuteMs],
  ["bookkeeping-export", "billing", "0 1 * * *", 22 * minuteMs],
  ["dunning", "billing", "0 8 * * MON", 4 * minuteMs],
  ["reindex-search", "catalog", "0 */6 * * *", 35 * minuteMs],
  ["marketplace-feed", "catalog", "30 */2 * * *", 11 * minuteMs],
  ["backup-database", "housekeeping", "30 1 * * *", 52 * minuteMs],
] as const;

/** Registers the shop's timers and tasks. */
export async function openShop(kron: Kron, shop: Shop): Promise<void> {
  addTasks(kron);
  await addTimers(kron, shop);
}

async function addTimers(kron: Kron, shop: Shop): Promise<void> {
  for (const [id, tag, cron, ms] of timers) {
    const needsSupplier = id === "stock-import" || id === "price-sync";
    const retry = id === "stock-import" && ({ backoff: "linear", base: "5m" } as const);
    await kron.schedule(id, { cron, timezone, tags: [tag], retry }, async ({ log, signal }) => {
      if (needsSupplier) log.info("connecting to 10.20.0.14:22");
      await shop.work(ms, signal);
      if (needsSupplier && shop.isSupplierDown()) throw new Error("connect ETIMEDOUT 10.20.0.14:22");
    });
  }
  for (let customer = 4_700; customer < 4_760; customer++) {
    await kron.schedule(`renew:${customer}`, { cron: "0 0 * * *", timezone, tags: ["billing"] }, () => "renewed");
  }
}

function addTasks(kron: Kron): void {
  kron.task<{ readonly to: string }>("mail", { retry: false }, ({ payload: { to } }) => {
    if (to.endsWith("@gone.example")) throw new Error(`550 <${to}> mailbox unavailable`);
  });
  kron.task<{ readonly company?: string }>("invoice-pdf", { retry: false }, ({ payload }) => {
    if (payload.company === undefined) throw new TypeError("Cannot read properties of undefined (reading 'vatId')");
  });
}

/**
 * Simulates the past week on a virtual clock, so a new data directory starts with some history. It includes a supplier outage last night,
 * and invoices that have been failing since a deploy.
 */
export async function simulateLastWeek(): Promise<void> {
  const nowMs = Date.now();
  const clock = new VirtualClock(nowMs - 7 * dayMs, { idleTurns: 2 });
  const twoAmMs = new Date(nowMs - 150 * minuteMs).setHours(2, 0, 0, 0);
  const shop: Shop = {
    work: (ms, signal) =>
      new Promise((resolve) => {
        clock.wakeAfter(ms, () => resolve(undefined));
        signal.addEventListener("abort", resolve);
      }),
    isSupplierDown: () => Math.abs(clock.nowMs() - twoAmMs - 20 * minuteMs) < 50 * minuteMs,
  };
  const noop = (): void => undefined;
  const logger = { debug: noop, info: noop, warn: noop, error: noop };
  const options = { clock, logger, durability: "everysec", ipc: false, checkpoint: { every: "30d" } } as const;
  let order = 88_000;
  const sell = (kron: Kron, count: number, company?: string): Promise<unknown> =>
    kron.enqueue(
      Array.from({ length: count }, () => {
        const customer = 4_700 + (++order % 60);
        const to = `customer${customer}@${order % 40 === 0 ? "gone" : "mail"}.example`;
        const tags = [`customer:${customer}`];
        return [
          { task: "mail", id: `mail:${order}`, payload: { customer, to }, tags },
          {
            task: "invoice-pdf",
            id: `invoice-pdf:${order}`,
            payload: { customer, company: order % 18 === 0 ? company : "Acme" },
            tags,
          },
        ];
      }).flat(),
    );

  const deployMinutesAgo = 300;
  let kron = new Kron(options);
  addTasks(kron);
  await kron.start();
  for (let days = 6; days > 1; days--) {
    await clock.advanceTo(nowMs - (days + 0.5) * dayMs);
    await sell(kron, 80, "Acme");
  }
  await clock.advanceTo(nowMs - 27 * hourMs);
  await sell(kron, 80, "Acme");
  await addTimers(kron, shop);
  const stop = (): Promise<unknown> => Promise.all([kron.shutdown({ drain: 0 }), clock.advance("6s")]);
  for (let minutes = 24 * 60; minutes > 0; minutes -= 12) {
    await clock.advanceTo(Math.max(clock.nowMs(), nowMs - minutes * minuteMs));
    if (minutes === deployMinutesAgo) {
      await stop();
      await clock.advance("20m");
      kron = new Kron(options);
      await openShop(kron, shop);
      await kron.start();
      await clock.advance("7m");
    }
    const count = minutes === deployMinutesAgo ? 18 : 1 + Math.round(Math.sin(minutes / 200) ** 2);
    await sell(kron, count, minutes > deployMinutesAgo ? "Acme" : undefined);
  }
  await clock.advanceTo(Date.now() - 6_000);
  await stop();
}
