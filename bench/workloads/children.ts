import { join } from "node:path";
import { createPayload, type Payload } from "../peers/peer.ts";
import { dbosPackage, loaderOf } from "../peers/peers.ts";
import { type Context, medianMs, type Workload } from "../workload.ts";

const childCount = 1_000;
const roundCount = 5;

/** Runs a job for each payload, and resolves once another job has read their results. */
type FanOut = (payloads: readonly Payload[]) => Promise<unknown>;

export const workload: Workload = {
  name: "children",
  title: "Child jobs",
  description: `One job runs ${childCount.toLocaleString("en-US")} children with 2 KB payloads, and reads their results. The time is from its enqueue to its
result, once as many have already run. The second column does the same work with \`enqueueMany\` and \`dependsOn\`. DBOS is
\`${dbosPackage}\` on the same server, and starts its child workflows directly, without a queue.`,
  columns: {
    children: { title: "With children", unit: "ms" },
    dependencies: { title: "With dependencies", unit: "ms" },
  },
  rows: { kron: "Kron", "kron-postgres": "Kron on PostgreSQL", dbos: "DBOS" },
  async measure(row, context) {
    const payloads = Array.from({ length: childCount * context.scale }, (_, number) => createPayload(number, 2));
    const fanOuts = Object.entries(await (row === "dbos" ? openDbos(context) : openKron(row, context)));
    for (const [, fanOut] of fanOuts) await fanOut(payloads);

    const sample: Record<string, number> = {};
    for (const [column, fanOut] of fanOuts) sample[column] = await medianMs(roundCount, () => fanOut(payloads));
    return sample;
  },
};

async function openKron(row: string, context: Context): Promise<Record<string, FanOut>> {
  const { Kron } = await import("kron-scheduler");
  const kron = new Kron(row === "kron" ? { dataDir: join(context.directory, "data") } : { store: context.postgresUrl });

  // A parent would read these from a database. They're too large for its own payload.
  let jobs: { readonly payload: Payload }[] = [];
  const child = kron.task<Payload>("child", () => "done");
  const parent = kron.task("parent", async ({ invokeMany }) => requireAll(await invokeMany("all", child, jobs)));
  const dependent = kron.task("dependent", async ({ dependencies }) => requireAll(await dependencies()));
  await kron.start();

  function requireAll(outcomes: readonly { readonly result?: unknown }[]): void {
    if (outcomes.filter(({ result }) => result === "done").length !== jobs.length) throw new Error("Missing results");
  }

  return {
    async children(payloads) {
      jobs = payloads.map((payload) => ({ payload }));
      return (await parent.enqueue()).result();
    },
    async dependencies(payloads) {
      jobs = payloads.map((payload) => ({ payload }));
      return (await dependent.enqueue(null, { dependsOn: await child.enqueueMany(jobs) })).result();
    },
  };
}

async function openDbos({ postgresUrl }: Context): Promise<Record<string, FanOut>> {
  const { DBOS } = loaderOf("dbos")("@dbos-inc/dbos-sdk");
  let inputs: readonly Payload[] = [];
  const runChildren = async () => {
    const handles = [];
    for (const input of inputs) handles.push(await DBOS.startWorkflow(child)(input));
    for (const handle of handles) await handle.getResult();
  };

  const child = DBOS.registerWorkflow(async () => "done", { name: "child" });
  const parent = DBOS.registerWorkflow(runChildren, { name: "parent" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: postgresUrl, logLevel: "error" });
  await DBOS.launch();

  return {
    children(payloads) {
      inputs = payloads;
      return parent();
    },
  };
}
