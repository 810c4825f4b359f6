import { Kron } from "kron-scheduler";
import { startReplica } from "../replica.ts";
import type { Workload } from "../workload.ts";

export const workload: Workload = {
  name: "producer",
  title: "A producer's memory",
  description: `The resident memory of a process that only enqueues, on PostgreSQL. A worker builds a backlog of 20,000 jobs with 2 KB payloads,
and then restarts. Unless the process is a producer, it becomes the leader at that point.`,
  columns: {
    empty: { title: "No backlog", unit: "MB" },
    filled: { title: "With the backlog", unit: "MB" },
    restarted: { title: "After the restart", unit: "MB" },
  },
  rows: { producer: "Producer", worker: "Default role" },
  async measure(row, { postgresUrl, scale }) {
    const options = { store: postgresUrl, logger: false } as const;
    const worker = new Kron(options);
    await worker.start();
    const web = await startReplica({ ...options, role: row === "producer" ? row : "worker" });
    const measureMemory = async (): Promise<number> => {
      await web.call("enqueue");
      return web.call("connectedRssMb");
    };
    const empty = await measureMemory();

    const batch = Array.from({ length: 500 }, () => ({ task: "work", payload: "x".repeat(2_048) }));
    for (let count = 0; count < 20_000 * scale; count += batch.length) await worker.enqueueMany(batch);
    const filled = await measureMemory();

    await worker.shutdown();
    await new Kron(options).start();
    return { empty, filled, restarted: await measureMemory() };
  },
};
