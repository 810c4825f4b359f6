/**
 * The queues, tasks, and timers of a small online shop. The handlers only pretend to work, and one of them has a bug.
 */

import { batch, type Kron, NonRetriableError, type RunContext } from "kron-scheduler";
import { defineAgent } from "./agent.ts";
import type { Work } from "./work.ts";

interface Order {
  readonly number: number;
  readonly email: string;
  readonly company?: { readonly vatId: string };
}

const sellers = ["acme", "globex", "initech", "umbrella", "wonka"];
const timezone = Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Defines the shop's work. Call it before `start()`, every time the app starts. */
export async function defineShop(kron: Kron, work: Work): Promise<void> {
  // Priorities: the newsletter shares the mail provider's rate limit with receipts, but waiting receipts go first.
  kron.queue("mail", { concurrency: 16, rate: "300/1m" });
  kron.task("receipt", { queue: "mail" }, ({ signal }) => work(500, signal));
  kron.task("newsletter", { queue: "mail", priority: 10 }, ({ signal }) => work(500, signal));

  // Groups: no matter how many photos a seller uploads, they get at most two of the four slots. An import takes a
  // while, so `expect` keeps its backlog from counting as late.
  kron.queue("media", { concurrency: 4, groupConcurrency: 2 });
  kron.task("thumbnail", { queue: "media", timeout: "30s", expect: { within: "1h" } }, ({ signal }) =>
    work(2_000, signal),
  );

  // Retries and ordering: the warehouse's API is flaky. While an order waits for its retry, so do that seller's later
  // ones, and nobody else's.
  kron.queue("webhooks", { concurrency: 16, ordered: true, retry: { maxAttempts: 5, base: "45s" } });
  kron.task("notify-warehouse", { queue: "webhooks" }, async ({ payload, attempt, signal }: RunContext<Order>) => {
    await work(500, signal);
    if (payload.number % 16 === 0 && attempt === 1) throw new Error("503 Service Unavailable");
  });

  // Batches: each page view is a job, and one call stores up to five of them. To fail one, return an Error for it.
  kron.task(
    "page-view",
    batch({ size: 5, wait: "15s" }, async (views, { signal }) => {
      await work(500, signal);
      return views.map(() => ({ batchSize: views.length }));
    }),
  );

  // Dead jobs: a few invoices can't be created. The dashboard shows what they have in common.
  kron.queue("billing", { concurrency: 8 });
  kron.task("invoice", { queue: "billing" }, async ({ payload, log, signal }: RunContext<Order>) => {
    log.info(`Rendering the invoice for ${payload.email}`);
    await work(1_000, signal);
    if (payload.company === undefined) throw new NonRetriableError("Customer has no VAT ID");
    return { file: `invoice-${payload.number}.pdf` };
  });

  // Cursors: after a crash or Ctrl-C, an export resumes from its last page. See `publishCatalog` for the rest of the
  // pipeline.
  kron.queue("catalog", { concurrency: 2 });
  kron.task(
    "export-products",
    { queue: "catalog" },
    async (context: RunContext<{ pageCount: number }, { page: number }>) => {
      const { payload, cursor = { page: 1 }, saveCursor, progress, signal } = context;
      for (let { page } = cursor; page <= payload.pageCount; page++) {
        await work(1_000, signal);
        await saveCursor({ page: page + 1 });
        progress(page / payload.pageCount);
      }
    },
  );
  kron.task("build-catalog", { queue: "catalog" }, ({ signal }) => work(4_000, signal));
  kron.task("publish-catalog", { queue: "catalog" }, () => "published a new catalog");

  // Steps and signals: a refund waits for a manager, without holding a slot. A finished step isn't run again.
  kron.task("refund", async ({ payload, step, sleep, waitFor, signal }: RunContext<{ number: number }>) => {
    await step("check-order", () => work(1_000, signal));
    await step("ask-manager", () => work(500, signal));
    if (!(await waitFor("approval", { timeout: "3d" }))) return "wasn't approved";

    await sleep("cool-off", "15s");
    await step("pay", () => work(2_000, signal));
    await step("tell-customer", () => work(2_000, signal));
    return `refunded order ${payload.number}`;
  });

  // Children: each payout is a job of its own, and the parent waits for them without holding a slot. One bank is down
  // at first, so the parent dies. Retrying it runs only the payouts that failed.
  const triedAccounts = new Set<number>();
  kron.queue("bank", { concurrency: 2 });
  const payout = kron.task(
    "payout",
    { queue: "bank" },
    async ({ payload, signal }: RunContext<{ account: number }>) => {
      await work(3_000, signal);
      const isDown = payload.account % 15 === 3 && !triedAccounts.has(payload.account);
      triedAccounts.add(payload.account);
      if (isDown) throw new NonRetriableError("The seller's bank is down for maintenance");
      return { cents: 1_250 * payload.account };
    },
  );
  const checkBalance = kron.task("check-balance", { queue: "bank" }, ({ signal }) => work(1_000, signal));
  kron.task("pay-sellers", async ({ step, invoke, invokeMany, signal }) => {
    await invoke("balance", checkBalance, undefined);
    const accounts = await step("list-accounts", () => times(40, (account) => ({ account })));
    const payouts = await invokeMany(
      "pay",
      payout,
      accounts.map((payload) => ({ payload })),
    );
    const failed = payouts.filter(({ state }) => state !== "completed");
    if (failed.length > 0) throw new NonRetriableError(`${failed.length} of ${payouts.length} payouts failed`);

    await step("tell-finance", () => work(500, signal));
    return `paid ${payouts.length} sellers`;
  });

  defineAgent(kron, work);

  await kron.schedule("price-sync", { cron: "*/20 * * * *" }, ({ signal }) => work(4_000, signal));
  await kron.schedule("search-index", { cron: "10 */2 * * *", timezone }, ({ signal }) => work(900_000, signal));
  await kron.schedule("backup", { cron: "30 1 * * *", timezone, expect: { within: "2h" } }, ({ signal }) =>
    work(2_400_000, signal),
  );
  await kron.schedule("weekly-report", { cron: "0 8 * * MON", timezone }, ({ signal }) => work(60_000, signal));
  await kron.schedule("send-newsletter", { cron: "0 */3 * * *", timezone }, async () => {
    await kron.enqueueMany(times(32, (n) => ({ task: "newsletter", payload: { to: `reader${n}@example.org` } })));
  });
}

/** Enqueues the jobs for these orders in one atomic batch. The IDs make it safe to call twice for the same order. */
export async function placeOrders(kron: Kron, numbers: readonly number[]): Promise<void> {
  await kron.enqueueMany(
    numbers.flatMap((number) => {
      const isGuest = number % 70 === 0;
      const payload: Order = isGuest
        ? { number, email: `guest${number}@example.org` }
        : { number, email: `customer${number % 60}@example.org`, company: { vatId: `DE${811_000_000 + number}` } };
      const group = sellers[number % sellers.length];
      const tags = [isGuest ? "guest" : `customer:${number % 60}`];
      return ["receipt", "invoice", "notify-warehouse"].map((task) => ({
        task,
        id: `${task}:${number}`,
        payload,
        group,
        tags,
      }));
    }),
  );
}

/** Enqueues a thumbnail for each of a seller's photos. Bulk imports yield to single uploads. */
export async function uploadPhotos(kron: Kron, seller: string, count: number): Promise<void> {
  const priority = count > 10 ? 10 : 0;
  await kron.enqueueMany(
    times(count, (n) => ({ task: "thumbnail", payload: { file: `${seller}/${n}.jpg` }, group: seller, priority })),
  );
}

/** Enqueues a pipeline: export each seller's products, build the catalog once they're all done, and then publish it. */
export async function publishCatalog(kron: Kron, edition: number): Promise<void> {
  const parts = sellers.map((seller, index) => ({
    task: "export-products",
    id: `export:${edition}:${seller}`,
    payload: { pageCount: 10 + 5 * index },
  }));
  const build = { task: "build-catalog", id: `build:${edition}`, dependsOn: parts };
  const publish = { task: "publish-catalog", id: `publish:${edition}`, dependsOn: [build] };

  await kron.enqueueMany([...parts, build, publish]);
}

/** Returns `count` values, calling `create` with 1 through `count`. */
export function times<Value>(count: number, create: (n: number) => Value): Value[] {
  return Array.from({ length: count }, (_, index) => create(index + 1));
}
