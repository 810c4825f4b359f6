/** The same two workflows on Kron and on DBOS, each with its default settings. */

import { join } from "node:path";
import type { Context } from "../workload.ts";
import { loaderOf } from "./peers.ts";

export interface Workflows {
  /** Runs a job of `count` steps to its end. */
  runSteps(count: number): Promise<unknown>;
  /** Starts a job that takes one step, and then waits for a signal. */
  startWaiting(id: string): Promise<unknown>;
  /** Signals that job, and waits for its end. */
  wake(id: string): Promise<unknown>;
}

/** The function of every step. */
type Work = () => Promise<string>;

export async function openKronWorkflows(row: string, context: Context, work: Work): Promise<Workflows> {
  const { Kron } = await import("kron-scheduler");
  const kron = new Kron(row === "kron" ? { dataDir: join(context.directory, "data") } : { store: context.postgresUrl });
  const steps = kron.task<number>("steps", async ({ payload: count, step }) => {
    for (let n = 0; n < count; n++) await step(`step-${n}`, work);
  });
  const approval = kron.task("approval", async ({ step, waitFor }) => {
    await step("ask", work);
    return waitFor("approval", { timeout: "1h" });
  });
  await kron.start();

  return {
    runSteps: async (count) => (await steps.enqueue(count)).result(),
    startWaiting: (id) => approval.enqueue(null, { id }),
    wake: (id) => Promise.all([kron.jobs.finished(id), kron.jobs.signal(id, "approval")]),
  };
}

export async function openDbosWorkflows({ postgresUrl }: Context, work: Work): Promise<Workflows> {
  const { DBOS } = loaderOf("dbos")("@dbos-inc/dbos-sdk");
  const takeSteps = async (count: number) => {
    for (let n = 0; n < count; n++) await DBOS.runStep(work, { name: `step-${n}` });
  };
  const waitForApproval = async () => {
    await DBOS.runStep(work, { name: "ask" });
    return DBOS.recv("approval", 3_600);
  };
  const runSteps = DBOS.registerWorkflow(takeSteps, { name: "steps" });
  const approval = DBOS.registerWorkflow(waitForApproval, { name: "approval" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: postgresUrl, logLevel: "error" });
  await DBOS.launch();

  // A handle from `retrieveWorkflow` would poll for its result.
  const handles = new Map<string, { getResult(): Promise<unknown> }>();
  return {
    runSteps: (count) => runSteps(count),
    startWaiting: async (id) => handles.set(id, await DBOS.startWorkflow(approval, { workflowID: id })()),
    wake: (id) => Promise.all([handles.get(id)?.getResult(), DBOS.send(id, true, "approval")]),
  };
}
