import { join } from "node:path";
import { EmbeddedLab } from "../../test/cluster/embedded-lab.ts";
import type { KronOptions } from "../../test/support/shipped.ts";
import { startReplica } from "../replica.ts";
import { type Sample, timeMs, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "failover",
  title: "Failover",
  description: `The time from losing the leader until each remaining process has enqueued a job, with little data to load. To its peers, a
suspended leader looks like a machine that has lost power. On PostgreSQL, that case takes as long as the lease, so we don't measure it.`,
  columns: { failover: { title: "Failover", unit: "ms" } },
  rows: {
    directory: "Shared directory, `kill -9`",
    postgres: "PostgreSQL, `kill -9`",
    killed: "Three-node cluster, `kill -9`",
    suspended: "Three-node cluster, suspended",
  },
  maxRounds: 1,
  budgetSeconds: 45,
  measure(row, { directory, postgresUrl, scale }) {
    const count = Math.ceil(5 * scale);
    if (row === "killed" || row === "suspended") return measureCluster(row, count);
    return measureReplicas(row === "postgres" ? { store: postgresUrl } : { dataDir: join(directory, "data") }, count);
  },
};

async function measureReplicas(options: KronOptions, count: number): Promise<Sample[]> {
  const samples: Sample[] = [];
  let leader = await startReplica(options);
  while (samples.length < count) {
    const follower = await startReplica(options);
    await follower.call("enqueue");
    leader.kill();
    samples.push({ failover: await timeMs(() => follower.call("enqueue")) });
    leader = follower;
  }
  return samples;
}

async function measureCluster(fault: "killed" | "suspended", count: number): Promise<Sample[]> {
  const lab = await EmbeddedLab.start();
  const samples: Sample[] = [];
  while (samples.length < count) {
    await lab.checkProgress();
    const { leader, others } = await lab.roles();
    const failover = await timeMs(async () => {
      if (fault === "killed") await leader.stop();
      else leader.child?.kill("SIGSTOP");
      const ids = await Promise.all(others.map((app) => app.call("enqueue")));
      if (ids.includes(undefined)) throw new Error("A job wasn't acknowledged");
    });
    samples.push({ failover });
    if (fault === "killed") await lab.restart([leader]);
    else leader.child?.kill("SIGCONT");
    await lab.waitUntilHealthy();
  }
  await lab.close();
  return samples;
}
