/**
 * The demo behind `npm start`: a shop (see shop.ts) with simulated customers and a dashboard. Kill it at any point, and
 * the next start picks up where it left off.
 *
 * Data is stored in `.kron/`, or in `KRON_HOME` if set. Set `PORT` to choose the dashboard's port.
 */

import { once } from "node:events";
import { existsSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { styleText } from "node:util";
import { kron } from "kron-scheduler";
import { dashboard } from "kron-scheduler/ui";
import { simulateHistory } from "./history.ts";
import { defineShop, placeOrders, publishCatalog, times, uploadPhotos } from "./shop.ts";

if (!existsSync(process.env.KRON_HOME || ".kron")) {
  console.log(`\n  ${paint("dim", "First run: simulating a few hours in the life of a small shop…")}`);
  await simulateHistory(drawProgress);
  if (process.stdout.isTTY) process.stdout.write("\r\x1b[K"); // Erase the bar.
}

kron.configure({ logger: false }); // The demo prints its own output.
await defineShop(kron, (ms, signal) => sleep(Math.min(ms, 4_000), undefined, { signal }));

await kron.schedule("customers", { every: "5s" }, async ({ scheduledAt }) => {
  // Derived from the due time, so a run that's repeated after a crash doesn't place a second order.
  const number = 20_000 + (Math.floor(scheduledAt.getTime() / 5_000) % 1_000_000);
  await placeOrders(kron, [number]);
  await kron.enqueueMany(times(2, (n) => ({ task: "page-view", id: `view:${number}:${n}` })));
  if (number % 4 === 0) await uploadPhotos(kron, "wonka", 1);
  await publishCatalog(kron, Math.floor(number / 18)); // A new edition every 90 seconds. Repeats are deduplicated.
  return `placed order ${number}`;
});

// One a day, so that there's a new one to approve when you come back.
const refundedOrder = 10_000 + new Date().getDate();
const refundId = `refund:${refundedOrder}`;
const ticketId = `ticket:${refundedOrder}`;
const payoutsId = `payouts:${new Date().toISOString().slice(0, 10)}`;

// Anyone on this machine can operate the demo. In a real app, `authorize` checks who's logged in.
const server = createServer(dashboard(kron, { title: "Demo shop", authorize: () => "operator" }));
await once(server.listen(Number(process.env.PORT ?? 0), "127.0.0.1"), "listening");
server.unref();

kron.on("run", ({ type, jobId, timerId: id = jobId, attempt, result, error }) => {
  if (type === "RUN_SUCCEEDED" && typeof result === "string") print("green", "✓", id, result);
  if (type === "RUN_SUCCEEDED" && attempt > 1) print("green", "✓", id, `succeeded on attempt ${attempt}`);
  if (type === "RUN_FAILED") print("red", "✗", id, `attempt ${attempt} failed: ${error?.message}`);
  if (type === "RUN_LOST") print("yellow", "↻", id, "was interrupted, and will run again");
});
kron.on("error", (error) => print("red", "✗", "kron", error.message));

console.log(`
  ${paint("bold", "Kron")} is running in process ${process.pid}. Dashboard: ${paint("cyan", `http://127.0.0.1:${(server.address() as AddressInfo).port}/`)}

  Try this: find out why some invoices are dead
            open ${refundId} in the refund queue, and send it its approval
            open ${ticketId} in the support-agent queue, and read what the model said in each turn
            open ${payoutsId} in the pay-sellers queue, watch its children, and retry it when it dies
            open a blocked job in the catalog queue, and see its pipeline
            watch a retry in webhooks hold up one seller's orders
            watch page-view jobs finish in batches
            ${paint("cyan", "`npx kron tui`")} in another terminal
            ${paint("cyan", `\`kill -9 ${process.pid}\``)}, then ${paint("cyan", "`npm start`")}. Nothing is lost.
`);

await kron.start({ signals: true }); // Ctrl-C lets running jobs finish.
await kron.enqueueMany([
  { task: "refund", id: refundId, payload: { number: refundedOrder } },
  { task: "support-agent", id: ticketId, payload: { question: "Where is my kettle? It's been two weeks." } },
  { task: "pay-sellers", id: payoutsId },
]);

type Style = Parameters<typeof styleText>[0];

function drawProgress(fraction: number): void {
  if (!process.stdout.isTTY) return;
  const bar = "█".repeat(Math.round(fraction * 40)).padEnd(40, "░");
  process.stdout.write(`\r  ${paint("cyan", bar)} ${Math.round(fraction * 100)}%`);
}

function print(style: Style, icon: string, subject: string, text: string): void {
  const time = new Date().toTimeString().slice(0, 8);
  console.log(`  ${paint("dim", time)}  ${paint(style, `${icon} ${subject.padEnd(24)}`)}  ${text}`);
}

function paint(style: Style, text: string): string {
  return process.stdout.isTTY && process.env.NO_COLOR === undefined ? styleText(style, text) : text;
}
