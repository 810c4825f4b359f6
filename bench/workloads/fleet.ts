/** This file is both the workload, whose process is the leader, and the process that hosts the other replicas. */

import { fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { Kron } from "kron-scheduler";
import { createPayload } from "../peers/peer.ts";
import { type Sample, timeMs, type Workload } from "../workload.ts";

const tasks = Array.from({ length: 50 }, (_, index) => `task-${index}`);
const totalSlots = 1_280;
const batchSize = 500;

export const workload: Workload = {
  name: "fleet",
  title: "One leader's ceiling",
  description: `A leader on PostgreSQL hands out empty jobs with 2 KB payloads, spread over ${tasks.length} tasks, and runs none itself. Both fleets have
${totalSlots} slots in all, and live in one other process. CPU time covers all of the leader's threads, but not enqueuing. The fleet and the
database compete with the leader for cores, so a leader with its own machine reaches a higher rate.`,
  columns: {
    cpu: { title: "Leader CPU per 1,000 jobs", unit: "ms" },
    rate: { title: "Jobs", unit: "/s" },
  },
  rows: { 2: "2 replicas", 40: "40 replicas" },
  maxRounds: 2,
  budgetSeconds: 80,
  async measure(row, { postgresUrl, scale }) {
    const leader = new Kron({ store: postgresUrl });
    await leader.start();
    await once(fork(new URL(import.meta.url), [postgresUrl, row]), "message");

    const jobCount = 10_000 * scale;
    // The first round is a warm-up.
    await drain(leader, jobCount);
    return [await drain(leader, jobCount), await drain(leader, jobCount)];
  },
};

async function drain(leader: Kron, jobCount: number): Promise<Sample> {
  await leader.pauseAll();
  let lastIds: string[] = [];
  for (let first = 0; first < jobCount; first += batchSize) {
    const batch = Array.from({ length: batchSize }, (_, index) => ({
      task: tasks[index % tasks.length] as string,
      payload: createPayload(first + index, 2),
    }));
    lastIds = (await leader.enqueueMany(batch)).slice(-tasks.length).map(({ id }) => id);
  }
  await leader.checkpoint();

  const before = process.cpuUsage();
  const durationMs = await timeMs(() =>
    Promise.all([...lastIds.map((id) => leader.jobs.finished(id)), leader.resumeAll()]),
  );
  const { user, system } = process.cpuUsage(before);
  return { cpu: (user + system) / jobCount, rate: (jobCount * 1_000) / durationMs };
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  const [store = "", count] = process.argv.slice(2);
  for (let started = 0; started < Number(count); started++) {
    const kron = new Kron({ store, concurrency: totalSlots / Number(count) });
    for (const task of tasks) kron.task(task, () => undefined);
    await kron.start();
  }
  process.send?.("started");
}
