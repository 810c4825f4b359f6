/**
 * A sample shop with a week of history: a real Kron on a virtual clock, with its dashboard on a local port. It backs
 * the browser tests and the README screenshot. The time is 09:41 on Saturday, October 24, 2026, in Berlin, and daylight
 * saving time ends tonight.
 *
 * Last night the supplier was down from 01:45 to 03:10, so `stock-import` failed. Kron was down from 04:12 to 04:47,
 * and no process has handled the `erp-order` task since.
 */

import { once } from "node:events";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { Kron, type ScheduleOptions } from "../../src/index.ts";
import { VirtualClock } from "../../src/testing.ts";
import { type DashboardAccess, dashboard } from "../../src/ui.ts";
import { freshDirectory, noop } from "../support/runtimes.ts";

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;

/** Returns the timestamp of a Berlin summer time in October 2026. */
function at(day: number, hour: number, minute = 0): number {
  return Date.UTC(2026, 9, day, hour - 2, minute);
}

type Row = readonly [id: string, tag: string, cron: string, minutes: number, overrides?: Partial<ScheduleOptions>];

const nightly: readonly Row[] = [
  [
    "stock-import",
    "stock",
    "0 2 * * *",
    14,
    { retry: { backoff: "linear", base: "4m" }, payload: { supplier: "nord", mode: "full" } },
  ],
  ["supplier-orders", "stock", "0 6 * * *", 6],
  ["low-stock-mail", "stock", "30 6 * * MON-SAT", 0.4],
  ["bookkeeping-export", "billing", "0 1 * * *", 22],
  ["rates-ecb", "billing", "5 16 * * MON-FRI", 0.05],
  ["newsletter", "customers", "0 9 * * SAT", 67],
  ["review-request", "customers", "0 18 * * *", 12],
  ["backup-database", "housekeeping", "30 1 * * *", 52],
  ["vacuum", "housekeeping", "0 4 * * SUN", 95],
];

const frequent: readonly Row[] = [
  ["price-sync", "stock", "*/15 * * * *", 0.6, { retry: false }],
  ["reindex-search", "catalog", "0 */6 * * *", 38],
  ["marketplace-feed", "catalog", "30 */2 * * *", 11, { misfire: "skip" }],
  ["session-purge", "housekeeping", "0 * * * *", 1.2],
];

const busy: readonly Row[] = [
  ["charge-cards", "billing", "*/5 * * * *", 0.2],
  ["warm-cache", "catalog", "*/10 * * * *", 0.1],
];

/** Call `open` to simulate the week and start the dashboard. */
export class Shop {
  /** No handler does real I/O. Without the short timeout, the clock would wait on the browser's connections. */
  readonly clock = new VirtualClock(at(16, 23), { workTimeout: "100ms" });
  /** The value that `authorize` returns. */
  access: DashboardAccess = { role: "operator", name: "ada" };
  /** The payloads of successful `stock-import` runs. */
  readonly imported: unknown[] = [];
  /** Whether `invoice-pdf` has been fixed to handle orders without a company. */
  isFixed = false;
  kron: Kron;
  readonly #dataDir = freshDirectory();
  readonly #server: Server;
  readonly #isBusy: boolean;
  #outageMs: readonly [from: number, to: number] = [at(24, 1, 45), at(24, 3, 10)];
  #port = 0;
  #timerCount = 0;
  #seed = 1;
  #jobCount = 100_000;

  /** `isBusy` simulates enough traffic for a realistic screenshot, which takes longer. */
  constructor(isBusy = false) {
    this.#isBusy = isBusy;
    this.kron = this.#newKron();
    let handler: ReturnType<typeof dashboard> | undefined;
    this.#server = createServer((request, response) => {
      handler ??= dashboard(this.kron, { authorize: () => this.access, title: "shop" });
      void handler(request, response);
    });
  }

  /** The dashboard's URL. It's deliberately mounted under a subpath. */
  get url(): string {
    return `http://127.0.0.1:${this.#port}/admin/kron`;
  }

  /** Simulates the week, then starts listening. */
  async open(): Promise<void> {
    const { clock } = this;
    await this.#start(nightly);
    for (let day = 17; day < 23; day++) {
      await clock.advanceTo(at(day, 12));
      await this.#enqueue("mail", 12, () => ({ to: this.#address(true) }));
    }
    await clock.advanceTo(at(23, 8));
    const rows = [...frequent, ...(this.#isBusy ? busy : [])];
    this.#timerCount = nightly.length + rows.length;
    await this.#declare(rows);
    await this.#simulateOrders(at(23, 14, 3));
    await this.kron.timers.pause("review-request");
    await this.#restart([...nightly, ...rows], at(23, 14, 3) + 8_000);
    await this.#simulateOrders(at(24, 4, 12));
    await this.#restart([...nightly, ...rows], at(24, 4, 47));
    await this.#simulateOrders(at(24, 9, 41));
    await this.listen();
  }

  /** Adds subscription timers until there are `count` timers in total. Two in five are due at the next midnight. */
  async grow(count: number): Promise<void> {
    for (let first = this.#timerCount; first < count; first += 5_000) {
      const numbers = Array.from({ length: Math.min(5_000, count - first) }, (_, index) => first + index);
      const options = (number: number) => ({
        cron: `0 0 ${number % 5 < 2 ? 25 : 1 + (number % 20)} * *`,
        tags: ["billing"],
      });
      await Promise.all(numbers.map((number) => this.kron.schedule(`renew:${number}`, options(number), noop)));
    }
    this.#timerCount = count;
  }

  /** Advances to the next morning, through another supplier outage. */
  async failAgain(): Promise<void> {
    this.#outageMs = [at(25, 1, 45), at(25, 4, 10)];
    await this.clock.advanceTo(at(25, 10, 41));
  }

  /** Starts listening. Later calls reuse the same port. */
  async listen(port = this.#port): Promise<void> {
    await once(this.#server.listen(port, "127.0.0.1"), "listening");
    this.#port = (this.#server.address() as AddressInfo).port;
  }

  /** Stops listening and drops all connections. */
  async unplug(): Promise<void> {
    const closed = once(this.#server.close(), "close");
    this.#server.closeAllConnections();
    await closed;
  }

  async close(): Promise<void> {
    if (this.#server.listening) await this.unplug();
    await this.#stop();
  }

  #newKron(): Kron {
    const logger = { debug: noop, info: noop, warn: noop, error: noop };
    const options = {
      durability: "everysec",
      snapshot: "file",
      timezone: "Europe/Berlin",
      ipc: false,
      logger,
    } as const;
    return new Kron({ ...options, dataDir: this.#dataDir, clock: this.clock, checkpoint: { every: "30d" } });
  }

  async #stop(): Promise<void> {
    await this.kron.shutdown({ drain: 0 });
  }

  async #restart(rows: readonly Row[], atMs: number): Promise<void> {
    await this.#stop();
    await this.clock.advanceTo(atMs);
    this.kron = this.#newKron();
    await this.#start(rows);
  }

  async #start(rows: readonly Row[]): Promise<void> {
    const { kron, clock } = this;
    kron.task<{ to: string }>("mail", { retry: false }, async ({ payload }) => {
      await this.#sleep(0.005);
      if (payload.to.startsWith("gone")) throw new Error(`550 5.1.1 <${payload.to}> mailbox unavailable`);
    });
    kron.task<{ company?: { vatId: string } }>("invoice-pdf", { retry: false }, async ({ payload }) => {
      await this.#sleep(0.03);
      return this.isFixed ? payload.company?.vatId : (payload.company as { vatId: string }).vatId;
    });
    kron.task("thumbnail", noop);
    if (clock.nowMs() < at(24, 4)) kron.task("erp-order", noop);
    await this.#declare(rows);
    await kron.start();
  }

  async #declare(rows: readonly Row[]): Promise<void> {
    for (const [id, tag, cron, minutes, overrides] of rows) {
      await this.kron.schedule(
        id,
        { cron, tags: [tag], ...overrides } as ScheduleOptions,
        async ({ payload, log, signal }) => {
          if (id === "stock-import") log.info("connecting to the supplier");
          if (tag === "stock" && this.#isSupplierDown()) {
            await this.#sleep(1);
            throw Object.assign(new Error("connect ETIMEDOUT 10.20.0.14:22"), { code: "ETIMEDOUT" });
          }
          await Promise.race([this.#sleep(minutes), once(signal, "abort")]);
          signal.throwIfAborted();
          if (id === "stock-import") this.imported.push(payload);
        },
      );
    }
  }

  #isSupplierDown(): boolean {
    const nowMs = this.clock.nowMs();
    return nowMs >= this.#outageMs[0] && nowMs < this.#outageMs[1];
  }

  /** Simulates customer orders, with more traffic by day than at night. */
  async #simulateOrders(untilMs: number): Promise<void> {
    const { clock } = this;
    const stepMs = this.#isBusy ? 5 * minuteMs : hourMs;
    for (let atMs = Math.ceil(clock.nowMs() / stepMs) * stepMs; atMs < untilMs; atMs += stepMs) {
      await clock.advanceTo(atMs);
      const hour = (atMs / hourMs + 2) % 24;
      const count = (peak: number): number =>
        Math.ceil(
          (this.#isBusy ? peak : 2) *
            Math.max(0.05, Math.sin(((hour - 6) / 17.5) * Math.PI)) *
            (0.6 + 0.8 * this.#random()),
        );
      const customer = (): number => 5_000 + Math.floor(this.#random() * 4_000);
      await this.#enqueue("mail", count(24), () => ({
        customer: customer(),
        to: this.#address(this.#random() < 0.004),
      }));
      await this.#enqueue("invoice-pdf", count(6), () => ({ customer: customer(), company: { vatId: "DE123" } }));
      await this.#enqueue("erp-order", count(4), () => ({ customer: customer() }));
      if (hour > 8 && hour < 18) await this.#enqueue("thumbnail", count(20 * this.#random()), () => ({}));
      if ([at(23, 15), at(23, 19), at(23, 21), at(24, 8)].includes(atMs))
        await this.#enqueue("invoice-pdf", 1, () => ({ customer: customer() }));
      if (atMs === at(24, 9))
        await this.#enqueue("mail", 1, () => ({ customer: 4711, template: "order-shipped", to: this.#address(true) }));
    }
    await clock.advanceTo(untilMs);
  }

  async #enqueue(task: string, count: number, payload: () => object): Promise<void> {
    const jobs = Array.from({ length: count }, () => ({ task, id: `${task}:${this.#jobCount++}`, payload: payload() }));
    if (count > 0) await this.kron.enqueueMany(jobs);
  }

  #address(isGone: boolean): string {
    return `${isGone ? "gone" : "buyer"}${Math.floor(this.#random() * 1_000)}@mail.example`;
  }

  /** Waits roughly `minutes`. Short runs get no jitter, so they finish together and the clock stops less often. */
  #sleep(minutes: number): Promise<void> {
    const factor = minutes < 0.1 ? 1 : 0.85 + 0.3 * this.#random();
    return new Promise((resolve) => this.clock.wakeAfter(minutes * minuteMs * factor, resolve));
  }

  #random(): number {
    this.#seed = (this.#seed * 48_271) % 2_147_483_647;
    return this.#seed / 2_147_483_647;
  }
}
