/** A night on which 200 of 500 customers' reports failed, for the dashboards' tests. */

import assert from "node:assert/strict";
import { until } from "../../scripts/harness/deadline.ts";
import type { Kron } from "../../src/index.ts";

/** Resolves once every report has run, and the cause is fixed. `untilRecovered` checks that each was then sent once. */
export async function failNightlyReports(kron: Kron): Promise<{ untilRecovered(): Promise<void> }> {
  let isDown = true;
  const sent: number[] = [];
  const report = kron.task<number>("report", { retry: false }, ({ payload: customer }) => {
    if (isDown && customer < 200) throw new Error("Warehouse is down");
    sent.push(customer);
  });

  // One occurrence comes due in a moment, and the next not for a year.
  const schedule = async (payload: number, leadMs = 3_000): Promise<void> => {
    const id = `report:${payload}`;
    const due = new Date(Date.now() + leadMs);
    const cron = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} ${due.getUTCDate()} ${due.getUTCMonth() + 1} *`;
    await report.schedule(id, { cron, timezone: "UTC", payload });

    // On a busy machine, that moment may pass before the timer exists.
    const { lastScheduledAtMs, nextRunAtMs = 0 } = (await kron.timers.get(id)) ?? {};
    if (lastScheduledAtMs === undefined && nextRunAtMs > due.getTime()) await schedule(payload, 2 * leadMs);
  };
  await Promise.all(Array.from({ length: 500 }, (_, customer) => schedule(customer)));
  await until(async () => sent.length === 300 && (await report.queue.counts()).dead === 200, "every report has run");
  isDown = false;

  return {
    async untilRecovered() {
      await until(
        async () => (await report.jobs.count({ state: "completed" })) === 500,
        "the reports have been retried",
      );
      assert.deepEqual([sent.length, new Set(sent).size, (await kron.health()).issues], [500, 500, []]);
    },
  };
}
