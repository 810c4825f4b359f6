/** Programs with steps. As in real apps, they query outside of their steps, and name steps after rows. */

import type { RunContext } from "../../../src/index.ts";
import { program } from "../program.ts";

const billing = program({
  name: "a fan-out with a nightly cleanup",
  async app({ kron, call }) {
    const invoice = kron.task("invoice", ({ payload, idempotencyKey }: RunContext<string>) =>
      call(`invoice ${payload}`, idempotencyKey),
    );
    const billEveryone = kron.task("bill-everyone", async ({ invokeMany, step }) => {
      const customers = ["ada", "bob", "eve"].map((payload) => ({ payload }));
      await invokeMany("invoices", invoice, customers);
      await step("summary", ({ idempotencyKey }) => call("summary", idempotencyKey));
    });
    const cleanUp = async () => void (await kron.jobs.removeMany({ state: "completed" }));

    await billEveryone.schedule("billing", { cron: "15 2 1 * *" });
    await kron.schedule("cleanup", { cron: "0 5 * * *" }, cleanUp);
    await kron.start();
  },
  broken: ["invoice bob"],
  effects: ["invoice ada", "invoice bob", "invoice eve", "summary"],
  during: "invoice ada",
  rename: [['"billing"', '"monthly-billing"']],
  deletion: { line: '"cleanup"', effects: [] },
});

const membership = program({
  name: "an endless loop that's enqueued at boot",
  async app({ kron, call }) {
    const sync = kron.task("sync", async ({ cursor: page = 1, step, sleep, nextRound }: RunContext<void, number>) => {
      await step("fetch", ({ idempotencyKey }) => call(`fetch page ${page}`, idempotencyKey));
      await step("index", ({ idempotencyKey }) => call(`index page ${page}`, idempotencyKey));
      await sleep("rest", "20h");
      return nextRound(page + 1);
    });
    await kron.start();
    await sync.enqueue(undefined, { id: "sync" });
  },
  effects: ["fetch page 1", "index page 1", "fetch page 2", "index page 2"],
  during: "fetch page 1",
  rename: [['"rest"', '"pause"']],
  deletion: { line: '"index"', effects: ["index page 1", "index page 2"] },
});

export const stepPrograms = [billing, membership];
