/**
 * Runs the shop for a few hours on a virtual clock, so the demo has some history on its first start. Your tests can
 * skip time the same way.
 */

import { Kron } from "kron-scheduler";
import { VirtualClock } from "kron-scheduler/testing";
import { defineShop, placeOrders, times, uploadPhotos } from "./shop.ts";

const minuteMs = 60_000;

/** When orders came in: every 10 minutes at first, and then every minute for the hour that the charts open with. */
const minutesAgoOfOrders = [...times(11, (n) => 180 - 10 * n), ...times(62, (n) => 63 - n)];

/** Fills the data directory with the past three hours, and reports its progress from 0 to 1. */
export async function simulateHistory(onProgress: (fraction: number) => void): Promise<void> {
  const nowMs = Date.now();
  const clock = new VirtualClock(nowMs - 180 * minuteMs, { idleTurns: 1 });
  const kron = new Kron({ clock, durability: "everysec", checkpoint: { every: "30d" }, ipc: false, logger: false });
  // The clock stops at every timeout, so save time by sharing one between jobs that finish at the same instant.
  const timeouts = new Map<number, Promise<void>>();
  await defineShop(kron, (ms, signal) => {
    const dueMs = clock.nowMs() + ms;
    const timeout = timeouts.get(dueMs) ?? new Promise((resolve) => clock.wakeAfter(ms, resolve));
    timeouts.set(dueMs, timeout);
    // A slow job may still be running at the end, and the shutdown interrupts it.
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      void timeout.then(resolve);
    });
  });
  await kron.start();

  let lastOrder = 10_000;
  for (const [step, minutesAgo] of minutesAgoOfOrders.entries()) {
    onProgress(step / minutesAgoOfOrders.length);
    await clock.advanceTo(nowMs - minutesAgo * minuteMs);
    const count = Math.round(2 + 4 * Math.exp(-minutesAgo / 30) + Math.sin(minutesAgo / 2));
    await placeOrders(
      kron,
      times(count, () => ++lastOrder),
    );
    await uploadPhotos(kron, "wonka", 1 + (minutesAgo % 2));
    // One seller imports a whole catalog, which is still draining when the demo starts.
    if (minutesAgo === 1) await uploadPhotos(kron, "acme", 600);
  }
  await clock.advanceTo(Date.now() - 10_000);
  await Promise.all([kron.shutdown({ drain: "3s" }), clock.advance("10s")]);
}
