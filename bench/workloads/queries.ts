import { timeBullMqCalls } from "../queries/bullmq-calls.ts";
import { queryColumns, Samples } from "../queries/calls.ts";
import { filledBackup, runKron, timeCliCalls } from "../queries/cli-calls.ts";
import { type Size, sizeOf } from "../queries/data-set.ts";
import { copyFilledDirectory, kronOptions } from "../queries/fill.ts";
import { timeLibraryCalls, timeVirtualDay } from "../queries/library-calls.ts";
import { startReplica } from "../replica.ts";
import type { Context, Workload } from "../workload.ts";

const tenfold = "-10x";

const routes: Readonly<Record<string, (samples: Samples, size: Size, context: Context) => Promise<void>>> = {
  bullmq: timeBullMqCalls,
  kron: (samples, size, context) => timeLibraryCalls(samples, size, { dataDir: copyFilledDirectory(context, size) }),
  async "kron-attached"(samples, size, context) {
    const dataDir = copyFilledDirectory(context, size);
    await startReplica({ ...kronOptions, dataDir });
    await timeLibraryCalls(samples, size, { dataDir }, /* attach */ true);
  },
  "kron-cli": timeCliCalls,
  async "kron-postgres"(samples, size, context) {
    const backup = await filledBackup(context, size);
    await samples.once("restore", () => runKron("restore", backup, "--store", context.postgresUrl));
    await timeLibraryCalls(samples, size, { store: context.postgresUrl });
  },
};

const kronRows = Object.entries({
  kron: "Kron, embedded",
  "kron-attached": "An attached app",
  "kron-cli": "The CLI",
  "kron-postgres": "Kron on PostgreSQL",
});

export const workload: Workload = {
  name: "queries",
  title: "Lists, counts, searches, and bulk changes",
  description: `There are 200,000 finished jobs, of which 2,000 are dead, 100,000 waiting jobs, and 20,000 timers, over ten tasks. Payloads are 2 KB.
A **×10** row has ten times as many of each, with 200-byte payloads. Every row has its own copy of the data, and one process takes all
of its samples. A figure without a range is one sample: a first call, a slow one, or a change that can't be repeated.

BullMQ has a queue for each task, and its pages cover one of them, where Kron's cover all ten. It has no searches. The CLI's times
include starting it, and it talks to a running Kron, except for \`doctor\`, \`backup\`, and \`restore\`. A stall is on the caller's main thread.`,
  columns: queryColumns,
  rows: {
    bullmq: "BullMQ",
    ...Object.fromEntries(kronRows),
    ...Object.fromEntries(kronRows.map(([row, title]) => [`${row}${tenfold}`, `${title}, ×10`])),
  },
  timeoutSeconds: 900,
  async measure(row, context) {
    const samples = new Samples();
    if (row === "kron") await timeVirtualDay(samples);
    await routes[row.replace(tenfold, "")]?.(samples, sizeOf(row.endsWith(tenfold), context.scale), context);
    return samples.list;
  },
};
