/** Programs with steps. As in real apps, they query outside of their steps, and name steps after rows. */

import type { RunContext, StepContext } from "../../../src/index.ts";
import { program } from "../program.ts";

const reminders = program({
  name: "a sweep of pending rows",
  db: { pending: new Set(["ada", "bob", "eve"]) },
  async app({ kron, db, call }) {
    async function sweep({ step }: RunContext) {
      for (const signer of [...db.pending]) {
        await step(`remind-${signer}`, async ({ idempotencyKey }) => {
          await call(`remind ${signer}`, idempotencyKey);
          db.pending.delete(signer);
        });
      }
    }
    await kron.schedule("reminders", { cron: "0 */3 * * *" }, sweep);
    await kron.start();
  },
  requests: { "7h": (_, db) => db.pending.add("joe") },
  effects: ["remind ada", "remind bob", "remind eve", "remind joe"],
  during: "remind bob",
  rename: [['"reminders"', '"signing-reminders"']],
  deletion: { line: '"reminders"', effects: ["remind eve", "remind joe"] },
});

const admins = program({
  name: "a mail to each admin, as the admins change",
  db: { admins: ["bea", "cy", "dee"] },
  async app({ kron, db, call }) {
    const joined = kron.task("member-joined", async ({ payload: member, step }: RunContext<string>) => {
      for (const admin of [...db.admins])
        await step(`tell-${admin}`, ({ idempotencyKey }) => call(`tell ${admin} of ${member}`, idempotencyKey));
      await step("welcome", ({ idempotencyKey }) => call(`welcome ${member}`, idempotencyKey));
    });
    await kron.start();
    return (member: string) => joined.enqueue(member);
  },
  requests: {
    "60s": (join) => join("zoe"),
    "61200ms": (_, db) => db.admins.unshift("abe"),
  },
  flaky: ["tell cy of zoe"],
  effects: ["tell abe of zoe", "tell bea of zoe", "tell cy of zoe", "tell dee of zoe", "welcome zoe"],
  during: "tell cy of zoe",
  rename: [['"welcome"', '"greet"']],
  deletion: { line: '"welcome"', effects: ["welcome zoe"] },
  heldBy: ["a rename", "a deletion"],
});

const guarded = program({
  name: "a handler with a status guard",
  db: { status: "pending" },
  async app({ kron, db, call }) {
    const fulfill = kron.task("fulfill", async ({ step }) => {
      if (db.status !== "pending") return;

      await step("charge", async ({ idempotencyKey }) => {
        await call("charge", idempotencyKey);
        db.status = "paid";
      });
      await step("ship", ({ idempotencyKey }) => call("ship", idempotencyKey));
      await step("thank", ({ idempotencyKey }) => call("thank", idempotencyKey));
    });
    await kron.start();
    return () => fulfill.enqueue(undefined, { id: "order:7" });
  },
  requests: { "1m": (order) => order() },
  correction: [['db.status !== "pending"', 'db.status === "cancelled"']],
  effects: ["charge", "ship", "thank"],
  during: "ship",
  rename: [['step("thank"', 'step("send-thanks"']],
  deletion: { line: '"thank"', effects: ["thank"] },
});

const checkout = program({
  name: "a charge that timed out, and is renamed with formerly",
  async app({ kron, call }) {
    const charge = ({ idempotencyKey }: StepContext) => call("charge", idempotencyKey);
    const order = kron.task("order", async ({ step }) => {
      await step("reserve", ({ idempotencyKey }) => call("reserve", idempotencyKey));
      const receipt = await step("charge", charge);
      await step("mail", ({ idempotencyKey }) => call(`mail the ${receipt}`, idempotencyKey));
    });
    await kron.start();
    return () => order.enqueue();
  },
  requests: { "1m": (buy) => buy() },
  flaky: ["charge"],
  effects: ["reserve", "charge", "mail the receipt for charge"],
  during: "charge",
  rename: [['step("charge", charge)', 'step("charge-card", charge, { formerly: "charge" })']],
  deletion: { line: '"reserve"', effects: [] },
});

const refunds = program({
  name: "a refund that waits for approval",
  async app({ kron, call }) {
    const refund = kron.task("refund", async ({ step, waitFor, sleep }) => {
      const ticket = await step("ask", ({ idempotencyKey }) => call("ask finance", idempotencyKey));
      if (!(await waitFor("approval", { timeout: "3d" }))) return;

      await sleep("cool-off", "1h");
      await step("pay", ({ idempotencyKey }) => call(`pay, with the ${ticket}`, idempotencyKey));
      await step("survey", ({ idempotencyKey }) => call("survey", idempotencyKey));
    });
    await kron.start();

    return {
      request: () => refund.enqueue(undefined, { id: "refund:7" }),
      approve: () => kron.jobs.signal("refund:7", "approval", { by: "ada" }),
    };
  },
  requests: { "1m": ({ request }) => request(), "20m": ({ approve }) => approve() },
  effects: ["ask finance", "pay, with the receipt for ask finance", "survey"],
  during: "ask finance",
  rename: [['step("ask"', 'step("request-approval"']],
  heldBy: ["a rename"],
  deletion: { line: '"survey"', effects: ["survey"] },
});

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

export const stepPrograms = [reminders, admins, guarded, checkout, refunds, billing, membership];
