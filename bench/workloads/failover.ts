import { join } from "node:path";
import type { KronOptions } from "kron-scheduler";
import { startApp, startCluster, waitUntilHealthy } from "../cluster.ts";
import { startReplica } from "../replica.ts";
import { measureServers, measureSupervisors } from "../store-services.ts";
import { type Sample, sampleCount, timeMs, type Workload } from "../workload.ts";

export const workload: Workload = {
  name: "failover",
  title: "Failover",
  description: `The time from losing the leader until each remaining process has enqueued a job, with little data to load. To its peers, a
suspended leader looks like a machine that has lost power. On PostgreSQL, that case takes as long as the lease, so we don't measure it.
A supervisor is killed along with its app. With servers, a \`Client\` that has both addresses enqueues the job.`,
  columns: { failover: { title: "Failover", unit: "ms" } },
  rows: {
    directory: "Shared directory, `kill -9`",
    postgres: "PostgreSQL, `kill -9`",
    supervisors: "Two supervisors on PostgreSQL, `kill -9`",
    servers: "Two servers on PostgreSQL, `kill -9`",
    killed: "Three-node cluster, `kill -9`",
    suspended: "Three-node cluster, suspended",
  },
  measure(row, { directory, postgresUrl, scale }) {
    const count = Math.ceil(sampleCount * scale);
    if (row === "supervisors") return measureSupervisors(directory, postgresUrl, count);
    if (row === "servers") return measureServers(directory, postgresUrl, count);
    if (row === "killed" || row === "suspended") return measureCluster(directory, row, count);
    return measureReplicas(row === "postgres" ? { store: postgresUrl } : { dataDir: join(directory, "data") }, count);
  },
};

async function measureReplicas(options: KronOptions, count: number): Promise<Sample[]> {
  const samples: Sample[] = [];
  let leader = await startReplica(options);
  while (samples.length < count) {
    const follower = await startReplica(options);
    await follower.call("enqueue");
    process.kill(leader.pid, "SIGKILL");
    samples.push({ failover: await timeMs(() => follower.call("enqueue")) });
    leader = follower;
  }
  return samples;
}

async function measureCluster(directory: string, fault: "killed" | "suspended", count: number): Promise<Sample[]> {
  const nodes = await startCluster(directory);
  const samples: Sample[] = [];
  while (samples.length < count) {
    const leader = await waitUntilHealthy(nodes);
    const others = nodes.filter((node) => node !== leader);

    const failover = await timeMs(async () => {
      if (fault === "killed") await leader.app.kill();
      else process.kill(leader.app.pid, "SIGSTOP");
      await Promise.all(others.map(({ app }) => app.call("enqueue")));
    });
    samples.push({ failover });

    if (fault === "killed") leader.app = await startApp(leader.options);
    else process.kill(leader.app.pid, "SIGCONT");
  }

  await Promise.all(nodes.map(({ app }) => app.kill()));
  return samples;
}
