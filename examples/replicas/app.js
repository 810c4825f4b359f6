// Several copies of one app that share their timers and jobs through PostgreSQL. Run this in two or more terminals:
//
//   DATABASE_URL=postgres://postgres:secret@localhost/postgres node examples/replicas/app.js
//
// One replica starts each billing round, and all of them send the invoices. Kill any one, and the others carry on.

import { setTimeout as sleep } from "node:timers/promises";
import { kron } from "kron-scheduler";

if (!process.env.DATABASE_URL) throw new Error("Set DATABASE_URL to a PostgreSQL connection string");
kron.configure({ store: process.env.DATABASE_URL });

// Send at most two invoices concurrently per replica, and five across all replicas.
kron.queue("invoices", { concurrency: 2, globalConcurrency: 5 });

const sendInvoice = kron.task("send-invoice", { queue: "invoices" }, async ({ payload, signal }) => {
  await sleep(200, undefined, { signal });
  console.log(`Sent an invoice to ${payload.customer}`);
});

await kron.schedule("billing", { every: "2s" }, async ({ idempotencyKey }) => {
  for (const customer of ["acme", "globex", "initech", "umbrella"]) {
    // If this run is retried after a crash, the IDs prevent a second set of invoices.
    await sendInvoice.enqueue({ customer }, { id: `${idempotencyKey}:${customer}` });
  }
});

await kron.start({ signals: true });
console.log("Ready");
