import { Kron } from "kron-scheduler";
import { startDatabaseProxy } from "../database-proxy.ts";
import { DrainMeter } from "../drain-meter.ts";
import { createBatches } from "../store-worker.ts";
import { timeMs, type Workload } from "../workload.ts";

const jobsPerCustomer = 100;
const delayMs = 2;

export const workload: Workload = {
  name: "distant-database",
  title: "A new leader with a distant database",
  description: `200 customers each enqueue ${jobsPerCustomer} jobs with 2 KB of random text. A new leader, ${delayMs} ms from PostgreSQL, then runs them. The customers take
turns, so payloads aren't needed in the order that they were stored. The time is from \`start()\` until the last handler starts.`,
  columns: {
    drain: { title: "Time to the last job", unit: "ms" },
    read: { title: "Read from the database", unit: "MB" },
  },
  rows: { "kron-postgres": "Kron on PostgreSQL" },
  async measure(_row, { postgresUrl, scale }) {
    const count = 200 * jobsPerCustomer * scale;
    await fill(postgresUrl, count);

    const proxy = await startDatabaseProxy(postgresUrl);
    proxy.delayMs = delayMs;
    const kron = new Kron({ store: proxy.url });
    const meter = new DrainMeter();
    kron.task("job", { groupConcurrency: 4 }, ({ payload }) => {
      if (payload === undefined) throw new Error("The job has lost its payload");
      meter.onCall();
    });

    const drain = await timeMs(() => Promise.all([meter.measure(count), kron.start()]));
    return { drain, read: proxy.readBytes / 2 ** 20 };
  },
};

async function fill(store: string, count: number): Promise<void> {
  const kron = new Kron({ store });
  await kron.start();

  const groupOf = (number: number): string => `customer-${Math.floor(number / jobsPerCustomer)}`;
  for (const batch of createBatches(count))
    await kron.enqueueMany(batch.map((payload) => ({ task: "job", payload, group: groupOf(payload.number) })));

  await kron.checkpoint();
  await kron.shutdown();
}
