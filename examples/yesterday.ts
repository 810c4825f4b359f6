/**
 * Runs the shop for a day on a virtual clock, so the demo has some history on its first start. Your tests can skip time
 * the same way.
 */

import { Kron } from "kron-scheduler";
import { VirtualClock } from "kron-scheduler/testing";
import { defineShop, placeOrders, times, uploadPhotos } from "./shop.ts";

const minuteMs = 60_000;

/** Fills the data directory with the past 24 hours. Takes a few seconds. */
export async function simulateYesterday(): Promise<void> {
  const nowMs = Date.now();
  const clock = new VirtualClock(nowMs - 24 * 60 * minuteMs, { idleTurns: 1 });
  const kron = new Kron({ clock, durability: "everysec", checkpoint: { every: "30d" }, ipc: false, logger: false });
  // The clock stops at every timeout, so save time by sharing one between jobs that finish at the same instant.
  const timeouts = new Map<number, Promise<void>>();
  await defineShop(kron, (ms, signal) => {
    const dueMs = clock.nowMs() + ms;
    const timeout = timeouts.get(dueMs) ?? new Promise((resolve) => clock.wakeAfter(ms, resolve));
    timeouts.set(dueMs, timeout);
    // A slow job may still be running at the end of the day, and the shutdown interrupts it.
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      void timeout.then(resolve);
    });
  });
  await kron.start();

  let lastOrder = 10_000;
  for (let minutesAgo = 24 * 60 - 1; minutesAgo > 0; minutesAgo -= minutesAgo > 74 ? 15 : 1) {
    await clock.advanceTo(nowMs - minutesAgo * minuteMs);
    const count = Math.round(
      4 + 6 * Math.exp(-minutesAgo / 40) + 2 * Math.cos(minutesAgo / 230) + Math.sin(minutesAgo),
    );
    await placeOrders(
      kron,
      times(count, () => ++lastOrder),
    );
    await uploadPhotos(kron, "wonka", 1 + (minutesAgo % 3));
    // One seller imports a whole catalog, which is still draining when the demo starts.
    if (minutesAgo === 3) await uploadPhotos(kron, "acme", 900);
  }
  await clock.advanceTo(Date.now() - 10_000);
  await Promise.all([kron.shutdown({ drain: "3s" }), clock.advance("10s")]);
}
