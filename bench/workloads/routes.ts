import { join } from "node:path";
import { concurrency } from "../peers/peer.ts";
import { openBullMqRoute } from "../routes/bullmq-routes.ts";
import { measureSupervised, openAppRoute, openClusterRoute, openServerRoute } from "../routes/kron-routes.ts";
import { computeMs, measureRoute, type Route, routeColumns } from "../routes/route.ts";
import type { Context, Workload } from "../workload.ts";

const jobCount = 12_000;

const routes: Readonly<Record<string, (context: Context) => Promise<Route>>> = {
  bullmq: (context) => openBullMqRoute(context),
  kron: ({ directory }) => openAppRoute({ dataDir: join(directory, "data") }),
  "kron-postgres": ({ postgresUrl }) => openAppRoute({ store: postgresUrl }),
  "kron-server": openServerRoute,
  "kron-server-postgres": (context) => openServerRoute(context, context.postgresUrl),
  "kron-cluster": openClusterRoute,
};

const kronRows = {
  kron: "Kron, embedded",
  "kron-supervise": "`kron supervise`",
  "kron-postgres": "Kron on PostgreSQL",
  "kron-supervise-postgres": "`kron supervise` on PostgreSQL",
  "kron-server": "Kron's server",
  "kron-server-postgres": "Kron's server on PostgreSQL",
  "kron-cluster": "Kron's cluster",
};

export const workload: Workload = {
  name: "routes",
  title: "Every way of running Kron",
  description: `${concurrency} callers enqueue ${jobCount.toLocaleString("en-US")} jobs into a paused queue, which then drains ${concurrency} at a time, after a warm-up of as many. They then
enqueue as many while the queue runs. The other kinds of job follow, in smaller numbers: tiny, 10 KB, a handler that computes for ${computeMs} ms, and a concurrency of 1. **Enqueue to result** is one caller that waits
for each job's result. A multiple is of BullMQ's rate. **CPU** is the whole machine's, so it includes Redis, PostgreSQL, and the kernel.

The server has one process for its \`Client\` and one for its \`Worker\`. The cluster's three nodes all run jobs, and share this machine's cores and disk.`,
  columns: routeColumns,
  rows: { bullmq: "BullMQ", ...kronRows },
  baselines: Object.fromEntries(Object.keys(kronRows).map((row) => [row, "bullmq"])),
  async measure(row, context) {
    const count = jobCount * context.scale;
    const open = routes[row];
    if (open !== undefined) return measureRoute(await open(context), count);
    return measureSupervised(context, count, row === "kron-supervise-postgres" ? context.postgresUrl : undefined);
  },
};
