/** The same workflows on Kron and on DBOS, each with its default settings. */

import { join } from "node:path";
import type { Context } from "../workload.ts";
import { loaderOf } from "./peers.ts";

export interface Workflows {
  /** Runs a job of `count` steps to its end. */
  runSteps(count: number): Promise<unknown>;
  /** Runs a job with a step for each of `stepNames`. Unlike a loop's steps, each has to have its code identified. */
  runNamedSteps(): Promise<unknown>;
  /** Runs a job that takes a step and a sleep, `count` times, to its end. */
  runRounds(count: number): Promise<unknown>;
  /** Resolves to a function that wakes a job with `count` finished steps, and waits until it has taken one more. Only Kron replays. */
  startLong?(count: number): Promise<() => Promise<unknown>>;
  /** Starts a job that takes one step, and then waits for a signal. */
  startWaiting(id: string): Promise<unknown>;
  /** Signals that job, and waits for its end. */
  wake(id: string): Promise<unknown>;
}

export const stepNames = ["load", "check", "reserve", "charge", "pack", "ship", "bill", "mail", "audit", "close"];

/** The function of every step. */
type Work = () => Promise<string>;

export async function openKronWorkflows(row: string, context: Context, work: Work): Promise<Workflows> {
  const { Kron } = await import("kron-scheduler");
  const kron = new Kron(row === "kron" ? { dataDir: join(context.directory, "data") } : { store: context.postgresUrl });
  const steps = kron.task<number>("steps", async ({ payload: count, step }) => {
    for (let n = 0; n < count; n++) await step(`step-${n}`, work);
  });
  const namedSteps = kron.task("named-steps", async ({ step }) => {
    for (const name of stepNames) await step(name, work);
  });
  const approval = kron.task("approval", async ({ step, waitFor }) => {
    await step("ask", work);
    return waitFor("approval", { timeout: "1h" });
  });
  const rounds = kron.task<number>("rounds", async ({ payload: count, cursor: round = 1, step, sleep, nextRound }) => {
    await step("step", work);
    await sleep("rest", 0);
    return round === count ? undefined : nextRound(Number(round) + 1);
  });

  let onAwake = (): void => undefined;
  const long = kron.task<number>("long", async ({ payload: count, step, waitFor }) => {
    for (let n = 0; n < count; n++) await step(`step-${n}`, work);
    for (let turn = 0; ; turn++) {
      await step(`turn-${turn}`, () => onAwake());
      await waitFor(`turn-${turn}`, { timeout: "1h" });
    }
  });
  await kron.start();

  const untilAwake = (wake: () => Promise<unknown>) =>
    Promise.all([
      new Promise<void>((resolve) => {
        onAwake = resolve;
      }),
      wake(),
    ]);

  return {
    runSteps: async (count) => (await steps.enqueue(count)).result(),
    runNamedSteps: async () => (await namedSteps.enqueue(null)).result(),
    runRounds: async (count) => (await rounds.enqueue(count)).result(),
    async startLong(count) {
      let turn = 0;
      await untilAwake(() => long.enqueue(count, { id: "long" }));
      return () => untilAwake(() => kron.jobs.signal("long", `turn-${turn++}`));
    },
    startWaiting: (id) => approval.enqueue(null, { id }),
    wake: (id) => Promise.all([kron.jobs.finished(id), kron.jobs.signal(id, "approval")]),
  };
}

export async function openDbosWorkflows({ postgresUrl }: Context, work: Work): Promise<Workflows> {
  const { DBOS } = loaderOf("dbos")("@dbos-inc/dbos-sdk");
  const takeSteps = async (count: number) => {
    for (let n = 0; n < count; n++) await DBOS.runStep(work, { name: `step-${n}` });
  };
  const takeNamedSteps = async () => {
    for (const name of stepNames) await DBOS.runStep(work, { name });
  };
  const waitForApproval = async () => {
    await DBOS.runStep(work, { name: "ask" });
    return DBOS.recv("approval", 3_600);
  };
  const takeRounds = async (count: number) => {
    for (let n = 0; n < count; n++) {
      await DBOS.runStep(work, { name: "step" });
      await DBOS.sleep(0);
    }
  };
  const runRounds = DBOS.registerWorkflow(takeRounds, { name: "rounds" });
  const runSteps = DBOS.registerWorkflow(takeSteps, { name: "steps" });
  const runNamedSteps = DBOS.registerWorkflow(takeNamedSteps, { name: "named-steps" });
  const approval = DBOS.registerWorkflow(waitForApproval, { name: "approval" });
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: postgresUrl, logLevel: "error" });
  await DBOS.launch();

  // A handle from `retrieveWorkflow` would poll for its result.
  const handles = new Map<string, { getResult(): Promise<unknown> }>();
  return {
    runSteps: (count) => runSteps(count),
    runNamedSteps: () => runNamedSteps(),
    runRounds: (count) => runRounds(count),
    startWaiting: async (id) => handles.set(id, await DBOS.startWorkflow(approval, { workflowID: id })()),
    wake: (id) => Promise.all([handles.get(id)?.getResult(), DBOS.send(id, true, "approval")]),
  };
}
